"""Decides what the leader of a mirrored partition appends, and when it has to stop.

The copy continues only where the source's log continues the local log. After each interruption, it
checks that the leader epoch of its last batch does not end earlier at the source, and fetches that
batch again to compare it. A failed check raises CannotCopy, and never deletes anything. This module
does no I/O. Read next: `fetcher`, which asks the source.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate_broker.core.log.segments import lookup
from quorate_broker.core.metadata.mirrors import Reason
from quorate_broker.core.metadata.producer_ids import WAY_BACK_IDS
from quorate_broker.core.partition.mirror_mark import Phase
from quorate_broker.core.partition.replica import Replica
from quorate_broker.core.wire import batch, transaction_marker
from quorate_broker.core.wire.batch import BatchHeader
from quorate_broker.features.mirroring.copying import batches
from quorate_broker.features.mirroring.copying.batches import CannotCopy
from quorate_broker.features.mirroring.copying.deletions import Deletion, Deletions
from quorate_broker.features.mirroring.copying.rules import Rules
from quorate_broker.shared.clock import Clock

LEAST_MARK_INTERVAL_MS = 5_000
STALL_MS = 30_000
"""The status reports a source that has returned no batch below its end for this long."""
_COPY_AGAIN = "The copy keeps its records: promote it with force, or delete it to copy it again"
_ACCEPT = "Delete the copy to copy it again, or resume with force to continue without them"


def _lacks_marker(first: int) -> CannotCopy:
    """The producer's next marker would decide the transaction, and could commit aborted records."""
    return CannotCopy(
        Reason.RECORDS_MISSED,
        f"the source may have removed the marker of the transaction from offset {first} on. A "
        "forced resume cannot know whether it was aborted: delete the copy to copy it again",
    )


