"""Users as resources under faults: none is lost wrongly, and in the end all are as declared."""

from __future__ import annotations

import collections

import pytest

from quorate_testkit.operator.simulation import user_mutations, users, world
from quorate_testkit.operator.simulation.batch import WANTED_WITH_USERS
from quorate_testkit.operator.simulation.cluster import NAMESPACE
from quorate_testkit.operator.simulation.loop import pass_time
from quorate_testkit.operator.simulation.scripts import in_world
from quorate_testkit.operator.simulation.user_laws import LATE_S
from quorate_testkit.operator.simulation.world import ANEW_S, PASSWORD_S, World
from quorate_testkit.scenarios import catches

SEEDS = 16
MANY = 2_000
SLICE = 200

seen: collections.Counter[str] = collections.Counter()


@pytest.mark.parametrize("seed", range(SEEDS))
def test_no_user_is_taken_away_wrongly_and_all_come_to_rest(seed):
    report = world.run_with_users(seed)
    seen.update(report.seen)
    assert (report.breach, report.options) == ("", report.options)


def test_every_action_occurred():
    for seed in () if seen else range(SEEDS):  # run alone
        seen.update(world.run_with_users(seed).seen)
    assert WANTED_WITH_USERS - seen.keys() == set()


async def declare_a_user(world: World) -> None:
    assert users.declares_a_user(world.user_actions)
    await pass_time(ANEW_S)


@catches({user_mutations.no_adoption: "nobody asked"}, pytest.mark.quick)
@in_world(users=True)
async def test_a_restored_user_keeps_its_password(world: World) -> None:
    await declare_a_user(world)
    await pass_time(LATE_S)
    assert users.restores_a_user(world.user_actions)
    await pass_time(ANEW_S)


@catches({user_mutations.no_revocation: "keep their access"}, pytest.mark.quick)
@in_world(users=True)
async def test_a_user_that_is_deleted_without_its_finalizer_loses_its_access(world: World) -> None:
    await declare_a_user(world)
    assert users.deletes_a_user_and_its_finalizer(world.user_actions)


@catches({user_mutations.everybody_is_managed: "no resource has ever declared"}, pytest.mark.quick)
@in_world(users=True)
async def test_a_user_that_others_have_created_is_left_alone(world: World) -> None:
    world.brokers.users.put(users.OF_TOOLS, users.BY_HAND)
    await declare_a_user(world)


@catches({user_mutations.failed_lists_are_empty: "was deleted, which"}, pytest.mark.quick)
@in_world(users=True)
async def test_a_failed_list_revokes_nothing(world: World) -> None:
    await declare_a_user(world)
    users.breaks_the_lists_of_users_or_repairs_them(world.user_actions)
    for operator in world.operators:  # the next one has no index of the resources
        operator.kill()
    await pass_time(2 * ANEW_S)


@catches({user_mutations.no_retry: "no rest"}, pytest.mark.quick)
@in_world(users=True)
async def test_a_secret_is_created_once_the_quota_allows_it(world: World) -> None:
    world.cluster.store.full.add(("secrets", NAMESPACE))
    await declare_a_user(world)


@catches({user_mutations.no_watch: "another password than its Secret"}, pytest.mark.quick)
@in_world(users=True)
async def test_a_new_password_takes_effect_at_once(world: World) -> None:
    await declare_a_user(world)
    for _ in range(2):  # a periodic list may come in time for one of them
        assert users.writes_another_password(world.user_actions)
        await pass_time(PASSWORD_S)
        assert not world.unfinished(), world.unfinished()


@pytest.mark.full
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("first", range(0, MANY, SLICE))
def test_no_user_is_taken_away_wrongly_in_many_more_seeds(first):
    reports = [world.run_with_users(seed) for seed in range(max(first, SEEDS), first + SLICE)]
    assert [(one.seed, one.breach) for one in reports if one.breach] == []
