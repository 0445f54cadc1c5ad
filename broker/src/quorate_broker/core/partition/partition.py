"""Runs one replica on the asyncio event loop.

Requests, Raft messages, timers and finished disk jobs change the replica immediately. They also
schedule one call of `_drive` after the current iteration of the event loop. That call sends the
resulting messages and starts the disk writes. All batches that arrive in one iteration share one
append to each follower and one sync (group commit).

    append, receive, tick, job done -> replica -> drain -> send messages, store the term and vote,
    start one disk job, complete the waiters

A waiter is a delayed request, as in Kafka's purgatory. It completes when its record is committed
(acks=all) or on this replica's disk (acks=1). With `write_caching`, the record only has to be in
memory. A waiter fails when it times out, or when the leader that appended its record loses
leadership. An unexpected exception leaves this replica in an unknown state, so the replica goes
offline, as after a disk error.

The replica can *lend* its log to the native extension, which then appends instead of Python. A
*recall* ends this *loan* (see `lending`). Read next: `hosted`.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Collection, Container, Iterator
from typing import TYPE_CHECKING, NamedTuple, TypeVarTuple

from quorate_broker.core.log.errors import CorruptLogError
from quorate_broker.core.log.jobs import Job
from quorate_broker.core.log.log import Log, LogSettings
from quorate_broker.core.log.remote_log import RemoteLog
from quorate_broker.core.log.segments import lookup
from quorate_broker.core.log.segments.prefetch import Prefetch, ReadBudget
from quorate_broker.core.partition.arrivals import Arrivals, RangeJob
from quorate_broker.core.partition.derived_state import ProducerState
from quorate_broker.core.partition.effects import Effects, ProposeResult
from quorate_broker.core.partition.lending import Loan
from quorate_broker.core.partition.loan_spec import Offer
from quorate_broker.core.partition.mirror_mark import Mark
from quorate_broker.core.partition.ports import Ports
from quorate_broker.core.partition.ports import Traffic as Traffic
from quorate_broker.core.partition.replica import (
    CorruptReplica,
    GroupMember,
    ReplacedReplica,
    Replica,
)
from quorate_broker.core.partition.verifications import Verification, Verifications
from quorate_broker.core.partition.waiters import AppendResult as AppendResult
from quorate_broker.core.partition.waiters import (
    RunningIo,
    Waiter,
    Waiters,
    as_write_error,
    make_answering_waiter,
)
from quorate_broker.core.partition.write_caching import WriteCaching
from quorate_broker.core.raft.contradiction import ContradictionError
from quorate_broker.core.raft.messages import HardState, Message, Peer
from quorate_broker.core.raft.state import FOREVER_MS, Role
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.wire import batch as batches
from quorate_broker.core.wire import transaction_marker
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.shared import pacing
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.weak_callbacks import weakly

if TYPE_CHECKING:
    from quorate_native import Report

log = logging.getLogger("quorate_broker.partition.partition")

MOVE_START_MS = 30_000
ROUND_MS = 5_000
MARKER_MS = 10_000

Ts = TypeVarTuple("Ts")


class LogEnd(NamedTuple):
    """The term and the index of a log's last entry, and the offset after its last record."""

    last_term: int
    last_index: int
    next_offset: int


