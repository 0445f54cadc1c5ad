"""Computes how a changed member, or changed topics, affect the whole group.

`Planner` takes the members as they are after the change, and compares them with the stored group.
It writes a record for each value that differs: the topics that regular expressions match, the group
epoch, and the target assignment. Next: `manager`, which runs the planner for each heartbeat.
"""

from __future__ import annotations

import hashlib
import uuid
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from quorate_broker.core.groups.consumer import record_values
from quorate_broker.core.groups.consumer.assignors import ASSIGNORS, Subscriptions
from quorate_broker.core.groups.consumer.group import ConsumerGroup, ResolvedRegex, topics_of
from quorate_broker.core.groups.consumer.member import (
    EMPTY_GROUP_EPOCH,
    Interest,
    Member,
    Partition,
)
from quorate_broker.core.groups.consumer.reconciliation import Target
from quorate_broker.core.groups.consumer.topic_regex import compile_regex
from quorate_broker.core.groups.outcome_builder import OutcomeBuilder
from quorate_broker.core.groups.topics import ClusterTopics

REGEX_INTERVAL_MS = 10_000
"""When topics change, a group's regular expressions are evaluated again, but at most once in this
interval. The value is the same as in Kafka."""
REGEX_REFRESH_MS = 600_000
"""The interval at which regular expressions are evaluated again even if no topic has changed. The
result also depends on the topics' ACLs, which may have changed."""


def preferred_assignor(members: Iterable[Member], assignors: Sequence[str]) -> str:
    """Return the most requested of `assignors`, or the first if none of them is requested."""
    votes = Counter(member.assignor for member in members if member.assignor in assignors)
    return min(votes, key=lambda name: (-votes[name], str(name)), default=None) or assignors[0]


def hash_topics(cluster: ClusterTopics, names: Iterable[str], assignors: Sequence[str] = ()) -> int:
    """A hash that changes when one of these topics is created, deleted or gets more partitions.

    It also changes with the permitted `assignors`, so that even a new coordinator notices a change
    of that setting. The default list adds nothing to the hash.
    """
    digest = hashlib.blake2b(digest_size=8)
    if list(assignors) != list(ASSIGNORS):
        digest.update(",".join(assignors).encode())
    for name in sorted(names):
        topic = cluster.topics.get(name)
        if topic is not None:
            digest.update(f"{name} {topic.id} {len(topic.partitions)}\n".encode())
    return int.from_bytes(digest.digest(), "big", signed=True)


@dataclass(slots=True)
class Planner:
    """Computes the next state of a group. Each heartbeat uses a new planner."""

    result: OutcomeBuilder
    cluster: ClusterTopics
    group: ConsumerGroup
    members: Mapping[str, Member]
    """The members after the change."""
    interests: Collection[Interest]
    """The different subscriptions of these members."""
    previous: Mapping[str, frozenset[Partition]]
    """The previous target assignment, keyed by the current member ids."""
    assignors: Sequence[str]
    """The permitted assignors. The first one is the default."""
    interval_ms: int
    """The minimum time between two target assignments."""

    def resolve_regexes(self, may_see: Callable[[str], bool] | None) -> dict[str, ResolvedRegex]:
        """Find the topics that new regular expressions match. Refresh older results when due.

        Without `may_see`, the client's permissions are unknown, so no expression is evaluated.
        """
        group = self.group
        now_ms = self.result.now_ms
        used = {regex for _, regex in self.interests if regex}
        resolved = {regex: kept for regex, kept in group.regexes.items() if regex in used}
        for regex in sorted(group.regexes.keys() - used):
            record = record_values.regular_expression(group.group_id, regex, None)
            self.result.records.append(record)
        if may_see is None:
            return resolved
        is_due = now_ms >= group.regexes_checked_ms + REGEX_INTERVAL_MS
        topics_changed = group.regexes_version != self.cluster.topics_version
        is_old = now_ms >= group.regexes_checked_ms + REGEX_REFRESH_MS
        if used and (is_old or (topics_changed and is_due)):
            wanted = used
            group.regexes_version = self.cluster.topics_version
            group.regexes_checked_ms = now_ms
        else:
            wanted = used - resolved.keys()
        for regex in sorted(wanted):
            matches = compile_regex(regex)
            topics = frozenset(
                name for name in self.cluster.topics if matches(name) and may_see(name)
            )
            if regex not in resolved or resolved[regex].topics != topics:
                resolved[regex] = ResolvedRegex(topics, self.result.wall_ms)
                record = record_values.regular_expression(
                    group.group_id, regex, topics, self.cluster.topics_version, self.result.wall_ms
                )
                self.result.records.append(record)
        return resolved

    def update_epoch(self, regexes: Mapping[str, ResolvedRegex], changed: bool) -> int:
        """Returns the group epoch, which is increased if subscriptions or topics have changed.

        `changed` is True if the member's subscription or the group's assignor has changed.
        """
        group = self.group
        changed = changed or regexes != group.regexes
        if not changed and group.checked_version == self.cluster.topics_version:
            return group.epoch
        group.checked_version = self.cluster.topics_version
        topics = topics_of(self.interests, regexes)
        metadata_hash = hash_topics(self.cluster, topics, self.assignors)
        if not changed and metadata_hash == group.metadata_hash and group.epoch:
            return group.epoch
        # As in Kafka, a new group keeps its first epoch until it subscribes to a topic.
        epoch = max(group.epoch, EMPTY_GROUP_EPOCH if topics else 0) + 1
        record = record_values.group_epoch(group.group_id, epoch, metadata_hash)
        self.result.records.append(record)
        return epoch

    def update_target(
        self, epoch: int, regexes: Mapping[str, ResolvedRegex], member_id: str
    ) -> Target:
        """Returns one member's target assignment. In a new epoch, all targets are recomputed.

        The previous target stays in effect until the assignment interval has passed, so that one
        computation covers many members that join together. Meanwhile, a member only loses the
        topics to which it no longer subscribes.
        """
        group = self.group
        now_ms = self.result.now_ms
        is_early = bool(group.target_epoch) and now_ms < group.assigned_ms + self.interval_ms
        previous = self.previous.get(member_id, frozenset())
        if epoch == group.target_epoch:
            return Target(epoch, previous)
        if is_early:
            wanted = self._topic_ids(self.members[member_id].interest, regexes)
            return Target(group.target_epoch, {one for one in previous if one[0] in wanted})
        group.assigned_ms = now_ms
        by_interest = {one: self._topic_ids(one, regexes) for one in self.interests}
        ids = {one.member_id: by_interest[one.interest] for one in self.members.values()}
        used = frozenset().union(*by_interest.values())
        counts = {
            topic_id: len(self.cluster.topics_by_id[topic_id].partitions) for topic_id in used
        }
        assign = ASSIGNORS[preferred_assignor(self.members.values(), self.assignors)]
        targets = assign(Subscriptions(ids, counts), self.previous)
        for name, partitions in targets.items():
            if group.targets.get(name) != partitions:
                record = record_values.target_assignment(group.group_id, name, partitions)
                self.result.records.append(record)
        record = record_values.target_epoch(group.group_id, epoch, self.result.wall_ms)
        self.result.records.append(record)
        return Target(epoch, targets[member_id])

    def _topic_ids(
        self, interest: Interest, regexes: Mapping[str, ResolvedRegex]
    ) -> frozenset[uuid.UUID]:
        """Return the ids of the existing topics that a subscription names or matches."""
        topics = self.cluster.topics
        names = topics_of((interest,), regexes)
        return frozenset(topics[name].id for name in names if name in topics)
