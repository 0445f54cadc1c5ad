"""The in-memory state of one group: its members, protocols and waiting requests.

The methods of `Group` only keep its fields consistent with each other; `rebalance` decides on
replies and timeouts. States change according to `states.TRANSITIONS`.

A group is written to the log only while it is Stable or Empty (see `Group.value`). A change of
coordinator therefore loses waiting requests, any unfinished rebalance, and the member ids that new
clients have received but not used yet. A ticket is the number that identifies a request until its
reply is sent.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

from quorate_broker.core.groups import records
from quorate_broker.core.groups.classic import subscription
from quorate_broker.core.groups.classic.states import TRANSITIONS, State
from quorate_broker.core.groups.commands import JoinedMember, JoinGroup, Protocol
from quorate_broker.core.groups.group_memory import MEMBER_BYTES, measure_protocols
from quorate_broker.shared.errors import ErrorCode, KafkaError


@dataclass(slots=True)
class Member:
    """A member of a group. Its tickets identify the requests that wait for a reply."""

    member_id: str
    instance_id: str | None
    client_id: str
    client_host: str
    session_timeout_ms: int
    rebalance_timeout_ms: int
    protocols: tuple[Protocol, ...]
    assignment: bytes = b""
    is_new: bool = False
    """Whether the member is waiting to complete its first join. It sends no heartbeats yet."""
    join_ticket: int | None = None
    sync_ticket: int | None = None

    @classmethod
    def of(cls, command: JoinGroup, member_id: str) -> Member:
        """Create a new member from its JoinGroup request."""
        return cls(
            member_id=member_id,
            instance_id=command.instance_id,
            client_id=command.client_id,
            client_host=command.client_host,
            session_timeout_ms=command.session_timeout_ms,
            rebalance_timeout_ms=command.rebalance_timeout_ms,
            protocols=command.protocols,
            is_new=True,
        )

    def metadata(self, protocol: str | None) -> bytes:
        """Returns the member's subscription in the format of `protocol`."""
        return next((p.metadata for p in self.protocols if p.name == protocol), b"")

    @property
    def names(self) -> set[str]:
        """The names of the protocols that the member supports."""
        return {protocol.name for protocol in self.protocols}


