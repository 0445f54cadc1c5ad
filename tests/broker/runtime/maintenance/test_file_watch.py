"""A running broker notices files that others delete, truncate or exchange."""

import asyncio
import errno
import shutil
from pathlib import Path

import pytest

from quorate_broker.core.log import vote_journal
from quorate_broker.core.log.datadir import JOURNAL
from quorate_broker.core.log.disk import OsDisk
from quorate_broker.core.log.disk_layers.own_directory import OwnDirectory
from quorate_broker.runtime.maintenance import file_watch
from quorate_testkit.broker.harnesses.in_process_cluster import DATA, running_cluster


@pytest.mark.parametrize("fate", ["deleted", "moved", "replaced", "without logs"])
def test_nothing_is_created_in_a_real_directory_that_is_lost(tmp_path: Path, fate: str) -> None:
    root = tmp_path / "data"
    (root / "groups").mkdir(parents=True)
    errors: list[OSError] = []
    disk = OwnDirectory(OsDisk(), str(root), errors.append)
    lock = disk.lock(f"{root}/LOCK")
    assert lock is not None
    disk.check()
    if fate in ("moved", "replaced"):
        root.rename(tmp_path / "old")
    else:
        shutil.rmtree(root if fate == "deleted" else root / "groups")
    if fate == "replaced":
        shutil.copytree(tmp_path / "old", root)
    before = sorted(tmp_path.rglob("*"))
    with pytest.raises(OSError, match="while the broker was running"):
        disk.mkdirs(f"{root}/groups/t-0")
    with pytest.raises(OSError, match="while the broker was running"):
        disk.open(f"{root}/progress", create=True)
    assert sorted(tmp_path.rglob("*")) == before
    assert [error.errno for error in errors] == [errno.ESTALE]
    disk.close(lock)


@pytest.mark.virtual_time
async def test_an_idle_broker_stops_without_its_directory() -> None:
    async with running_cluster(1) as cluster:
        cluster.disks[1].lose(DATA)
        async with asyncio.timeout(2 * file_watch.INTERVAL_S):
            await cluster.stop.wait()
    assert "was deleted" in str(cluster.nodes[1].failure)
    assert not cluster.disks[1].list_paths(DATA)


@pytest.mark.parametrize("is_deleted", [True, False], ids=["deleted", "truncated"])
@pytest.mark.virtual_time
async def test_a_lost_vote_journal_is_written_anew(is_deleted: bool) -> None:
    async with running_cluster(1) as cluster:
        await cluster.create_topic("t", 1)
        disk = cluster.disks[1]
        path = f"{DATA}/{JOURNAL}"
        before = vote_journal.read_states(disk, path)
        if is_deleted:
            disk.lose(path)
        else:
            disk.shorten(path, 0)
        await cluster.until(lambda: disk.exists(path) and disk.size_of(path))
        assert vote_journal.read_states(disk, path) == before
        assert cluster.nodes[1].serving


@pytest.mark.parametrize("is_deleted", [True, False], ids=["deleted", "truncated"])
@pytest.mark.virtual_time
async def test_an_only_replica_records_on_disk_that_its_segment_is_lost(is_deleted: bool) -> None:
    async with running_cluster(1, "log.preallocate.bytes=65536") as cluster:
        partition = await cluster.create_topic("t", 1)
        if is_deleted:
            cluster.disks[1].lose(partition.log.active_path)
        else:
            cluster.disks[1].shorten(partition.log.active_path, 0)
        await cluster.until(lambda: partition.log.recovery.corrupt)
        assert not partition.is_leader