class PartitionCopy:
    """The copy of one partition during one term. The log must not be lent when it is created.
    Methods that append may be called only while `may_change` holds."""

    def __init__(self, replica: Replica, rules: Rules, clock: Clock) -> None:
        self.rules = rules
        self._replica = replica
        self._log = replica.mirrored
        self._clock = clock
        self.term = replica.state.term
        self.end = replica.state.next_offset
        """The log end offset, including the batches that the native extension has not reported."""
        self.source_start = 0
        self.source_end = -1
        self.copied_bytes = 0
        self._last_batch: BatchHeader | None = None
        """The last local batch, until it has been compared with the source's."""
        self._complete_ms = max(self._log.mark.complete_ms, rules.complete_ms)
        """When the copy last had all records of the source, or 0 if that is unknown."""
        self._least_retention_ms = rules.delete_retention_ms
        """The source's lowest `delete.retention.ms` that was seen since then."""
        self._began = self.end, clock.wall_ms()
        """Where and when this leader began to copy."""
        self.caught_up_ms = clock.wall_ms()
        """When the source last had no record that is missing now, as far as this leader knows."""
        self._goal: tuple[int, int] | None = None
        """An end offset of the source that the copy has yet to reach, and when it was seen."""
        self._was_complete = self._log.mark.was_complete or rules.was_primary
        self._empty_since_ms: int | None = None
        self._deletions = Deletions(replica, clock)
        self._is_local = False
        """Whether the batches that are being appended come from a topic of this cluster."""

    @property
    def is_current(self) -> bool:
        state = self._replica.state
        return state.serving and state.term == self.term and self._log.mark.phase is Phase.COPYING

    @property
    def may_change(self) -> bool:
        return self.is_current and self._log.may_change

    @property
    def fetch_offset(self) -> int:
        offset = self.end if self._last_batch is None else self.end - 1
        return max(self.source_start, offset)

    @property
    def source_epoch(self) -> int:
        """The source's leader epoch of the last batch, or -1 if that batch was not copied."""
        mark = self._log.mark
        return mark.source_epoch if self.end > mark.epoch_offset else mark.earlier_epoch

    @property
    def settled_start(self) -> int:
        return self._deletions.settled_start

    # -- checks

    def limit_retention(self, retention_ms: int | None = None) -> int:
        """Note the source's `delete.retention.ms`, and return the lowest value that may apply."""
        known = self._least_retention_ms, self.rules.delete_retention_ms, retention_ms
        self._least_retention_ms = min(one for one in known if one is not None)
        return self._least_retention_ms

    def resume(self, start: int, epoch_end: tuple[int, int], last: BatchHeader | None) -> None:
        """Check the source's log start offset, and its answer to OffsetForLeaderEpoch."""
        epoch, end = epoch_end
        if 0 <= end < self.end or 0 <= epoch < self.source_epoch:
            raise self.truncated(f"has lost or replaced its records from offset {end} on")
        self.source_start = start
        self._empty_since_ms = None
        self._last_batch = last if start < self.end else None
        self._check_start()
        if self.rules.accepts_loss:
            self._deletions.accept(start)

    def truncated(self, finding: str) -> CannotCopy:
        message = f"the copy ends at offset {self.end}, but the source {finding}. {_COPY_AGAIN}"
        return CannotCopy(Reason.SOURCE_TRUNCATED, message)

    def _check_start(self) -> None:
        is_overtaken = self.end < self.source_start and (self.end or self._was_complete)
        if is_overtaken and not self.rules.may_be_overtaken(is_first_copy=not self._was_complete):
            raise CannotCopy(
                Reason.RECORDS_MISSED,
                f"the source deleted the offsets {self.end} to {self.source_start - 1} before they "
                f"were copied. {_ACCEPT}",
            )

    def _check_tombstones(self) -> None:
        """Check that the source's compaction cannot have removed a tombstone that the copy needs,
        or the marker of one of its transactions."""
        now_ms = self._clock.wall_ms()
        limit_ms = self.limit_retention()
        if self._is_local or now_ms - self._complete_ms <= limit_ms:
            return
        if not self.rules.accepts_loss:
            behind = f"up to {now_ms - self._complete_ms} ms" if self._complete_ms else "far"
            raise CannotCopy(
                Reason.RECORDS_MISSED,
                f"the source has compacted its log after offset {self.end}, and the copy may be "
                f"{behind} behind, which exceeds delete.retention.ms ({limit_ms}). Tombstones may "
                f"be missing. {_ACCEPT}. A new copy has to finish within that time, so raise the "
                "setting at the source",
            )
        (began_at, began_ms) = self._began
        first = self._log.first_open_offset
        if first is not None and (first < began_at or now_ms - began_ms > limit_ms):
            raise _lacks_marker(first)

    # -- appending

    def append(self, fetched: Iterable[batches.Piece]) -> None:
        """Append consecutive batches of the source."""
        self._empty_since_ms = None
        for piece in fetched:
            if isinstance(piece, batches.Continuation):
                self._continue(piece)
                continue
            header, data = piece
            last = self._last_batch
            self._last_batch = None
            if header.base_offset < self.end:
                self._compare(last, header)
            if header.next_offset > self.end:
                self._append(header, data)

    def adopt_reset(self, offset: int) -> None:
        """See `MirroredLog.adopt_reset`."""
        self._log.adopt_reset(offset)

    def append_reused(self, pieces: Iterable[batches.Piece]) -> None:
        """Append batches from a local topic. They no longer have the source's leader epochs."""
        self._is_local = True
        try:
            self.append(pieces)
        finally:
            self._is_local = False

    def _continue(self, piece: batches.Continuation) -> None:
        run = piece.run
        epoch = batch.parse_header(piece.source).leader_epoch
        if run.base_offset != self.end:
            self.append(batches.separate(piece.source))
            return
        if run.has_compacted:
            self._check_tombstones()
        self._last_batch = None
        self._note_epoch(epoch)
        self._log.append_run(run)
        self.end = run.next_offset
        self.copied_bytes += len(run.data)

    def _compare(self, last: BatchHeader | None, theirs: BatchHeader) -> None:
        # The way back to Kafka puts this cluster's own records into new batches.
        is_written_back = self.source_epoch < 0 and theirs.producer_id in WAY_BACK_IDS
        # After a failover, both clusters have aborted the open transactions, each in its own order.
        is_own_marker = self.source_epoch < 0 and last is not None and last.is_control
        is_equivalent = is_written_back or (is_own_marker and theirs.is_control)
        if theirs.next_offset < self.end:
            self._last_batch = last
        elif (theirs.count and theirs.next_offset > self.end) or (
            last is not None and not is_equivalent and not batches.may_be_same(last, theirs)
        ):
            raise self.truncated(f"has another batch at offset {theirs.base_offset}")

    def _append(self, header: BatchHeader, data: memoryview) -> None:
        is_first = not self.end
        if header.base_offset > self.end:
            self._check_start()
        if is_first:
            self._begin()
        elif header.base_offset > max(self.end, self.source_start) or batches.is_compacted(header):
            self._check_tombstones()
        is_gap = header.base_offset < self.end or batches.is_placeholder(header)
        self._note_epoch(header.leader_epoch)
        self._fill(header.base_offset)
        if is_gap:
            self._fill(header.next_offset)
        else:
            self._log.append(bytearray(data), header)
            self.end = header.next_offset
            self.copied_bytes += len(data)
        if is_first:
            self._log.delete_before(min(self.source_start, self.end))

    def _begin(self) -> None:
        known_ms = self.rules.complete_ms if self._is_local else 0
        self._complete_ms = known_ms or self._clock.wall_ms()
        self._log.change_mark(complete_ms=self._complete_ms, accepted_start=self.source_start)

    def _note_epoch(self, epoch: int) -> None:
        if not self._is_local and epoch != self._log.mark.source_epoch:
            self._log.change_mark(
                source_epoch=epoch, epoch_offset=self.end, earlier_epoch=self.source_epoch
            )

    def _fill(self, end: int) -> None:
        if end <= self.end:
            return
        if self.end < self.source_start:
            self._abort_transactions(min(end, self.source_start))
        for gap in batches.gaps(self.end, end):
            self._log.append(gap, batch.parse_header(gap))
        self.end = end

    def _abort_transactions(self, end: int) -> None:
        """Use missed offsets to end the open transactions, whose markers may be among them."""
        markers = self._log.list_abort_markers()
        if len(markers) > end - self.end:
            raise _lacks_marker(self._log.first_open_offset or 0)
        for marker in markers:
            data = transaction_marker.build(marker, self._clock.wall_ms())
            batch.stamp(data, self.end, -1)
            self._log.append(data, batch.parse_header(data))
            self.end += 1

    def note_empty_response(self) -> None:
        """Handle a response without a batch of this partition, although the source ends later.

        Quotas, slow object stores and size limits (KIP-74) all cause such responses. Only the
        source's log start or a later batch proves that offsets have no records.
        """
        if self.source_start == self.source_end:
            self._check_start()
            self.skip_to_start()
        elif self._empty_since_ms is None:
            self._empty_since_ms = self._clock.monotonic_ms()

    def skip_to_start(self) -> None:
        """Fill the offsets before the source's log start, where an empty log also ends."""
        is_first = not self.end
        if is_first:
            self._begin()
        self._note_epoch(-1)
        self._fill(self.source_start)
        self._last_batch = self._empty_since_ms = None
        if is_first:
            self._log.delete_before(self.source_start)

    def describe_stall(self) -> str:
        """Return a message if fetches below the source's end have been empty for `STALL_MS`."""
        since_ms = self._empty_since_ms
        if since_ms is None or self._clock.monotonic_ms() - since_ms < STALL_MS:
            return ""
        return (
            f"the source returns nothing for the offsets {self.end} to {self.source_end - 1}: "
            "check its quotas and its storage. If compaction has removed the end of its log, "
            "write one more record to that partition"
        )

    # -- time

    def confirm_end(self, wall_ms: int) -> None:
        """Record that `source_end` was the source's high watermark at this time."""
        if self._goal is None or self.end >= self.source_end:
            self._goal = self.source_end, wall_ms
        self.limit_retention()
        if self.end >= self._goal[0]:
            self._least_retention_ms = self.rules.delete_retention_ms
            self._complete_ms = self.caught_up_ms = self._goal[1]
            self._goal = None
            self._was_complete = True

    @property
    def is_newly_complete(self) -> bool:
        return self._was_complete and not self._log.mark.was_complete

    def save_time(self) -> None:
        """Let the next leader know whether the copy was complete, and roughly when."""
        interval_ms = max(LEAST_MARK_INTERVAL_MS, self.rules.delete_retention_ms // 8)
        is_due = abs(self._complete_ms - self._log.mark.complete_ms) >= interval_ms
        if is_due or self.is_newly_complete:
            self._log.change_mark(complete_ms=self._complete_ms, was_complete=self._was_complete)

    @property
    def has_deletion(self) -> bool:
        """Whether the source has deleted records that the copy still has."""
        state = self._replica.state
        return min(self.source_start, state.high_watermark) > state.start_offset

    def examine_deletion(self) -> lookup.Steps[Deletion]:
        start = min(self.source_start, self._replica.state.high_watermark)
        return self._deletions.examine(start, self.rules)

    def follow_start(self, deletion: Deletion, delay_ms: int, expiry_ms: int) -> None:
        """Check the source's log start, and follow it after `delay_ms`. Raises CannotCopy.

        `expiry_ms` is the wall-clock time by which retention judges the age of records. A deletion
        is ignored if it has become outdated while it was examined.
        """
        is_new = self._replica.state.start_offset < deletion.start <= self.source_start
        if is_new and deletion.rules == self.rules:
            self._deletions.check(deletion, is_behind=self.end != self.source_end)
            self._deletions.follow(deletion.start, self.rules, delay_ms, expiry_ms)
