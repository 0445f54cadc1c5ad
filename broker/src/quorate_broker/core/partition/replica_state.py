"""The read-only state of one replica. Only `Replica` changes this state."""

from __future__ import annotations

from collections.abc import Container

from quorate_broker.core.log.log import Log
from quorate_broker.core.log.remote_log import RemoteLog
from quorate_broker.core.partition.derived_state import DerivedState, ProducerState
from quorate_broker.core.partition.lending import Lender, Loan
from quorate_broker.core.partition.sequence_resets import Reset
from quorate_broker.core.partition.transaction_table import (
    AbortedTransaction,
    TransactionalProducer,
    check_epoch,
)
from quorate_broker.core.raft.core import Raft, Role
from quorate_broker.core.raft.membership import Membership
from quorate_broker.core.raft.messages import Peer
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.wire.batch import BatchHeader
from quorate_broker.shared.errors import KafkaError

NO_LEADER = -1
_LENT_PRODUCER_BYTES = 120


class ReplicaState:
    """The offsets, leader and in-sync replicas of a partition.
    While the native extension appends to the log (a *loan*, see `lending`), the offsets may be out
    of date until `Partition.refresh` is called."""

    def __init__(
        self, me: Peer, raft: Raft, log: Log, derived: DerivedState, lender: Lender
    ) -> None:
        self._me = me
        self._raft = raft
        self._log = log
        self._derived = derived
        self._lender = lender

    @property
    def role(self) -> Role:
        return self._raft.role

    @property
    def term(self) -> int:
        return self._raft.term

    @property
    def leader(self) -> Peer | None:
        return self._raft.leader

    @property
    def serving(self) -> bool:
        """Whether the replica leads and has committed an entry of its own term."""
        return self._raft.serving

    @property
    def elects_itself(self) -> bool:
        """Whether the replica is about to become the leader, because its own vote is a majority."""
        return self._raft.elects_itself

    def is_sole_survivor(self, retired: Container[str]) -> bool:
        """Whether `Replica.continue_alone` would succeed."""
        return self._raft.is_sole_survivor(retired)

    @property
    def awaits_turn(self) -> bool:
        """Whether an election is due; see `Replica.take_turn`."""
        return self._raft.awaits_turn

    @property
    def has_messages(self) -> bool:
        return self._raft.has_messages

    @property
    def is_orphaned(self) -> bool:
        """Whether this follower has lost its connection to the leader, and has nothing to write."""
        is_written = self._log.synced_index == self._log.last_index and self.writing_loan is None
        return is_written and self._raft.has_lost_leader

    @property
    def is_electing(self) -> bool:
        """Whether the replica campaigns with a chance to win, or still catches up with a leader."""
        return self._raft.is_electing

    @property
    def last_reset(self) -> Reset:
        return self._derived.resets.last

    @property
    def refuses_new_producers(self) -> bool:
        return self._derived.is_full

    @property
    def producer_count(self) -> int:
        """See `DerivedState.count_producers`."""
        return self._derived.count_producers()

    @property
    def producer_bytes(self) -> int:
        """The memory of the producers' state, with the copies in the native extension."""
        return self._derived.size_bytes + self._lender.new_producers * _LENT_PRODUCER_BYTES

    @property
    def is_backlogged(self) -> bool:
        return self._raft.is_backlogged

    @property
    def is_transferring(self) -> bool:
        return self._raft.is_transferring

    @property
    def catching_up(self) -> frozenset[int]:
        """On the leader, the reachable brokers whose replicas are not known to keep up."""
        return frozenset(peer.node_id for peer in self._raft.catching_up)

    def relies_on(self, node_id: int) -> bool:
        """Whether a broken connection to this broker would change the replica's state."""
        return self._raft.relies_on(node_id)

    @property
    def appended_ms(self) -> int:
        """The monotonic time at which Python last learned of an append."""
        return self._lender.appended_ms

    @property
    def is_current(self) -> bool:
        """Whether the replica has caught up with all entries that were committed before the replica
        was opened."""
        return self._raft.is_current

    @property
    def commit_index(self) -> int:
        return self._raft.commit_index

    @property
    def announced_index(self) -> int:
        """The last index that is known to be committed. During a loan, the log may lack it."""
        loan = self._lender.loan
        return max(self._raft.commit_index, -1 if loan is None else loan.announced_index)

    @property
    def visible_index(self) -> int:
        """The last index that consumers may read. This is the commit index, but it can be higher
        with write caching."""
        return max(self._raft.commit_index, self._raft.received_index)

    @property
    def cache_end_index(self) -> int:
        """With write caching, the last index that acks=1 lets the leader acknowledge at once."""
        return self._raft.cache_end_index

    @property
    def high_watermark(self) -> int:
        """The offset after the last record that consumers may read."""
        return self._log.high_watermark(self.visible_index)

    @property
    def last_stable_offset(self) -> int:
        """The limit for `read_committed` consumers. Every transaction before this offset has ended,
        and its marker is committed."""
        index = self._derived.round_down(self._raft.commit_index)
        end = self.high_watermark
        if index < self._raft.commit_index:
            end = self._log.high_watermark(index)
        found = self._derived.transactions_to_read.last_stable_offset(index, end)
        return max(found, self.local_start_offset)

    def aborted_transactions(self, begin: int, end: int) -> list[AbortedTransaction]:
        """The aborted transactions that have records from offset `begin` up to, but excluding,
        `end`. `end` must not exceed the last stable offset."""
        return self._derived.transactions_to_read.aborted(self._skip_purged(begin), end)

    def list_aborted_since(self, offset: int, most: int) -> list[AbortedTransaction] | None:
        """The aborted transactions whose marker is at or after `offset`, or None if there are more
        than `most`."""
        return self._derived.transactions.list_aborted_since(self._skip_purged(offset), most)

    def _skip_purged(self, offset: int) -> int:
        """An abort below the purge mark has no records left, and perhaps no marker. A consumer that
        was told of it would skip its producer's next transaction."""
        return max(offset, self._log.purge_mark[0])

    def has_begun_transaction(self, producer: ProducerIdAndEpoch) -> bool:
        """Whether this producer id and epoch have an open transaction on this partition."""
        known = self._lender.find_transaction(producer.producer_id)
        return known is not None and known.is_open and known.epoch == producer.epoch

    def has_open_transaction(self, producer_id: int) -> bool:
        """Like `has_begun_transaction`, for any epoch."""
        known = self._lender.find_transaction(producer_id)
        return known is not None and known.is_open

    def check_producer_epoch(self, producer: ProducerIdAndEpoch) -> None:
        """Raises KafkaError for a producer that was fenced on this partition."""
        if (known := self._lender.find_transaction(producer.producer_id)) is not None:
            check_epoch(producer.epoch, known.epoch)

    def find_coordinator_epoch(self, producer_id: int) -> int:
        """Returns the coordinator epoch of the producer's last marker, or -1."""
        known = self._lender.find_transaction(producer_id)
        return -1 if known is None else known.coordinator_epoch

    def has_batch(self, header: BatchHeader) -> bool:
        """Whether this batch is a producer's retry of one that the log has."""
        try:
            return self._derived.check(header) is not None
        except KafkaError:
            return False

    def list_open_transactions(self) -> list[TransactionalProducer]:
        """The producers with an open transaction. The others may be millions."""
        return self._derived.transactions.list_open()

    def describe_producers(self) -> list[ProducerState]:
        """Describes the producers that this replica knows, for admin tools."""
        return self._derived.describe_producers(lambda index: self._log.high_watermark(index) - 1)

    @property
    def in_sync(self) -> frozenset[int]:
        """The node ids of the in-sync replicas; empty unless this replica leads."""
        return frozenset(peer.node_id for peer in self._raft.in_sync)

    def followers_with(self, offset: int) -> frozenset[int]:
        """On the leader, the node ids of the in-sync followers with all records below `offset`."""
        raft = self._raft
        return frozenset(
            peer.node_id
            for peer in raft.in_sync
            if peer != self._me
            and self._log.high_watermark(min(raft.match_index(peer), raft.commit_index)) >= offset
        )

    def end_offset_of(self, peer: Peer) -> int:
        """On the leader, the offset after the last record that a follower has; -1 when unknown."""
        index = self._raft.match_index(peer)
        return -1 if index < 0 else self._log.high_watermark(index)

    def contact_with(self, peer: Peer) -> tuple[int, int]:
        """On the leader, the times at which a follower last replied and was last caught up."""
        return self._raft.contact_with(peer)

    @property
    def members(self) -> Membership:
        """The current voters and learners. Raft uses the newest membership in the log, even before
        it is committed."""
        return self._raft.members

    @property
    def membership_settled(self) -> bool:
        """On the leader, whether the reassignment that `want_members` started is complete."""
        return self._raft.members_settled

    @property
    def is_lost(self) -> bool:
        """Whether the replica is offline, or has lost data and is still copying that data from the
        leader."""
        return self._raft.is_failed or self._log.recovering

    @property
    def quiesced(self) -> bool:
        """Whether the Raft group has stopped its own heartbeats; see `Replica.wake`."""
        return self._raft.quiesced

    @property
    def is_quiescent(self) -> bool:
        """Whether this follower expects no heartbeats at all, not even those of a broker."""
        return self._raft.is_quiescent

    @property
    def held_by_all(self) -> int:
        """On the leader, the offset below which all members and learners have all records on disk.

        It is 0 if unknown. Compaction must not remove a tombstone before all members have it.
        """
        return self._log.high_watermark(min(self._raft.held_index, self._raft.commit_index))

    @property
    def quorum_contact_ms(self) -> int:
        """On the leader, the monotonic time at which a majority last confirmed the leadership.

        Another leader may have been elected since that time, because a follower that loses its
        connection to the leader may immediately vote for another replica. A read that must not be
        stale uses `start_read_index`.
        """
        return self._raft.quorum_contact_ms

    @property
    def is_paused(self) -> bool:
        """Whether the replica accepts no records, because its disk is full."""
        return self._raft.paused

    @property
    def is_fenced(self) -> bool:
        """Whether the log refuses producers because of a mirror; see `mirror_mark`."""
        return self._derived.marks.is_fenced

    @property
    def leader_id(self) -> int:
        leader = self._raft.leader
        return NO_LEADER if leader is None else leader.node_id

    @property
    def start_offset(self) -> int:
        """The log start offset. With tiered storage, that record may be only in the store."""
        return self._log.earliest_offset

    @property
    def local_start_offset(self) -> int:
        """The first offset that can be read from this replica's disk."""
        return max(self._log.start_offset, self._log.remote.start_offset)

    @property
    def remote(self) -> RemoteLog:
        """The records in the object store, according to the committed entries."""
        return self._log.remote

    @property
    def next_offset(self) -> int:
        return self._log.next_offset

    @property
    def size_bytes(self) -> int:
        return self._log.size_bytes

    def committed_bytes(self, offset: int, stable: bool = False) -> int:
        """The size of the batches from `offset` to the high watermark or, with `stable`, to the
        last stable offset."""
        end = self.last_stable_offset if stable else self.high_watermark
        return self._log.size_between(offset, end) if offset < end else 0

    def end_offset_of_epoch(self, epoch: int) -> tuple[int, int]:
        """The latest known leader epoch up to `epoch` and its end offset, or (-1, -1)."""
        return self._log.end_offset_of_term(epoch)

    def epoch_at(self, offset: int) -> int:
        if self.start_offset <= offset < self._log.start_offset:
            return self.remote.epoch_at(offset)
        term = self._log.term_at(self._log.index_of_offset(offset))
        return self.term if term is None else term

    @property
    def loan(self) -> Loan | None:
        """The current loan of the log to the native extension, or None if the log is not lent."""
        return self._lender.loan

    @property
    def lent_producers(self) -> int:
        """See `Lender.new_producers`."""
        return self._lender.new_producers

    @property
    def writing_loan(self) -> int | None:
        """The id of an ended loan whose last write is still running, or None."""
        return self._lender.writing_loan

    @property
    def wants_loan(self) -> bool:
        """Whether the log has had recent appends, and should be handed over to the native extension
        now."""
        return self._lender.wants_loan
