"""Writes the log of a restored replica, before its Raft group exists.

The result depends only on the input, so all replicas of a partition get identical logs, and every
entry counts as committed. Batches keep their offsets and leader epochs. The log ends with a new
term, which has the abort markers of the transactions that were open at the cut.

All methods block, and raise OSError. Read next: `log.log`.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable

from quorate_broker.core.log.disk import Disk
from quorate_broker.core.log.errors import CorruptLogError
from quorate_broker.core.log.log import Log, LogSettings
from quorate_broker.core.log.remote_log import UNUSED, RemoteLog
from quorate_broker.core.log.segments import control_state
from quorate_broker.core.log.segments.layout import Prefix
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.partition import hosted, sequence_resets
from quorate_broker.core.partition.derived_state import DerivedState
from quorate_broker.core.partition.replicated_log import load_derived_state
from quorate_broker.core.raft import membership
from quorate_broker.core.raft.messages import Peer
from quorate_broker.core.wire import batch, ranges, transaction_marker
from quorate_broker.core.wire.batch import InternalKind
from quorate_broker.core.wire.transaction_marker import TransactionMarker

CHECKPOINT_BYTES = 64 << 20
WRITE_BYTES = 1 << 20
_NO_TIME = -1


class LogBuilder:
    """Builds one log. Call `begin`, then `append` or `put_snapshot`, and then `finish`."""

    def __init__(
        self, disk: Disk, path: str, settings: LogSettings, voters: Iterable[Member], wall_ms: int
    ) -> None:
        self._voters = membership.of(Peer(one.node_id, one.incarnation) for one in voters).encode()
        self._wall_ms = wall_ms
        self._log = Log.open(disk, path, settings, wall_ms, founding=self._voters)
        self._derived = DerivedState()
        self._start_offset = 0
        self._remote = UNUSED

    def begin(self, start_offset: int, end_offset: int, remote: RemoteLog = UNUSED) -> int:
        """Return the first offset that must still be restored.

        The batches from an interrupted restore are kept, unless that restore may already have
        called `finish`. `remote` describes the earlier records, which are in tiered storage.
        """
        self._start_offset = start_offset
        self._remote = remote
        log = self._log
        if log.corrupt is None and log.last_index < 0:
            return start_offset
        if log.corrupt is None and start_offset < log.next_offset < end_offset:
            with contextlib.suppress(CorruptLogError):
                self._derived = load_derived_state(log)
                return log.next_offset
        log.close()
        log.disk.rmtree(log.path)
        self._log = Log.open(log.disk, log.path, log.settings, self._wall_ms, founding=self._voters)
        return start_offset

    def append(self, data: batch.Buffer) -> None:
        """Append verified batches, except for those that are deleted or already in the log."""
        at = ranges.find_position(data, max(self._start_offset, self._log.next_offset))
        for run in ranges.split(memoryview(data)[at:], ranges.Goal(lists_producers=True)):
            self._skip_to(run.base_offset, run.term)
            first_index = self._log.last_index + 1
            self._log.append_run(run)
            self._derived.record_run(run, first_index)
            if self._log.pending_bytes >= WRITE_BYTES:
                self._write()
        self._write()

    def put_snapshot(self, content: bytes, term: int) -> None:
        """Store a state machine's snapshot, which replaces the records before the log start."""
        self._log.put_state(self._start_offset - 1, hosted.pack_state(self._start_offset, content))
        self._skip_to(self._start_offset, term)

    def finish(self, term: int, resets: int, reset_offset: int) -> None:
        """Append the entries of the new term, sync the log and close it. The original log has had
        so many `sequence_resets`, the last one at `reset_offset`."""
        log = self._log
        self._skip_to(self._start_offset, term)
        log.append_internal(InternalKind.TERM_START, term, b"", _NO_TIME)
        if resets or reset_offset:
            content = sequence_resets.encode(resets, min(reset_offset, log.next_offset))
            index = log.append_internal(InternalKind.SEQUENCE_RESET, term, content, _NO_TIME)
            self._derived.record_internal(InternalKind.SEQUENCE_RESET, content, index)
        for producer in sorted(self._derived.transactions.list_open()):
            marker = TransactionMarker(
                producer.producer_id, producer.epoch, False, producer.coordinator_epoch
            )
            data = transaction_marker.build(marker, self._wall_ms)
            batch.stamp(data, log.next_offset, term)
            self._append(batch.parse_header(data), data)
        if log.start_offset < self._start_offset:  # the start lies inside the first batch
            content = control_state.encode_start(self._start_offset)
            log.append_internal(InternalKind.LOG_START, term, content, _NO_TIME)
            log.advance_start(self._start_offset)
        log.checkpoint(log.last_index, self._snapshot())
        log.close()

    def abandon(self) -> None:
        """Close the files after an error."""
        try:
            self._log.close()
        except OSError:
            with contextlib.suppress(OSError):
                self._log.close()  # the log has failed, so this only closes files

    def _skip_to(self, offset: int, term: int) -> None:
        """Make an empty log begin at `offset`."""
        if self._log.last_index < 0 < offset:
            self._log.reset(Prefix(offset - 1, term, offset, 0, offset, self._voters, self._remote))
            self._derived = DerivedState(offset - 1)
            self._write()

    def _append(self, header: batch.BatchHeader, data: batch.Buffer) -> None:
        self._log.append(data)
        self._derived.record(header, data, header.base_offset, self._log.last_index)

    def _snapshot(self) -> bytes:
        self._derived.settle(self._log.last_index)
        return self._derived.snapshot()

    def _write(self) -> None:
        log = self._log
        self._derived.settle(log.last_index)
        if log.bytes_since_checkpoint >= CHECKPOINT_BYTES:
            log.checkpoint(log.last_index, self._snapshot())
        while (job := log.take_job()) is not None:
            job.run()
            log.job_done(job)
