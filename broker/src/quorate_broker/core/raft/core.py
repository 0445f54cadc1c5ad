"""One member of a Raft group, as a pure state machine.

Each input is a method call that passes `now_ms`, and `ready()` returns the outputs. The member has
no clock, randomness or I/O of its own. The same calls give the same outputs, so a simulation can
replay a whole cluster from a random seed.

    step, tick, append, synced, hard_state_synced, ...   ->   ready()   ->   the driver acts

The log changes in memory immediately. The driver (the calling code) then syncs the log and calls
`synced`. `Ready` holds the hard state (term and vote) that must be written to the journal, and the
messages that can be sent now. Messages that depend on a sync are held back until the sync is done.
Read `state` for the roles, then `election`, `leading`, `following`, `changes`.

The log stores the members of the group. `want_members` gives a leader the target membership.
"""

from __future__ import annotations

from collections.abc import Collection, Container
from typing import NamedTuple

from quorate_broker.core.raft import (
    changes,
    election,
    following,
    leading,
    lending,
    membership,
    quiescence,
    quorum_recovery,
    sending,
    shared_heartbeats,
    snapshots,
    survivor,
)
from quorate_broker.core.raft.membership import Membership
from quorate_broker.core.raft.messages import (
    Append,
    AppendReply,
    Buffer,
    HardState,
    Heartbeat,
    HeartbeatReply,
    Message,
    Peer,
    PreVote,
    PreVoteReply,
    Snapshot,
    SnapshotReply,
    TimeoutNow,
    VerifiedAppend,
    Vote,
    VoteReply,
)
from quorate_broker.core.raft.ports import RaftLog, RandomSource
from quorate_broker.core.raft.progress import NEVER_MS as NEVER_MS
from quorate_broker.core.raft.settings import RaftSettings
from quorate_broker.core.raft.state import FOREVER_MS, State
from quorate_broker.core.raft.state import GroupMember as GroupMember
from quorate_broker.core.raft.state import Role as Role
from quorate_broker.core.wire.batch import BatchHeader, InternalKind
from quorate_broker.core.wire.ranges import Run

_HANDLERS = {
    PreVote: election.on_pre_vote,
    PreVoteReply: election.on_pre_vote_reply,
    Vote: election.on_vote,
    VoteReply: election.on_vote_reply,
    TimeoutNow: election.on_timeout_now,
    Append: following.on_append,
    VerifiedAppend: following.on_append,
    Heartbeat: following.on_heartbeat,
    Snapshot: snapshots.on_snapshot,
    AppendReply: leading.on_append_reply,
    SnapshotReply: leading.on_snapshot_reply,
    HeartbeatReply: leading.on_heartbeat_reply,
}


class Ready(NamedTuple):
    """What the driver has to do now."""

    hard_state: HardState | None
    """The term and vote that the driver must write to the journal before it writes any entry of
    that term. The driver then calls `hard_state_synced`."""
    messages: list[tuple[Peer, Message]]
    """The messages to send now. The state that they depend on is on disk."""


