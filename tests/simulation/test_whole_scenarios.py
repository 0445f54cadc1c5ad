"""The checks of the layer `whole` notice each of its mutations."""

import asyncio
import dataclasses
from unittest import mock

import pytest

from quorate_broker.core.log import reserve
from quorate_broker.core.metadata import commands
from quorate_broker.core.wire import batch
from quorate_broker.runtime.maintenance.replica_reconciler import ReplicaReconciler
from quorate_testkit.broker.clients.counting_producer import CountingProducer
from quorate_testkit.broker.harnesses.two_clusters import WITHOUT_FAULTS
from quorate_testkit.broker.harnesses.virtual_site import until
from quorate_testkit.broker.simulation import journal_mutations
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.broker.simulation.stage import Stage, on_stage
from quorate_testkit.broker.simulation.whole import mutations, run, undeleted
from quorate_testkit.broker.simulation.whole.clients import TOPIC, Reader
from quorate_testkit.broker.simulation.whole.machine import RESERVE_BYTES
from quorate_testkit.broker.simulation.whole.members import SLOW
from quorate_testkit.broker.simulation.whole.transactional import (
    PARTITIONS,
    TRANSACTIONAL,
    CommittedReader,
    Ledger,
    TransactionalProducer,
)
from quorate_testkit.broker.simulation.whole.undeleted import UNDELETED, Undeleter
from quorate_testkit.scenarios import SEED, catches, play

pytestmark = pytest.mark.quick

SHORTER = ", which ends at "
"""A replica opens without a committed entry that it has synced, and is not marked."""


async def write_everywhere(stage: Stage, value: bytes) -> None:
    await stage.write(TOPIC, value)
    await wait_for_sync(stage, stage.site.replicas(TOPIC)[stage.site.leader(TOPIC)].log.last_index)


async def wait_for_sync(stage: Stage, index: int) -> None:
    def is_in_sync() -> bool:
        replicas = stage.site.replicas(TOPIC).values()
        ends = [min(one.state.commit_index, one.log.synced_index) for one in replicas]
        return len(ends) == len(stage.site.machines) and min(ends) >= index

    await until(is_in_sync, "all replicas in sync", 10)


async def write_behind_checkpoints(stage: Stage, *values: bytes) -> None:
    """Writes the values until no replica has taken a checkpoint meanwhile, so that the next start
    has to scan their batches."""

    def read_checkpoints() -> list[bytes]:
        replicas = stage.site.replicas(TOPIC).items()
        return [
            stage.machine(at).disk.content(f"{one.log.path}/checkpoint") for at, one in replicas
        ]

    async def write_all() -> bool:
        before = read_checkpoints()
        for value in values:
            await write_everywhere(stage, value)
        return read_checkpoints() == before

    await write_everywhere(stage, b"first")
    await until(write_all)


async def check_records(stage: Stage) -> None:
    found = {one.offset: one.value for one in await stage.site.read(TOPIC)}
    stage.history.judge(TOPIC, {0: found}, {0: 0})


def find_batch(stage: Stage, node_id: int, value: bytes) -> tuple[str, range]:
    """Returns the only segment, and the positions of the last batch with this value."""
    disk, folder = stage.machine(node_id).disk, stage.site.replicas(TOPIC)[node_id].log.path
    (path,) = (one for one in disk.list_paths(folder) if one.endswith(".log"))
    content, at = disk.content(path), 0
    while (end := at + batch.parse_header(content, at).size) <= content.rindex(value):
        at = end
    return path, range(at, end)


@catches({mutations.copied_logs_are_trusted: SHORTER})
@on_stage(Stage, brokers=3)
async def test_a_broker_distrusts_the_logs_of_an_old_copy_of_its_disk(stage: Stage) -> None:
    """The broker cannot begin with an empty disk instead, because it has an only replica."""
    site, victim = stage.site, stage.machine(1)
    single = commands.NewTopic("single", assignments={0: (1,)})
    await site.call(lambda node: node.context.controller(commands.CreateTopics((single,))))
    await site.wait_for("single")
    await site.create(TOPIC)
    await write_everywhere(stage, b"in the copy")
    copy = victim.disk.copy()
    await write_everywhere(stage, b"after the copy")
    victim.kill()
    victim.take_disk(copy)
    await site.start()
    await write_everywhere(stage, b"after the return")
    await check_records(stage)


@catches({mutations.zeros_in_a_record_prove_a_torn_write: SHORTER})
@on_stage(Stage)
async def test_an_only_replica_is_not_cut_at_a_corrupt_batch_with_zeros(stage: Stage) -> None:
    site, machine = stage.site, stage.machine(1)
    await site.create(TOPIC)
    await write_behind_checkpoints(stage, b"earlier" + bytes(2_000), b"later" + bytes(2_000))
    path, _ = find_batch(stage, 1, b"earlier")
    at = machine.disk.content(path).rindex(b"earlier")
    for _ in ("corrupt", "repair"):
        machine.kill()
        machine.disk.flip(path, at, 1)
        await site.start()
        await asyncio.sleep(1)
    await check_records(stage)


@catches({mutations.followers_never_lose_entries: "all replicas in sync"})
@on_stage(Stage, brokers=3)
async def test_a_follower_gets_an_acknowledged_batch_again_that_has_vanished(stage) -> None:
    site = stage.site
    await site.create(TOPIC)
    await write_behind_checkpoints(stage, b"vanishing")
    victim = stage.machine(site.leader(TOPIC) % 3 + 1)
    follower = site.replicas(TOPIC)[victim.node_id]
    path, positions = find_batch(stage, victim.node_id, b"vanishing")
    last_index, content = follower.log.last_index, victim.disk.content(path)
    site.cluster.watch.excuse(follower._replica)
    victim.kill()
    for at in positions:
        victim.disk.flip(path, at, content[at])
    await site.start()
    await wait_for_sync(stage, last_index)


