"""`Facts` is the input of a plan, and `Draft` collects its output. Read next: `plan`."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.mirrors import History, Mirror, State, TopicMirror
from quorate_broker.features.mirroring.rules import selection
from quorate_broker.features.mirroring.rules.differences import Holdings
from quorate_broker.features.mirroring.rules.promotion import Reports
from quorate_broker.features.mirroring.rules.roles import Pair
from quorate_broker.features.mirroring.rules.shapes import (
    Action,
    Level,
    Plan,
    PlanFinding,
    PlannedTopic,
    Risk,
    SkippedTopic,
    Subject,
    Verb,
)
from quorate_broker.features.mirroring.rules.source_view import SourceView
from quorate_broker.features.mirroring.rules.transitions import state_of
from quorate_broker.shared.clock import MAX_CLOCK_SKEW_MS

IN_USE_MS = 30_000
"""A topic counts as being in use for this long after its newest record. That is the default
`request.timeout.ms` of a producer, after which a stalled one writes again."""
Offsets = Mapping[str, tuple[int, ...]]
"""An offset for each partition, by topic name. An unknown offset is -1."""


@dataclass(frozen=True, slots=True)
class Usage:
    """Who uses the topics. These facts inform the user, and never keep a request from running."""

    readers: Mapping[str, Collection[str]] = field(default_factory=dict)
    """The topics of which each selected group has offsets."""
    active_groups: Collection[str] = ()
    """The groups that have members at the source."""
    source_users: Collection[str] = ()
    local_users: Collection[str] = ()
    principals: Collection[str] = ()
    """The principals of the copied ACLs."""
    has_authorizer: bool = True
    unknown: Mapping[Subject, str] = field(default_factory=dict)
    """The subjects that could not be read, with the cause."""
    source: Holdings | None = None
    """What the source has besides records. It is None if the source was not read."""
    local: Holdings = field(default_factory=Holdings)
    source_groups: Collection[str] = ()
    unfollowed_groups: Collection[str] = ()
    """The groups whose offsets are not copied, because they are in use here."""
    restarting_groups: Collection[str] = ()
    """The share groups of which only the start offsets are copied."""
    acl_warnings: Sequence[str] = ()
    takes_markers: bool | None = None
    """Whether a Kafka source offers WriteTxnMarkers. It is None if that is unknown."""


@dataclass(frozen=True, slots=True)
class Facts:
    """Both clusters at the time of a request."""

    mirror: Mirror
    cluster_id: str
    now_ms: int
    own: Sequence[Topic]
    """The topics of the mirror."""
    view: SourceView
    others: Sequence[Topic] = ()
    """The other topics of this cluster."""
    histories: Mapping[str, History] = field(default_factory=dict)
    siblings: Collection[str] = ()
    """The other mirrors of the same source."""
    skipped: Sequence[SkippedTopic] = ()
    pair: Pair = field(default_factory=Pair)
    unreadable: str = ""
    """Why the source has not just been read. `view` is then the last one."""
    reports: Mapping[str, Reports] = field(default_factory=dict)
    source_starts: Offsets = field(default_factory=dict)
    source_ends: Offsets = field(default_factory=dict)
    known_ends: Offsets = field(default_factory=dict)
    """The last ends that the source has named before the request."""
    write_ages_ms: Mapping[str, Sequence[int]] = field(default_factory=dict)
    """How long ago the source's topics have grown, newest first."""
    selected_there: Collection[str] = ()
    """The local topics that the source's mirror of this cluster selects."""
    lag: str = ""
    """Why the source's copies do not catch up with this cluster."""
    tombstone_ms: Mapping[str, int] = field(default_factory=dict)
    """The `delete.retention.ms` of each compacted topic."""
    schema_problems: Sequence[str] = ()
    """What keeps the schemas from being copied over REST."""
    may_delete: bool = True
    number: int = 1
    """A number that identifies a promotion."""
    usage: Usage | None = None
    group_settings: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    deleted_in_drill: Sequence[Topic] = ()
    """The topics that test instances have deleted. If the request ends drills, `own` has them."""
    drill_groups: Mapping[str, bool] | None = None
    """Whether each group of a drill has members here. It is None if that is unknown."""
    missing_room: Mapping[int, int] = field(default_factory=dict)
    """The bytes that each broker lacks to rebuild the topics that a drill has written to."""
    fingerprints: Mapping[str, str] = field(default_factory=dict)
    """The current values for `Drill.fingerprints`."""

    def is_deleted(self, topic: Topic) -> bool:
        return any(one.id == topic.id for one in self.deleted_in_drill)

    def ends_of(self, topic: Topic) -> tuple[int, ...]:
        return tuple(one.end if one else -1 for one in self.reports.get(topic.name, ()))

    def is_written_here(self, topic: Topic, since_ms: int = 0) -> bool:
        """Whether the local topic has a recent record that is newer than `since_ms`."""
        since_ms = max(since_ms, self.now_ms - IN_USE_MS)
        reports = filter(None, self.reports.get(topic.name, ()))
        return any(since_ms < one.newest_ms <= self.now_ms + MAX_CLOCK_SKEW_MS for one in reports)


