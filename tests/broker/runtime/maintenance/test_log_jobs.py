"""A log's jobs and their errors, on real files below all layers of a broker's disk."""

import asyncio
import contextlib
import errno
import os
import time
import types

import pytest

from quorate_broker.core.log.append_journal.journal import AppendJournal, JournalSettings
from quorate_broker.core.log.checkpoint_queue import MIN_SHARING, CheckpointQueue
from quorate_broker.core.log.disk import OsDisk
from quorate_broker.core.log.disk_layers.ballast import BallastDisk
from quorate_broker.core.log.disk_layers.sync_timer import SyncTimer
from quorate_broker.core.log.log import Log, LogSettings
from quorate_broker.core.wire import batch
from quorate_broker.runtime.storage.disks import Disks
from quorate_broker.runtime.storage.workers import ThreadWorkers
from quorate_broker.shared import native


class Broker:
    """The disk of a broker, with its layers."""

    def __init__(self, folder):
        folder.mkdir(exist_ok=True)
        self.folder = folder
        self.timer = SyncTimer(OsDisk(), lambda: time.monotonic_ns() // 1_000_000)
        self.journal_files, self.journal_failures = [], []
        self.journal = AppendJournal(self.timer, str(folder), self.journal_failures.append)
        self.ballast = BallastDisk(self.journal, str(folder), 1 << 20)
        self.ballast.refill()
        self.disks = Disks(ThreadWorkers(2), pytest.fail)
        self.logs = []

    async def open_log(self):
        """With a first batch, so that its segment is open and has room."""
        path = f"{self.folder}/log-{len(self.logs)}"
        log = Log.open(self.ballast, path, LogSettings(1 << 20), 0, founding=b"")
        self.logs.append(log)
        append(log)
        assert await self.flush(log) is None
        return log

    async def flush(self, log):
        """Runs the next job; its error."""
        job, ended = log.take_job(), asyncio.get_running_loop().create_future()
        self.disks.run(job, ended.set_result)
        if (error := await ended) is None:
            log.job_done(job)
        return error

    def close(self):
        self.disks.close()
        for log in self.logs:
            log.close()
        self.ballast.release_handles()
        for file in self.journal_files:
            os.close(file.handle)


@contextlib.asynccontextmanager
async def running(folder):
    with contextlib.closing(Broker(folder)) as broker:
        async with asyncio.timeout(120):
            yield broker


def append(log, value=b"v"):
    data = batch.build([batch.Record(None, value)], timestamp_ms=1)
    batch.stamp(data, log.next_offset, 1)
    log.append(data)


def redirect(log, path, flags=os.O_RDWR):
    """The log's active segment is this file from now on."""
    other = os.open(path, flags)
    os.dup2(other, log.segments[-1].handle)
    os.close(other)


def start_journal(broker, log):
    """Starts the append journal, which may then have records of the log's active segment."""
    writer = types.SimpleNamespace(
        add_journal_file=broker.journal_files.append, release_segment=lambda _: True
    )
    assert broker.journal.start(writer, JournalSettings(64 << 10, 4096, False), seed=0)
    broker.journal.add_segment(f"{log.path}/{log.segments[-1].name}")


async def test_more_batches_than_one_system_call_takes_are_all_written(tmp_path):
    async with running(tmp_path) as broker:
        log = await broker.open_log()
        append(log, bytes(200_000))  # as much is preallocated
        await broker.flush(log)
        for _ in range(2_500):
            append(log)
        assert await broker.flush(log) is None
        segment = log.segments[-1]
        written = os.pread(segment.handle, segment.size, 0)
        assert written == b"".join(log.read(0, 1 << 20, log.next_offset))


@pytest.mark.parametrize(
    ("path", "flags", "number"),
    [
        ("/dev/null", os.O_RDONLY, errno.EBADF),  # the write fails
        ("/dev/null", os.O_RDWR, errno.EINVAL),  # the sync fails
        ("/dev/full", os.O_RDWR, errno.ENOSPC),
    ],
)
async def test_an_error_ends_the_log_and_nothing_counts_as_synced(tmp_path, path, flags, number):
    async with running(tmp_path) as broker:
        log = await broker.open_log()
        redirect(log, path, flags)
        append(log)
        error = await broker.flush(log)
        assert error.errno == number
        assert log.failed is error
        assert log.synced_index == 0
        append(log)
        assert log.take_job() is None


@pytest.mark.needs("linux")
@pytest.mark.parametrize(
    ("flags", "is_journaled", "is_fatal"),
    [(os.O_RDWR, True, True), (os.O_RDWR, False, False), (os.O_RDONLY, True, False)],
    ids=["sync", "sync-without-journal-records", "write"],
)
async def test_only_a_failed_sync_of_a_journaled_segment_fails_the_append_journal(
    tmp_path, flags, is_journaled, is_fatal
):
    async with running(tmp_path) as broker:
        log, other = await broker.open_log(), await broker.open_log()
        start_journal(broker, log if is_journaled else other)
        redirect(log, "/dev/null", flags)
        append(log)
        error = await broker.flush(log)
        assert error is not None
        assert broker.journal_failures == [error] * is_fatal


@pytest.mark.needs("linux")
@pytest.mark.parametrize(("count", "is_fatal"), [(1, False), (MIN_SHARING, True)])
async def test_a_failed_sync_that_checkpoints_share_fails_the_append_journal(
    tmp_path, monkeypatch, count, is_fatal
):
    """The checkpoints share a syncfs, whose error may belong to a journaled segment."""

    def fail(*_):
        raise OSError(errno.EIO, "Input/output error")

    async with running(tmp_path) as broker:
        logs, queue = [await broker.open_log() for _ in range(count)], CheckpointQueue()
        start_journal(broker, logs[0])
        for log in logs:
            log.checkpoint(log.synced_index, b"")
            queue.add(job := log.take_job(), None)
        monkeypatch.setattr(OsDisk, "sync_all", fail)
        assert [one.error.errno for one, _ in queue.run(job)] == [errno.EIO] * count
        assert broker.journal_failures == [job.error] * is_fatal


@pytest.mark.needs("linux")
async def test_a_write_to_a_full_disk_gets_reserved_space_and_is_tried_again(tmp_path):
    async with running(tmp_path) as broker:
        log = await broker.open_log()
        segment = log.segments[-1]
        file = f"{log.path}/{segment.name}"
        redirect(log, "/dev/full")
        broker.ballast.on_full = lambda: redirect(log, file)
        append(log, b"second")
        assert await broker.flush(log) is None
        assert broker.ballast.ballast_bytes < 1 << 20
        assert b"second" in os.pread(segment.handle, segment.size, 0)


@pytest.mark.needs("linux")
async def test_written_bytes_lead_to_a_check_of_the_free_space(tmp_path):
    async with running(tmp_path) as broker:
        log, reports = await broker.open_log(), []
        broker.ballast.on_written = lambda: reports.append(log.last_index)
        broker.ballast.report_after(1_500)
        for _ in range(2):
            append(log, bytes(1_000))
            await broker.flush(log)
        assert reports == [2]


async def test_a_slow_sync_is_reported_with_its_file(tmp_path, monkeypatch):
    async with running(tmp_path) as broker:
        log = await broker.open_log()
        monkeypatch.setattr("quorate_broker.core.log.disk_layers.sync_timer.SLOW_MS", 0)
        append(log)
        await broker.flush(log)
        slow = broker.timer.take_slow()
        assert (slow.path, slow.count) == (f"{log.path}/{log.segments[-1].name}", 1)


@pytest.mark.needs("extension")
def test_the_extension_refuses_what_it_cannot_read_safely():
    with pytest.raises(ValueError, match="not contiguous"):
        native.extension.skip_records(memoryview(b"abcd")[::2], 0, 0, 1)
    skipped = native.extension.skip_records(b"abc", 7, 0, 1)
    assert (skipped.at, skipped.index) == (7, 0)
