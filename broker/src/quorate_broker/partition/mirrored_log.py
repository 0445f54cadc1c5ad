"""Lets a leader append the batches of another cluster at their original offsets.

The source has already checked the producers' sequence numbers and transactions, and compaction may
have thinned them out since, so nothing is checked again. Each batch gets this leader's term,
because Raft compares logs by that field. This module does no I/O: after a change, the caller has to
drive the replica. Next: `mirror_mark`.
"""

from __future__ import annotations

import msgspec

from quorate_broker.log.log import Log
from quorate_broker.partition import log_start
from quorate_broker.partition.derived_state import DerivedState
from quorate_broker.partition.lending import Lender
from quorate_broker.partition.mirror_mark import Mark, Phase
from quorate_broker.raft import quorum_recovery
from quorate_broker.raft.core import Raft
from quorate_broker.wire import batch, transaction_marker
from quorate_broker.wire.batch import BatchHeader, InternalKind

FENCED = "the partition is mirrored, and accepts writes only after its promotion"
TERM_MARGIN = 5 * quorum_recovery.TERMS_PER_RECOVERY
"""How far a term stays above the source's leader epoch, which keeps rising while it is unreachable.
Clients ignore a leader whose epoch is lower than one that they have seen."""
MAX_SOURCE_EPOCH = quorum_recovery.LAST_TERM - 4 * TERM_MARGIN


class MirroredLog:
    """A leader's access to its log for mirroring. Change it only while `may_change` holds."""

    def __init__(self, raft: Raft, log: Log, derived: DerivedState, lender: Lender) -> None:
        self._raft, self._log, self._derived, self._lender = raft, log, derived, lender

    @property
    def may_change(self) -> bool:
        return self._raft.serving and self._raft.may_propose and self._log.corrupt is None

    @property
    def mark(self) -> Mark:
        return self._derived.marks.last

    @property
    def is_mark_committed(self) -> bool:
        return self._derived.marks.index <= self._raft.commit_index

    @property
    def open_transactions(self) -> int:
        return len(self._derived.transactions.list_open())

    def put_mark(self, **changes: int) -> None:
        """Appends a mark that differs from the last one in these fields."""
        if (mark := msgspec.structs.replace(self.mark, **changes)) != self.mark:
            self._lender.recall()
            self._raft.append_internal(InternalKind.MIRROR, msgspec.msgpack.encode(mark))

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

    def delete_before(self, offset: int) -> None:
        """Moves the log start. The records before `offset` need not be committed yet."""
        if entries := log_start.delete_before(self._log, offset):
            self._lender.recall()
            assert offset <= self._log.next_offset, "the log must not start after its end"
            for kind, content in entries:
                self._raft.append_internal(kind, content)

    def abort_transactions(self, wall_ms: int) -> None:
        """Ends the open transactions, whose coordinators are in the other cluster."""
        self._lender.recall()
        for one in sorted(self._derived.transactions.list_open()):
            marker = transaction_marker.TransactionMarker(
                one.producer_id, one.epoch, False, one.coordinator_epoch
            )
            buf = transaction_marker.build(marker, wall_ms)
            batch.stamp(buf, self._log.next_offset, self._raft.term)
            self._raft.append(buf, batch.parse_header(buf))

    def outrank(self, source_epoch: int, now_ms: int) -> bool:
        """Returns whether the term is far enough above the source's. If not, starts an election."""
        if self._raft.term > source_epoch + TERM_MARGIN:
            return True
        self.stand_again(source_epoch + 2 * TERM_MARGIN, now_ms)
        return False

    def stand_again(self, above_term: int, now_ms: int) -> None:
        """Steps down, and starts an election for a term above `above_term`."""
        self._lender.recall()
        self._raft.stand_again(above_term, now_ms)
