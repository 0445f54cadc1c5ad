"""A process that lends the end of its log: it runs the native extension's real logic.

The borrower gets real frames, and its outputs go to the simulated network and disk. It keeps
running while only Python is paused. Logs are lent at any moment that a replica allows, busy or not.
In addition to the invariants of `checkers`, these hold (K):

- a leader knows of every record that its borrower has acknowledged, once it has refreshed the loan;
- a follower's borrower serves only committed records to consumers;
- a leader that transfers its leadership takes no further batch;
- the borrower does nothing for a recalled loan, nor after its lease has expired;
- no follower shares heartbeats with an unreachable broker for longer than an election time-out.

With write caching, the borrower's acknowledgements and reads are checked by `cached_writes`.
Next: `lending_mutations`.
"""

from __future__ import annotations

import contextlib
import errno
import functools
import random
import uuid
import weakref
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

import msgspec

from quorate_broker.core.log.append_journal.journal import AppendJournal
from quorate_broker.core.log.disk import FULL, Disk, reserve
from quorate_broker.core.log.vote_journal import StateJournal
from quorate_broker.core.metadata.topics.append_rules import PRODUCER, AppendRules
from quorate_broker.core.partition import loan_spec
from quorate_broker.core.partition.effects import Effects, ProposeResult
from quorate_broker.core.partition.lending import Loan
from quorate_broker.core.raft import encoding
from quorate_broker.core.raft.contacts import BrokerContacts
from quorate_broker.core.raft.membership import VoterSets
from quorate_broker.core.raft.messages import Append, AppendReply, Message, Peer
from quorate_broker.core.raft.settings import RaftSettings
from quorate_broker.core.wire import batch, frames
from quorate_broker.core.wire.apis import ApiKey
from quorate_broker.core.wire.messages import produce
from quorate_broker.interfaces.kafka.grants import Grant, WritableTopic
from quorate_broker.interfaces.net.peers import raft_frames, rpc
from quorate_broker.runtime.data_path import data_path
from quorate_broker.shared import native
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.simulation.checkers import Known, known, must
from quorate_testkit.broker.simulation.journal_writer import SimulatedWriter, draw_settings
from quorate_testkit.broker.simulation.observed import GROUP, ObservedLog
from quorate_testkit.broker.simulation.process import Process
from quorate_testkit.broker.simulation.world import Answer, World

if TYPE_CHECKING:
    from quorate_native import Report, SegmentWrite

    from quorate_testkit.broker.simulation.host import Host

TOPIC, TOPIC_ID = "topic", uuid.UUID(int=1)
ENDLESS = 2**62
RULES = AppendRules(1 << 20, False, False, ENDLESS, ENDLESS, PRODUCER, -1)
GRANT = Grant(None, [WritableTopic(TOPIC, TOPIC_ID.bytes, None, RULES)])
_RAFT = RaftSettings()
_ROUND_US = 1_000 * data_path.MAX_ROUND_MS
_HEARTBEAT_US = 1_000 * _RAFT.heartbeat_ms
_MOST_UNREACHABLE_ROUNDS = _RAFT.election_max_ms // _RAFT.heartbeat_ms
_BLOCK_BYTES = 512
_LEASE_MS = loan_spec.choose_lease_ms(_RAFT)


@dataclass(slots=True)
class LentWrite:
    """A write of the borrower, as a job that faults can interrupt.

    Direct I/O also rewrites the start of its first block, as the page cache does for any write; the
    simulated disk models neither.
    """

    disk: Disk
    handle: int
    write: SegmentWrite
    journal: SimulatedWriter | None = None
    error: OSError | None = None
    is_written: bool = False

    @property
    def batches(self) -> int:
        return len(self.write.batches)

    def run(self) -> None:
        write = self.write
        try:
            begin, end = write.reserve_from, write.reserve_to
            if end > begin:
                reserve(self.disk, self.handle, begin, end - begin)
            self.disk.pwrite(self.handle, [*write.batches, bytes(write.zeros)], write.position)
            self.is_written = True
            name, data = write.journal_name, b"".join(write.batches)
            if not (name and self.journal and self.journal.append(name, write.position, data)):
                self.disk.sync(self.handle)
        except OSError as error:
            self.error = error
            raise


