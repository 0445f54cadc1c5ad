"""The state of one member of a Raft group, and the transitions that all modules share.

                   election timeout passes             pre-vote is won
        FOLLOWER ----------------------> PRE_CANDIDATE ----------------> CANDIDATE
         ^  ^  |                               |   ^                      |   |
         |  |  +-- TimeoutNow of the leader ---|---|----------------------^   | election is won
         |  +------------- a leader, a higher term, election lost --------+   v
         +--------------------- a higher term, no quorum, disk failure -- LEADER

`election` makes these transitions, `leading` and `following` are the two sides of replication, and
`core` is the entry point. The outbox enforces the most important rule: a message is sent only after
the term and vote that it depends on (the *hard state*) are on disk.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum

from quorate_broker.core import trust
from quorate_broker.core.raft import membership
from quorate_broker.core.raft.contacts import BrokerContacts
from quorate_broker.core.raft.contradiction import ContradictionError
from quorate_broker.core.raft.health import BrokerHealth
from quorate_broker.core.raft.leader_state import LeaderState
from quorate_broker.core.raft.membership import Membership, VoterSets
from quorate_broker.core.raft.messages import LOST_VOTES, Caveat, HardState, Message, Peer, PreVote
from quorate_broker.core.raft.ports import RaftLog, RandomSource
from quorate_broker.core.raft.progress import NEVER_MS
from quorate_broker.core.raft.settings import RaftSettings
from quorate_broker.core.raft.throttle import ReplicationThrottle
from quorate_broker.core.raft.window import SendWindow


class Role(Enum):
    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


_MOVES = {
    Role.FOLLOWER: {Role.FOLLOWER, Role.PRE_CANDIDATE, Role.CANDIDATE},
    Role.PRE_CANDIDATE: {Role.FOLLOWER, Role.PRE_CANDIDATE, Role.CANDIDATE},
    Role.CANDIDATE: {Role.FOLLOWER, Role.PRE_CANDIDATE, Role.LEADER},
    Role.LEADER: {Role.FOLLOWER},
}
FOREVER_MS = 2**62


@dataclass(frozen=True, slots=True)
class GroupMember:
    """The identity of this member. The other members are recorded in the log."""

    group: str
    me: Peer
    throttle: ReplicationThrottle = field(default_factory=ReplicationThrottle, compare=False)
    """The throttle that all groups of a broker share. Only leaders use it."""
    health: BrokerHealth = field(default_factory=BrokerHealth, compare=False)
    is_replaced: Callable[[Peer], bool] = field(default=lambda _: False, compare=False)
    """Returns whether a member's disk is known to be gone."""
    contacts: BrokerContacts | None = field(default=None, compare=False)
    """The basis of `shared_heartbeats`. Without it, the group sends its own heartbeats."""
    queues_elections: bool = False
    """Whether an election that is due waits for `Raft.take_turn`."""
    window: SendWindow = field(default_factory=SendWindow, compare=False)
    """Like `throttle`, it is shared by the groups of a broker."""


@dataclass(slots=True)
class Incoming:
    """A snapshot that is being received."""

    key: tuple[int, int, int, int]
    """The snapshot's index, term, length and checksum. The key does not include the sender, so a
    new leader can continue the transfer."""
    content: bytearray = field(default_factory=bytearray)


