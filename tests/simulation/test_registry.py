"""The schema registry stays consistent under faults, and each of its rules is needed."""

import asyncio
from unittest import mock

import pytest

from quorate_broker.core.metadata.topics.topic_names import SCHEMAS_TOPIC
from quorate_broker.features.registry import service
from quorate_broker.features.registry.topic.log_leader import LogLeader
from quorate_broker.runtime.maintenance.log_maintenance import compaction
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.harnesses.virtual_site import advance
from quorate_testkit.broker.simulation.batch import run_twice
from quorate_testkit.broker.simulation.layers import REGISTRY
from quorate_testkit.broker.simulation.registry import mutations
from quorate_testkit.broker.simulation.registry.clients import Clients
from quorate_testkit.broker.simulation.registry.run import TOPIC_CONFIG
from quorate_testkit.broker.simulation.stage import Stage, on_stage
from quorate_testkit.scenarios import catches

MANY = 250
TWICE, MISSED, DELETED = "was given twice", "misses a write", "the deleted id"


def test_a_seed_with_the_registry_is_consistent_and_replays_exactly() -> None:
    outcome = run_twice(REGISTRY, 7)
    assert outcome.error == ""
    assert outcome.seen["schema registered"] > 0


@pytest.mark.full
@pytest.mark.timeout(7_200)
def test_many_seeds_give_no_id_twice_and_show_every_write() -> None:
    REGISTRY.check(range(MANY))


class Registry(Stage):
    """Every broker has loaded the registry, and holds no lease."""

    settings = ("registry.enable=true",)

    def _instrumented(self):
        return mock.patch.object(compaction, "CHECK_INTERVAL_S", 0.5)

    async def _prepare(self) -> None:
        await self.site.create(SCHEMAS_TOPIC, **TOPIC_CONFIG)
        self.clients = Clients(self.site.cluster, self.site.machines)
        await self.clients.register("first")
        await advance(2 * service.LEASE_MS / 1000)


@catches({mutations.appends_ignore_the_position: TWICE})
@on_stage(Registry, brokers=2, work_low_us=20_000, work_high_us=20_000)
async def test_brokers_that_decide_on_the_same_state_give_different_ids(stage: Registry) -> None:
    """The disks are so slow that both brokers have read before either append is committed."""
    machines = stage.site.machines
    await asyncio.gather(*(stage.clients.register(f"s{one.node_id}", one) for one in machines))


@catches({mutations.repeated_appends_are_not_recognized: "ran twice"})
@on_stage(Registry)
async def test_a_deletion_runs_once_although_its_append_is_repeated(stage: Registry) -> None:
    append, appended = LogLeader._append_in_turn, []

    async def lose_first_reply(leader: LogLeader, request) -> bool:
        result = await append(leader, request)
        if request not in appended:
            appended.append(request)
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        return result

    with mock.patch.object(LogLeader, "_append_in_turn", lose_first_reply):
        await stage.clients.use_subject("s")
    assert appended


@catches({mutations.leases_cover_unknown_ids: MISSED})
@on_stage(Registry, brokers=2)
async def test_a_broker_with_a_lease_knows_the_newest_id(stage: Registry) -> None:
    """The check of the first id gives the other broker a lease."""
    for subject in ("one", "two"):
        await stage.clients.register(subject, stage.machine(1))


@catches({mutations.deletions_do_not_wait_for_leases: DELETED})
@on_stage(Registry, brokers=2)
async def test_no_lease_outlives_a_permanent_deletion(stage: Registry) -> None:
    schema_id = await stage.clients.register("s", stage.machine(1))
    await stage.clients.purge("s", schema_id, stage.machine(1))
    await stage.clients.check_all_ids()


@catches({mutations.leadership_is_not_confirmed: MISSED})
@on_stage(Registry, brokers=3)
async def test_a_deposed_leader_hides_no_write(stage: Registry) -> None:
    await stage.clients.register_past_deposed_leader()
    assert stage.world.seen["schema registered"] == 2


@catches(
    {mutations.compaction_is_not_noticed: DELETED, mutations.the_highest_id_is_not_stored: TWICE}
)
@on_stage(Registry, brokers=2)
async def test_an_id_stays_deleted_and_taken_after_its_tombstone_is_gone(stage: Registry) -> None:
    await stage.clients.lose_highest_id()
    assert stage.world.seen["highest id compacted"]
    await stage.clients.check_all_ids()
    stage.site.kill()
    await stage.site.start()
    await stage.clients.register("after")