class Group:
    """The members of one group, and the state of its rebalance."""

    __slots__ = (
        "_support",
        "assignment_bytes",
        "changed_wall_ms",
        "generation",
        "group_id",
        "has_new_members",
        "joining",
        "leader",
        "members",
        "pending",
        "previous_state",
        "protocol",
        "protocol_type",
        "remaining_delay_ms",
        "state",
        "static",
        "subscription_bytes",
        "unsynced",
    )

    def __init__(self, group_id: str, wall_ms: int) -> None:
        self.group_id = group_id
        self.state = State.EMPTY
        self.previous_state = State.DEAD
        self.changed_wall_ms = wall_ms
        self.generation = 0
        self.protocol_type: str | None = None
        self.protocol: str | None = None
        self.leader: str | None = None
        self.members: dict[str, Member] = {}
        self.subscription_bytes = 0
        """The size of all members' protocols, with their metadata."""
        self.assignment_bytes = 0
        self.static: dict[str, str] = {}
        """Instance id -> member id."""
        self.pending: set[str] = set()
        """The member ids that new clients received with MEMBER_ID_REQUIRED but have not used
        yet."""
        self.joining: set[str] = set()
        """The members whose JoinGroup request is waiting for the next generation."""
        self.unsynced: set[str] = set()
        """Members of this generation that have not requested their assignment yet."""
        self.has_new_members = False
        """Whether a member has joined since the initial rebalance delay began or was extended."""
        self.remaining_delay_ms = 0
        """The maximum number of milliseconds that may still be added to the initial delay."""
        self._support: Counter[str] = Counter()
        """Protocol -> number of members that support it."""

    @classmethod
    def of(cls, group_id: str, value: records.GroupValue) -> Group:
        """Load a group from its record."""
        group = cls(group_id, value.changed_wall_ms)
        group.generation = value.generation
        group.protocol_type = value.protocol_type or None
        group.protocol = value.protocol
        for kept in value.members:
            member = Member(
                member_id=kept.member_id,
                instance_id=kept.instance_id,
                client_id=kept.client_id,
                client_host=kept.client_host,
                session_timeout_ms=kept.session_timeout_ms,
                rebalance_timeout_ms=kept.rebalance_timeout_ms,
                protocols=(Protocol(value.protocol or "", kept.subscription),),
                assignment=kept.assignment,
            )
            group._insert(member)
        if group.members:
            group.state = State.STABLE
            group.leader = value.leader if value.leader in group.members else None
        return group

    @classmethod
    def stable(
        cls, group_id: str, wall_ms: int, generation: int, members: Iterable[Member]
    ) -> Group:
        """Create a Stable group when a consumer-protocol group is downgraded to classic."""
        group = cls(group_id, wall_ms)
        group.generation = generation
        for member in members:
            group.add(member, subscription.PROTOCOL_TYPE)
        group.protocol = group.select_protocol()
        group.state = State.STABLE
        return group

    def value(self) -> records.GroupValue:
        """The value of the group's record. Must not be called during a rebalance."""
        assert self.state in (State.STABLE, State.EMPTY), self.state
        assert bool(self.members) == (self.state is State.STABLE)
        return records.GroupValue(
            protocol_type=self.protocol_type or "",
            generation=self.generation,
            protocol=self.protocol,
            leader=self.leader,
            changed_wall_ms=self.changed_wall_ms,
            members=tuple(
                records.MemberValue(
                    member_id=member.member_id,
                    instance_id=member.instance_id,
                    client_id=member.client_id,
                    client_host=member.client_host,
                    rebalance_timeout_ms=member.rebalance_timeout_ms,
                    session_timeout_ms=member.session_timeout_ms,
                    subscription=member.metadata(self.protocol),
                    assignment=member.assignment,
                )
                for member in self.members.values()
            ),
        )

    # --- members

    def add(self, member: Member, protocol_type: str) -> None:
        """Add a new member. The first member sets the protocol type and becomes the leader."""
        assert member.member_id not in self.members
        if not self.members:
            self.protocol_type = protocol_type
        self.pending.discard(member.member_id)
        self._insert(member)
        if self.leader is None:
            self.leader = member.member_id

    def remove(self, member: Member) -> None:
        """Remove a member whose requests have been answered."""
        assert member.join_ticket is None, "the member still has an unanswered JoinGroup request"
        assert member.sync_ticket is None, "the member still has an unanswered SyncGroup request"
        del self.members[member.member_id]
        self.subscription_bytes -= measure_protocols(member.protocols)
        self.assignment_bytes -= len(member.assignment)
        self._support.subtract(member.names)
        self.joining.discard(member.member_id)
        self.unsynced.discard(member.member_id)
        if member.instance_id is not None:
            del self.static[member.instance_id]
        if self.leader == member.member_id:
            self.leader = next(iter(self.members), None)

    def replace(self, old: Member, command: JoinGroup, member_id: str) -> Member:
        """Give a restarted static member a new id; it keeps its assignment and leadership."""
        was_leader = self.leader == old.member_id
        assignment = old.assignment
        self.remove(old)
        member = Member.of(command, member_id)
        member.is_new = False
        member.assignment = assignment
        self._insert(member)
        if was_leader:
            self.leader = member_id
        return member

    def update(self, member: Member, command: JoinGroup) -> None:
        """Update protocols and timeouts of a member that joins again."""
        self._support.subtract(member.names)
        self.subscription_bytes += measure_protocols(command.protocols) - measure_protocols(
            member.protocols
        )
        member.protocols = command.protocols
        self._support.update(member.names)
        member.session_timeout_ms = command.session_timeout_ms
        member.rebalance_timeout_ms = command.rebalance_timeout_ms

    def assign(self, assignments: dict[str, bytes]) -> None:
        """Replace the assignments of all members."""
        for member in self.members.values():
            member.assignment = assignments.get(member.member_id, b"")
        self.assignment_bytes = sum(len(member.assignment) for member in self.members.values())

    @property
    def member_bytes(self) -> int:
        return len(self.members) * MEMBER_BYTES + self.subscription_bytes + self.assignment_bytes

    def is_enlarged_by(self, command: JoinGroup) -> bool:
        """Whether the request adds a member, or makes the subscription of one longer."""
        member = self.members.get(self.static.get(command.instance_id or "", command.member_id))
        return member is None or measure_protocols(command.protocols) > measure_protocols(
            member.protocols
        )

    def find(self, member_id: str, instance_id: str | None) -> Member:
        """Returns the member. Raises KafkaError UNKNOWN_MEMBER_ID, or FENCED_INSTANCE_ID if another
        process has taken over the instance id."""
        if instance_id is not None:
            current = self.static.get(instance_id)
            if current is None:
                raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
            if current != member_id:
                raise KafkaError(ErrorCode.FENCED_INSTANCE_ID)
        member = self.members.get(member_id)
        if member is None:
            raise KafkaError(ErrorCode.UNKNOWN_MEMBER_ID)
        return member

    def park_join(self, member: Member, ticket: int) -> int | None:
        """Hold a JoinGroup request until the next generation begins.

        If the member already had a waiting JoinGroup request, returns that request's ticket.
        """
        before = member.join_ticket
        member.join_ticket = ticket
        self.joining.add(member.member_id)
        return before

    def unpark_join(self, member: Member) -> int | None:
        """Stop holding the member's JoinGroup request. Returns the request's ticket, if any."""
        ticket = member.join_ticket
        member.join_ticket = None
        self.joining.discard(member.member_id)
        return ticket

    def _insert(self, member: Member) -> None:
        self.members[member.member_id] = member
        self.subscription_bytes += measure_protocols(member.protocols)
        self.assignment_bytes += len(member.assignment)
        self._support.update(member.names)
        if member.instance_id is not None:
            self.static[member.instance_id] = member.member_id

    def subscribed_topics(self) -> frozenset[str] | None:
        """Return the topics that the members subscribe to, or None if the topics are unknown.

        The topics are known only while the group is Stable, and only if its members are
        consumers.
        """
        if self.state is not State.STABLE or self.protocol_type != subscription.PROTOCOL_TYPE:
            return None
        found: set[str] = set()
        for member in self.members.values():
            topics = subscription.topics(member.metadata(self.protocol))
            if topics is None:
                return None
            found |= topics
        return frozenset(found)

    # --- the interface `protocol.Group`

    @property
    def state_name(self) -> str:
        return self.state.value

    @property
    def is_empty(self) -> bool:
        return self.state is State.EMPTY

    @property
    def is_disposable(self) -> bool:
        return self.is_empty and not self.pending

    @property
    def emptied_wall_ms(self) -> int | None:
        had_members = self.protocol_type is not None and self.changed_wall_ms >= 0
        return self.changed_wall_ms if self.is_empty and had_members else None

    # --- protocol, leader and generation

    def supports(self, protocol_type: str, protocols: Iterable[Protocol]) -> bool:
        """Whether a member with these protocols may join."""
        names = {protocol.name for protocol in protocols}
        if self.state is State.EMPTY:
            return bool(protocol_type) and bool(names)
        return protocol_type == self.protocol_type and any(
            self._support[name] == len(self.members) for name in names
        )

    def select_protocol(self) -> str:
        """Among the protocols that all members support, return the one that most members prefer.

        In a tie the current protocol wins, so that the restart of a static member causes no
        rebalance. In a tie between other protocols, the vote of the member that joined earliest
        decides.
        """
        assert self.members, "an empty group has no protocol"
        votes: Counter[str] = Counter()
        for member in self.members.values():
            common = (p.name for p in member.protocols if self._support[p.name] == len(self))
            votes[next(common)] += 1
        return max(votes, key=lambda name: (votes[name], name == self.protocol))

    def elect_joined_leader(self) -> bool:
        """Choose a leader among the joining members; False if there are none."""
        if self.leader not in self.joining:
            self.leader = next((m for m in self.members if m in self.joining), self.leader)
        return self.leader in self.joining

    def begin_generation(self, wall_ms: int) -> None:
        """End the join phase: the current members form the next generation."""
        self.generation += 1
        self.unsynced = set(self.members)
        if self.members:
            self.protocol = self.select_protocol()
            self.transition(State.COMPLETING_REBALANCE, wall_ms)
        else:
            self.protocol = None
            self.leader = None
            self.transition(State.EMPTY, wall_ms)

    def transition(self, to: State, wall_ms: int) -> None:
        """Change the state, as `states.TRANSITIONS` allows."""
        assert to in TRANSITIONS[self.state], f"{self.group_id}: {self.state} -> {to}"
        self.previous_state = self.state
        self.state = to
        self.changed_wall_ms = wall_ms

    @property
    def can_rebalance(self) -> bool:
        """Whether a rebalance may begin in the current state."""
        return State.PREPARING_REBALANCE in TRANSITIONS[self.state]

    @property
    def all_joined(self) -> bool:
        """Whether all members have joined, including clients that were just given a member id."""
        return len(self.joining) == len(self.members) and not self.pending

    @property
    def rebalance_timeout_ms(self) -> int:
        """The longest rebalance timeout of the members."""
        return max((m.rebalance_timeout_ms for m in self.members.values()), default=0)

    def describe_members(self) -> tuple[JoinedMember, ...]:
        """The list of members for the JoinGroup reply to the leader."""
        return tuple(
            JoinedMember(m.member_id, m.instance_id, m.metadata(self.protocol))
            for m in self.members.values()
        )

    def __len__(self) -> int:
        return len(self.members)