class Partition:
    """The local replica of a partition.

    An input to the replica may recall its loan, and may cause messages and writes. Each operation
    schedules that work. The replica and the scheduling are private, so no caller can forget it.

    An operation that returns a result raises its errors. An exception in any other input takes the
    replica offline. A read raises KafkaError KAFKA_STORAGE_ERROR after a disk error or corruption.
    """

    def __init__(
        self, replica: Replica, ports: Ports[Partition], names: Callable[[str], str] = str
    ) -> None:
        """`names` returns the display name of a group, for log and error messages."""
        self._replica = replica
        self.state = replica.state
        self.group = replica.member.group
        self._names = names
        self._ports = ports
        self._loop = asyncio.get_running_loop()
        self._scheduled = self._loan_scheduled = False
        self._closed = False
        self._reported_failure: Exception | None = None
        self._committed = Waiters()
        self._synced = Waiters()
        self._received = Waiters()
        self._rounds = Waiters()
        self._round_due: list[Waiter] = []
        self._watchers: dict[Callable[[], None], bool] = {}
        """The callbacks that run when the high watermark or the leader changes. Each value is the
        `is_urgent` argument of `add_waiter`."""
        self._awaited_index = -1
        self._verifications = Verifications()
        self._known_term = replica.state.term
        self._in_sync: frozenset[int] = frozenset()
        self._io = RunningIo()
        self._arrivals = Arrivals(ports.run_job, weakly(self._deliver))
        self._awaits_lent_write = False

    # -- state

    @property
    def name(self) -> str:
        """The display name, such as `orders-3`."""
        return self._names(self.group)

    @property
    def is_leader(self) -> bool:
        """Whether the replica is the leader and may serve clients. False after `close`."""
        return self.state.serving and not self._closed

    @property
    def follows(self) -> bool:
        """Whether this is a follower that may serve reads: it has its log and knows its leader."""
        replica = self._replica
        is_follower = replica.state.role is Role.FOLLOWER and replica.state.leader is not None
        return is_follower and not (self._closed or replica.state.is_lost)

    @property
    def log(self) -> Log:
        """The replica's log. During a loan, it lacks the entries that are not reported yet."""
        return self._replica.log

    @property
    def member(self) -> GroupMember:
        return self._replica.member

    @property
    def error(self) -> BaseException | None:
        """The error that took the replica offline, or None."""
        return self._replica.error

    @property
    def pair(self) -> bytes:
        """See `Replica.pair`."""
        return self._replica.pair

    def invariants(self) -> None:
        """See `Replica.invariants`."""
        assert self.state is self._replica.state, "the state belongs to a replaced replica"
        self._replica.invariants()

    @property
    def mirror_mark(self) -> Mark:
        return self._replica.mirrored.mark

    @property
    def is_mirror_mark_committed(self) -> bool:
        return self._replica.mirrored.is_mark_committed

    # -- produce and fetch

    def append(
        self, batch: memoryview, header: batches.BatchHeader, acks: int, timeout_ms: int
    ) -> asyncio.Future[AppendResult]:
        """Appends a validated batch, and writes offsets and timestamps into its buffer.

        The future completes immediately with acks=0, after this broker's sync with acks=1, and
        after the commit with acks=-1. It raises KafkaError NOT_LEADER_OR_FOLLOWER,
        OUT_OF_ORDER_SEQUENCE_NUMBER, REQUEST_TIMED_OUT after `timeout_ms`, and so on.
        """
        future: asyncio.Future[AppendResult] = self._loop.create_future()
        now_ms = self._ports.clock.monotonic_ms()
        try:
            if self._closed:  # a waiter would never be resolved
                raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, None)
            if self._replica.error is not None:
                raise as_write_error(self._replica.error)
            if header.is_transactional:
                self.check_verified(ProducerIdAndEpoch(header.producer_id, header.producer_epoch))
            written = self._replica.propose(batch, header)
        except KafkaError as error:
            future.set_exception(error.detach())
            self._kick()  # updates the replica's clock; a sole replica may get no other input
            return future
        self._ports.traffic.count_produced(self.group, len(batch), header.count)
        start_offset = self._replica.log.earliest_offset
        time_ms = written.append_time_ms
        appended = AppendResult(written.base_offset, start_offset, time_ms, written.duplicate)
        waiters, reached = self._choose_waiters(acks, header)
        if acks == 0 or written.last_index <= reached:  # a duplicate may be committed already
            future.set_result(appended)
        else:
            waiters.add(written.last_index, Waiter(future, appended, now_ms + timeout_ms))
        self._kick_loan()
        return future

    def _choose_waiters(self, acks: int, header: batches.BatchHeader) -> tuple[Waiters, int]:
        """Returns the queue in which this batch waits, and the last index that already satisfies
        the batch's `acks`."""
        replica = self._replica
        if replica.write_caching is not None and not header.is_transactional:
            return (
                self._received,
                replica.state.cache_end_index if acks == 1 else replica.state.visible_index,
            )
        if acks == 1:
            return self._synced, replica.log.synced_index
        return self._committed, replica.state.commit_index

    def begin_verification(self, producer: ProducerIdAndEpoch) -> Verification | None:
        """Returns the verification that the transaction coordinator has to confirm before this
        producer may write, or None if none is needed (KIP-890)."""
        if not self.is_leader:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, None)
        self.state.check_producer_epoch(producer)
        if self.state.has_begun_transaction(producer):
            return None
        coordinator_epoch = self.state.find_coordinator_epoch(producer.producer_id)
        return self._verifications.begin(producer, self.state.term, coordinator_epoch)

    def check_verified(self, producer: ProducerIdAndEpoch) -> None:
        """Raises KafkaError if the leader may not append a transactional batch of the producer."""
        if self.is_leader and not self.state.has_begun_transaction(producer):
            self.state.check_producer_epoch(producer)
            self._verifications.check(producer, self.state.term)

    def discard_verification(self, marker: TransactionMarker, version: int) -> None:
        """Discards the verification of an ended transaction, so that late batches are rejected."""
        self._verifications.end(marker, version)

    def end_transaction(
        self, marker: TransactionMarker, version: int
    ) -> asyncio.Future[AppendResult]:
        """Write the marker that ends a producer's transaction. The future completes when the marker
        is committed.

        A duplicate marker is not written again. `version` is the client's transaction version. The
        future raises KafkaError TRANSACTION_COORDINATOR_FENCED, INVALID_PRODUCER_EPOCH, or an error
        of `append`. For a partition with a state machine, use `Host.end_transaction` instead.
        """
        future: asyncio.Future[AppendResult] = self._loop.create_future()
        replica = self._replica
        try:
            if not self.is_leader:
                raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, None)
            index = replica.check_marker(marker, version)
            if index is None:
                raw = transaction_marker.build(marker, self._ports.clock.wall_ms())
                index = replica.propose(raw, batches.parse_header(raw)).last_index
            self.discard_verification(marker, version)
        except KafkaError as error:
            future.set_exception(error.detach())
            self._kick()  # the call may have recalled a loan
            return future
        result = AppendResult(replica.log.next_offset, replica.log.earliest_offset)
        if index <= replica.state.commit_index:
            future.set_result(result)
        else:
            deadline_ms = self._ports.clock.monotonic_ms() + MARKER_MS
            self._committed.add(index, Waiter(future, result, deadline_ms))
        self._kick_loan()
        return future

    def record_refusal(self) -> None:
        """Records that a handler has rejected a batch, which its producer will retry.

        The producer's later batches leave a gap in the sequence numbers. For a few seconds, a gap
        gets the retriable NOT_LEADER_OR_FOLLOWER instead of OUT_OF_ORDER_SEQUENCE_NUMBER.
        """
        self._replica.record_refusal()

    def read(
        self, offset: int, max_bytes: int, committed: bool = True, stable: bool = False
    ) -> list[memoryview]:
        """Returns whole batches from the one that contains `offset`: at least one, if there is any.

        Reading stops at the high watermark if `committed`, and at the last stable offset if
        `stable`. A buffer may hold many batches, but the last buffer holds exactly one. Raises
        KafkaError OFFSET_OUT_OF_RANGE or NOT_LEADER_OR_FOLLOWER.
        """
        replica = self._replica
        if not (self.is_leader or self.follows):
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, None)
        end = replica.state.high_watermark if committed else replica.log.next_offset
        if not replica.state.local_start_offset <= offset <= end:
            raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE, None)
        if stable:
            end = min(end, replica.state.last_stable_offset)
        if offset >= end:
            return []
        return _read_past_empty(lambda at: self.scan(at, max_bytes, end), offset, end)

    def fetched(self, size: int) -> None:
        """Counts `size` bytes of records that were sent to a consumer."""
        self._ports.traffic.count_fetched(self.group, size)

    def confirm_leadership(self) -> asyncio.Future[AppendResult]:
        """Confirm with a majority that this replica still leads (ReadIndex).

        A later read sees every entry that was committed before the call. All calls in one iteration
        of the event loop share one round of heartbeats. The future raises KafkaError
        NOT_LEADER_OR_FOLLOWER or REQUEST_TIMED_OUT.
        """
        future: asyncio.Future[AppendResult] = self._loop.create_future()
        if not self.is_leader:
            future.set_exception(KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, None))
            return future
        deadline_ms = self._ports.clock.monotonic_ms() + ROUND_MS
        where = AppendResult(self.state.high_watermark, self.state.start_offset)
        if not self._round_due:
            self._loop.call_soon(self._start_read_index)
        self._round_due.append(Waiter(future, where, deadline_ms))
        return future

    def _start_read_index(self) -> None:
        due = self._round_due
        self._round_due = []
        now_ms = self._ports.clock.monotonic_ms()
        try:
            number = self._replica.start_read_index(now_ms)
        except Exception as error:  # noqa: BLE001 - take only this replica offline
            self.fail(error)
            number = 0
        for waiter in due:
            self._rounds.add(number, waiter)
        if not self.is_leader:
            self._fail_waiters()
        self._kick()

    def add_waiter(self, callback: Callable[[], None], is_urgent: bool = True) -> None:
        """Calls `callback` whenever the high watermark or the leader changes. Without `is_urgent`,
        the call may be delayed while the native extension appends to the log."""
        self._watchers[callback] = is_urgent
        if is_urgent and self.state.loan is not None:
            self._replica.record_read(self._ports.clock.monotonic_ms())
            self._replica.watch_commit()

    def await_commit(self, index: int) -> None:
        """Makes all callbacks of `add_waiter` urgent until `index` is committed."""
        self._awaited_index = index
        self._kick_loan()

    def announce_until(self, index: int) -> None:
        """Like `await_commit`, for callers that need only `state.announced_index`, and not the
        entries. That index may advance during the call."""
        self._awaited_index = index  # for the next loan
        if (loan := self.state.loan) is not None:
            loan.announced_index = loan.offer.borrower.announce_until(loan.id, index)

    def record_announcement(self, loan_id: int, index: int) -> None:
        """Records that the native extension has committed the entries up to `index`."""
        if (loan := self.state.loan) is not None and loan.id == loan_id:
            loan.announced_index = max(loan.announced_index, index)
            self._notify_watchers()

    def remove_waiter(self, callback: Callable[[], None]) -> None:
        self._watchers.pop(callback, None)

    # -- reads from the disk, which a thread first brings into memory and verifies

    def prefetch(
        self, offset: int, max_bytes: int, budget: ReadBudget | None = None
    ) -> asyncio.Future[object] | None:
        """Have a disk thread read old data into memory. Returns None if no prefetch is needed.

        The data stays there for as long as the caller keeps the future or its result. The future
        also completes after a disk error. The next read then reports the error.
        """
        is_visible = offset < self.state.high_watermark
        cold = self._replica.log.prefetch(offset, max_bytes) if is_visible else None
        if cold is None:
            return None
        cold.budget = budget
        return self._start_prefetch(cold)

    def _start_prefetch(self, cold: Prefetch) -> asyncio.Future[object]:
        log = self._replica.log
        self._replica.record_read(self._ports.clock.monotonic_ms(), is_from_disk=True)
        future: asyncio.Future[object] = asyncio.get_running_loop().create_future()

        def done(_: OSError | None) -> None:
            if not self.is_stopped:  # otherwise a thread may be closing the log's files
                log.finish_prefetch(cold)
            if not future.done():
                future.set_result(cold)

        self._ports.run_job(cold, done)
        return future

    async def verify_in_thread(self, work: Callable[[], None]) -> None:
        """Runs `work`, which must not raise, in the thread that verifies ranges."""
        ended = asyncio.Event()
        self._ports.run_job(RangeJob(work), lambda _: ended.set())
        await ended.wait()

    def scan(self, offset: int, max_bytes: int, end_offset: int) -> list[memoryview]:
        """Reads batches like `LogView.read`, whether or not this replica is the leader."""
        self._replica.record_read(self._ports.clock.monotonic_ms())
        return self._from_disk(lambda: self._replica.log.read(offset, max_bytes, end_offset))

    async def offset_for_time(self, timestamp_ms: int) -> lookup.Found:
        end = self.state.high_watermark
        return await self.search(lookup.first_not_older(self._replica.log, timestamp_ms, end))

    async def max_timestamp(self) -> lookup.Found:
        return await self.search(lookup.newest(self._replica.log, self.state.high_watermark))

    async def search[T](self, search: lookup.Steps[T]) -> T:
        """Runs a search of the log, whose reads from the disk happen in a thread."""
        replica = self._replica
        pacer = pacing.Pacer()
        try:
            while True:
                if (cold := self._from_disk(search.__next__)) is not None:
                    await self._start_prefetch(cold)
                elif pacer.is_due():
                    await pacer.pause()
                if self.is_stopped or self._replica is not replica:
                    raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, None)
        except StopIteration as end:
            found: T = end.value
            return found

    def _from_disk[T](self, read: Callable[[], T]) -> T:
        try:
            return read()
        except (OSError, CorruptLogError) as error:
            self.fail(error)
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, str(error)) from error

    # -- changes of the log

    @contextlib.contextmanager
    def changing(
        self, *, is_quiet: bool = False, needs_all_entries: bool = False
    ) -> Iterator[Replica]:
        """Gives the replica to a block that changes it or its log in several steps, and then
        schedules the resulting work. `is_quiet` means that the block usually changes nothing, and
        otherwise appends an entry or recalls the loan. With `needs_all_entries`, the block sees
        the entries that the native extension has not reported too."""
        if needs_all_entries:
            self._recall_loan()
        last_index = self.log.last_index
        loan = self.state.loan
        try:
            yield self._replica
        finally:
            if not is_quiet or self.state.loan is not loan:
                self._kick()
            elif loan is not None or self.log.last_index != last_index:
                self._kick_loan()

    def propose(self, raw: bytearray) -> ProposeResult:
        """Appends a batch that this broker has built. Raises the errors of `Replica.propose`."""
        try:
            return self._replica.propose(memoryview(raw), batches.parse_header(raw))
        finally:
            if (loan := self.state.loan) is None:
                self._kick()
            else:  # as with a producer's batch, Python has nothing more to do
                loan.offer.borrower.start_turns()

    def check_marker(self, marker: TransactionMarker, version: int) -> int | None:
        """See `TransactionTable.check_marker`. Even this check may recall the loan."""
        try:
            return self._replica.check_marker(marker, version)
        finally:
            self._kick_loan()

    def checkpoint(self) -> None:
        """Saves the producer state, so that a restart need not read the committed entries."""
        self._feed(self._replica.checkpoint, self._ports.clock.monotonic_ms())

    def store_found(self) -> None:
        """Deletes the local copies that were kept while the object store was not visible."""
        self._feed(self._replica.store_found)

    def configure_log(self, settings: LogSettings) -> None:
        """Applies settings to the log. A loan with other settings is recalled."""
        if self.log.settings != settings:
            self.log.settings = settings
            self._kick()

    def roll(self) -> None:
        """Makes the next batch start a new segment."""
        self._feed(self._replica.roll)

    def set_write_caching(self, caching: WriteCaching | None) -> None:
        if self._replica.write_caching != caching:
            self._feed(self._replica.set_write_caching, caching)

    def set_sequence_resets(self, count: int) -> None:
        if self._replica.sequence_resets != count:
            self._feed(self._replica.set_sequence_resets, count)

    def set_limits(self, lag_ms: int, producer_expiration_ms: int) -> None:
        """See `Replica.set_limits`, which causes no work."""
        self._replica.set_limits(lag_ms, producer_expiration_ms)

    def apply_summaries(self) -> None:
        """See `Replica.apply_summaries`, which causes no work."""
        self._replica.apply_summaries()

    def free_lent_producers(self, most: int) -> None:
        """Ends a loan in which more than `most` producers have begun. The next loan starts with
        only the recent ones, and the replica's tables have all of them."""
        if self.state.lent_producers > most:
            self._recall_loan()

    def refuse_new_producers(self, refuses: bool) -> None:
        if self.state.refuses_new_producers != refuses:
            self._feed(self._replica.refuse_new_producers, refuses)

    def accept_uncommitted(self, accepts: bool) -> None:
        """See `Replica.accept_uncommitted`, which causes no work."""
        self._replica.accept_uncommitted(accepts)

    # -- reads that include the entries which the native extension has not reported

    def find_log_end(self) -> LogEnd:
        """Returns the end of the log. `log` then has all entries up to that end."""
        self._recall_loan()
        return LogEnd(self.log.last_term, self.log.last_index, self.log.next_offset)

    def find_visible_end(self) -> int:
        """Returns the offset after the last record that any consumer can have read.

        During a loan, `state.high_watermark` omits the committed records that the leader has not
        synced yet, although followers may already serve them.
        """
        self._recall_loan()
        return self.state.high_watermark

    def has_batch(self, header: batches.BatchHeader) -> bool:
        """Like `state.has_batch`, including the batches that are not committed yet."""
        if header.producer_id < 0:
            return False
        self._feed(self._replica.learn_producer, header.producer_id)
        self.refresh()
        return self.state.has_batch(header)

    def describe_all_producers(self) -> list[ProducerState]:
        """Like `state.describe_producers`, including the batches that are not committed yet."""
        self._recall_loan()
        return self.state.describe_producers()

    # -- loans

    def lend(self, offer: Offer) -> Loan | None:
        """Answers `Ports.wants_loan` with an offer. That call is part of the scheduled work."""
        return self._replica.lend(offer)

    def decline_loan(self, pause_ms: int) -> None:
        """Answers `Ports.wants_loan` with a refusal, which holds for `pause_ms`."""
        assert self.state.loan is None, "a lent log asks for no loan"
        self._replica.end_loan(pause_ms)

    def apply_report(self, report: Report, now_ms: int) -> None:
        """Applies a report of the native extension. After an exception, call `fail`."""
        try:
            self._replica.apply_report(report, now_ms)
        finally:
            self.collect_loan_outputs()
            self._kick_loan()

    def remove_lent_peer(self, peer: Peer) -> None:
        """Stops the native extension from using its connection to another replica."""
        self._feed_quietly(self._replica.remove_lent_peer, peer)

    def withdraw_offer(self) -> None:
        """Ends a loan whose `Offer` no longer holds. The replica soon asks for a new one."""
        self._recall_loan()

    def _recall_loan(self) -> None:
        if self.state.loan is not None:
            self._feed(self._replica.end_loan)

    def pause_loans(self, pause_ms: int) -> None:
        """Recalls the loan, and asks for no new one for at least `pause_ms`."""
        self._feed(self._replica.end_loan, pause_ms)

    # -- Raft

    def start_timer(self, is_preferred: bool) -> None:
        """Starts the election timer after the replica was opened.

        With `is_preferred`, the timeout ends at once unless the replica knows a leader. That call
        may be repeated.
        """
        start = self._replica.expedite_election if is_preferred else self._replica.tick
        self._feed(start, self._ports.clock.monotonic_ms())

    def resume_sending(self) -> None:
        """Reports that the send window has room for this replica's appends."""
        self._kick()

    def take_turn(self, now_ms: int) -> None:
        """Starts the election that `state.awaits_turn` has announced, if it is still due."""
        self._feed(self._replica.take_turn, now_ms)

    def contact_changed(self, now_ms: int, *, is_quiet: bool = False) -> None:
        """Reports that a broker has become unreachable or reachable. `is_quiet` means that the
        change causes no I/O in most partitions."""
        (self._feed_quietly if is_quiet else self._feed)(self._replica.contact_changed, now_ms)

    def want_members(self, voters: frozenset[Peer], learners: frozenset[Peer]) -> bool:
        """See `Replica.want_members`. Returns whether the group already has these members."""
        self._replica.want_members(voters, self._ports.clock.monotonic_ms(), learners)
        if not self.state.membership_settled:
            self._kick()
        return self.state.membership_settled

    # -- inputs from the node

    def receive(self, sender: Peer, message: Message) -> None:
        self._arrivals.receive(sender, message, is_lent=self.state.loan is not None)

    def _deliver(self, sender: Peer, message: Message) -> None:
        if not self._closed:
            self._feed(self._step, sender, message)

    def _step(self, sender: Peer, message: Message) -> None:
        try:
            self._replica.receive(sender, message, self._ports.clock.monotonic_ms())
        except ContradictionError as error:
            if not self._ports.contradicted(self, sender, error):
                raise

    def _feed(self, method: Callable[[*Ts], object], *arguments: *Ts) -> None:
        """Calls a method of the replica, and schedules the resulting I/O. An exception takes the
        replica offline."""
        try:
            method(*arguments)
        except Exception as error:  # noqa: BLE001 - take only this replica offline
            self.fail(error)
        self._kick()

    def _feed_quietly(self, method: Callable[[*Ts], object], *arguments: *Ts) -> None:
        """Like `_feed`, for an input that causes no I/O in most partitions. This is cheap enough to
        be called for all partitions at once."""
        loan = self.state.loan
        try:
            method(*arguments)
        except Exception as error:  # noqa: BLE001 - take only this replica offline
            self.fail(error)
        if self.state.has_messages or not (self.state.loan is loan or self.state.is_orphaned):
            self._kick()
        self._ports.deadline_moved(self)

    def refresh(self) -> None:
        """Update the replica with all records that the native extension has acknowledged."""
        try:
            if self._replica.refresh():
                self.collect_loan_outputs()
                self._kick_loan()
        except Exception as error:  # noqa: BLE001 - take only this replica offline
            self.fail(error)

    @property
    def deadline_ms(self) -> int:
        """When `tick` must be called at the latest."""
        waiting_ms = min(
            self._committed.deadline_ms,
            self._synced.deadline_ms,
            self._received.deadline_ms,
            self._rounds.deadline_ms,
        )
        return waiting_ms if self._closed else min(self._replica.deadline_ms, waiting_ms)

    def _all_waiters(self) -> tuple[Waiters, ...]:
        return self._committed, self._synced, self._received, self._rounds

    def tick(self, now_ms: int) -> None:
        """Handle the deadlines that have passed. It is safe to call this at any time."""
        for waiters in self._all_waiters():
            waiters.expire(now_ms)
        if self._replica.deadline_ms > now_ms:
            return
        if self.state.role is Role.FOLLOWER and not self.state.awaits_turn:
            self._feed_quietly(self._replica.tick, now_ms)
            if not self.state.awaits_turn:  # otherwise its turn will drive the replica
                self._kick()
        else:
            self._feed(self._replica.tick, now_ms)

    def wake(self) -> None:
        """Resumes the heartbeats and timers of an idle Raft group, to detect a failed leader."""
        self._replica.wake(self._ports.clock.monotonic_ms())
        self._kick()

    def campaign(self) -> None:
        self._replica.campaign(self._ports.clock.monotonic_ms())
        self._kick()

    def recover_quorum(
        self,
        voting: Collection[Peer],
        known_term: int,
        snapshot: tuple[int, int, bytes] | None = None,
    ) -> bool:
        """Become the only voter after a permanent loss of quorum. Returns False if that is not
        needed."""
        now_ms = self._ports.clock.monotonic_ms()
        begun = self._replica.recover_quorum(voting, known_term, now_ms, snapshot)
        self._kick()
        return begun

    def continue_alone(self, retired: Container[str]) -> bool:
        """See `Replica.continue_alone`. Returns whether this replica has become the only voter."""
        begun = self._replica.continue_alone(retired, self._ports.clock.monotonic_ms())
        self._kick()
        return begun

    def peer_lost(self, node_id: int) -> None:
        self._feed_quietly(self._replica.peer_lost, node_id, self._ports.clock.monotonic_ms())

    def transfer_leadership(self, target: int | None) -> None:
        self._kick()  # called first, because a refused transfer also recalls the loan
        self._replica.transfer_leadership(target, self._ports.clock.monotonic_ms())

    def pause_writes(self, is_paused: bool) -> None:
        """Pauses or resumes writes. A partition is paused while its disk is full."""
        if self.state.is_paused != is_paused:
            self._feed(self._replica.pause_writes, is_paused)

    def move_start(self, offset: int) -> asyncio.Future[AppendResult]:
        """On the leader, advances the log start offset. The future completes when the change is
        committed.

        Raises KafkaError.
        """
        now_ms = self._ports.clock.monotonic_ms()
        return self._await_change(self._replica.move_start(offset, now_ms), offset, now_ms)

    def move_local_start(self, offset: int) -> asyncio.Future[AppendResult]:
        """Like `move_start`, but deletes only the local copies of uploaded records."""
        now_ms = self._ports.clock.monotonic_ms()
        return self._await_change(self._replica.move_local_start(offset, now_ms), offset, now_ms)

    def commit_remote(self, remote: RemoteLog) -> asyncio.Future[AppendResult]:
        """Like `move_start`, but replaces the remote log; see `Replica.replace_remote`."""
        now_ms = self._ports.clock.monotonic_ms()
        index = self._replica.replace_remote(remote, now_ms)
        return self._await_change(index, remote.start_offset, now_ms)

    def _await_change(self, index: int, offset: int, now_ms: int) -> asyncio.Future[AppendResult]:
        self._kick()
        future: asyncio.Future[AppendResult] = self._loop.create_future()
        moved = AppendResult(offset, offset)
        if index <= self.state.commit_index:
            future.set_result(moved)
        else:
            self._committed.add(index, Waiter(future, moved, now_ms + MOVE_START_MS))
        return future

    def replace_replica(self, replica: Replica) -> None:
        """Replaces a failed replica with a new one, whose log was reopened."""
        assert self._replica.error is not None, "only a failed replica may be replaced"
        replica.pause_writes(self.state.is_paused)
        replica.set_write_caching(self._replica.write_caching)
        replica.set_sequence_resets(self._replica.sequence_resets)
        self._replica = replica
        self.state = replica.state
        self._known_term = replica.state.term
        self._in_sync = frozenset()
        self._notify_watchers()
        self._kick()

    def close(self) -> None:
        """Stops the replica, and fails all waiting requests. The caller closes the log.

        Pending writes are still started. Otherwise entries could reach the disk without their term
        being stored.
        """
        if self._closed:
            return
        self._feed(self._replica.end_loan, FOREVER_MS)
        self._drive()
        self._closed = True
        self._fail_waiters()
        self._notify_watchers()

    @property
    def is_stopped(self) -> bool:
        """Whether the partition is closed or offline, so that its files must not be used."""
        return self._closed or self._replica.error is not None

    async def settled(self) -> None:
        """Waits until the partition has no I/O in progress. That covers writes to the log, writes
        of the term and vote, and `busy` blocks."""
        self.collect_loan_outputs()
        await self._io.wait_until_idle()

    def lent_write_done(self, error: OSError | None) -> None:
        """Handles the end of a write by the native extension. The extension reports a write only if
        the write failed, was slow, or ended after the recall."""
        self._feed(self._replica.lent_write_done, error)
        self.collect_loan_outputs()

    @contextlib.contextmanager
    def busy(self) -> Iterator[None]:
        """Keeps the log's files open while the `with` block uses them. The block should end soon
        after `is_stopped` becomes true."""
        self._io.started()
        try:
            yield
        finally:
            self._io.finished()

    # -- driving

    def _kick(self) -> None:
        """Schedules the replica's pending I/O for the end of this event loop iteration."""
        if not self._scheduled and not self._closed:
            self._scheduled = True
            self._loop.call_soon(self._drive)

    def _kick_loan(self) -> None:
        """Like `_kick`, after an append or a report, which rarely give a lent leader any work."""
        if self.state.loan is None:
            self._kick()
        elif not (self._scheduled or self._loan_scheduled):
            self._loan_scheduled = True
            self._loop.call_soon(self._drive_loan)

    def _drive_loan(self) -> None:
        self._loan_scheduled = False
        if self._scheduled or not self._replica.is_routine:
            self._kick()
            return
        try:
            if self._replica.drain_routine(self._ports.clock.monotonic_ms()):
                self._committed.reached(self.state.commit_index)
                self._notify_watchers()
            self._update_loan()
        except Exception as error:  # noqa: BLE001 - take only this replica offline
            self.fail(error)
        if self._has_waiting_appends:
            self._ports.deadline_moved(self)

    def _drive(self) -> None:
        self._scheduled = False
        if self._closed:
            return
        try:
            self._let_followers_read()
            effects = self._replica.drain(self._ports.clock.monotonic_ms())
            self.collect_loan_outputs()
            self._apply_effects(effects)
            self._update_loan()
        except Exception as error:  # noqa: BLE001 - take only this replica offline
            self.fail(error)
        self.report_failure()
        self._ports.deadline_moved(self)

    def collect_loan_outputs(self) -> None:
        """Collects traffic counts and unanswered Produce requests from the native extension. Also
        tracks whether the extension is still writing to the log after a recall."""
        if (outputs := self._replica.take_loan_outputs()) is not None:
            for returned in outputs.waiters:
                waiters = self._committed if returned.needs_commit else self._synced
                waiters = self._received if returned.is_cached else waiters
                waiter = make_answering_waiter(returned.answer, returned.deadline_ms)
                waiters.add(returned.last_index, waiter)
            traffic = self._ports.traffic
            traffic.produced_bytes += outputs.produced_bytes
            traffic.native_produced_bytes += outputs.produced_bytes
            traffic.produced_records += outputs.produced_records
        if self._awaits_lent_write != (self.state.writing_loan is not None):
            self._awaits_lent_write = not self._awaits_lent_write
            (self._io.started if self._awaits_lent_write else self._io.finished)()

    def _update_loan(self) -> None:
        if self.state.wants_loan:
            self._ports.wants_loan(self)
        else:
            self._replica.add_lent_followers()
        if self._synced.waiting:
            # The extension may have synced the batches of these waiters. This check must run after
            # `_fail_waiters`, which removes the waiters of an earlier term.
            self._synced.reached(self._replica.log.synced_index)
        is_awaited = self._awaited_index > self.state.commit_index or self._has_waiting_appends
        if is_awaited or any(self._watchers.values()):
            self._replica.watch_commit()

    @property
    def _has_waiting_appends(self) -> bool:
        return self._committed.waiting or self._synced.waiting or self._received.waiting

    def _let_followers_read(self) -> None:
        """Lets the state machines read their records before a new log start offset deletes them."""
        if self._watchers and self._replica.log.starts:
            self._notify_watchers()

    def _apply_effects(self, effects: Effects) -> None:
        for to, message in effects.messages:
            self._ports.send(to, self.group, message)
        if effects.hard_state is not None:
            self._put_hard_state(effects.hard_state)
        if effects.job is not None:
            self._run_job(effects.job)
        for cold in effects.reads:
            self._read_ahead(cold)
        self._wake(effects)
        if self._rounds.waiting:
            self._rounds.reached(self.state.quorum_contact_ms)

    def _wake(self, effects: Effects) -> None:
        if effects.committed is not None:
            self._committed.reached(effects.committed)
        if effects.leader is not None:
            if not self.state.serving or effects.leader.term != self._known_term:
                self._fail_waiters()
            self._known_term = effects.leader.term
            self._in_sync = self.state.in_sync
            self._ports.leadership_changed(self)
        elif self.state.serving and self.state.in_sync != self._in_sync:
            self._in_sync = self.state.in_sync
            self._ports.in_sync_changed(self)
        # This check runs after `_fail_waiters`, so all remaining waiters belong to this term.
        if self._received.waiting:
            self._received.reached(self.state.visible_index)
        has_more = effects.committed is not None or effects.received is not None
        if has_more or effects.leader is not None or effects.began_anew:
            self._notify_watchers()

    def _notify_watchers(self) -> None:
        for callback in list(self._watchers):
            callback()

    def _put_hard_state(self, state: HardState) -> None:
        def done() -> None:
            self._io.finished()
            self._feed(self._replica.hard_state_synced, state, self._ports.clock.monotonic_ms())

        self._io.started()
        self._ports.put_hard_state(self.group, state, done)

    def _run_job(self, job: Job) -> None:
        def done(error: OSError | None) -> None:
            self._io.finished()
            if error is None:
                self._feed(self._job_done, job)
            else:
                self.fail(error)

        self._io.started()
        self._ports.run_job(job, done)

    def _job_done(self, job: Job) -> None:
        self._let_followers_read()
        self._replica.job_done(job)
        self._synced.reached(self._replica.log.synced_index)

    def _read_ahead(self, cold: Prefetch) -> None:
        replica = self._replica

        def done(_: OSError | None) -> None:
            if not self.is_stopped:  # otherwise a thread may be closing the log's files
                replica.read_ahead(cold)
                self._kick()

        self._ports.run_job(cold, done)

    # -- failures

    def fail(self, error: Exception) -> None:
        """Take this replica offline. The hosted state machine also calls this method on an
        error."""
        if self._replica.error is None:
            causes = OSError, CorruptLogError, CorruptReplica, ReplacedReplica, ContradictionError
            if not isinstance(error, causes):
                log.error("%s: internal error, replica stopped", self.name, exc_info=error)
            self._replica.fail(error)
        self.report_failure()

    def report_failure(self) -> None:
        """Reports the replica's error to the broker, unless it was reported before. This includes
        errors that the replica itself has found in its log."""
        error = self._replica.error
        if error is self._reported_failure or not isinstance(error, Exception):
            return
        self._reported_failure = error
        self._fail_waiters(as_write_error(error))
        self._loop.call_soon(self._notify_watchers)  # deferred: a watcher may be the caller
        self._ports.partition_failed(self, error)
        self._kick()

    def _fail_waiters(self, why: KafkaError | None = None) -> None:
        """Fail all requests that wait on this leader. Their records may or may not be committed."""
        self.collect_loan_outputs()
        if not (self._has_waiting_appends or self._rounds.waiting):
            return
        code = ErrorCode.NOT_LEADER_OR_FOLLOWER if why is None else why.code
        message = None if why is None else why.message
        for waiters in self._all_waiters():
            waiters.fail(lambda: KafkaError(code, message))


def _read_past_empty(
    scan: Callable[[int], list[memoryview]], offset: int, end_offset: int
) -> list[memoryview]:
    """Reads batches from `offset` on. Leading empty batches are returned only if no batch with
    records follows them, because some clients stall at a response that compaction has emptied."""
    first = read = scan(offset)
    while read and batches.is_empty(read[0]):
        offset = batches.parse_header(read[-1]).next_offset
        read = _drop_empty(read)
        if not read and offset < end_offset:
            read = scan(offset)
    return read or first


def _drop_empty(buffers: list[memoryview]) -> list[memoryview]:
    for number, data in enumerate(buffers):
        for at, header in batches.headers(data):
            if header.count:
                return [data[at:], *buffers[number + 1 :]]
    return []
