"""The groups of a `BrokerUser` follow the resource, within the limits of its namespace."""

import asyncio

from quorate_broker.core.metadata.records import USER_GROUPS
from quorate_operator.clients import users
from quorate_operator.facts import UserChange
from quorate_testkit.operator.user_harness import harness


def test_a_member_waits_for_the_feature_level_and_then_follows_its_resource():
    async def scenario() -> None:
        async with harness() as world:
            world.feature_level = USER_GROUPS - 1
            world.declare("ann", groups=["a", "b"])
            world.declare("bob")
            await world.run()
            assert (world.reason("ann"), [*world.store.users()]) == ("FeatureLevelTooLow", ["bob"])
            world.feature_level = USER_GROUPS
            for groups in (["a", "b"], ["b"], []):
                world.edit("ann", groups=groups)
                await world.settle()
                assert world.found("ann").groups == {*groups}

    asyncio.run(scenario())


def test_a_user_leaves_a_group_that_its_namespace_may_no_longer_use():
    async def scenario() -> None:
        async with harness() as world:
            world.feature_level = USER_GROUPS
            world.declare("ann", groups=["pay-team", "admins"])
            await world.settle()
            limits = {"namespace": "shop", "userPrefixes": [""], "userGroupPrefixes": ["pay-"]}
            world.spec["declarations"] = [limits]
            await world.run()
            assert (world.reason("ann"), world.found("ann").groups) == ("NotAllowed", {"pay-team"})

    asyncio.run(scenario())


def test_groups_are_sent_only_if_a_change_has_them():
    assert "groups" not in users.write_change(UserChange("ann"))
    sent = users.write_change(UserChange("ann", (), frozenset(), {}, groups=frozenset("ab")))
    assert users.read_users([sent])["ann"].groups == {"a", "b"}