@dataclass(frozen=True, slots=True)
class _Lent:
    """The details of a loan that the checks need."""

    id: int
    term: int
    handle: int
    internals: int
    """The difference between an entry's index and its offset."""
    voter_sets: VoterSets


class LendingProcess(Process):
    """A process that lends its log to the native extension. See the module's docstring."""

    def __init__(self, world: World, host: Host, journal: StateJournal, log: ObservedLog) -> None:
        self._contacts = BrokerContacts()
        if world.dice.random() < 0.9:  # the others decline shared heartbeats, as older versions do
            self.contacts = self._contacts
        super().__init__(world, host, journal, log)
        # the garbage collector cannot see a cycle through the extension
        clock = weakref.proxy(host.clock)
        self.borrower = native.extension.Simulation(lambda: clock.monotonic_ms())
        self.lend_chance = world.dice.choice((0.0, 0.05, 1.0, 1.0, 1.0))
        """The probability of lending when possible. A broker without the extension never lends."""
        self._links: dict[Peer, int] = {}
        self._requests: dict[int, tuple[int, bytes, Answer]] = {}
        """The one request of each client: its version, batch and response callback."""
        self._lent: _Lent | None = None
        """The last loan."""
        self._renewed_ms = 0
        self._is_renewing = False
        self._acked_offset = 0
        self._seen_ms: dict[int, int] = {}
        self._unreachable_rounds = 0
        self.report_chance = world.dice.choice((0.1, 1.0))
        """The probability that a round sends reports that are not urgent. On a real broker this
        depends on the broker's other logs."""
        self._journal_writer = SimulatedWriter(host.disk, world.seen)
        self.later(0, self._share_heartbeats)
        if host.appends is not None:
            self.later(host.sync_us(), functools.partial(self._start_journal, host.appends))

    def _start_journal(self, journal: AppendJournal) -> None:
        dice = self._world.dice
        with contextlib.suppress(OSError):  # the journal reports the error
            journal.start(self._journal_writer, draw_settings(dice), dice.getrandbits(64))

    def _reuse_journal_files(self, journal: AppendJournal) -> None:
        with contextlib.suppress(OSError):
            journal.reuse_full_files()

    def end(self) -> None:
        super().end()
        for _, _, answer in self._requests.values():
            answer(None)

    def prepare_stop(self) -> None:
        self.replica.end_loan()

    # ------------------------------------------------------------------------------ the borrower

    def take_request(self, content: bytes, answer: Answer) -> bool:
        dice = self._world.dice
        if self._lent is None or dice.random() < 0.2:  # its connection is not lent
            return False
        version, client = dice.randint(3, 13), self.borrower.add_client()
        frame = encode_produce(version, content)
        if not self.borrower.produce(client, frame, GRANT, self._host.clock.wall_ms()):
            return False
        must(self.replica._raft.may_propose, f"K: node {self._node} appends during a transfer")
        if self.replica.write_caching is not None:
            answer = functools.partial(self._await_commit, self._lent, answer)
        self._requests[client] = version, content, answer
        self._world.seen["request taken natively"] += 1
        self._run_borrower()
        return True

    def take_message(self, sender: Peer, message: Message) -> bool:
        if self._lent is None or not isinstance(message, Append | AppendReply):
            return False
        if self._world.dice.random() < 0.2:  # the message arrives on a connection that Python reads
            return False
        is_taken = self.borrower.receive(self._find_link(sender), encode_frame(message))
        if is_taken:
            self._record_held(message)
        self._world.seen[f"{type(message).__name__} taken natively"] += is_taken
        self._run_borrower()
        return is_taken

    def _find_link(self, peer: Peer) -> int:
        if peer not in self._links:
            self._links[peer] = self.borrower.add_link()
        return self._links[peer]

    def _run_borrower(self) -> None:
        self.borrower.end_turn()
        outputs = self.borrower.take_outputs()
        for write in outputs.writes:
            self._start_write(write)
        for sent in outputs.frames:
            socket, frame = sent.socket, sent.data
            if socket in self._requests:
                self._answer(frame, *self._requests.pop(socket))
            else:
                self._send(next(p for p, link in self._links.items() if link == socket), frame)
        if outputs.wakes_python:
            self.later(self._world.dice.randint(0, 2_000), self._take_events)

    def _send(self, to: Peer, frame: bytes) -> None:
        self._check_loan()
        for message in decode_frame(frame):
            if isinstance(message, Append):
                if message.entries:
                    self._check_entries(list(map(bytes, message.entries)))
                self._world.seen["commit index sent natively"] += not message.entries
                self._check_commit(message.commit)
                self._record_held(message)
            elif isinstance(message, AppendReply):
                self._world.seen["commit index requested"] += message.hint_index >= 0
            self.transmit(to, message)

    def transmit(self, to: Peer, message: Message) -> None:
        """Sends a message of the borrower."""
        self._world.network.send(self._host.peer, to, message)

    def _answer(self, frame: bytes, version: int, content: bytes, answer: Answer) -> None:
        _, response = frames.decode_response(ApiKey.PRODUCE, version, memoryview(frame)[4:])
        (result,) = response.responses[0].partition_responses
        if result.error_code:
            answer(None)
            return
        assert self._lent is not None
        last_offset = result.base_offset + batch.parse_header(content).last_offset_delta
        is_cached = self.replica.write_caching is not None
        if not is_cached and result.base_offset not in self._world.checkers.canon_offsets:
            self._check_commit(last_offset + self._lent.internals)
        self._acked_offset = max(self._acked_offset, last_offset + 1)
        self._world.seen["acknowledged natively"] += 1
        answer(ProposeResult(result.base_offset, last_offset, -1))

    def _await_commit(self, lent: _Lent, answer: Answer, result: object) -> None:
        """Checks an acknowledgement from memory. The client gets it only after the commit."""
        state = self.replica.state
        if not (isinstance(result, ProposeResult) and state.serving and state.term == lent.term):
            answer(None)
        elif (index := result.last_offset + lent.internals) <= self._commit_index:
            answer(result)
        else:
            self._check_cached(lent, index)
            self._world.seen["acknowledged natively from memory"] += 1
            self._waiters.append((index, result, answer))

    def _start_write(self, write: SegmentWrite) -> None:
        assert self._lent is not None
        self._check_loan()
        last = self._check_entries(write.batches)
        job = LentWrite(self._host.disk, self._lent.handle, write, self._journal_writer)
        self.jobs.append(job)
        self._world.seen["direct write" if write.block_bytes else "buffered write"] += 1
        self._soon(self._host.sync_us(), functools.partial(self._run_write, job, last))

    def _soon(self, delay_us: int, event: Callable[[], None]) -> None:
        """Like `later`, but for threads that keep running while only Python is paused."""
        if self._host.pauses_only_python:
            self._world.scheduler.after(delay_us, lambda: None if self.is_over else event())
        else:
            self.later(delay_us, event)

    def _run_write(self, job: LentWrite, last: Known) -> None:
        if self.doom is not None and job.batches >= self.doomed_batches:
            self._world.seen["ended within a lent write"] += 1
            self.doom()
            return
        numbers = (0, 0)
        try:
            job.run()
        except OSError as error:
            number = error.errno or errno.EIO
            numbers = (0, number) if job.is_written else (number, 0)
            self._world.seen["lent write failed"] += 1
            self.has_unreported_failure |= job.is_written or number not in FULL
        self.jobs.remove(job)
        loan = self.replica.state.loan
        if job.error is None and loan is not None and loan.id == job.write.loan:
            self.log.lent_synced = (last.last_index, last.term)
        self.borrower.end_write(job.write, *numbers)
        self._run_borrower()

    # ------------------------------------------------------------------------------------ Python

    @property
    def is_busy(self) -> bool:
        return super().is_busy or self.replica.state.writing_loan is not None

    def receive(self, sender: Peer, message: Message) -> None:
        self.record_contact(sender.node_id)
        super().receive(sender, message)

    def deliver(self, sender: Peer, message: Message) -> None:
        loan = self.replica.state.loan
        super().deliver(sender, message)
        if loan is not None and loan is self.replica.state.loan:
            self._record_held(message)

    def peer_lost(self, node: int) -> None:
        self._seen_ms.pop(node, None)
        self._contacts.record_disconnect(node)
        super().peer_lost(node)

    def record_contact(self, node: int) -> None:
        """Records that Python has received a frame from that node."""
        self._seen_ms[node] = self._host.clock.monotonic_ms()

    def produce(self, content: bytes, answer: Answer) -> None:
        super().produce(content, answer)
        self.drive()  # even a rejected batch may have recalled the loan

    def read(self, dice: random.Random) -> None:
        replica = self.replica
        self._read_natively(dice)
        if replica.refresh():
            self.drive()
        is_known = not replica.state.serving or replica.state.high_watermark >= self._acked_offset
        must(is_known, f"K: node {self._node} hides what it acknowledged: {self._acked_offset}")
        if self._world.dice.random() < 0.02:
            replica.record_read(self._host.clock.monotonic_ms())
        super().read(dice)

    def _read_natively(self, dice: random.Random) -> None:
        loan = self.replica.state.loan
        if loan is None or self._lent is None:
            return
        if not (loan.raft.is_leader or self._world.options.reads_followers):
            return
        offset = dice.randint(max(0, self.log.next_offset - 3), self.log.next_offset + 3)
        read = self.borrower.read(loan.id, offset, dice.choice((1, 1 << 20)))
        if read is None or not read.batches:
            return
        end, seen = read.high_watermark, self._world.seen
        if loan.raft.is_leader and self.replica.write_caching is not None:
            self._check_entries(read.batches)
            self._check_cached(self._lent, end - 1 + self._lent.internals)
            seen["read natively from memory"] += 1
            return
        if loan.raft.is_leader:
            self._check_commit(end - 1 + self._lent.internals)
        batches = [memoryview(one) for one in read.batches]
        self._world.checkers.was_read(self._node, offset, end, batches)
        seen["read natively" if loan.raft.is_leader else "read natively on a follower"] += 1

    def _publish(self, effects: Effects) -> None:
        outputs = self.replica.take_loan_outputs()
        for returned in outputs.waiters if outputs else ():
            self._world.seen["waiter returned"] += 1
            answer = functools.partial(_answer_returned, returned.answer)
            self._waiters.append((returned.last_index, ProposeResult(0, 0, 0), answer))
        if effects.leader is not None and self.replica.write_caching is not None:
            self._acked_offset = 0  # a later term may lack the cached records
        super()._publish(effects)
        if self.is_failed:
            self._fail_waiters()
        if self.replica.state.loan is None:
            self._lend()
        else:
            self._add_followers(self.replica.state.loan)
        if self._waiters:
            self.replica.watch_commit()
        if self._lent is not None:
            self._run_borrower()

    def _add_followers(self, loan: Loan) -> None:
        before = len(loan.links)
        self.replica.add_lent_followers()
        self._world.seen["follower joins a loan"] += len(loan.links) > before

    def _lend(self) -> None:
        dice, log = self._world.dice, self.log
        if self.is_closing or log.offer_loan() is None or dice.random() >= self.lend_chance:
            return
        if self._world.scheduler.now_us > self._world.options.chaos_us + 10 * _ROUND_US:
            return  # an idle group quiesces
        place = (TOPIC_ID.bytes, 0, True, dice.random() < 0.5, _BLOCK_BYTES)
        offer = loan_spec.Offer(self.borrower, self._find_link, *place, journal=self._host.appends)
        loan = self.replica.lend(offer)
        if loan is not None:
            self._record_loan(loan)

    def _record_loan(self, loan: Loan) -> None:
        log = self.log
        internals = log.last_index + 1 - log.next_offset
        voter_sets = self.replica.state.members.voter_sets
        self._lent = _Lent(loan.id, loan.raft.term, log.active_handle, internals, voter_sets)
        self._renewed_ms = self._host.clock.monotonic_ms()
        self._world.seen["leader lends" if loan.raft.is_leader else "follower lends"] += 1
        self._world.seen["lent with a job in flight"] += log.synced_index < log.last_index
        self._world.trace(f"{self._node} lends from {log.last_index}")
        if not self._is_renewing:
            self._is_renewing = True
            self.later(_ROUND_US, self._run_round)

    def _run_round(self) -> None:
        """Runs one periodic round of the loan, as `runtime.data_path.data_path` does."""
        self._is_renewing = self.replica.state.loan is not None
        if not self._is_renewing:
            return
        now_ms = self._host.clock.monotonic_ms()
        self._world.seen["loan expired"] += now_ms - self._renewed_ms >= _LEASE_MS
        self.borrower.renew(loan_spec.choose_lease_ms(_RAFT))
        self._renewed_ms = now_ms
        self.later(_ROUND_US, self._run_round)
        if (journal := self._host.appends) is not None and journal.has_full_file:
            self.later(self._host.sync_us(), functools.partial(self._reuse_journal_files, journal))
        is_its_turn = self._world.dice.random() < self.report_chance
        self._apply(self.borrower.run_round(is_its_turn))
        self.drive()

    def _share_heartbeats(self) -> None:
        """Does the periodic work of `runtime.replicas.liveness`."""
        self.later(_HEARTBEAT_US, self._share_heartbeats)
        self._send_heartbeats()
        now_ms = self._host.clock.monotonic_ms()
        if self._contacts.update(self._seen_ms, self._seen_ms, now_ms - _RAFT.contact_timeout_ms):
            self.replica.contact_changed(now_ms)
            self.drive()
        self._check_contacts()

    def _send_heartbeats(self) -> None:
        for host in self._world.hosts:
            if host is not self._host and host.process is not None:
                arrive = functools.partial(
                    host.give, functools.partial(_record_contact, self._node)
                )
                self._world.network.send_heartbeat(self._node, host.node, arrive)

    def _apply(self, reports: list[Report]) -> None:
        seen = self._world.seen
        for report in reports:
            seen["summary"] += report.summary is not None
            seen["batches reported"] += bool(report.batches)
            seen["lagging follower reported"] += report.has_lagging_follower
            seen["loan stalled"] += report.end_reason == "stalled"
            self.replica.apply_report(report, self._host.clock.monotonic_ms())

    def _take_events(self) -> None:
        self._apply(self.borrower.take_reports(of_all=False))
        for ended in self.borrower.take_ended_writes():
            write_errno, sync_errno = ended.write_errno, ended.sync_errno
            self._world.seen["write outlived its loan"] += not (write_errno or sync_errno)
            number = sync_errno or (0 if write_errno in FULL else write_errno)
            self.has_unreported_failure &= not number
            error, journal = OSError(number, "lent write") if number else None, self._host.appends
            if error is not None and sync_errno and journal is not None and journal.is_running:
                journal.fail(error)
            self.replica.lent_write_done(error)
        self.drive()
        self._host.close_if_asked()

    # ------------------------------------------------------------------------------------ checks

    def _check_loan(self) -> None:
        must(self.replica.state.loan is not None, f"K: node {self._node} acts on a recalled loan")
        age_ms = self._host.clock.monotonic_ms() - self._renewed_ms
        must(age_ms <= _LEASE_MS, f"K: node {self._node} acts {age_ms} ms unrenewed")

    def _check_contacts(self) -> None:
        state = self.replica._raft._state
        leader = state.leader if state.shares_heartbeats and not state.quiesced else None
        self._world.seen["heartbeats shared"] += leader is not None
        is_unreachable = leader is not None and not state.is_reachable(leader)
        is_unreachable &= state.durable.covers(state.hard) and not self.is_closing
        self._world.seen["unreachable broker of a sharing group"] += is_unreachable
        self._unreachable_rounds = self._unreachable_rounds + 1 if is_unreachable else 0
        is_in_time = self._unreachable_rounds <= _MOST_UNREACHABLE_ROUNDS
        must(is_in_time, f"K: node {self._node} relies on the heartbeats of an unreachable broker")

    def _check_entries(self, batches: list[bytes]) -> Known:
        """Checks the batches and returns the entry of the last one."""
        assert self._lent is not None
        for data in batches:
            header = batch.parse_header(data)
            must(batch.verify_crc(data, header), f"H: node {self._node} passes on bad bytes")
            entry = known(header.base_offset + self._lent.internals, self._lent.term, header)
            self._world.checkers.appended(self._node, entry)
        return entry

    def _record_held(self, message: Message) -> None:
        """Records that the native extension holds the entries of an Append message in memory."""
        if self._world.options.flush_ms >= 0 and isinstance(message, Append):
            index = message.prev_index
            for data in message.entries:
                index += batch.parse_header(data).count
                self._world.cached_writes.appended(self._node, index, message.term)

    def _check_cached(self, lent: _Lent, index: int) -> None:
        """Checks an entry that the leader's borrower has shown to a client before its commit."""
        self._world.cached_writes.appended(self._node, index, lent.term)
        self._world.cached_writes.acknowledged(index, lent.term, lent.voter_sets)

    def _check_commit(self, index: int) -> None:
        """Checks the entries up to `index`, which the leader's borrower considers committed."""
        assert self._lent is not None
        checkers = self._world.checkers
        committed = list(self._list_entries(self._commit_index + 1, index))
        if committed:
            checkers.leader_committed(self._node, self._lent.term, committed[-1])
            checkers.committed(self._node, self._lent.term, committed, self._is_safe)

    def _list_entries(self, index: int, last_index: int) -> Iterator[Known]:
        assert self._lent is not None
        while index <= last_index:
            term = self.log.term_at(index) or self._lent.term
            entry = self._world.checkers.begun[index, term]
            yield entry
            index = entry.last_index + 1


