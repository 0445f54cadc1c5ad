"""Memberships and the ACLs of groups follow their resources, within the namespace's limits."""

import asyncio
import contextlib
from unittest import mock

import httpx
import pytest

from quorate_broker.interfaces.admin import app
from quorate_operator.clients import users
from quorate_operator.clients.admin import HttpAdmin
from quorate_operator.clients.brokers import Brokers
from quorate_operator.facts import UserChange
from quorate_testkit.broker.fakes.admin_view import FakeView
from quorate_testkit.operator.declared_harness import RIGHT, UserHarness, with_users


@with_users
async def test_a_member_follows_its_resource(world):
    world.declare("ann", groups=["a", "b"])
    for groups in (["a", "b"], ["b"], []):
        world.edit("ann", groups=groups)
        await world.settle()
        assert world.found("ann").groups == {*groups}


@with_users
async def test_a_user_leaves_a_group_that_its_namespace_may_no_longer_use(world):
    world.declare("ann", groups=["pay-team", "admins"])
    await world.settle()
    limits = {"namespace": "shop", "userPrefixes": [""], "userGroupPrefixes": ["pay-"]}
    world.spec["declarations"] = [limits]
    await world.run()
    assert (world.reason("ann"), world.found("ann").groups) == ("NotAllowed", {"pay-team"})


def test_groups_are_sent_only_if_a_change_has_them():
    assert "groups" not in users.write_change(UserChange("ann"))
    sent = users.write_change(UserChange("ann", (), frozenset(), {}, groups=frozenset("ab")))
    assert users.read_users([sent])["ann"].groups == {"a", "b"}


class RealBrokers:
    """Sends the operator's requests to the broker's Admin API, over its real metadata rules."""

    def __init__(self):
        self.view = FakeView()

    async def send(self, method, host, path, body=None, timeout_s=0):
        transport = httpx.ASGITransport(app.build(self.view))
        async with httpx.AsyncClient(transport=transport, base_url="http://broker") as client:
            answer = await client.request(method, path, json=body)
        return answer.status_code, answer.content

    def rights(self):
        return {(one.principal, one.operation.name) for one in self.view.node.image.acls}


@contextlib.asynccontextmanager
async def with_real_brokers():
    async with UserHarness.connect() as world:
        brokers, admin = RealBrokers(), HttpAdmin(Brokers())
        with mock.patch.object(admin, "_send", brokers.send):
            world.admin.users, world.admin.change_users = admin.users, admin.change_users
            world.marking_id = "id-1"
            yield world, brokers


def declare_group(world, name, namespace="shop", group="pay team"):
    world.declare(name, namespace, groupName=group, authentication=None, acls=[RIGHT])


@pytest.mark.parametrize("loses_finalizer", [False, True])
def test_the_acls_of_a_group_follow_its_resource(loses_finalizer):
    async def scenario() -> None:
        async with with_real_brokers() as (world, brokers):
            declare_group(world, "team")
            world.declare("ann", userName="Group:pay", authentication=None, acls=[RIGHT])
            user = ("User:Group:pay", "WRITE")
            for operation in ("Write", "Read"):
                world.edit("team", acls=[RIGHT | {"operations": [operation]}])
                assert not (await world.run()).failed
                assert world.reason("team") == "UpToDate"
                assert brokers.rights() == {("Group:pay team", operation.upper()), user}
            declare_group(world, "twin")
            await world.run()
            assert world.reason("twin") == "NameTaken"
            world.remove("brokerusers", "twin")
            world.remove("brokerusers", "team") if loses_finalizer else world.delete("team")
            assert not (await world.run()).failed
            assert ("brokerusers", "shop", "team") not in world.fake.objects
            assert brokers.rights() == {user}
            assert [*brokers.view.node.image.user_managers] == ["Group:pay"]

    asyncio.run(scenario())


def test_only_its_own_prefixes_let_a_namespace_declare_a_group():
    async def scenario() -> None:
        async with with_real_brokers() as (world, brokers):
            declare_group(world, "team", "pay")
            limits = {"namespace": "pay", "userPrefixes": [""], "userGroupPrefixes": [""]}
            for prefixes, topics, reason in (
                ([], [""], "NotAllowed"),
                (["pay "], ["pay."], "NotAllowed"),
                (["pay "], [""], "UpToDate"),
                (["other"], [""], "NotAllowed"),
            ):
                more = {"declaredGroupPrefixes": prefixes, "topicPrefixes": topics}
                world.spec["declarations"] = [limits | more]
                await world.run()
                assert world.reason("team", "pay") == reason
                assert bool(brokers.rights()) == (reason == "UpToDate")

    asyncio.run(scenario())


@with_users
async def test_a_group_has_nothing_but_acls(world):
    world.declare("with-password", groupName="other")
    await world.run()
    assert (world.reason("with-password"), world.store.users()) == ("InvalidSpec", {})