class State:
    """The state of one member. Only the functions of this package change it."""

    # Without slots, an object with more than 30 attributes has a large and slow dictionary.
    __slots__ = (
        "_members_content", "_nonce", "_outbox", "accepts_uncommitted", "ack_due", "acked",
        "announced", "awaits_turn", "began_empty", "caches_writes", "commit_index", "contacts",
        "deadline_ms", "durable", "failed", "failed_elections", "group", "hard", "health",
        "incoming", "is_replaced", "is_voter", "last_pre_vote", "last_vote_ms", "leader",
        "leader_commit", "leader_contact_ms", "leading", "log", "matched", "me", "members",
        "members_index", "now_ms", "other_voters", "paused", "peers", "pre_vote_ms",
        "queues_elections", "quiesced", "random", "recovery_index", "role", "settings",
        "shares_heartbeats", "surviving_voter", "throttle", "timeout_ms", "voted_ms", "voter_sets",
        "votes", "window",
    )  # fmt: skip

    def __init__(
        self,
        member: GroupMember,
        log: RaftLog,
        hard: HardState,
        settings: RaftSettings,
        random: RandomSource,
    ) -> None:
        assert hard.term >= log.last_term, "the log's last term must not exceed the stored term"
        self.group = member.group
        self.me = member.me
        self.throttle = member.throttle
        self.window = member.window
        self.health = member.health
        self.contacts = member.contacts
        self.queues_elections = member.queues_elections
        self.is_replaced = member.is_replaced
        self.log = log
        self.settings = settings
        self.random = random

        self.hard = hard
        self.durable = hard
        self.announced = hard
        """The last hard state that `Raft.ready` returned for writing to disk."""
        self.role = Role.FOLLOWER
        self.leader: Peer | None = None
        self.commit_index = -1
        self.failed = False

        self.members = Membership()
        self.members_index = -1
        self.voter_sets: VoterSets = ()
        self.is_voter = False
        """Whether this member is a voter in the newest membership, committed or not."""
        self.peers: tuple[Peer, ...] = ()
        """All members except this one."""
        self.other_voters: tuple[Peer, ...] = ()
        """All voters except this member."""
        self._members_content: bytes | None = None
        self.read_members()
        self._nonce = random.randint(1, 2**53) if log.recovering else 0
        if trust.rules_of(log).has_lost_votes:
            self._nonce |= LOST_VOTES
        self.surviving_voter = (
            self._other_of(membership.decode(log.pair).voter_sets) if log.recovering else None
        )
        """The other voter, if this replica has lost its log in a group of two voters. That voter
        still has every committed entry. In all other cases, the value is None."""
        self.recovery_index: int | None = None
        """The index that a replica must reach to finish recovering from a lost log."""

        self.now_ms = NEVER_MS
        self.leading: LeaderState | None = None
        self._outbox: deque[tuple[HardState, Peer, Message]] = deque()
        self._init_following()
        self._init_elections()

    def _init_following(self) -> None:
        self.matched = -1
        """The last index at which this follower's log is known to match the current leader's
        log."""
        self.acked = -1
        self.leader_commit: int | None = None
        """The highest commit index that this follower has received from a leader. A heartbeat caps
        that index at the follower's own progress, so it counts only if it commits the whole log. An
        idle leader may send nothing else to a follower that has restarted."""
        self.ack_due = False
        self.began_empty = False
        """Whether the leader's snapshot had no members. A group that `quorum_recovery` has begun on
        a new disk has its first members in its first entry."""
        self.incoming: Incoming | None = None
        self.caches_writes = False
        """Whether write caching is on, so that followers also reply before syncing."""
        self.paused = False
        """Whether this follower rejects records because its disk is full."""
        self.accepts_uncommitted = False
        """Whether to accept uncommitted entries while paused, because the leader's disk is full."""
        self.quiesced = False
        """Whether this follower expects no heartbeats because the group is idle (`quiescence`)."""
        self.shares_heartbeats = False
        """Whether this follower counts each frame from its leader's broker as a heartbeat."""

    def _init_elections(self) -> None:
        self.deadline_ms: int | None = None
        """When to start an election if no broker is overloaded; None until the first tick."""
        self.leader_contact_ms = NEVER_MS
        """When the leader's last message arrived. Votes are then refused for `election_min_ms`."""
        self.votes: dict[Peer, Caveat | None] = {}
        """The answers to this member's election or pre-vote. None is a refusal."""
        self.timeout_ms = 0
        """The length of the current election timeout, which `scale` multiplies while a broker is
        overloaded. It is 0 if the timeout must not be extended.
        """
        self.awaits_turn = False
        self.failed_elections = 0
        """The number of this member's elections that have timed out since it last had a leader."""
        self.voted_ms = NEVER_MS
        """When this member cast a vote that is not on disk yet."""
        self.last_vote_ms = NEVER_MS
        """When this member last voted. It then refuses other pre-votes for `election_min_ms`."""
        self.last_pre_vote: tuple[Peer, PreVote] | None = None
        """The latest pre-vote that this member has received, with its sender."""
        self.pre_vote_ms = NEVER_MS

    @property
    def term(self) -> int:
        return self.hard.term

    # ---------------------------------------------------------------------------------- members

    def read_members(self) -> None:
        """Put the log's newest membership into effect, after an append or a truncation."""
        self.members_index, content = self.log.membership
        if content == self._members_content:
            return
        self._members_content = content
        self.members = membership.decode(content)
        self.voter_sets = self.members.voter_sets
        self.is_voter = any(self.me in voters for voters in self.voter_sets)
        self.peers = tuple(sorted(self.members.all - {self.me}))
        self.other_voters = tuple(sorted(frozenset().union(*self.voter_sets) - {self.me}))

    @property
    def is_initialized(self) -> bool:
        """Whether the log has the initial members or an entry. If not, it needs a snapshot."""
        return self.members.voters != () or self.log.last_index > -1 or self.began_empty

    @property
    def has_lost_log(self) -> bool:
        """Whether the log is new or was quarantined, and has not caught up yet."""
        return trust.of_log(self.log) is trust.LogTrust.LOST

    @property
    def may_campaign(self) -> bool:
        """Whether this member may start an election. It must be a voter that has its log.

        A removed voter may campaign too, until it knows that its removal is committed. Until then,
        it may be the only member that can win an election (Ongaro's dissertation, 4.2.2).
        """
        leads = trust.rules_of(self.log).leads
        if leads is trust.Leads.NEVER or (leads is trust.Leads.WITH_INTACT_VOTE and self.is_alone):
            return False
        return self.is_voter or self.members_index > self.commit_index

    @property
    def partner(self) -> Peer | None:
        """The other voter if the group has exactly two voters, otherwise None. See `election`."""
        other = self._other_of(self.voter_sets)
        if not self.has_lost_log:
            return other
        return (
            self.surviving_voter
            if not self.members.voters or other == self.surviving_voter
            else None
        )

    def _other_of(self, voter_sets: VoterSets) -> Peer | None:
        """Returns the other voter if the group has two voters and no joint configuration."""
        others = [*frozenset().union(*voter_sets) - {self.me}]
        is_pair = len(voter_sets) == 1 and len(voter_sets[0]) == 2 and len(others) == 1
        return others[0] if is_pair else None

    @property
    def is_alone(self) -> bool:
        """Whether this member is the only voter."""
        return self.voter_sets == (frozenset((self.me,)),)

    @property
    def nonce(self) -> int:
        """The random number that marks this member's replies while it recovers from a lost log. The
        value is 0 at all other times."""
        return self._nonce if self.log.recovering else 0

    # ------------------------------------------------------------------------------------ roles

    def become(self, role: Role) -> None:
        assert role in _MOVES[self.role], f"invalid transition from {self.role} to {role}"
        self.role = role
        self.stop_sharing()

    def follow(self, term: int, leader: Peer | None) -> None:
        """Become a follower of `leader` (None if unknown) in the current or a later `term`."""
        assert term >= self.term
        if term > self.term:
            self.enter(HardState(term))
        elif leader is not None and (self.role is Role.LEADER or self.leader not in (None, leader)):
            raise ContradictionError(f"two leaders in term {term}")
        if self.role is Role.LEADER:
            self.restart_timer()
            self.window.release(self.group)
        self.become(Role.FOLLOWER)
        self.leader = leader
        self.leading = None
        self.votes = {}
        self.quiesced = False

    def enter(self, hard: HardState) -> None:
        """Enter a new term.

        `matched` is reset to the commit index, because the new leader may have different
        uncommitted entries.
        """
        assert hard.term > self.term
        self.hard = hard
        self.matched = self.acked = self.commit_index
        self.ack_due = False
        self.recovery_index = None

    def restart_timer(self, is_scaled: bool = True) -> None:
        low = self.settings.election_min_ms
        high = self.settings.election_max_ms
        timeout_ms = self.random.randint(low, high)
        self.set_timer(self.now_ms + timeout_ms)
        self.timeout_ms = timeout_ms if is_scaled else 0

    def set_timer(self, deadline_ms: int) -> None:
        """Sets an election timeout that neither an overload nor a pause extends."""
        self.deadline_ms = deadline_ms
        self.timeout_ms = 0
        self.awaits_turn = False

    def scale(self, timeout_ms: int) -> int:
        """Returns a timeout that is extended for the current overload. See `health`."""
        return timeout_ms * self.health.timeout_factor

    @property
    def election_ms(self) -> int:
        """When to start an election, or `FOREVER_MS` before the first tick."""
        if self.deadline_ms is None:
            return FOREVER_MS
        if not self.timeout_ms:
            return self.deadline_ms
        start_ms = self.deadline_ms - self.timeout_ms + self.shared_ms
        return max(start_ms + self.scale(self.timeout_ms), self.health.grace_until_ms)

    @property
    def shared_ms(self) -> int:
        """The time from the leader's last message to its broker's last shared heartbeat."""
        if not self.shares_heartbeats or self.contacts is None or self.leader is None:
            return 0
        return max(self.contacts.last_ms[self.leader.node_id] - self.leader_contact_ms, 0)

    def stop_sharing(self) -> None:
        """Counts no further frames of the leader's broker as heartbeats."""
        if (shared_ms := self.shared_ms) and self.deadline_ms is not None:
            self.leader_contact_ms += shared_ms
            self.deadline_ms += shared_ms
        self.shares_heartbeats = False

    def is_reachable(self, peer: Peer) -> bool:
        return self.contacts is None or peer.node_id in self.contacts.reachable

    @property
    def next_heartbeat_ms(self) -> int:
        """The next of the moments at which all groups of a broker send their heartbeats."""
        every_ms = self.settings.heartbeat_ms * self.health.heartbeat_factor
        return (self.now_ms // every_ms + 1) * every_ms

    def restore_commit(self, index: int) -> None:
        """Restore the commit index of the last checkpoint after a restart."""
        assert self.commit_index == -1, "the commit index can be restored only at startup"
        self.commit(index)
        self.matched = self.acked = index

    def commit(self, index: int) -> None:
        assert self.commit_index <= index <= self.log.last_index, "commit index out of range"
        self.commit_index = index

    # ----------------------------------------------------------------------------------- outbox

    def send(self, to: Peer, message: Message) -> None:
        self._outbox.append((self.hard, to, message))

    @property
    def has_messages(self) -> bool:
        return bool(self._outbox)

    def release(self) -> list[tuple[Peer, Message]]:
        """Removes and returns the messages that may be sent now, in order."""
        released = []
        outbox = self._outbox
        durable = self.durable
        while outbox and (outbox[0][0] is durable or durable.covers(outbox[0][0])):
            _, to, message = outbox.popleft()
            released.append((to, message))
        return released

    def discard_outbox(self) -> None:
        """Drop all messages, including those that wait for the hard state to reach the disk."""
        self._outbox.clear()