class Draft:
    """Collects the changes and the findings of one request."""

    def __init__(self, verb: Verb, action: Action, facts: Facts) -> None:
        self.verb = verb
        self.action = action
        self.facts = facts
        self.chosen = [one for one in facts.own if self.covers(one.name)]
        self.changes: list[tuple[Topic, TopicMirror]] = []
        self.mirror = facts.mirror
        """The mirror as the request leaves it."""
        self._topics: list[PlannedTopic] = []
        self._findings: dict[PlanFinding, list[str]] = {}

    def covers(self, name: str) -> bool:
        action = self.action
        is_excluded = selection.matches(action.exclude_topics, name)
        return selection.matches(action.topics or ("*",), name) and not is_excluded

    @property
    def is_whole(self) -> bool:
        """Whether the request also applies to the mirror itself, and to its future topics."""
        return not (self.action.topics or self.action.exclude_topics)

    @property
    def is_forced(self) -> bool:
        return self.action.forces(self.verb)

    @property
    def has_changes(self) -> bool:
        return any(state != topic.mirror for topic, state in self.changes)

    def change(self, topic: Topic, state: TopicMirror, target: State, is_new: bool = False) -> None:
        """Store `state`, from which the brokers go on to `target` by themselves.

        With `is_new`, they replace the topic on the way.
        """
        self.changes.append((topic, state))
        before = topic.mirror.state if topic.mirror else State.PROMOTED
        self._topics.append(PlannedTopic(topic.name, before, target, is_new or state.discards))

    def skip(self, topic: Topic, why: str) -> None:
        """Leave a topic as it is. That is an obstacle if the request has the topic's name."""
        message = f"it is {state_of(topic).state}: {why}"
        if topic.name in self.action.topics:
            self.refuse(message, topic.name)
        elif self.verb not in ("pause", "resume"):
            self.add("note", "topics", f"nothing changes, because {message}", topic.name)

    def refuse(self, message: str, *names: str, is_temporary: bool = False) -> None:
        self._add(PlanFinding("obstacle", "topics", message, is_temporary=is_temporary), names)

    def risk(
        self, risk: Risk, subject: Subject, message: str, *names: str, is_temporary: bool = False
    ) -> None:
        level: Level = "accepted" if self.action.accepts(risk) else "risk"
        kind = "group" if subject == "groups" else "topic"
        self._add(PlanFinding(level, subject, message, kind, (), risk, is_temporary), names)

    def add(
        self, level: Level, subject: Subject, message: str, *names: str, kind: str = "topic"
    ) -> None:
        self._add(PlanFinding(level, subject, message, kind), names)

    def add_finding(self, finding: PlanFinding) -> None:
        self._add(replace(finding, names=()), finding.names)

    def _add(self, finding: PlanFinding, names: Sequence[str]) -> None:
        self._findings.setdefault(finding, []).extend(names)

    @property
    def plan(self) -> Plan:
        topics = sorted(self._topics, key=lambda topic: topic.name)
        findings = [replace(one, names=tuple(sorted(n))) for one, n in self._findings.items()]
        effects = [(one.name, str(one.target), one.discards) for one in topics]
        # The id omits missing records, or a source that still grows would refuse every failover.
        discarded = sorted((x.message, x.names) for x in findings if x.risk == Risk.LOCAL_RECORDS)
        digest = hashlib.sha256(repr((self.verb, effects, discarded)).encode()).hexdigest()[:16]
        return Plan(self.verb, digest, tuple(topics), tuple(findings))
