"""Decides when the native extension may append to a Raft log, and tracks the extension's progress.

During a *loan*, the extension (the *borrower*) appends, replicates and commits entries instead of
Python. A loan is valid for one term and one set of voters. Meanwhile, the Python code sees only the
committed and synced part of the log, which is enough to replicate to lagging followers. Every other
operation needs the exact end of the log, so Python must first take the log back (a *recall*).

Read next: `shared_heartbeats` for the heartbeats during a loan, and `partition.lending` for the
recall.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from msgspec import structs

from quorate_broker.raft import leading, quiescence, quorum, shared_heartbeats
from quorate_broker.raft.contacts import BrokerContacts, Sharing
from quorate_broker.raft.leader_state import LeaderState
from quorate_broker.raft.messages import (
    Append,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    Message,
    Peer,
    SnapshotReply,
)
from quorate_broker.raft.progress import Mode
from quorate_broker.raft.state import State

if TYPE_CHECKING:
    from quorate_native import FollowerProgress

Reply = AppendReply | HeartbeatReply
HasLink = Callable[[Peer], bool]
"""A function that returns whether the extension has a connection to a given member."""


class FollowerEnd(NamedTuple):
    """The last index that a follower has received, and the last index that it has synced."""

    received: int
    matched: int


class RaftLoan:
    """The Raft state of one loan."""

    def __init__(self, state: State, peers: Sequence[Peer]) -> None:
        self._state = state
        self.peers = tuple(peers)
        """On a leader, the followers to which the extension replicates. On a follower, the
        leader."""
        self.term = state.term
        self.commit_index = state.commit_index
        self.is_leader = state.leading is not None
        self.majority = quorum.majority(len(state.other_voters) + 1)
        followers = [] if state.leading is None else [state.leading.followers[p] for p in peers]
        self.progress = [FollowerEnd(follower.received, follower.match) for follower in followers]

    def scale(self, timeout_ms: int) -> int:
        """Returns `timeout_ms`, extended if brokers are overloaded. See `health`."""
        return self._state.scale(timeout_ms)

    def begin(self, contacts: BrokerContacts) -> None:
        """Records that the extension has taken over the log."""
        self._state.sharing = Sharing(contacts, self.peers, self._state.log.last_index)

    def end(self) -> None:
        """Ends the loan. Call it after the recall, once the extension's progress is recorded."""
        shared_heartbeats.stop(self._state)
        self._state.sharing = None

    @property
    def shares_heartbeats(self) -> bool:
        """Whether the group needs neither its own heartbeats nor regular reports from the
        extension."""
        state = self._state
        is_alone = state.leading is not None and not state.leading.followers
        return is_alone or shared_heartbeats.find_active(state) is not None

    # -- events that end the loan

    def is_ended_by(self, sender: Peer, message: Message) -> bool:
        """Whether the loan must be recalled before this message is handled.

        An election needs a recall because it compares the last entries of the logs. A message of
        another term needs a recall because a new leader may truncate the log.
        """
        if message.term != self.term:
            return True
        if not self.is_leader:
            goes_on = isinstance(message, Heartbeat) and not message.quiesce
            return sender not in self.peers or not (goes_on or isinstance(message, Append))
        if sender not in self.peers:
            return not isinstance(message, AppendReply | HeartbeatReply | SnapshotReply)
        if not isinstance(message, AppendReply | HeartbeatReply):
            return True
        is_rejected = isinstance(message, AppendReply) and message.rejected >= 0
        return is_rejected or message.full or message.nonce != 0

    def is_ended_by_tick(self, now_ms: int) -> bool:
        """Whether a tick would make a follower start an election, or a leader step down."""
        state = self._state
        if state.leading is None:
            shared_heartbeats.extend_election_timeout(state)
            return now_ms >= state.election_ms
        return not self.shares_heartbeats and leading.has_lost_quorum(state, state.leading, now_ms)

    @property
    def has_lost_a_follower(self) -> bool:
        """Whether a follower that the extension serves has left the REPLICATE mode. The leader must
        then find out again where their logs match (see `progress`)."""
        leader = self._state.leading
        return leader is not None and any(
            leader.followers[peer].mode is not Mode.REPLICATE for peer in self.peers
        )

    def has_gained_a_follower(self, has_link: HasLink) -> bool:
        """Whether a lagging follower has caught up, and can be part of the next loan."""
        leader = self._state.leading
        if leader is None or len(self.peers) == len(self._state.other_voters):
            return False
        current = _list_current(self._state, leader)
        return any(peer not in self.peers and has_link(peer) for peer in current)

    @property
    def serves_followers(self) -> bool:
        """Whether the Python code replicates to any follower that the extension does not serve."""
        leader = self._state.leading
        others = () if leader is None else leader.followers.keys() - self.peers
        return leader is not None and any(
            leader.followers[peer].mode is Mode.REPLICATE for peer in others
        )

    # -- the extension's progress

    def limit_to_log(self, reply: Reply) -> Reply:
        """Caps the indexes in a follower's reply at the last index that Python knows. The follower
        may already have entries that the extension has not reported to Python yet."""
        last_index = self._state.log.last_index
        if reply.received <= last_index:
            return reply
        return structs.replace(reply, received=last_index, match=min(reply.match, last_index))

    def record_sent(self, sent_index: int, inflight_bytes: Sequence[int] = ()) -> None:
        """Records that the extension has sent the entries up to `sent_index` to the followers.

        `inflight_bytes` has the unacknowledged bytes of each follower.
        """
        state = self._state
        if state.leading is None:
            return
        sizes = inflight_bytes or [0] * len(self.peers)
        for peer, size in zip(self.peers, sizes, strict=True):
            follower = state.leading.followers[peer]
            if follower.mode is Mode.REPLICATE and follower.next <= sent_index:
                follower.record_sent(sent_index, size, state.now_ms)

    def record_uncommitted(self, last_index: int, size: int) -> None:
        if self._state.leading is not None:
            self._state.leading.add_uncommitted(last_index, size)

    def record_progress(self, progress: Sequence[FollowerProgress], commit_index: int) -> None:
        """Records the followers' progress and the commit index from a report of the extension. Add
        the report's entries to the log before calling this method."""
        state = self._state
        last_index = state.log.last_index
        if min(commit_index, last_index) > state.commit_index:
            state.commit(min(commit_index, last_index))
        if state.leading is None:
            state.matched = last_index
            state.leader_commit = max(commit_index, state.leader_commit or 0)
            state.ack_due = state.log.synced_index < last_index
            return
        state.leading.drop_committed(state.commit_index)
        for peer, reported in zip(self.peers, progress, strict=True):
            follower = state.leading.followers[peer]
            received, match = reported.received, reported.matched
            replied_ms = state.now_ms if reported.has_replied else follower.last_reply_ms
            ends = min(max(received, match), last_index), min(match, last_index)
            follower.record_reply(*ends, last_index, state.now_ms)
            follower.last_reply_ms = replied_ms

    def record_lag(self, has_lagging_follower: bool) -> None:
        """Stops shared heartbeats if a follower lags, because the leader needs that follower's
        heartbeat replies to learn which entries it lacks."""
        if (sharing := self._state.sharing) is not None:
            sharing.has_lagging_follower = has_lagging_follower
            if has_lagging_follower:
                shared_heartbeats.stop(self._state)

    def record_activity(self) -> None:
        """Records that entries were appended since the last report.

        On a follower, new entries normally restart the election timer. With shared heartbeats they
        do not: reports are then infrequent, so the entries may be too old to prove that the leader
        is still alive.
        """
        state = self._state
        if state.leading is not None:
            quiescence.wake(state, state.leading)
        elif not self.shares_heartbeats:
            state.leader_contact_ms = state.now_ms
            state.restart_timer()