class Raft:
    """The entry point of the package. All times are monotonic milliseconds."""

    def __init__(
        self,
        member: GroupMember,
        log: RaftLog,
        hard_state: HardState,
        settings: RaftSettings,
        random: RandomSource,
    ) -> None:
        self._state = State(member, log, hard_state, settings, random)

    # ----------------------------------------------------------------------------------- inputs

    def step(self, sender: Peer, message: Message, now_ms: int) -> None:
        """Apply a message.

        The sender need not be a known member, because this log may not have the newest membership
        yet. Replies from non-members are ignored.
        """
        state = self._state
        self._advance_clock(now_ms)
        if state.failed or sender == state.me:
            return
        if isinstance(message, PreVote) and sender not in state.peers:
            # A member that has missed its removal keeps sending PreVotes. Answer it without
            # restarting the heartbeats of an idle group.
            election.on_pre_vote(state, sender, message)
            return
        self._wake_for(sender, message)
        _HANDLERS[type(message)](state, sender, message)  # type: ignore[operator]
        if isinstance(message, PreVote | Vote):
            # Wake an idle follower only after the request is handled. While it is still idle, it
            # assumes that its leader is alive, and therefore rejects the vote.
            election.wake(state)

    def _wake_for(self, sender: Peer, message: Message) -> None:
        state = self._state
        if state.leading is None or isinstance(message, HeartbeatReply):
            return
        quiescence.wake(state, state.leading)
        if isinstance(message, PreVote):
            shared_heartbeats.renegotiate(state, state.leading, sender)

    def tick(self, now_ms: int) -> None:
        state = self._state
        self._advance_clock(now_ms)
        if state.failed:
            return
        if state.leading is not None:
            leading.tick(state, state.leading)
            self._advance_membership()
        else:
            election.tick(state)

    def append(self, buf: Buffer, header: BatchHeader) -> None:
        """Append a batch whose offset and term are set. Call it only while `may_propose` is
        true."""
        state = self._state
        assert state.leading is not None, "only a leader appends"
        assert state.leading.transferee is None, "leadership is being handed over"
        quiescence.wake(state, state.leading)
        state.log.append(buf, header)
        state.leading.add_uncommitted(state.log.last_index, header.size)

    def append_run(self, run: Run) -> None:
        """Like `append`, for a verified run of batches."""
        state = self._state
        assert state.leading is not None, "only a leader appends"
        assert state.leading.transferee is None, "leadership is being handed over"
        quiescence.wake(state, state.leading)
        state.log.append_run(run)
        state.leading.add_uncommitted(state.log.last_index, len(run.data))

    def append_internal(self, kind: InternalKind, content: bytes) -> int:
        """Append one of Raft's own entries, and return its index. Call this only on a leader."""
        state = self._state
        assert state.leading is not None, "only a leader appends"
        quiescence.wake(state, state.leading)
        return state.log.append_internal(kind, state.term, content)

    def synced(self) -> None:
        """Report that the log's `synced_index` has advanced."""
        state = self._state
        if state.failed:
            return
        if state.leading is not None:
            leading.advance(state, state.leading)
        else:
            following.synced(state)

    def hard_state_synced(self, hard_state: HardState) -> None:
        """Report that the journal has `hard_state` on disk."""
        state = self._state
        assert hard_state.covers(state.durable), "the durable term and vote must not regress"
        state.durable = hard_state
        if not state.failed:
            election.hard_state_synced(state)

    def campaign(self, now_ms: int) -> None:
        """Start an election now; does nothing on a leader."""
        state = self._state
        self._advance_clock(now_ms)
        if not state.failed and state.role is not Role.LEADER:
            election.start_pre_vote(state)

    def stand_again(self, above_term: int, now_ms: int) -> None:
        """On a leader, step down and start an election for a term above `above_term`."""
        state = self._state
        self._advance_clock(now_ms)
        if state.role is Role.LEADER and state.may_campaign:
            state.follow(max(state.term, above_term), None)
            election.start_election(state, transfer=True)

    def expedite_election(self, now_ms: int) -> None:
        """End the election timeout now, unless this member knows a leader."""
        self._advance_clock(now_ms)
        election.end_timeout(self._state)

    def take_turn(self, now_ms: int) -> None:
        """Start the election that `awaits_turn` has announced, if it is still due."""
        self._advance_clock(now_ms)
        election.take_turn(self._state)

    def wake(self, now_ms: int) -> None:
        """Resume the group's heartbeats, because another member may have failed."""
        state = self._state
        self._advance_clock(now_ms)
        shared_heartbeats.stop(state)
        if state.leading is not None:
            quiescence.wake(state, state.leading)
        else:
            election.wake(state)

    def start_read_index(self, now_ms: int) -> int:
        """Start a round of heartbeats that confirms this member's leadership (ReadIndex).

        Returns the timestamp of the round. The leadership is confirmed once `quorum_contact_ms`
        reaches that timestamp. On a follower, the confirmation never comes.
        """
        state = self._state
        self._advance_clock(now_ms)
        if state.leading is None:
            return FOREVER_MS
        quiescence.wake(state, state.leading)
        return leading.start_read_index(state, state.leading)

    def want_members(self, voters: frozenset[Peer], learners: frozenset[Peer], now_ms: int) -> None:
        """Set the target membership of the group. Does nothing unless this member is the leader."""
        state = self._state
        self._advance_clock(now_ms)
        if state.leading is None or not voters:
            return
        wanted = membership.of(voters, (), learners)
        if wanted != state.leading.wanted:
            state.leading.wanted = wanted
            if wanted != state.members:
                quiescence.wake(state, state.leading)
        self._advance_membership()

    def _advance_membership(self) -> None:
        state = self._state
        if state.leading is not None:
            changes.step(state, state.leading)

    def transfer(self, target: Peer | None, now_ms: int) -> bool:
        """Transfer leadership to `target`, or to the most advanced follower if it is None.

        Returns False if the transfer cannot begin.
        """
        state = self._state
        self._advance_clock(now_ms)
        if state.leading is None:
            return False
        shared_heartbeats.update(state, state.leading)
        chosen = leading.choose_transferee(state, state.leading, target)
        if chosen is None:
            return False
        quiescence.wake(state, state.leading)
        leading.transfer(state, state.leading, chosen)
        return True

    def recover_quorum(
        self,
        voting: Collection[Peer],
        known_term: int,
        now_ms: int,
        snapshot: tuple[int, int, bytes] | None = None,
    ) -> bool:
        """Continue as the only voter after a permanent loss of quorum: see `quorum_recovery`.

        `voting` lists all members that can still vote, and `known_term` is the greatest term that
        any of these members knows. If these members can elect a leader, the method changes nothing
        and returns False.
        """
        self._advance_clock(now_ms)
        return quorum_recovery.begin(self._state, voting, known_term, snapshot)

    def is_sole_survivor(self, retired: Container[str]) -> bool:
        """Whether `continue_alone` would succeed."""
        return survivor.is_sole(self._state, retired)

    def continue_alone(self, retired: Container[str], now_ms: int) -> bool:
        """Continue without the disks `retired`, if that loses nothing: see `survivor`."""
        self._advance_clock(now_ms)
        return survivor.continue_alone(self._state, retired)

    def peer_lost(self, peer: Peer, now_ms: int) -> None:
        """Report that the connection to `peer` broke."""
        state = self._state
        self._advance_clock(now_ms)
        if state.failed:
            return
        if state.leading is not None:
            if peer in state.leading.followers:
                quiescence.wake(state, state.leading)
                shared_heartbeats.resume(state, state.leading)  # the others may be needed now
                leading.on_disconnected(state, state.leading, peer)
        elif peer == state.leader:
            election.leader_lost(state)
        elif state.role is Role.FOLLOWER and election.waits_for(state, peer.node_id):
            election.expedite_election(state)
        elif peer in state.peers:
            election.wake(state)

    def relies_on(self, node_id: int) -> bool:
        """Whether `peer_lost` would change anything for a member on this broker."""
        state = self._state
        if state.contacts is None or state.quiesced:
            return True
        if state.leading is None:
            if state.leader is not None and state.leader.node_id == node_id:
                return state.leader_contact_ms != NEVER_MS
            return election.waits_for(state, node_id)
        return any(
            (follower.probe_sent_ms, follower.heartbeat_ms) != (NEVER_MS, FOREVER_MS)
            for peer, follower in state.leading.followers.items()
            if peer.node_id == node_id
        )

    def contact_changed(self, now_ms: int) -> None:
        """Report that a broker has become unreachable or reachable: see `shared_heartbeats`."""
        state = self._state
        self._advance_clock(now_ms)
        if state.leading is not None:
            shared_heartbeats.update(state, state.leading)
            shared_heartbeats.resume(state, state.leading)
        elif state.role is Role.PRE_CANDIDATE:
            election.end_timeout(state)

    @property
    def is_steady(self) -> bool:
        """Whether `offer_loan` lacks nothing, except perhaps connections."""
        return lending.is_steady(self._state)

    def offer_loan(self, has_link: lending.HasLink) -> lending.RaftLoan | None:
        """Returns the Raft state that the native extension needs to take over appends to the log.

        Returns None if the extension cannot take over now.
        """
        return lending.offer(self._state, has_link)

    def set_time(self, now_ms: int) -> None:
        """Advance the clock. Unlike `tick`, this fires no timeout."""
        self._advance_clock(now_ms)

    def restore_commit(self, index: int) -> None:
        """Restore the commit index of the last checkpoint. Call it once, before anything else."""
        self._state.restore_commit(index)

    @property
    def is_failed(self) -> bool:
        return self._state.failed

    def fail(self) -> None:
        """Stop voting, acknowledging and leading, because the disk cannot be trusted."""
        state = self._state
        state.failed = True
        if state.role is not Role.FOLLOWER:
            state.follow(state.term, None)
        state.leader = None
        state.discard_outbox()

    # ---------------------------------------------------------------------------------- outputs

    def ready(self, now_ms: int) -> Ready:
        state = self._state
        self._advance_clock(now_ms)
        if state.failed:
            return Ready(None, [])
        self._advance_membership()
        if state.leading is not None:
            leading.replicate(state, state.leading)
            shared_heartbeats.update(state, state.leading)
            if state.caches_writes:
                leading.advance_received(state, state.leading)
        hard = None
        if state.hard is not state.announced:
            hard = state.announced = state.hard
        return Ready(hard, state.release())

    # ------------------------------------------------------------------------------------ state

    def invariants(self) -> None:
        """Asserts what holds between two inputs, unless the member has failed."""
        state = self._state
        log = state.log
        hard = state.hard
        assert state.commit_index <= log.last_index, "a committed entry is not in the log"
        assert log.last_term <= hard.term, "an entry is newer than the term"
        assert state.durable.term <= hard.term, "the term has gone back"
        assert (state.role is Role.LEADER) == (state.leading is not None)
        if state.leading is not None:
            assert hard.vote == state.me == state.leader, "a leader has voted for itself"
            assert log.last_term == hard.term, "a leader has an entry of its term"
        elif state.role is not Role.FOLLOWER:
            assert not state.has_lost_log, "a member that has lost its log campaigns"

    @property
    def paused(self) -> bool:
        """Whether records from a leader are rejected, because the disk is full."""
        return self._state.paused

    @paused.setter
    def paused(self, is_paused: bool) -> None:
        self._state.paused = is_paused

    @property
    def accepts_uncommitted(self) -> bool:
        """Whether a follower accepts uncommitted entries even though its disk is full.

        The flag is set while the leader's disk is also full.
        """
        return self._state.accepts_uncommitted

    @accepts_uncommitted.setter
    def accepts_uncommitted(self, accepts: bool) -> None:
        self._state.accepts_uncommitted = accepts

    def cache_writes(self, is_caching: bool) -> None:
        """Turn write caching on or off. With write caching, followers also reply before they sync,
        and the leader computes `received_index` from those replies."""
        self._state.caches_writes = is_caching

    @property
    def received_index(self) -> int:
        """The highest index that a majority has received, whether or not it is synced to disk.

        `ready` updates this index, but only on a leader with write caching. Elsewhere the value is
        -1 or stale.
        """
        leader = self._state.leading
        return -1 if leader is None else leader.received_index

    @property
    def cache_end_index(self) -> int:
        """See `leading.find_cache_end`. It is -1 on a follower."""
        leader = self._state.leading
        return -1 if leader is None else leading.find_cache_end(self._state, leader)

    @property
    def role(self) -> Role:
        return self._state.role

    @property
    def term(self) -> int:
        return self._state.hard.term

    @property
    def leader(self) -> Peer | None:
        return self._state.leader

    @property
    def commit_index(self) -> int:
        return self._state.commit_index

    @property
    def now_ms(self) -> int:
        """The latest time that any call has passed in."""
        return self._state.now_ms

    @property
    def may_write(self) -> bool:
        """Whether entries may be written to disk. The current term must be on disk first."""
        return self._state.durable.covers(self._state.hard)

    @property
    def may_propose(self) -> bool:
        """Whether this member leads, is not transferring leadership, and has room for entries."""
        state = self._state
        return state.leading is not None and state.leading.transferee is None and not self.is_full

    @property
    def is_backlogged(self) -> bool:
        """Whether producers have to wait for the connections to the followers."""
        state = self._state
        return state.leading is not None and sending.is_backlogged(state, state.leading)

    @property
    def is_full(self) -> bool:
        state = self._state
        return (
            state.leading is not None
            and state.leading.uncommitted_bytes >= state.settings.uncommitted_bytes
        )

    @property
    def serving(self) -> bool:
        """Whether this member is a leader that can serve clients.

        A new leader knows the true commit index only after it has committed an entry of its own
        term.
        """
        state = self._state
        return state.leading is not None and state.commit_index >= state.leading.term_start

    def configure(self, settings: RaftSettings) -> None:
        """Change the limits. The timeouts must stay the same, because timers are running."""
        old = self._state.settings
        timing = (old.heartbeat_ms, old.election_min_ms, old.election_max_ms)
        assert timing == (settings.heartbeat_ms, settings.election_min_ms, settings.election_max_ms)
        self._state.settings = settings

    @property
    def is_current(self) -> bool:
        """Whether this member has every entry that was committed before this member started.

        This requires a committed entry of the current term, because only then are all older entries
        known to be committed. A follower must also have reached the commit index that it received
        from the leader. It cannot rely on the commit index that it restored at startup, which may
        be outdated.
        """
        state = self._state
        if state.leader is None or state.log.term_at(state.commit_index) != state.term:
            return False
        if state.leading is not None:
            return True
        return state.leader_commit is not None and state.commit_index >= state.leader_commit

    @property
    def in_sync(self) -> frozenset[Peer]:
        """The in-sync replicas: the leader, and the voters that were caught up within the last
        `lag_ms`. The set is empty on a follower.

        A voter whose disk was replaced is left out. The leader detects this when the target
        membership lists the voter's node ID with a different incarnation (disk ID).
        """
        state = self._state
        if state.leading is None:
            return frozenset()
        oldest_ms = state.now_ms - state.settings.lag_ms
        if state.leading.quiesced:
            return frozenset((state.me, *state.other_voters))
        followers = state.leading.followers
        fresh = [
            peer
            for peer in state.other_voters
            if followers[peer].caught_up_ms >= oldest_ms
            or shared_heartbeats.is_keeping_up(state, peer, followers[peer])
        ]
        return frozenset((state.me, *fresh)) - self._replaced(state.leading.wanted)

    @property
    def catching_up(self) -> list[Peer]:
        """On a leader, the followers on reachable brokers that are not known to keep up."""
        state = self._state
        return [] if state.leading is None else leading.list_catching_up(state, state.leading)

    @property
    def is_transferring(self) -> bool:
        leader = self._state.leading
        return leader is not None and leader.transferee is not None

    @property
    def awaits_turn(self) -> bool:
        """Whether an election is due, which starts when the driver calls `take_turn`."""
        return self._state.awaits_turn and not self._state.failed

    @property
    def has_messages(self) -> bool:
        return self._state.has_messages

    @property
    def has_lost_leader(self) -> bool:
        """Whether this follower's connection to its leader has broken."""
        return self._state.leading is None and self._state.leader_contact_ms == NEVER_MS

    @property
    def is_election_due(self) -> bool:
        return election.is_due(self._state)

    @property
    def is_electing(self) -> bool:
        """Whether this member campaigns with a chance to win, or still catches up with a leader."""
        state = self._state
        if state.leader is not None:
            return not self.is_current
        return state.role is not Role.FOLLOWER and election.reaches_majority(state)

    def _replaced(self, wanted: Membership | None) -> frozenset[Peer]:
        if wanted is None or wanted == self._state.members:
            return frozenset()
        nodes = {peer.node_id for peer in wanted.voters}
        other_voters = self._state.other_voters
        return frozenset(p for p in other_voters if p.node_id in nodes and p not in wanted.voters)

    @property
    def members(self) -> Membership:
        """The membership in effect: the newest in the log, committed or not."""
        return self._state.members

    @property
    def peers(self) -> tuple[Peer, ...]:
        """All members except this one."""
        return self._state.peers

    @property
    def partner(self) -> Peer | None:
        """The other voter if the group has exactly two voters, otherwise None.

        In such a group, every committed entry is on both disks.
        """
        return self._state.partner

    @property
    def members_settled(self) -> bool:
        """Whether this member is the leader and the target membership is committed."""
        state = self._state
        return state.leading is not None and changes.is_settled(state, state.leading)

    @property
    def held_index(self) -> int:
        """On a leader, the index up to which every member has the log on disk; otherwise -1."""
        state = self._state
        if state.leading is None:
            return -1
        others = state.leading.followers.values()
        held = (-1 if each.nonce else each.match for each in others)
        return min(state.log.synced_index, *held) if others else state.log.synced_index

    def match_index(self, peer: Peer) -> int:
        """On a leader, the index up to which a follower has the log on disk, or -1 if unknown."""
        leading = self._state.leading
        follower = None if leading is None else leading.followers.get(peer)
        return -1 if follower is None or follower.nonce else follower.match

    def contact_with(self, peer: Peer) -> tuple[int, int]:
        """Return when a follower last replied to this leader, and when it was last caught up.

        The times are monotonic, or `NEVER_MS` if unknown. While the group's heartbeats are
        suspended, both times are the current time.
        """
        state = self._state
        follower = None if state.leading is None else state.leading.followers.get(peer)
        if state.leading is None or follower is None:
            return NEVER_MS, NEVER_MS
        if state.leading.quiesced or shared_heartbeats.is_keeping_up(state, peer, follower):
            return state.now_ms, state.now_ms
        return follower.last_reply_ms, follower.caught_up_ms

    @property
    def quorum_contact_ms(self) -> int:
        """The last time at which a majority confirmed this leader, or `NEVER_MS` on a follower.

        If several heartbeat rounds began within one millisecond, the value is slightly later than
        the actual time.
        """
        state = self._state
        if state.leading is None:
            return NEVER_MS
        return leading.quorum_contact_ms(state, state.leading)

    @property
    def elects_itself(self) -> bool:
        """Whether this member is the only voter and is not yet serving as the leader."""
        state = self._state
        may_win = not state.failed and state.is_alone and state.may_campaign
        return may_win and not self.serving

    @property
    def quiesced(self) -> bool:
        """Whether the group's heartbeats are suspended. See `quiescence` and
        `shared_heartbeats`."""
        state = self._state
        if state.leading is None:
            return state.quiesced or state.shares_heartbeats
        is_shared = not shared_heartbeats.is_declined(state, state.leading)
        return is_shared or quiescence.is_idle(state.leading)

    @property
    def is_quiescent(self) -> bool:
        """Whether this follower has stopped its election timer. See `quiescence`."""
        return self._state.quiesced

    @property
    def deadline_ms(self) -> int:
        """The time by which `tick` must be called next."""
        state = self._state
        if state.failed:
            return FOREVER_MS
        if state.leading is not None:
            return leading.deadline_ms(state, state.leading)
        return FOREVER_MS if state.awaits_turn else election.deadline_ms(state)

    def _advance_clock(self, now_ms: int) -> None:
        state = self._state
        assert now_ms >= state.now_ms, "time went back"
        state.now_ms = now_ms
        if state.leading is not None and state.leading.waking:
            quiescence.restart_timeouts(state, state.leading)