@catches({mutations.a_consumed_epoch_has_no_end: "was read"})
@on_stage(Stage)
async def test_a_leader_confirms_the_position_of_a_consumer(stage: Stage) -> None:
    """Many clients would start again from the beginning of the log."""
    await stage.site.create(TOPIC)
    end = await stage.write(TOPIC, b"read")
    epoch = stage.site.replicas(TOPIC)[1].state.term
    await stage.add_client(Reader, "reader").validate_position(0, end, epoch)
    assert stage.world.seen["an epoch's end returned"]


@catches({mutations.consumers_do_not_learn_of_aborts: "K: b'txn"})
@on_stage(Stage)
async def test_no_consumer_gets_an_aborted_record(stage: Stage) -> None:
    site = stage.site
    await site.create(TRANSACTIONAL, PARTITIONS)
    ledger = Ledger()
    producer = stage.add_client(TransactionalProducer, "txn", ledger=ledger, version=1)
    for committed in (False, True):
        await producer.begin([0])
        await producer.end(committed)

    async def is_stable() -> bool:
        return await site.bounds(TRANSACTIONAL, committed=True) == await site.bounds(TRANSACTIONAL)

    await until(is_stable, "the markers")
    found = await stage.add_client(CommittedReader, "reader", ledger=ledger).read_all()
    ledger.judge_values(found)


@catches({mutations.a_full_disk_ignores_what_groups_have_read: "unread, and keeps"})
@on_stage(Stage, short_disk=1, segment_bytes=2_048)
async def test_a_full_disk_drops_read_records_before_older_unread_ones(stage: Stage) -> None:
    site, drops = stage.site, stage.site.cluster.drops
    await site.create(TOPIC, 2)
    for partition, read in ((0, 0), (1, 20)):
        for _ in range(20):
            await site.write(TOPIC, bytes(2_000), partition=partition)
        drops.was_sent(SLOW, {partition: read})
        await site.commit(SLOW, TOPIC, read, partition)
        drops.was_committed(SLOW, partition, read)
        await asyncio.sleep(0.1)
    stage.machine(1).disk.fill(reserve.SCARCE * RESERVE_BYTES - 1)
    await until(lambda: stage.world.seen["records dropped"], "dropped records")


@pytest.mark.needs("extension")
@catches({journal_mutations.the_journal_is_not_replayed: SHORTER})
@on_stage(Stage, native=1.0)
async def test_a_broker_replays_its_append_journal_after_a_power_cut(stage: Stage) -> None:
    site, machine, seen = stage.site, stage.machine(1), stage.world.seen
    await site.create(TOPIC, 2)

    async def write_through_journal() -> bool:
        before = seen["journal block"]
        offset = await site.write_once(TOPIC, b"record")
        stage.history.was_acked((TOPIC, 0, offset), b"record", None)
        return seen["journal block"] > before

    await until(write_through_journal, "a journal block")
    await wait_for_sync(stage, site.replicas(TOPIC)[1].log.last_index + 1)
    with mock.patch.object(machine.disk._random, "randint", lambda low, _: low):
        machine.power_cut()  # the disk keeps nothing that was not synced
    await site.start()
    await check_records(stage)


class Native(run.WholeSimulation):
    """One broker with the native data path, and one producer."""

    def _adapt(self, _):
        busy = {"producers": 1, "partitions": 1, "think_us": 50_000, "retention_bytes": -1}
        return dataclasses.replace(
            WITHOUT_FAULTS, nodes=1, native=1.0, fault_every_us=1 << 40, **busy
        )


@pytest.mark.needs("extension")
@catches({mutations.no_log_is_lent: "the native data path is not used"})
def test_a_seed_with_the_native_data_path_uses_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run, "HEAL_US", 5_000_000)
    play(Native(SEED))


@catches({mutations.open_replicas_of_a_restored_topic_announce_no_leader: "does not name itself"})
@on_stage(Stage)
async def test_a_topic_that_is_restored_before_its_replicas_close_has_leaders(stage) -> None:
    site = stage.site
    await site.create(UNDELETED, undeleted.PARTITIONS)
    restore = commands.RestoreTopic(str(site.image.topics[UNDELETED].id))
    with mock.patch.object(ReplicaReconciler, "_shut", mock.AsyncMock()):
        await site.delete(UNDELETED)
        await site.call(lambda node: node.context.controller(restore))
    undeleter = stage.add_client(Undeleter, "undeleter", machines=site.machines)
    for _ in range(30):
        undeleter.check_leaders()
        await asyncio.sleep(0.1)


@catches(
    {
        mutations.a_renamed_topic_keeps_its_sequence_numbers: "acknowledged records are lost",
        mutations.each_leader_repeats_a_sequence_reset: "a retry is stored twice",
    }
)
@on_stage(Stage, brokers=3)
async def test_a_producer_writes_across_an_undelete_under_another_name(stage: Stage) -> None:
    site = stage.site
    values = [b"old 0", b"old 1", b"old 2", b"new 0", b"new 1", b"new 2", b"new 3"]
    await site.create("old")
    writer = await CountingProducer.start(site)
    await writer.write(site, "old", *values[:3])
    await site.undelete(await site.delete_for_now("old"), "new")
    await writer.write(site, "new", values[3])
    site.kill(site.leader("new"))
    await writer.repeat(site, "new")
    await writer.write(site, "new", *values[4:])
    await site.start()
    stored = [one.value for one in await site.read("new")]
    must(set(stored) == set(values), f"acknowledged records are lost: {stored}")
    must(stored == values, f"a retry is stored twice: {stored}")
