"""Notices files that were deleted or truncated under the running broker.

The broker writes to open files, which keep working without their names. It would therefore
acknowledge records that no restart can find, and an idle replica would count as in sync.

    what is gone or too short      the broker
    the directory, or groups/      stops (`log.disk_layers.own_directory`)
    the vote or append journal     writes it anew, because it still has the content
    the last segment of a log      treats the log as corrupt (`recovery.replica_recovery`)

A checkpoint lists the older segments, so scrubbing and the next start find their loss.
"""

from __future__ import annotations

import asyncio
import errno
import itertools
import logging
from collections.abc import Iterator
from typing import NamedTuple

from quorate_broker.core.log.append_journal.journal import AppendJournal
from quorate_broker.core.log.disk import GONE
from quorate_broker.core.log.disk_layers.own_directory import OwnDirectory
from quorate_broker.core.log.log import Log
from quorate_broker.core.log.segments.layout import Segment
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.partition.replica import CorruptReplica
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.runtime.storage.disks import Disks
from quorate_broker.runtime.storage.workers import WorkQueue
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.log_rate_limit import LogRateLimit

log = logging.getLogger("quorate_broker.node.maintenance.file_watch")

INTERVAL_S = 1.0
"""For about this long, a broker may acknowledge records into a directory that is gone."""
LOGS_PER_CHECK = 200
"""Each log costs one `stat`, so a check takes a millisecond. Further logs wait for their turn."""


class _End(NamedTuple):
    """The last written segment of a log, before its file is measured."""

    partition: Partition
    found: Log
    segment: Segment
    size: int
    last_term: int
    last_index: int

    @property
    def path(self) -> str:
        return f"{self.found.path}/{self.segment.name}"

    @property
    def is_current(self) -> bool:
        """Whether the log itself has neither deleted, replaced nor truncated the file since."""
        found = self.found
        if self.partition.log is not found or self.partition.is_stopped:
            return False
        return self.segment in found.segments and found.term_at(self.last_index) == self.last_term


class FileWatch:
    """`run` is the background task."""

    def __init__(
        self,
        replica_manager: ReplicaManager,
        disks: Disks,
        clock: Clock,
        directory: OwnDirectory,
        appends: AppendJournal,
    ) -> None:
        self._replica_manager = replica_manager
        self._disks = disks
        self._clock = clock
        self._directory = directory
        self._appends = appends
        self._waiting: Iterator[Partition] = iter(())
        self._failures = LogRateLimit(lines=1, window_ms=60_000)

    async def run(self) -> None:
        while True:
            await asyncio.sleep(INTERVAL_S)
            try:
                await self._check()
            except OSError as error:
                now_ms = self._clock.monotonic_ms()
                if not self._disks.journal_lost and self._failures.take(now_ms, ""):
                    log.warning("The files of the data directory cannot be checked: %s", error)

    async def _check(self) -> None:
        disks = self._disks
        ends = self._take_ends()
        for end, size in await disks.call(lambda: self._find_short(ends), WorkQueue.READS):
            if end.is_current:
                _take_offline(end, size)
        if await disks.restore_journal():
            log.error("The vote journal was deleted or truncated, and is written anew")

    def _take_ends(self) -> list[_End]:
        some = list(itertools.islice(self._waiting, LOGS_PER_CHECK))
        if not some:
            self._waiting = iter(self._replica_manager)
            some = list(itertools.islice(self._waiting, LOGS_PER_CHECK))
        return [end for partition in some if (end := _find_end(partition)) is not None]

    def _find_short(self, ends: list[_End]) -> list[tuple[_End, int | None]]:
        """Returns the files that lack written bytes, with their sizes. Blocking."""
        self._directory.check()
        if self._appends.restore_files():
            log.error("The append journal was deleted or truncated, and is written anew")
        short: list[tuple[_End, int | None]] = []
        for end in ends:
            try:
                if (size := self._directory.size_of(end.path)) < end.size:
                    short.append((end, size))
            except OSError as error:
                if error.errno not in GONE:
                    raise
                short.append((end, None))
        if short:
            self._directory.check()  # a lost directory does not make its logs corrupt
        return short


def _take_offline(end: _End, size: int | None) -> None:
    what = "is gone" if size is None else f"has only {size} of {end.size} bytes"
    if len(end.partition.state.members.all) > 1:
        end.partition.fail(CorruptReplica(f"{end.path} {what}"))
    else:  # reopening the log records the loss on disk, so that no restart forgets it
        end.partition.fail(OSError(errno.ENOENT, f"{end.path} {what}"))


def _find_end(partition: Partition) -> _End | None:
    found = partition.log
    segment = found.last_written
    if segment is None or segment.moving or partition.is_stopped:
        return None
    return _End(partition, found, segment, segment.written, found.last_term, found.last_index)
