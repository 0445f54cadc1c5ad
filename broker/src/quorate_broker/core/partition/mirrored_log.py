"""Lets a leader append the batches of another cluster at their original offsets.

The source has already checked the producers' sequence numbers and transactions, and compaction may
have thinned them out since, so nothing is checked again. Each batch gets this leader's term,
because Raft compares logs by that field. This module does no I/O: after a change, the caller has to
drive the replica. Next: `mirror_mark`.
"""

from __future__ import annotations

import msgspec

from quorate_broker.core.log.log import Log
from quorate_broker.core.partition import log_start, sequence_resets
from quorate_broker.core.partition.derived_state import DerivedState
from quorate_broker.core.partition.lending import Lender
from quorate_broker.core.partition.mirror_mark import Mark, Phase
from quorate_broker.core.raft.core import Raft
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.batch import BatchHeader, InternalKind
from quorate_broker.core.wire.ranges import Run
from quorate_broker.core.wire.transaction_marker import TransactionMarker

FENCED = "the partition is mirrored, and accepts writes only after its promotion"


class MirroredLog:
    """A leader's access to its log for mirroring. Change it only while `may_change` holds."""

    def __init__(self, raft: Raft, log: Log, derived: DerivedState, lender: Lender) -> None:
        self._raft = raft
        self._log = log
        self._derived = derived
        self._lender = lender

    @property
    def may_change(self) -> bool:
        return self._raft.serving and self._raft.may_propose and self._log.corrupt is None

    @property
    def mark(self) -> Mark:
        return self._derived.marks.last

    @property
    def is_mark_committed(self) -> bool:
        return self._derived.marks.index <= self._raft.commit_index

    def change_mark(self, **changes: int) -> None:
        """Appends a mark that differs from the last one in these fields."""
        self.put_mark(msgspec.structs.replace(self.mark, **changes))

    def put_mark(self, mark: Mark) -> None:
        if mark != self.mark:
            self._lender.recall()
            if (
                mark.phase is Phase.OPEN
                and self._derived.resets.last.offset > self._log.next_offset
            ):
                self._put_reset(self._log.next_offset)  # the producers' next batches must count
            self._raft.append_internal(InternalKind.MIRROR, msgspec.msgpack.encode(mark))

    def adopt_reset(self, offset: int) -> None:
        """Forgets the sequence numbers before `offset`, as the source has. The copy need not have
        reached that offset."""
        if offset > self._derived.resets.last.offset:
            self._lender.recall()
            self._put_reset(offset)

    def _put_reset(self, offset: int) -> None:
        content = sequence_resets.encode(self._derived.resets.last.number, offset)
        self._raft.append_internal(InternalKind.SEQUENCE_RESET, content)

    def append(self, buf: bytearray, header: BatchHeader) -> None:
        """Appends a verified batch that begins at the end of the log, and takes over `buf`."""
        assert self.mark.phase is Phase.COPYING, "the log must be fenced against producers"
        if header.is_transactional:
            self._lender.recall()
        if placed := self._lender.append(buf, header, is_checked=True):
            assert placed.base_offset == header.base_offset, "a batch must keep its offset"
            return
        assert self._log.next_offset == header.base_offset, "a batch must keep its offset"
        batch.stamp(buf, header.base_offset, self._raft.term)
        self._raft.append(buf, header)
        self._lender.record_append()

    def append_run(self, run: Run) -> None:
        """Like `append`, for a run whose batches already have this leader's term."""
        assert self.mark.phase is Phase.COPYING, "the log must be fenced against producers"
        self._lender.recall()
        assert (run.base_offset, run.term) == (self._log.next_offset, self._raft.term)
        self._raft.append_run(run)

    def delete_before(self, offset: int) -> None:
        """Moves the log start. The records before `offset` need not be committed yet."""
        if entries := log_start.delete_before(self._log, offset):
            self._lender.recall()
            assert offset <= self._log.next_offset, "the log must not start after its end"
            for kind, content in entries:
                self._raft.append_internal(kind, content)

    @property
    def first_open_offset(self) -> int | None:
        """The first offset of the oldest open transaction, if there is one."""
        open_ones = self._derived.transactions.list_open()
        return min((one.first_offset for one in open_ones), default=None)

    def list_abort_markers(self) -> list[TransactionMarker]:
        """Returns a marker for each open transaction."""
        return [
            TransactionMarker(
                producer.producer_id, producer.epoch, False, producer.coordinator_epoch
            )
            for producer in sorted(self._derived.transactions.list_open())
        ]

    def stand_again(self, above_term: int, now_ms: int) -> None:
        """Steps down, and starts an election for a term above `above_term`."""
        self._lender.recall()
        self._raft.stand_again(above_term, now_ms)