def _record_contact(node: int, process: Process) -> None:
    assert isinstance(process, LendingProcess)
    process.record_contact(node)


def _answer_returned(answer: Callable[[int], None], result: object) -> None:
    answer(0 if isinstance(result, ProposeResult) else ErrorCode.NOT_LEADER_OR_FOLLOWER)


def encode_produce(version: int, content: bytes) -> bytes:
    """Encodes a Produce request with acks=all and one batch, including the length prefix."""
    partitions = [produce.PartitionProduceData(index=0, records=content)]
    topic = produce.TopicProduceData(name=TOPIC, topic_id=TOPIC_ID, partition_data=partitions)
    request = produce.ProduceRequest(acks=-1, timeout_ms=30_000, topic_data=[topic])
    return b"".join(frames.encode_request(request, version, 1))


def encode_frame(message: Message, group: str = GROUP) -> bytes:
    """Encodes a message as `net.peers.mesh` sends it."""
    head, bulk = encoding.encode(message)
    packed = rpc.RaftHead(group, head)
    if bulk:
        return b"".join(rpc.encode(rpc.Kind.RAFT, 0, msgspec.msgpack.encode(packed), bulk))
    return b"".join(rpc.encode(rpc.Kind.BEATS, 0, msgspec.msgpack.encode([packed])))


def decode_frame(frame: bytes) -> list[Message]:
    """Decodes a frame as another broker reads it."""
    return [message for _, message in raft_frames.read(rpc.parse(memoryview(frame)))]
