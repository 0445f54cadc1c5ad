"""A file that cannot be read or fails its checksum is named and repaired, and harms no other."""

import errno

import pytest

from quorate_broker.core.log.batched_sync import replace_file
from quorate_broker.core.log.disk import read_whole
from quorate_broker.core.metadata import commands, producer_ids
from quorate_broker.core.metadata.conditions import Trouble
from quorate_broker.runtime.replicas.group_names import METADATA_GROUP
from quorate_testkit.broker.fakes.virtual_time import advance
from quorate_testkit.broker.harnesses.changing_disks import run

VALUES = [b"%d" % number * 300 for number in range(8)]
SMALL = {"segment.bytes": "1024"}
SCRUBS = "log.scrub.interval.ms=2000"
SNAPSHOTS = "metadata.log.max.record.bytes.between.snapshots=1024"


def make_unreadable(disk, path, number=errno.EIO, operation="pread"):
    """The fault belongs to the file, so a new file with the same name is readable."""
    identity = disk._names.get(path)

    def fault(called, name):
        is_the_file = name == path and disk._names.get(path) is identity
        return number if called == operation and is_the_file else None

    disk.fault = fault


def flip(disk, path):
    disk.flip(path, len(disk.content(path).rstrip(b"\0")) // 2)


def garble(disk, path):
    for at in range(0, len(disk.content(path).rstrip(b"\0")), 7):
        disk.flip(path, at)


def remove(disk, path):
    disk.unlink(path)


async def fill(site, *node_ids):
    await site.place(*node_ids, config=SMALL)
    for value in VALUES:
        await site.put(b"k", value)
    await site.settle()
    return site.replicas("t")[1].log


def offline_reasons(site):
    conditions = site.nodes[1]._view.conditions.own
    return [one.reason for one in conditions if one.kind == Trouble.REPLICA_OFFLINE]


@pytest.mark.parametrize("operation", ["pread", "open"])
@pytest.mark.parametrize("segment", [0, -1], ids=["sealed", "active"])
def test_a_replica_with_an_unreadable_file_is_copied_again(segment, operation):
    async def test(site):
        log = await fill(site, 2, 1)
        path = f"{log.path}/{log.segments[segment].name}"
        make_unreadable(site.disks[1], path, operation=operation)
        await site.expect(lambda: offline_reasons(site), "the status is green")
        assert path in offline_reasons(site)[0]
        await site.expect(lambda: site.list_retired(1), "the replica is not replaced")
        await site.settle()
        assert site.values(1, b"k") == VALUES
        await site.expect(lambda: not offline_reasons(site), "the status stays red")

    run(3, test, SCRUBS)


@pytest.mark.parametrize(("node_ids", "number"), [((1,), errno.EIO), ((2, 1), errno.EACCES)])
def test_an_only_replica_is_offline_until_its_file_can_be_read(node_ids, number):
    """So is any replica whose file only has the wrong permissions."""

    async def test(site):
        log = await fill(site, *node_ids)
        make_unreadable(site.disks[1], f"{log.path}/{log.segments[0].name}", number)
        await site.expect(lambda: offline_reasons(site), "the status is green")
        for _ in range(20):
            await advance(0.5)
            assert site.replicas("t")[1].error is not None
        site.disks[1].fault = None
        await site.expect(lambda: not offline_reasons(site), "the replica stays offline")
        await site.settle()
        assert (site.values(1, b"k"), site.list_retired(1)) == (VALUES, [])

    run(len(node_ids), test, SCRUBS)


def test_a_log_that_cannot_be_read_while_it_is_reopened_is_tried_again():
    async def test(site):
        log = await fill(site, 1)
        denied = "open", f"{log.path}/checkpoint"
        site.disks[1].fault = lambda *call: errno.EACCES if call == denied else None
        site.led.fail(OSError(errno.EIO, "a failed write"))
        await advance(10)
        assert offline_reasons(site)
        site.disks[1].fault = None
        await site.settle()

    run(1, test)


async def take_snapshot(site):
    metadata = site.broker(1).parts.controller.partition
    for days in range(8, 200):
        await site.broker().context.controller(
            commands.ChangeSettings(put={"log.retention.ms": str(days * 86_400_000)})
        )
        if metadata.log.start_offset:
            return
    raise AssertionError("the metadata log keeps its start")


def test_a_running_broker_rewrites_a_damaged_checkpoint_and_snapshot():
    async def test(site):
        log = await fill(site, 1)
        await take_snapshot(site)
        await advance(6)
        disk = site.disks[1]
        paths = f"{log.path}/checkpoint", f"/data/groups/{METADATA_GROUP}/state"
        for path in paths:
            flip(disk, path)
        damaged = [disk.content(path) for path in paths]
        await site.expect(
            lambda: not any(disk.content(path) in damaged for path in paths), "no repair"
        )
        await site.restart(*site.settings)
        await site.settle()
        assert site.values(1, b"k") == VALUES

    run(1, test, SCRUBS, SNAPSHOTS)


def list_files(disk):
    """One file of each kind, of the metadata and of the rest."""
    kinds = {}
    for path in sorted(disk._names):
        name = path.rpartition("/")[2].lstrip("0123456789")
        if any(disk.content(path)):
            kinds[METADATA_GROUP in path, name] = path
    return list(kinds.values())


@pytest.mark.parametrize("damage", [make_unreadable, flip])
def test_a_broker_starts_whichever_file_is_damaged(damage, caplog):
    async def test(site):
        await fill(site, 1, 2, 3)
        await take_snapshot(site)
        members = site.broker().context.image.members
        await site.halt(1)
        count = len(list_files(site.disks[1]))
        assert f"/data/groups/{METADATA_GROUP}/state" in list_files(site.disks[1])
        for number in range(count):
            disk = site.disks[1]
            paths = [path for path in list_files(disk) if "/retired/" not in path]
            path = paths[number % len(paths)]
            caplog.clear()
            damage(disk, path)
            await site.start()
            await site.expect(lambda: site.nodes[1]._view.ready, f"not ready: {path}")
            await site.settle()
            if path.endswith("/state"):
                assert f"{METADATA_GROUP}: state" in caplog.text or path in caplog.text
            assert site.broker().context.image.members == members
            await site.halt(1)
            disk.fault = None
            if disk.exists("/data/retired"):
                disk.rmtree("/data/retired")

    run(3, test, SNAPSHOTS)


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("path", ["/data/node.json", "/data/raft/state.log"])
def test_a_single_broker_rebuilds_its_own_files(path, count, caplog):
    """The same holds for a broker that has the only replica of a partition."""

    async def test(site):
        await fill(site, 1)
        for damage in garble, make_unreadable, remove:
            term = site.led.state.term
            await site.halt(1)
            caplog.clear()
            damage(site.disks[1], path)
            await site.start()
            await site.settle()
            assert path in caplog.text
            assert site.values(1, b"k") == VALUES
            assert site.led.state.term > term

    run(count, test)


def test_an_only_replica_that_is_lost_with_the_votes_does_not_begin_again():
    async def test(site):
        log = await fill(site, 1)
        await site.halt(1)
        site.disks[1].rmtree("/data/raft")
        site.disks[1].rmtree(log.path)
        await site.start()
        await advance(5)
        assert site.replicas("t")[1].state.is_lost
        await site.recover("t")
        await site.settle()

    run(1, test)


@pytest.mark.parametrize("count", [1, 3])
def test_metadata_that_is_lost_with_the_votes_does_not_begin_again(count, caplog):
    """A broker deletes the replicas that its metadata does not list."""

    async def test(site):
        log = await fill(site, 1)
        paths = [f"{log.path}/{segment.name}" for segment in log.segments]
        await site.halt()
        for disk in site.disks.values():
            disk.rmtree("/data/raft")
            disk.rmtree(f"/data/groups/{METADATA_GROUP}")
        site.launch(*site.disks)
        await advance(20)
        assert all(map(site.disks[1].exists, paths))
        assert not any(node.serving for node in site.nodes.values())
        assert ("has lost the cluster's metadata" in caplog.text) == (count == 1)
        if count == 1:
            assert list_outages(site) == [Trouble.METADATA_LOST]

    run(count, test)


def list_outages(site):
    return [one.kind for one in site.nodes[1]._view.overview().findings if one.severity == "outage"]


@pytest.mark.parametrize("has_snapshot", [False, True])
@pytest.mark.parametrize("damage", [make_unreadable, flip, remove])
def test_a_single_broker_recovers_without_the_checkpoint_of_its_metadata(damage, has_snapshot):
    async def test(site):
        await fill(site, 1)
        if has_snapshot:
            await take_snapshot(site)
        await site.halt()
        damage(site.disks[1], f"/data/groups/{METADATA_GROUP}/checkpoint")
        site.launch(1)
        await advance(10)
        assert list_outages(site) == [Trouble.METADATA_DAMAGED]
        await site.recover()
        await site.start()
        await site.settle()
        await site.expect(lambda: not list_outages(site), "the finding stays")
        await site.restart(*site.settings)
        await site.settle()
        assert site.values(1, b"k") == VALUES

    run(1, test, *[SNAPSHOTS] * has_snapshot)


def find_metadata_file(disk, suffix):
    paths = disk.list_paths(f"/data/groups/{METADATA_GROUP}")
    return max(path for path in paths if path.endswith(suffix) and any(disk.content(path)))


def flip_last_byte(disk, path):
    disk.flip(path, len(disk.content(path).rstrip(b"\0")) - 1)


def remove_folder(disk, path):
    disk.rmtree(path.rpartition("/")[0])


async def recover_metadata(site):
    await advance(1)
    await site.expect(lambda: list_outages(site) == [Trouble.METADATA_DAMAGED], "no finding")
    await site.recover()
    await site.start()
    await site.settle()
    await site.expect(lambda: not list_outages(site), "the finding stays")
    await site.restart(*site.settings)
    await site.settle()
    assert site.values(1, b"k") == VALUES


@pytest.mark.parametrize(
    ("suffix", "has_snapshot"), [(".log", False), (".log", True), ("/state", True)]
)
@pytest.mark.parametrize("damage", [make_unreadable, garble, remove, remove_folder])
def test_a_single_broker_recovers_from_any_damaged_file_of_its_metadata(
    damage, suffix, has_snapshot, caplog
):
    async def test(site):
        await fill(site, 1)
        if has_snapshot:
            await take_snapshot(site)
        await site.change("metadata.log.max.record.bytes.between.snapshots", 1 << 20)
        await site.change("log.retention.ms", 10**12)
        await advance(2)
        await site.halt()
        path = find_metadata_file(site.disks[1], suffix)
        damage(site.disks[1], path)
        site.launch(1)
        await recover_metadata(site)
        assert site.broker().parts.settings.log_retention_ms == 10**12
        errors = [record.getMessage() for record in caplog.records if record.levelname == "ERROR"]
        name = METADATA_GROUP if damage in (remove, remove_folder) else path.rpartition("/")[2]
        assert any(name in error and "quorate recover" in error for error in errors), errors

    run(1, test, *[SNAPSHOTS] * has_snapshot)


def test_a_single_broker_may_be_killed_at_any_step_of_restoring_its_metadata():
    async def test(site):
        await fill(site, 1)
        await advance(2)
        await site.halt()
        disk = site.disks[1]
        garble(disk, find_metadata_file(disk, ".log"))
        killed = []

        def copy_disk(operation, path):
            if operation == "rename" and ("metadata" in path or METADATA_GROUP in path):
                killed.append(disk.snapshot())

        disk.fault = copy_disk
        site.launch(1)
        await advance(5)
        disk.fault = None
        assert len(killed) >= 5
        for copy in killed:
            await site.halt()
            site.disks[1] = copy
            site.launch(1)
            await recover_metadata(site)

    run(1, test)


def test_a_running_single_broker_restores_the_metadata_from_its_memory():
    async def test(site):
        await fill(site, 1)
        disk = site.disks[1]
        disk.unlink("/data/raft/metadata")
        disk.flip(find_metadata_file(disk, ".log"), 100)
        await recover_metadata(site)

    run(1, test, SCRUBS)


def test_a_damaged_last_record_of_the_metadata_does_not_pass_for_a_torn_write():
    """The broker would delete the logs of a topic that the record has created."""

    async def test(site):
        await fill(site, 1)
        await advance(2)
        disk = site.disks[1].snapshot()
        await site.halt()
        site.disks[1] = disk
        flip_last_byte(disk, find_metadata_file(disk, ".log"))
        site.launch(1)
        await recover_metadata(site)

    run(1, test)


@pytest.mark.parametrize("is_log_intact", [True, False])
def test_a_topic_that_is_newer_than_the_spare_metadata_keeps_its_records(is_log_intact):
    async def test(site):
        await advance(2)
        disk = site.disks[1]
        old = disk.content("/data/raft/metadata")
        cluster_id = site.broker().context.image.cluster_id
        log = await fill(site, 1)
        await site.halt()
        replace_file(disk, "/data/raft", "metadata", old)
        segment = find_metadata_file(disk, ".log")
        if is_log_intact:  # apart from a record that the spare copy has
            disk.flip(segment, disk.content(segment).index(cluster_id.encode()))
        else:
            disk.unlink(segment)
        site.launch(1)
        if is_log_intact:
            await recover_metadata(site)
            return
        await advance(5)
        await site.recover()
        await site.start()
        await advance(30)
        kept = log.path.replace("/groups/", "/retired/") + ".unlisted.1"
        content = b"".join(disk.content(f"{kept}/{segment.name}") for segment in log.segments)
        assert all(value in content for value in VALUES)

    run(1, test)


async def purge_topic(site):
    context = site.broker().context
    topic_id = str(context.image.topics["t"].id)
    await context.controller(commands.DeleteTopics(("t",)))
    await context.controller(commands.PurgeTopics((topic_id,)))


async def lose_metadata_log(site):
    site.disks[1].unlink(find_metadata_file(site.disks[1], ".log"))
    site.launch(1)
    await advance(5)
    await site.broker().recovery.quorum.recover((), ())
    await site.start()


def test_the_spare_metadata_has_the_last_changes_before_a_clean_stop():
    async def test(site):
        await fill(site, 1)
        await advance(2)
        await site.change("log.retention.ms", 10**12)  # the next copy is due a second later
        await advance(0.1)
        await purge_topic(site)
        await site.halt()
        await lose_metadata_log(site)
        assert "t" not in site.broker().context.image.topics

    run(1, test)


def test_a_purged_topic_that_the_spare_metadata_still_lists_is_not_founded_again():
    async def test(site):
        log = await fill(site, 1)
        group = site.led.group
        await advance(2)
        disk = site.disks[1]
        disk.fault = lambda _, path: errno.ENOSPC if path == "/data/raft/metadata.tmp" else None
        await purge_topic(site)
        await advance(5)
        assert not disk.exists(log.path), "a full disk must get its space back"
        await site.restart(*site.settings)
        await advance(5)
        await site.halt()
        disk.fault = None
        await lose_metadata_log(site)
        await advance(5)
        assert site.replicas("t")[1].state.is_lost
        await purge_topic(site)
        await site.expect(lambda: not site.broker().parts.disks.has_term(group), "its term stays")

    run(1, test)


@pytest.mark.parametrize("count", [1, 3])
def test_a_recovery_does_not_give_out_the_producer_ids_of_lost_metadata_again(count):
    """A partition would acknowledge the new producer's first batches as duplicates."""

    async def allocate(site):
        run_command = site.broker().context.controller
        return [(await run_command(commands.AllocateProducerIds())).first for _ in range(10)]

    async def lose_blocks(site):
        await advance(2)
        if count == 1:
            old = site.disks[1].content("/data/raft/metadata")
            lost = await allocate(site)
            await site.halt()
            replace_file(site.disks[1], "/data/raft", "metadata", old)
            site.disks[1].unlink(find_metadata_file(site.disks[1], ".log"))
        else:
            await site.halt(1)
            await advance(5)
            lost = await allocate(site)
            await site.halt()
            site.wipe(2, 3)
        site.launch(*site.disks)
        await advance(5)
        await site.recover()
        await site.start()
        return lost

    async def test(site):
        await fill(site, 1)
        given = [*await lose_blocks(site), *await lose_blocks(site), *await allocate(site)]
        assert given == sorted(set(given))
        await site.restart(*site.settings)
        assert 0 < (await allocate(site))[0] - given[-1] < producer_ids.RECOVERY_GAP

    run(count, test)


def test_a_cluster_of_several_brokers_keeps_no_spare_metadata():
    async def test(site):
        await site.halt(1)
        replace_file(site.disks[1], "/data/raft", "metadata", b"from the time as a single broker")
        await site.start()
        await site.expect(lambda: not site.disks[1].exists("/data/raft/metadata"), "it stays")

    run(3, test)


def test_the_intact_segments_of_a_damaged_replica_outlive_its_only_other_replica():
    """The other disk is lost before the damaged replica has copied anything from it."""

    async def test(site):
        log = await fill(site, 2, 1)
        await site.halt(1, 2)
        site.disks[1].unlink(f"{log.path}/{log.segments[0].name}")
        intact = VALUES[log.segments[1].base_offset :]
        site.launch(1)
        await site.expect(lambda: site.list_retired(1), "the replica is not set aside")
        site.wipe(2)
        await site.start()
        await advance(60)
        await site.recover()
        await site.settle()
        assert site.values(1, b"k") == intact != []

    run(3, test)


@pytest.mark.parametrize("other", ["unreadable too", "stopped", "replaced"])
def test_the_last_replica_is_not_given_up_for_a_failed_read(other):
    async def test(site):
        log = await fill(site, 1, 2)
        path = f"{log.path}/{log.segments[0].name}"
        if other != "unreadable too":
            await site.halt(2)
        if other == "replaced":
            site.wipe(2)
            await site.start()
        for disk in site.disks.values():
            make_unreadable(disk, path)
        for partition in site.replicas("t").values():
            if not partition.state.is_lost:
                with pytest.raises(OSError, match="cannot be read") as failed:
                    read_whole(partition.log.disk, path)
                partition.fail(failed.value)
        await advance(20)
        assert site.list_retired(1) == site.list_retired(2) == []
        for disk in site.disks.values():
            disk.fault = None
        await site.expect(lambda: not offline_reasons(site), "the replica stays offline")
        assert site.values(1, b"k") == VALUES

    run(3, test)
