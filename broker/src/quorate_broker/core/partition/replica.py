"""One replica of one partition: a Raft member, its log, and the state derived from the log.

The replica does no I/O. A *driver* does the I/O for it: either `partition.partition` (asyncio) or
the simulator (`testkit/`). Both call it in the same sequence:

    inputs      receive, tick, propose, hard_state_synced, job_done, fail, ...
    `drain`     send `messages`; journal `hard_state`, then call hard_state_synced;
                run `job` on a disk thread, then call job_done; run each of `reads` on a disk
                thread, then call read_ahead; drain again after each of these

`drain` returns the work that the inputs have caused. The call is cheap when nothing has happened,
and one call covers all batches that were proposed since the last call. `drain` returns a message
only when the state that the message depends on is on disk. It returns a disk job only when the term
of the job's entries is on disk.

The replica can *lend* its log to the native extension, which then appends instead of Python
(`lending`). By default, each input first *recalls* this *loan*, which means that Python takes the
log back (`loan_gate`). Next: `derived_state`, `raft.core`.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Collection, Container
from typing import TYPE_CHECKING

from quorate_broker.core.log.errors import CorruptLogError, UnreadableError
from quorate_broker.core.log.log import Job, Log
from quorate_broker.core.log.remote_log import RemoteLog
from quorate_broker.core.log.segments.prefetch import Prefetch
from quorate_broker.core.partition import append_times, log_start, sequence_resets
from quorate_broker.core.partition.checkpoint_schedule import MIN_SHARE_BYTES, CheckpointSchedule
from quorate_broker.core.partition.derived_state import DerivedState
from quorate_broker.core.partition.effects import Effects, LeaderChange, ProposeResult
from quorate_broker.core.partition.first_batches import FirstBatches
from quorate_broker.core.partition.lending import Lender, Loan, LoanOutputs
from quorate_broker.core.partition.loan_gate import (
    keeps_loan,
    recalls_by_default,
    recalls_if,
    runs_despite_failed_recall,
)
from quorate_broker.core.partition.loan_spec import Offer
from quorate_broker.core.partition.mirrored_log import FENCED, MirroredLog
from quorate_broker.core.partition.producers import (
    NO_EXPIRY_MS,
    SequenceGapError,
    UnknownProducerError,
    Written,
)
from quorate_broker.core.partition.replica_state import ReplicaState
from quorate_broker.core.partition.replicated_log import (
    ReplicatedLog,
    is_of_producer,
    load_derived_state,
)
from quorate_broker.core.partition.write_caching import FlushDelay, WriteCaching
from quorate_broker.core.raft import membership
from quorate_broker.core.raft.core import NEVER_MS, Raft, Role
from quorate_broker.core.raft.core import GroupMember as GroupMember
from quorate_broker.core.raft.messages import Append, HardState, Message, Peer
from quorate_broker.core.raft.ports import RandomSource
from quorate_broker.core.raft.settings import RaftSettings
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.batch import BatchHeader
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.shared.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from quorate_native import Report

_TOO_MANY_PRODUCERS = (
    "the broker is near its memory limit, and accepts no new producers; retry later, let"
    " applications reuse their producers, or raise the limit"
)
_SETTLING_MS = 5_000
"""After the leader rejects a batch, the producer's later in-flight batches may still arrive for
this long. During that time, a gap in the sequence numbers causes a retriable error."""


def _would_change_role(replica: Replica, loan: Loan, now_ms: int) -> bool:
    return loan.raft.is_ended_by_tick(now_ms)


def _moves_start(replica: Replica, loan: Loan, offset: int, now_ms: int) -> bool:
    state = replica.state
    start = min(state.start_offset, replica.log.start_offset)
    return state.serving and start < offset <= state.high_watermark


def _starts_election(replica: Replica, loan: Loan, now_ms: int) -> bool:
    replica._raft.set_time(now_ms)
    return replica._raft.is_election_due


def _changes_members(
    replica: Replica,
    loan: Loan,
    target: frozenset[Peer],
    now_ms: int,
    learners: frozenset[Peer] = frozenset(),
) -> bool:
    return membership.of(target, (), learners) != replica.state.members


def _pauses(replica: Replica, loan: Loan, is_paused: bool) -> bool:
    return is_paused


def _is_outdated(replica: Replica, loan: Loan, now_ms: int) -> bool:
    return loan.settings != replica.log.settings or now_ms >= loan.job_deadline_ms


@recalls_by_default
class Replica:
    """One replica of a partition. Its methods change the replica, and `state` gives read-only
    access. All times are in milliseconds of the monotonic clock."""

    def __init__(
        self,
        member: GroupMember,
        log: Log,
        hard_state: HardState,
        settings: RaftSettings,
        random: RandomSource,
    ) -> None:
        """Reads the batch headers after the last checkpoint from disk. Because that blocks, do not
        create a replica on the event loop."""
        self.member = member
        self.log = log
        self.error: BaseException | None = None
        """The error that took this replica offline, or None."""
        self._was_whole = log.recovery.corrupt is None and log.last_term <= hard_state.term
        """Whether the log was intact when opened, which means that the stored membership and vote
        can be trusted."""
        corruption = _find_corruption(log, hard_state)
        unreadable = log.recovery.unreadable
        self._derived = DerivedState(log.checkpoint_index)
        if corruption is None:
            try:
                self._derived = load_derived_state(log)
            except CorruptLogError as error:  # corruption between the last checkpoint and the end
                corruption = str(error)
            except UnreadableError as error:
                corruption = str(error)
                unreadable = error
        if corruption is not None:
            hard_state = HardState(max(hard_state.term, log.last_term), hard_state.vote)
        self._first_batches = FirstBatches()
        self.sequence_resets = 0
        """The topic's count of resets, as far as this broker knows; see `sequence_resets`."""
        self._settings = settings
        self._followed = ReplicatedLog(log, self._derived)
        self._raft = Raft(member, self._followed, hard_state, settings, random)
        self._raft.restore_commit(log.checkpoint_index)
        self._lender = Lender(member.group, self._raft, log, self._derived)
        self.state = ReplicaState(member.me, self._raft, log, self._derived, self._lender)
        self._committed = self._raft.commit_index
        self._received = -1
        self._drained_bytes = 0
        """`log.bytes_since_checkpoint` at the last drain. Growth brings a checkpoint forward."""
        self._flush_delay = FlushDelay(settings.inflight_messages)
        self._believed: tuple[int, Peer | None, bool] = (hard_state.term, None, False)
        self._withhold_commit = False
        self._settled_ms = NEVER_MS
        self.checkpoints = CheckpointSchedule(member.group, log, settings)
        if corruption is not None:
            self.fail(unreadable or CorruptReplica(corruption))

    @keeps_loan
    def require_store(self, sees_store: Callable[[], bool]) -> None:
        """Keeps the local copies of uploaded records while `sees_store` returns False."""
        self._followed.sees_store = sees_store

    @keeps_loan
    def keep_long_cuts(self, find_path: Callable[[int, int], str]) -> None:
        """Copies many entries to a file before a leader's entries replace them, if they may have
        been committed before a restart. `find_path` gets their first term and offset."""
        self._followed.find_cut_path = find_path

    def store_found(self) -> None:
        """Deletes the local records that `require_store` has kept."""
        self._move_start()

    @keeps_loan
    def set_limits(self, lag_ms: int, producer_expiration_ms: int) -> None:
        """Applies new values of `replica.lag.time.max.ms` and `producer.id.expiration.ms`."""
        self._settings = dataclasses.replace(
            self._settings, lag_ms=lag_ms, producer_expiration_ms=producer_expiration_ms
        )
        self._raft.configure(self._settings)

    @keeps_loan
    def follow_producers(self, report_change: Callable[[], None]) -> None:
        """Calls `report_change` whenever `state.producer_bytes` may have changed."""
        self._derived.report_change = report_change

    @keeps_loan
    def apply_summaries(self) -> None:
        """See `DerivedState.apply_summaries`."""
        self._derived.apply_summaries()

    def refuse_new_producers(self, refuses: bool) -> None:
        """Ends the loan, because the extension accepts new producers without asking."""
        self._derived.is_full = refuses

    def set_sequence_resets(self, count: int) -> None:
        """Ends the loan, because the extension knows the sequence numbers too."""
        self.sequence_resets = count
        self._append_due_reset()

    # ----------------------------------------------------------------------------------- inputs

    @keeps_loan
    def receive(self, sender: Peer, message: Message, now_ms: int) -> None:
        """Handles a Raft message from another replica. The caller must not reuse the buffers of the
        message's entries."""
        self._check_corruption()
        self._raft.set_time(now_ms)
        if (left := self._lender.receive(sender, message)) is not None:
            self._raft.step(sender, left, now_ms)
            if type(left) is Append and left.entries:
                self._lender.record_append()

    @recalls_if(_would_change_role)
    def tick(self, now_ms: int) -> None:
        """Runs the elections, heartbeats and checkpoints that are due. Call it no later than
        `deadline_ms`. Additional calls are harmless."""
        self._raft.set_time(now_ms)
        if self._raft.role is Role.LEADER:
            self._lender.refresh()  # a follower that has caught up meanwhile needs no heartbeat
        self._raft.tick(now_ms)
        self._derived.record_age(now_ms, self._settings.producer_expiration_ms)
        if self.checkpoints.is_due_by_time(now_ms):
            self.checkpoint(now_ms)

    @keeps_loan
    def propose(self, buf: bytearray | memoryview, header: BatchHeader) -> ProposeResult:
        """Append a validated batch. The replica takes ownership of `buf` and writes the offset and
        term into it.

        Raises KafkaError: NOT_LEADER_OR_FOLLOWER (not leading, not serving yet, or transferring
        leadership), NOT_ENOUGH_REPLICAS (too much uncommitted data), or an error from the checks of
        the producer's epoch and sequence number.
        """
        self._check_corruption()
        raft = self._raft
        if raft.paused and raft.serving:
            self._refuse_batch(header)
            raise KafkaError(
                ErrorCode.KAFKA_STORAGE_ERROR,
                "disk space is low on the leader; retry when there is space",
            )
        if not raft.may_propose or not raft.serving:
            self._refuse_batch(header)
            self._refuse()
        if self._derived.marks.is_fenced and not header.is_control:
            self._refuse_batch(header)
            raise KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS, FENCED)
        if placed := self._lender.append(buf, header, is_checked=False):
            return ProposeResult.of_lent(header, placed)
        if is_of_producer(header):
            earlier = self._find_duplicate(header)
            if earlier is not None:
                places = (earlier.base_offset, earlier.last_offset, earlier.last_index)
                return ProposeResult(*places, duplicate=True)
        if placed := self._lender.append(buf, header, is_checked=True):
            return ProposeResult.of_lent(header, placed)
        if header.append_time_ms >= 0:
            header = append_times.raise_to(buf, header, self.log.recent_max_timestamp)
        base_offset = self.log.next_offset
        batch.stamp(buf, base_offset, raft.term)
        raft.append(buf, header)
        self._lender.record_append()
        return ProposeResult.of(header, base_offset, self.log.last_index)

    @property
    def mirrored(self) -> MirroredLog:
        return MirroredLog(self._raft, self.log, self._derived, self._lender)

    def lend(self, offer: Offer) -> Loan | None:
        """Lends the log to the native extension. Call it if `state.wants_loan` is true."""
        return self._lender.lend(offer, self._settings, self.write_caching)

    @keeps_loan
    def add_lent_followers(self) -> None:
        """Passes the followers that have caught up to the extension. Call it after sending the
        messages that `drain` returned."""
        self._lender.add_followers()

    @keeps_loan
    def remove_lent_peer(self, peer: Peer) -> None:
        """Stops the extension from using its connection to another replica."""
        self._lender.remove_follower(peer)
        if self._raft.role is Role.LEADER:
            self._raft.peer_lost(peer, self._raft.now_ms)  # the appends in flight may be lost

    @keeps_loan
    def apply_report(self, report: Report, now_ms: int) -> None:
        """Updates the replica with the entries that the extension has appended and committed."""
        self._raft.set_time(now_ms)
        self._lender.apply(report)
        self._checkpoint_if_long()

    def end_loan(self, pause_ms: int = 0) -> None:
        """Recalls the loan, if there is one, and asks for no new loan for at least `pause_ms`."""
        self._lender.pause(pause_ms)

    @keeps_loan
    def refresh(self) -> bool:
        """Adds the records that the extension has acknowledged. Returns False if nothing is new."""
        return self._lender.refresh()

    @keeps_loan
    def watch_commit(self) -> None:
        """Asks the extension to report the next commit immediately, because a request waits."""
        self._lender.watch()

    @keeps_loan
    def record_read(self, now_ms: int, is_from_disk: bool = False) -> None:
        """Records that Python has read this log, so that the extension's next batches are cached
        for further reads."""
        self._lender.record_read(now_ms, is_from_disk)

    def lent_write_done(self, error: OSError | None) -> None:
        """Handles the end of a write by the native extension.

        The extension reports a write only if the write failed, was slow, or ended after the recall.
        If `error` is set, the replica goes offline.
        """
        self._lender.end_write(error)
        if error is not None:
            self.fail(error)

    def roll(self) -> None:
        """Rolls the active segment, so that the next batch starts a new segment."""
        self.log.roll()

    @keeps_loan
    def record_refusal(self) -> None:
        """Records that a batch was rejected before it reached the replica, and will be resent."""
        self._settled_ms = self._raft.now_ms + _SETTLING_MS
        self._first_batches.require_again()

    @recalls_if(_moves_start)
    def move_start(self, offset: int, now_ms: int) -> int:
        """Move the log start offset on every replica. The move takes effect when the returned index
        is committed.

        Raises KafkaError: NOT_LEADER_OR_FOLLOWER, or OFFSET_OUT_OF_RANGE if `offset` is above the
        high watermark. Nothing is appended if the log already starts at `offset`, or if an earlier
        entry already requests the move. The returned index is then the commit index, or the index
        of the last pending move.
        """
        self._check_serving()
        if not 0 <= offset <= self.state.high_watermark:
            end = self.state.high_watermark
            message = f"offset {offset} is outside the range from 0 to the high watermark {end}"
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE, message)
        return self._append_changes(log_start.delete_before(self.log, offset), now_ms)

    def move_local_start(self, offset: int, now_ms: int) -> int:
        """Like `move_start`, but deletes only the local copies of uploaded records."""
        self._check_serving()
        return self._append_changes(log_start.release_before(self.log, offset), now_ms)

    def replace_remote(self, remote: RemoteLog, now_ms: int) -> int:
        """Like `move_start`, but replaces the remote log. `remote` must be derived from a
        `log.planned_remote` of the current term."""
        self._check_serving()
        return self._append_changes(log_start.replace_remote(self.log, remote), now_ms)

    def hard_state_synced(self, hard_state: HardState, now_ms: int = NEVER_MS) -> None:
        """Reports that the term and the vote in `hard_state` are synced to disk."""
        self._raft.set_time(max(now_ms, self._raft.now_ms))
        self._raft.hard_state_synced(hard_state)

    @keeps_loan
    def job_done(self, job: Job) -> None:
        """Completes a job after `job.run()` has returned."""
        self.log.job_done(job)
        if self.error is not None:
            return
        self._lender.job_done()
        self._raft.synced()
        self._move_start()
        self._checkpoint_if_long()

    @keeps_loan
    def read_ahead(self, cold: Prefetch) -> None:
        """Completes a prefetch, so that its entries can be sent to a lagging follower."""
        self._followed.ahead.done(cold)

    @runs_despite_failed_recall
    def fail(self, error: BaseException) -> None:
        """Stops voting, acknowledging and serving, after a disk error or corruption."""
        if self.error is None:
            self.error = error
            self._raft.fail()

    def transfer_leadership(self, target: int | None, now_ms: int) -> None:
        """Begin to transfer leadership to node `target`, or to the most up-to-date follower.

        Raises KafkaError: NOT_LEADER_OR_FOLLOWER if this replica does not lead, or
        REPLICA_NOT_AVAILABLE if the target cannot take over.
        """
        if self._raft.role is not Role.LEADER:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        peer = None if target is None else self._peer(target)
        if (target is not None and peer is None) or not self._raft.transfer(peer, now_ms):
            raise KafkaError(ErrorCode.REPLICA_NOT_AVAILABLE, "no follower can take over now")

    @keeps_loan
    def peer_lost(self, node_id: int, now_ms: int) -> None:
        """Reports a broken connection to a node, which suggests that the node may be dead."""
        for peer in self._raft.peers:
            if peer.node_id == node_id:
                self._lender.remove_follower(peer)
                self._raft.peer_lost(peer, now_ms)

    @keeps_loan
    def contact_changed(self, now_ms: int) -> None:
        """Reports that a broker has become unreachable or reachable; see
        `raft.shared_heartbeats`."""
        self._raft.contact_changed(now_ms)

    @recalls_if(_changes_members)
    def want_members(
        self, target: frozenset[Peer], now_ms: int, learners: frozenset[Peer] = frozenset()
    ) -> None:
        """On the leader, starts a reassignment to the voters `target` and the non-voting replicas
        `learners`.

        Only the current leader remembers the target, so call this method repeatedly until the
        target is reached. A new target cancels the change in progress. On a follower the call does
        nothing.
        """
        self._check_corruption()
        self._raft.want_members(target, learners, now_ms)

    @keeps_loan
    def wake(self, now_ms: int) -> None:
        """Resumes the heartbeats and timers of an idle Raft group, to detect failed replicas."""
        self._raft.wake(now_ms)

    @keeps_loan
    def start_read_index(self, now_ms: int) -> int:
        """On the leader, starts a round of heartbeats that confirms the leadership (ReadIndex).

        The leadership is confirmed once `quorum_contact_ms` reaches the returned value. On a
        follower, it never does. One round serves all reads that wait for it.
        """
        return self._raft.start_read_index(now_ms)

    def campaign(self, now_ms: int) -> None:
        """Starts an election now. The preferred leader of a new partition calls this method."""
        self._raft.campaign(now_ms)

    def expedite_election(self, now_ms: int) -> None:
        """Ends the election timeout now, unless the replica knows a leader."""
        self._raft.expedite_election(now_ms)

    @recalls_if(_starts_election)
    def take_turn(self, now_ms: int) -> None:
        """Starts the election that `state.awaits_turn` has announced, if it is still due."""
        self._raft.take_turn(now_ms)

    def recover_quorum(
        self,
        voting: Collection[Peer],
        known_term: int,
        now_ms: int,
        snapshot: tuple[int, int, bytes] | None = None,
    ) -> bool:
        """Become the only voter after a permanent loss of quorum; see `raft.quorum_recovery`."""
        self._check_corruption()
        # This broker has just built the snapshot from the store's objects, so it sees the store.
        sees_store = self._followed.sees_store
        self._followed.sees_store = lambda: True
        try:
            return self._raft.recover_quorum(voting, known_term, now_ms, snapshot)
        finally:
            self._followed.sees_store = sees_store

    def continue_alone(self, retired: Container[str], now_ms: int) -> bool:
        """Become the only voter if the other one's disk is `retired`; see `raft.survivor`."""
        self._check_corruption()
        return self._raft.continue_alone(retired, now_ms)

    # ---------------------------------------------------------------------------------- outputs

    @recalls_if(_is_outdated)
    def drain(self, now_ms: int) -> Effects:
        """Returns the effects that have accumulated since the last drain."""
        self._lender.remove_lost_followers()
        self._append_due_reset()
        self._drained_bytes = self.log.bytes_since_checkpoint
        try:
            ready = self._raft.ready(now_ms)
        except (OSError, CorruptLogError) as error:  # from a disk read for a lagging follower
            self.fail(error)
            ready = self._raft.ready(now_ms)
        change = self._take_change()
        committed = None
        if not self._withhold_commit and self._raft.commit_index != self._committed:
            committed = self._committed = self._raft.commit_index
            self._derived.settle(min(committed, self.log.synced_index))
            self._move_start()
        job = self._take_job(now_ms)
        began_anew = self._followed.has_begun_anew
        self._followed.has_begun_anew = False
        if began_anew:
            self.checkpoints.index = self.log.checkpoint_index
        reads = self._followed.ahead.take()
        if reads:
            self._lender.record_read(now_ms, is_from_disk=True)
        self._lender.end_turn()
        before = self._received
        self._received = self._raft.received_index
        received = self._received if self._received > before else None
        return Effects(
            ready.messages, ready.hard_state, job, reads, committed, change, began_anew, received
        )

    @property
    def is_routine(self) -> bool:
        """Whether appends and reports can have caused no message, job or earlier deadline."""
        loan = self._lender.loan
        log = self.log
        return (
            loan is not None
            and loan.raft.needs_no_messages
            and self._committed > self.checkpoints.index  # the next checkpoint has its timer
            and log.bytes_since_checkpoint - self._drained_bytes < MIN_SHARE_BYTES
            and self.write_caching is None
            and log.last_change_index < 0
            and (loan.settings is log.settings or loan.settings == log.settings)
        )

    @keeps_loan
    def drain_routine(self, now_ms: int) -> bool:
        """Replaces `drain` if `is_routine` holds. Returns whether more entries are committed."""
        self._raft.set_time(now_ms)
        self._lender.end_turn()
        before = self._committed
        self._committed = self._raft.commit_index
        self._derived.settle(min(self._committed, self.log.synced_index))
        return self._committed != before

    @keeps_loan
    def take_loan_outputs(self) -> LoanOutputs | None:
        """Returns the traffic counts and unanswered requests that the extension has handed over.
        Call this method before starting the I/O that `drain` returned."""
        return self._lender.take_outputs()

    def _take_job(self, now_ms: int) -> Job | None:
        is_due = self._flush_delay.is_due(self.log, now_ms)
        if not is_due or self.error is not None or not self._raft.may_write:
            return None
        job = self.log.take_job()
        if job is not None:
            self._flush_delay.reset()
        return job

    def _take_change(self) -> LeaderChange | None:
        """The change of leadership since the last drain.

        A new leader may have committed a different entry at the index for which a request waits.
        That request must fail instead of being acknowledged. After a lost leadership, `drain`
        therefore reports only the loss, which fails the waiting requests. The next `drain` reports
        the new commit index.
        """
        before = self._believed
        self._believed = self._leadership()
        if self._believed[2] and before != self._believed:
            self.record_refusal()  # this replica may have rejected batches as a follower
            self._first_batches.clear()
            if self._raft.peers:
                self._lender.record_append()  # lend the log before the clients arrive
        self._withhold_commit = before[2] and before != self._believed
        return None if before == self._believed else LeaderChange(*self._believed)

    def _leadership(self) -> tuple[int, Peer | None, bool]:
        return self._raft.term, self._raft.leader, self._raft.serving

    # ------------------------------------------------------------------------------------ state

    @property
    def write_caching(self) -> WriteCaching | None:
        """The write caching settings. If None, records are synced before they are acknowledged."""
        return self._flush_delay.caching

    def set_write_caching(self, caching: WriteCaching | None) -> None:
        self._flush_delay.caching = caching
        self._raft.cache_writes(caching is not None)

    @keeps_loan
    def check_marker(self, marker: TransactionMarker, version: int) -> int | None:
        """On the leader, checks whether a transaction marker has to be appended.
        `TransactionTable.check_marker` describes the result."""
        self._lender.take_back_producer(marker.producer_id)
        return self._derived.check_marker(marker, version)

    @keeps_loan
    def learn_producer(self, producer_id: int) -> None:
        """Adds the batches of this producer that only the extension knows so far."""
        self._lender.take_back_producer(producer_id)

    @property
    def pair(self) -> bytes:
        """The encoded membership if the partition has exactly two voters, and otherwise empty. If
        this log is replaced because it is corrupt, the new log keeps this value, so that the
        replica can still vote for the other voter (`log.recovery.quarantine`)."""
        partner = self._raft.partner if self._was_whole else None
        return b"" if partner is None else membership.of((self.member.me, partner)).encode()

    @recalls_if(_pauses)
    def pause_writes(self, is_paused: bool) -> None:
        """Pauses or resumes writes. While the disk is full, a leader rejects Produce requests and a
        follower stops replicating records.

        Consumers can still read, and Raft can still append its own entries.
        """
        self._raft.paused = is_paused

    @keeps_loan
    def accept_uncommitted(self, accepts: bool) -> None:
        """Sets whether a follower with a full disk still accepts uncommitted entries. The follower
        must accept them while the leader's disk is also full, or no later entry could be
        committed."""
        self._raft.accepts_uncommitted = accepts

    @keeps_loan
    def checkpoint(self, now_ms: int) -> None:
        """Saves the producer state with the log's next write, so that a restart does not have to
        read the committed entries again, and does not bring expired producers back."""
        self.checkpoints.restart(now_ms)
        index = self._settled_index
        is_new = index > self.checkpoints.index
        if self.error is not None or not (is_new or now_ms >= self._expiry_ms):
            return
        self._derived.settle(index)
        has_dropped = self._derived.expire(now_ms, self._settings.producer_expiration_ms)
        if not (is_new or has_dropped):
            return
        # Compaction has removed all records of aborted transactions from the cleaned part.
        self._derived.transactions.drop_before(self.log.clean_to)
        self.checkpoints.index = index
        self.log.checkpoint(index, self._derived.snapshot())

    @keeps_loan
    def invariants(self) -> None:
        """Asserts what holds between two calls. A replica that has failed only has to be silent."""
        raft = self._raft
        if self.error is not None:
            assert raft.is_failed, "a failed replica takes part in Raft"
            assert raft.role is Role.FOLLOWER, "a failed replica leads or campaigns"
            return
        raft.invariants()
        log = self.log
        assert log.synced_index <= log.last_index, "an entry is synced but not in the log"
        assert log.start_offset <= log.next_offset, "the log starts after its end"
        assert self._committed <= raft.commit_index, "an uncommitted entry was reported"
        assert log.checkpoint_index <= raft.commit_index, "a checkpoint has uncommitted state"

    @property
    def deadline_ms(self) -> int:
        """When `tick` must be called next, at the latest."""
        if self._withhold_commit:
            return NEVER_MS
        due_ms = min(
            self._raft.deadline_ms, self._flush_delay.deadline_ms, self._lender.deadline_ms
        )
        if self._settled_index <= self.checkpoints.index:
            expiry_ms = self._expiry_ms
            if expiry_ms >= min(due_ms, NO_EXPIRY_MS):
                return due_ms
            return min(due_ms, max(expiry_ms, self.checkpoints.due_ms))
        return min(due_ms, self.checkpoints.due_ms)

    # ---------------------------------------------------------------------------------- private

    @property
    def _settled_index(self) -> int:
        """The last committed and synced index at which the producer state is known."""
        return self._derived.round_down(min(self._raft.commit_index, self.log.synced_index))

    @property
    def _expiry_ms(self) -> int:
        """When a log without new entries may need a checkpoint, to forget its producers."""
        if self.error is not None or self._settled_index != self.checkpoints.index:
            return NO_EXPIRY_MS
        return self._derived.find_expiry_ms(self._settings.producer_expiration_ms)

    def _check_corruption(self) -> None:
        """Fails the replica if a read of old data has found the log corrupt."""
        if self.log.corrupt is not None:
            self.fail(CorruptReplica(self.log.corrupt))

    def _check_serving(self) -> None:
        self._check_corruption()
        if not self._raft.serving:
            self._refuse()

    def _append_due_reset(self) -> None:
        """A new leader gets here before it serves, and so before it lends its log."""
        last = self._derived.resets.last
        if self.sequence_resets > last.number and self._raft.role is Role.LEADER:
            assert self._lender.loan is None, "the extension would keep the old sequence numbers"
            offset = max(last.offset, self.log.next_offset)
            content = sequence_resets.encode(self.sequence_resets, offset)
            self._raft.append_internal(batch.InternalKind.SEQUENCE_RESET, content)

    def _append_changes(self, entries: log_start.Entries, now_ms: int) -> int:
        for kind, content in entries:
            self._raft.wake(now_ms)
            self._raft.append_internal(kind, content)
        return max(self._raft.commit_index, self.log.last_change_index)

    def _peer(self, node_id: int) -> Peer | None:
        voters = self._raft.members.voters
        return next((peer for peer in voters if peer.node_id == node_id), None)

    def _refuse_batch(self, header: BatchHeader) -> None:
        """Records a rejected batch, which its producer will resend."""
        self._settled_ms = self._raft.now_ms + _SETTLING_MS
        if is_of_producer(header) and self._derived.sequences.find(header.producer_id) is None:
            self._first_batches.refuse(header)

    def _find_duplicate(self, header: BatchHeader) -> Written | None:
        """Returns the earlier batch that this batch duplicates, or None. Raises KafkaError if the
        batch cannot be accepted, for example because it is out of order."""
        if self._derived.is_full and self._derived.sequences.find(header.producer_id) is None:
            self._first_batches.require_again()  # `refuse` would take memory for each producer
            raise KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS, _TOO_MANY_PRODUCERS)
        try:
            return self._derived.check(header)
        except UnknownProducerError:
            if self._first_batches.take(header):
                return None
            raise
        except SequenceGapError as gap:
            has_settled = self._believed[2] and self._raft.now_ms >= self._settled_ms
            if has_settled:
                raise
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, gap.message) from gap

    def _refuse(self) -> None:
        if self._raft.is_full and self._raft.serving:
            message = "the replication backlog is full; retry when the followers have caught up"
            raise KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS, message)
        raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def _move_start(self) -> None:
        """Advances the log start offset, once the entry that requests it is committed and synced on
        this replica."""
        index = self._settled_index
        self.log.commit_remote(index)
        due = [offset for entry_index, offset in self.log.starts if entry_index <= index]
        due = [one for one in due if self._followed.may_delete_before(one, self.log.remote)]
        if self._settings.start_needs_state:  # deleted records could not be replayed on restart
            state = self.log.state
            covered = 0 if state is None else self.log.high_watermark(state[0])
            due = [offset for offset in due if offset <= covered]
        if self.error is not None or not due:
            return
        start = max(due)
        if start > self.log.start_offset:
            self._derived.settle(index)
            self._derived.transactions.drop_before(start)
            self.checkpoints.index = index
            self.log.advance_start(start)
            self.log.checkpoint(index, self._derived.snapshot())

    def _checkpoint_if_long(self) -> None:
        if self.checkpoints.is_due_by_size(self._raft.now_ms):
            self.checkpoint(self._raft.now_ms)


class CorruptReplica(Exception):
    """Bytes on disk differ from what was written."""


class ReplacedReplica(Exception):
    """The replica goes offline on purpose, so that another log can take its place."""


def _find_corruption(log: Log, hard_state: HardState) -> str | None:
    if log.corrupt is not None:
        return log.corrupt
    if log.last_term > hard_state.term:
        return f"the log has term {log.last_term}, but the vote journal has term {hard_state.term}"
    return None
