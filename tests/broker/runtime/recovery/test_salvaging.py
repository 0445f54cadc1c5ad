"""`recover` continues a partition with the intact records of a damaged log, and names the rest."""

import errno

import pytest

from quorate_broker.cli.commands import recovery_report
from quorate_broker.core.log.batched_sync import replace_file
from quorate_broker.core.metadata.membership.quorum_loss import Recoverability
from quorate_broker.core.wire import batch, transaction_marker
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.interfaces.admin.brokers import recovery
from quorate_broker.runtime.recovery import damaged_logs
from quorate_testkit.broker.harnesses.changing_disks import Site, run

VALUES = [b"%d" % number * 600 for number in range(8)]
SCRUBS = "log.scrub.interval.ms=2000"


async def fill(site: Site, *node_ids: int) -> list[str]:
    """Returns the paths of the segments. Each one has one record."""
    await site.place(*node_ids, config={"segment.bytes": "1024"})
    for value in VALUES:
        await site.put(b"k", value)
    await site.settle()
    log = site.led.log
    return [f"{log.path}/{segment.name}" for segment in log.segments]


async def preview(site: Site) -> dict:
    def is_down() -> bool:
        return all(one.error or one.state.is_lost for one in site.replicas("t").values())

    await site.expect(is_down, "the damage is not noticed")
    return recovery.findings(await site.broker().recovery.quorum.survey_losses(()))


async def expect_values(site: Site, values: list[bytes]) -> None:
    await site.recover()
    await site.put(b"k", b"after")
    await site.restart(*site.settings)
    await site.settle()
    assert site.led.state.next_offset == len(VALUES) + 1, "no offset is used twice"
    for node_id in site.replicas("t"):
        assert site.values(node_id, b"k") == [*values, b"after"]


@pytest.mark.parametrize("harm", ["flip", "lose", "make_unreadable"])
def test_an_only_replica_loses_only_the_records_of_its_damaged_segment(harm, monkeypatch):
    monkeypatch.setattr(damaged_logs, "SURVEY_BYTES", 2_000)

    async def test(site: Site) -> None:
        paths = await fill(site, 1)
        getattr(site.disks[1], harm)(paths[2], *[300] * (harm == "flip"))
        report = await preview(site)
        (partition,) = report["partitions"]
        assert (partition["kept_records"], partition["lost_records"]) == (7, 1)
        assert "Damaged offsets of t/0, which consumers will skip: 2-2" in recovery_report.summary(
            report
        )
        assert site.list_retired(1) == [], "a preview changes nothing"
        await expect_values(site, VALUES[:2] + VALUES[3:])
        kept = site.disks[1].list_paths("/data/retired")
        segments = [path.rpartition("/")[2] for path in kept if path.endswith(".log")]
        assert segments == ([] if harm == "lose" else [paths[2].rpartition("/")[2]])

    run(1, test, SCRUBS)


def test_an_only_replica_with_an_empty_checkpoint_loses_nothing():
    async def test(site: Site) -> None:
        await fill(site, 1)
        path = f"{site.led.log.path}/checkpoint"
        await site.halt()
        site.disks[1].shorten(path, 0)
        await site.start()
        (partition,) = (await preview(site))["partitions"]
        assert (partition["kept_records"], partition["lost_offsets"]) == (8, [])
        await expect_values(site, VALUES)

    run(1, test)


@pytest.mark.parametrize("has_checkpoints", [True, False])
def test_a_quarantined_log_is_used_if_the_other_replica_is_lost_too(has_checkpoints):
    async def test(site: Site) -> None:
        paths = await fill(site, 1, 2)
        checkpoint = f"{site.led.log.path}/checkpoint"
        await site.halt(1, 2)
        site.disks[1].shorten(paths[5], 100)
        site.disks[2].shorten(paths[5], 100)
        site.disks[2].shorten(paths[6], 100)
        for node_id in () if has_checkpoints else (1, 2):
            site.disks[node_id].lose(checkpoint)
        await site.start()
        await site.expect(lambda: site.list_retired(1) and site.list_retired(2), "no quarantine")
        (partition,) = (await preview(site))["partitions"]
        assert (partition["continues_on"], partition["lost_offsets"]) == (1, [[5, 5]])
        await expect_values(site, VALUES[:5] + VALUES[6:])

    run(3, test)


@pytest.mark.parametrize("has_checkpoints", [True, False])
def test_two_replicas_with_damage_in_different_segments_lose_nothing(has_checkpoints):
    async def test(site: Site) -> None:
        paths = await fill(site, 1, 2)
        checkpoint = f"{site.led.log.path}/checkpoint"
        await site.halt(1, 2)
        for node_id, numbers in (1, (1, 2, 6)), (2, (3, 4)):
            for number in numbers:
                site.disks[node_id].lose(paths[number])
            if not has_checkpoints:
                site.disks[node_id].lose(checkpoint)
        await site.start()
        await site.expect(lambda: site.list_retired(1) and site.list_retired(2), "no quarantine")
        (partition,) = (await preview(site))["partitions"]
        assert (partition["kept_records"], partition["lost_offsets"]) == (8, [])
        await expect_values(site, VALUES)

    run(3, test)


@pytest.mark.parametrize("includes_checkpoint", [False, True])
def test_a_replica_that_can_read_nothing_is_left_alone(includes_checkpoint):
    async def test(site: Site) -> None:
        paths = await fill(site, 1)
        folder = site.led.log.path
        for path in paths:
            site.disks[1].make_unreadable(path)
        if includes_checkpoint:
            site.disks[1].fault = lambda operation, path: (
                errno.EIO if operation == "open" and folder in path else None
            )
        (partition,) = (await preview(site))["partitions"]
        assert partition["fate"] == Recoverability.OFFLINE

    run(1, test, SCRUBS)


def test_the_plan_names_the_keys_and_the_transactions_that_a_hole_may_change():
    async def test(site: Site) -> None:
        await site.place(1, config={"segment.bytes": "1024", "cleanup.policy": "compact"})
        opening = batch.build(
            [batch.Record(b"k", b"aborted")],
            timestamp_ms=site.clock.wall_ms(),
            producer_id=7,
            producer_epoch=0,
            base_sequence=0,
            attributes=batch.TRANSACTIONAL,
        )
        await site.put(b"first", b"x")
        path = site.led.log.path
        await site.halt()
        disk = site.disks[1]
        (name,) = (one for one in disk.listdir(path) if one.endswith(".log"))
        content = disk.content(f"{path}/{name}")
        end = next(at + one.size for at, one in batch.headers(content) if one.count)
        batch.stamp(opening, 1, term := batch.parse_header(content).leader_epoch)
        commit = transaction_marker.build(TransactionMarker(7, 0, committed=True), 0)
        batch.stamp(commit, 3, term)
        replace_file(disk, path, name, content[:end] + opening + b"?" * 78 + commit)
        disk.shorten(f"{path}/checkpoint", 0)
        await site.start()
        *_, keys, transactions = recovery_report.summary(await preview(site))
        assert keys == "Deleted keys and older values may return in t/0"
        assert transactions.startswith("Transactions that may have lost their markers in t/0")
        await site.recover()
        await site.settle()
        (abort,) = site.led.state.aborted_transactions(0, 4)
        assert (abort.first_offset, abort.last_offset) == (1, 2)

    run(1, test)