def offer(state: State, has_link: HasLink) -> RaftLoan | None:
    """Returns a loan if this member leads or follows in a steady state, and otherwise None."""
    is_steady = (
        not (state.failed or state.paused or state.caches_writes or state.log.recovering)
        and state.durable.covers(state.hard)
        and state.log.last_term == state.term
    )
    if not is_steady:
        return None
    if state.leading is not None:
        return _offer_as_leader(state, state.leading, has_link)
    is_matched = state.matched == state.log.last_index and not state.quiesced
    if state.leader is not None and is_matched and has_link(state.leader):
        return RaftLoan(state, (state.leader,))
    return None


def _offer_as_leader(state: State, leader: LeaderState, has_link: HasLink) -> RaftLoan | None:
    is_changing = (
        len(state.voter_sets) != 1
        or not state.is_voter
        or state.commit_index < state.members_index
        or leader.wanted not in (None, state.members)
        or leader.transferee is not None
    )
    if is_changing or leader.quiesced or not _has_committed_in_its_term(state, leader):
        return None
    loan = RaftLoan(state, [peer for peer in _list_current(state, leader) if has_link(peer)])
    return loan if len(loan.peers) + 1 >= loan.majority else None


def _has_committed_in_its_term(state: State, leader: LeaderState) -> bool:
    """Whether the leader has committed an entry of its own term. Only then may the extension treat
    every entry that a majority has synced as committed (Raft paper, section 5.4.2)."""
    return state.commit_index >= leader.term_start


def _list_current(state: State, leader: LeaderState) -> Iterator[Peer]:
    """Yields the voters to which the leader has sent all its entries."""
    for peer in state.other_voters:
        follower = leader.followers[peer]
        is_sound = follower.mode is Mode.REPLICATE and not (follower.full or follower.nonce)
        if is_sound and follower.next > state.log.last_index:
            yield peer
