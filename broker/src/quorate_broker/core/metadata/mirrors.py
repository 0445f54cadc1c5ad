"""The stored form of mirrors, which copy topics from another cluster with the same offsets.

A `Mirror` says where to copy from. Each of its topics has a `TopicMirror`, whose state changes only
as `TRANSITIONS` allows. docs/design/mirroring.md draws that table.

Read next: `mirror_history`, then `topics.mirrored_topics`, which stores changes, and
`features.mirroring.rules.transitions`, which decides on them.
"""

from __future__ import annotations

import enum

import msgspec

from quorate_broker.core.metadata.erasures import Erasure, Link
from quorate_broker.core.security.acls import Acl

ROLE_KEY = "quorate.mirror"
"""DescribeConfigs returns a topic's `Role` under this name, but only if it is the only name."""
PEER_KEY = "quorate.mirror.peer"
"""A broker resource whose name is a cluster id returns the `Peer` for that cluster, or null."""
REVOKED_KEY = "quorate.mirror.revoked"
"""The same resource returns the ACLs that were copied from that cluster, and deleted here. A
group returns the names of such settings."""
SHARE_KEY = "quorate.mirror.share"
"""A share group returns its states (`groups.share.copied_states`) if this is the first name."""
SELECTED_KEY = "quorate.mirror.selected"
"""A topic or group, which need not exist, returns the source id of each mirror that selects it."""
RAISES_KEY = "quorate.mirror.raises"
"""The name under which a topic returns its `RetentionIncreases`, beside its other settings."""
TOMBSTONE_SETTING = "delete.retention.ms"
_FOREVER = str((1 << 63) - 1)
KEEP_ALL = {
    "retention.ms": "-1",
    "retention.bytes": "-1",
    "min.compaction.lag.ms": _FOREVER,
    "max.compaction.lag.ms": _FOREVER,
}
"""With these topic settings, neither retention nor compaction deletes a record."""
_LOCAL_SETTINGS = (
    "balancer.",
    "flush.",
    "follower.replication.",
    "leader.replication.",
    "local.retention.",
    "min.insync.replicas",
    "remote.",
    "unclean.leader.",
    "write.caching",
)


def is_local_setting(name: str) -> bool:
    """Whether a topic setting depends on the cluster's brokers and storage, and is not copied."""
    return name.startswith(_LOCAL_SETTINGS)


class MirrorState(enum.StrEnum):
    """The state of a mirrored topic. Only a promoted topic accepts writes."""

    MIRRORING = "mirroring"
    PAUSED = "paused"
    FAILED = "failed"
    PROMOTING = "promoting"
    """The copy continues until nothing is missing."""
    SEALING = "sealing"
    """The copy has ended, and the cluster records where."""
    PROMOTED = "promoted"
    DEMOTING = "demoting"
    """Writes are refused, but open transactions may still end."""
    DEMOTED = "demoted"


State = MirrorState
"""The class has the longer name, because schemas in the OpenAPI document need distinct names."""

TRANSITIONS: dict[State, dict[State, str]] = {
    State.MIRRORING: {
        State.PAUSED: "pause",
        State.FAILED: "a check fails",
        State.PROMOTING: "promote",
        State.SEALING: "promote by force",
    },
    State.PAUSED: {
        State.MIRRORING: "resume",
        State.PROMOTING: "promote",
        State.SEALING: "promote by force",
    },
    State.FAILED: {
        State.MIRRORING: "resume",
        State.PAUSED: "pause",
        State.PROMOTING: "resume a promotion",
        State.SEALING: "promote by force",
        State.DEMOTED: "resume a demotion",
        State.PROMOTED: "undo a demotion",
    },
    State.PROMOTING: {
        State.MIRRORING: "follow",
        State.PAUSED: "pause",
        State.FAILED: "a check fails",
        State.SEALING: "nothing is missing",
    },
    State.SEALING: {State.PROMOTED: "the ends are stored"},
    State.PROMOTED: {State.DEMOTING: "reverse, follow, or a promoted source"},
    State.DEMOTING: {State.DEMOTED: "no open transaction", State.PROMOTED: "undo a demotion"},
    State.DEMOTED: {
        State.MIRRORING: "the source continues the log",
        State.FAILED: "the source has other records",
        State.PROMOTED: "undo a demotion",
    },
}
"""The states that may follow each state, with the usual cause. A topic may also keep its state."""


class Reason(enum.StrEnum):
    """Why a topic needs attention. It is stored as text, so that later versions can add reasons."""

    SOURCE_UNREACHABLE = "source-unreachable"
    AUTHENTICATION = "authentication-failed"
    AUTHORIZATION = "authorization-failed"
    OTHER_CLUSTER = "other-cluster"
    SOURCE_DELETED = "source-deleted"
    SOURCE_RECREATED = "source-recreated"
    SOURCE_TRUNCATED = "source-truncated"
    SOURCE_TRIMMED = "source-trimmed"
    RECORDS_MISSED = "records-missed"
    UNSUPPORTED_RECORDS = "unsupported-records"
    DIVERGED = "diverged"
    BOTH_DIRECTIONS = "both-directions"
    LATE_WRITER = "late-writer"
    SUPERSEDED = "superseded"
    MIRROR_DELETED = "mirror-deleted"
    TOPIC_EXISTS = "topic-exists"
    NOT_CREATED = "not-created"
    DELETED_HERE = "deleted-here"
    MOVED_ON = "moved-on"
    ON_STANDBY = "on-standby"
    OPEN_COPY = "open-copy"


REMEDIES: dict[str, tuple[Reason, ...]] = {
    "repair-access": (
        Reason.SOURCE_UNREACHABLE,
        Reason.AUTHENTICATION,
        Reason.AUTHORIZATION,
        Reason.OTHER_CLUSTER,
    ),
    "keep-or-replace": (
        Reason.SOURCE_DELETED,
        Reason.SOURCE_RECREATED,
        Reason.SOURCE_TRUNCATED,
        Reason.DIVERGED,
        Reason.TOPIC_EXISTS,
    ),
    "accept-gap": (Reason.SOURCE_TRIMMED, Reason.RECORDS_MISSED, Reason.UNSUPPORTED_RECORDS),
    "choose-writer": (Reason.BOTH_DIRECTIONS, Reason.LATE_WRITER, Reason.SUPERSEDED),
    "repair-mirror": (Reason.MIRROR_DELETED, Reason.NOT_CREATED, Reason.OPEN_COPY),
    "none": (Reason.DELETED_HERE, Reason.MOVED_ON, Reason.ON_STANDBY),
}
"""The reasons that call for the same action. A user needs to know only these groups."""


def find_remedy(reason: str) -> str:
    return next((name for name, reasons in REMEDIES.items() if reason in reasons), "")


class PairRole(enum.StrEnum):
    """Which of two Quorate clusters that mirror each other creates the topics."""

    UNKNOWN = ""
    PRIMARY = "primary"
    STANDBY = "standby"


OAUTHBEARER = "OAUTHBEARER"
AWS_MSK_IAM = "AWS_MSK_IAM"
MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", OAUTHBEARER, AWS_MSK_IAM)


class OAuthClient(msgspec.Struct, frozen=True):
    """The client credentials with which brokers request tokens."""

    token_url: str
    client_id: str
    client_secret: str
    scope: str = ""
    audience: str = ""
    extensions: tuple[str, ...] = ()
    """SASL extensions (KIP-342), each as NAME=VALUE."""
    ca_pem: str = ""
    """The authorities of the token endpoint, if they are not the system's."""

    def __repr__(self) -> str:
        return "OAuthClient(...)"


class AwsIam(msgspec.Struct, frozen=True):
    """An identity for Amazon MSK. Without an access key, a process uses its own credentials."""

    region: str = ""
    """If it is empty, the region is taken from the source's host names."""
    role_arn: str = ""
    external_id: str = ""
    access_key_id: str = ""
    secret_access_key: str = ""

    def __repr__(self) -> str:
        return "AwsIam(...)"


class SourceRegistry(msgspec.Struct, frozen=True):
    """A schema registry that is copied through its REST API."""

    url: str
    username: str = ""
    password: str = ""
    ca_pem: str = ""

    def __repr__(self) -> str:
        return "SourceRegistry(...)"


class Source(msgspec.Struct, frozen=True):
    """How brokers connect to the source cluster."""

    bootstrap_servers: str
    tls: bool = False
    ca_pem: str = ""
    """The authorities to trust. If it is empty, the system's authorities are trusted."""
    certificate_pem: str = ""
    key_pem: str = ""
    sasl_mechanism: str = ""
    """One of `MECHANISMS`. If empty, both SCRAM mechanisms are tried."""
    username: str = ""
    password: str = ""
    oauth: OAuthClient | None = None
    aws: AwsIam | None = None
    schema_registry: SourceRegistry | None = None

    def __repr__(self) -> str:
        return f"Source({self.bootstrap_servers!r})"


class MirrorSpec(msgspec.Struct, frozen=True):
    """What a user asks a mirror to copy. Patterns may contain `*` and `?`."""

    source: Source
    topics: tuple[str, ...] = ("*",)
    exclude_topics: tuple[str, ...] = ()
    groups: tuple[str, ...] = ("*",)
    exclude_groups: tuple[str, ...] = ()
    acls: bool = True
    exclude_principals: tuple[str, ...] = ()
    """The principals whose ACLs are not copied, such as `User:alice`."""
    schemas: bool = True
    replication_factor: int = -1
    """The replication factor of new topics, or -1 for the cluster's default."""
    throttle_bytes_per_second: int = 0
    """The limit for all brokers together, or 0 for no limit."""
    revision: str = ""
    """Any text by which a tool recognizes the spec that it has sent."""
    initial_role: PairRole = PairRole.UNKNOWN
    """This cluster's role in a new pair. It has no effect once either cluster has a role."""
    accept: tuple[str, ...] = ()
    """With `open-copy`, protected topics are copied even if this cluster does not protect them."""


class Reuse(msgspec.Struct, frozen=True):
    """The records that a replaced topic shares with its source, and lends to its new copy."""

    topic_id: str
    source_topic_id: str
    starts: tuple[int, ...]
    ends: tuple[int, ...]
    predecessors: tuple[Predecessor, ...] = ()
    """The new copy gets these."""


class Mirror(msgspec.Struct, frozen=True):
    """A link to one source cluster."""

    name: str
    spec: MirrorSpec
    source_cluster_id: str
    version: int = 0
    """The number of changes. A change that was based on an older version is refused."""
    adds_topics: bool = True
    is_deleted: bool = False
    """A deleted mirror has no credentials, and remains as long as it has read-only topics."""
    copied_acls: tuple[Acl, ...] = ()
    """The ACLs that the mirror has created. It never deletes any others."""
    shared_acls: tuple[Acl, ...] = ()
    """The source's ACLs that this cluster had already. If a user deletes one, it stays deleted."""
    is_quorate: bool = False
    """Whether the source reports the `Role` of its topics."""
    promotion: int = 0
    """The number of the last request that promoted all topics."""
    role: PairRole = PairRole.UNKNOWN
    deleted_topics: dict[str, str] = {}
    """The source's topic id for each promoted topic that was deleted here, by name."""
    is_cut_off: bool = False
    """Whether the last attempt to read a Quorate source has failed."""
    reused: dict[str, Reuse] = {}
    """The topics that are being replaced by new copies, by name."""
    group_settings: dict[str, tuple[str, ...]] = {}
    """The names of the settings that the mirror has copied to each group. It deletes no others."""
    drill: Drill | None = None


class Rebuild(msgspec.Struct, frozen=True):
    """A topic with a drill's records, and the new copy that gets the source's records from it."""

    topic_id: str
    starts: tuple[int, ...]
    ends: tuple[int, ...]
    replication_factor: int
    state: TopicMirror
    """The first state of the new copy."""
    has_automatic_factor: bool = False
    reset_offsets: tuple[int, ...] | msgspec.UnsetType = msgspec.UNSET
    """The offset of each partition's last reset of sequence numbers, if any has had one."""


class Cleanup(msgspec.Struct, frozen=True):
    """What the end of a drill has yet to do before it turns to the topics' logs."""

    created: tuple[str, ...] = ()
    """The ids of the topics to delete."""
    deleted: dict[str, TopicMirror] = {}
    """The next state of each topic to restore, by id."""
    group_settings: dict[str, dict[str, str]] = {}


class Drill(msgspec.Struct, frozen=True):
    """What the cluster had besides the mirror's topics, while any of these is in a drill."""

    number: int
    topic_ids: tuple[str, ...]
    """The cluster's own topics when the drill began."""
    group_settings: dict[str, dict[str, str]]
    """The settings that the selected groups would have without the drill."""
    rebuilds: dict[str, Rebuild] = {}
    new_ids: dict[str, str] = {}
    """The id of the successor of each topic that was rebuilt."""
    cleanup: Cleanup | None = None
    fingerprints: dict[str, str] = {}
    """A hash of each kind of state that outlasts the drill, from its start, by the kind's key."""


class Peer(msgspec.Struct, frozen=True):
    """A mirror, as its cluster describes it to the mirror's source."""

    role: PairRole
    initial_role: PairRole
    is_cut_off: bool = False
    deleted_ids: tuple[str, ...] = ()
    """The ids of the source's topics whose copies were promoted, and then deleted."""


class RetentionIncreases(msgspec.Struct, frozen=True):
    """How often a topic's `delete.retention.ms` was raised, and the lowest value that it had.

    A mirror that was disconnected for longer than the source keeps tombstones may have missed some.
    If the count has changed meanwhile, the mirror must assume the lowest value, not today's.
    """

    count: int = 0
    least_ms: int = -1

    def after_change(self, old: str, new: str) -> RetentionIncreases:
        old_ms, new_ms = (int(text) if text.isdecimal() else 0 for text in (old, new))
        if new_ms <= old_ms:
            return self
        return RetentionIncreases(
            self.count + 1, min(old_ms, self.least_ms) if self.count else old_ms
        )


NO_RAISES = RetentionIncreases()


class Writer(msgspec.Struct, frozen=True):
    """A period in which one cluster accepted the writes to a topic. A time of 0 is unknown."""

    cluster_id: str
    topic_id: str
    starts: tuple[int, ...] = ()
    """For each partition, the first offset of the period. A missing partition starts at 0."""
    since_ms: int = 0
    """When the period began."""
    copied_from: str = ""
    """The id of the topic from which the cluster had copied the records before `starts`."""
    complete_ms: int = 0
    """When that copy last had all records of its source."""
    is_diverged: bool = False
    """Whether the topic `copied_from` had lost some of the copied records."""
    raises: int = 0
    """The `RetentionIncreases.count` of the cluster's topic when the period began."""


History = tuple[Writer, ...]
"""The writers of a topic, oldest first."""


class Loss(msgspec.Struct, frozen=True):
    """Something that a forced promotion gave up in one partition."""

    kind: str
    """`records`, `transaction` or `group-offset`."""
    partition: int
    """The partition's index, or -1 for the whole topic."""
    message: str


class DrillEnd(enum.StrEnum):
    """What a topic does once the drill's changes are discarded."""

    UNDECIDED = ""
    FOLLOW = "follow"
    PROMOTE = "promote"


class StateWithoutDrill(msgspec.Struct, frozen=True):
    """The settings and the history that a mirrored topic gets back when its drill ends.

    A drill lets test applications write to the copy. The group offsets that the topic gets back are
    in `groups.drill_offsets`.
    """

    config: dict[str, str]
    history: History
    end: DrillEnd = DrillEnd.UNDECIDED
    has_offsets_back: bool = False
    """Whether a new copy, which is still being filled, has the source's group offsets again."""


class Predecessor(msgspec.Struct, frozen=True):
    """A topic that a new copy has replaced, and whose Iceberg table the copy continues."""

    topic_id: str
    shared_ends: tuple[int, ...]
    """For each partition, both topics have the same records before this offset."""

    def limit(self, ends: tuple[int, ...]) -> Predecessor:
        return Predecessor(self.topic_id, tuple(map(min, self.shared_ends, ends, strict=False)))


class TopicMirror(msgspec.Struct, frozen=True):
    """The relation of a topic to the topic with the same name in the source cluster."""

    name: str
    """The name of the mirror. A promoted topic may outlive its mirror."""
    source_topic_id: str
    """A UUID as text. It is empty until a demoted topic has found its counterpart."""
    state: State = State.MIRRORING
    term_floor: int = 0
    """The lowest Raft term for the topic's leaders. All leader epochs of the source are lower."""
    reason: str = ""
    message: str = ""
    version: int = 0
    """The number of changes, like `Mirror.version`."""
    generation: int = 0
    """The number of promotions that the topic's records have gone through, in any cluster."""
    copied_ends: tuple[int, ...] = ()
    """For each partition, the offset at which the copy ended. Empty while the copy can continue."""
    demoted_ends: tuple[int, ...] = ()
    """For each partition, the offset at which this cluster's own writes ended."""
    is_forced: bool = False
    source_ends: tuple[int, ...] = ()
    """The source's last known ends when a promotion was forced, with -1 for an unknown one."""
    allows_writable_source: bool = False
    accepts_loss: bool = False
    """Whether the copy gives up the records that the source has deleted, copied or not."""
    gave_up: tuple[Loss, ...] = ()
    promotion: int = 0
    """The number of the planned promotion that the topic waits for, or 0."""
    was_primary: bool = False
    """Whether the topic was writable in this cluster before it began to follow the source."""
    is_diverged: bool = False
    """Whether the source has lost copied records, and no later check has found them again."""
    former_revision: str = ""
    """The `MirrorSpec.revision` that the topic's mirror had when it was last deleted."""
    history: History = ()
    """If this field is missing, `mirror_history.of` derives it from the other fields."""
    demoted_ms: int = 0
    """When `demoted_ends` were stored."""
    diverged_at: tuple[int, ...] = ()
    """For each partition of a diverged topic, the offset up to which it equals the source."""
    following_ms: int = 0
    """When a topic that had been writable here began to follow the source, or 0."""
    complete_ms: int = 0
    """When a former primary last had all of the source's records, before it began to follow."""
    least_delete_retention_ms: int = -1
    """The source's lowest `delete.retention.ms` while the copy stood still, if it was lowered."""
    keeps_trimmed: bool = False
    """Whether a stopped copy was promoted by force. It then keeps the records that the source's
    routine trims have deleted."""
    known_raises: int = 0
    """The `RetentionIncreases.count` of the source's topic when the copy was last complete."""
    is_handed_over: bool = False
    """Whether the source had a copy of the topic when it was reversed."""
    is_drill: bool = False
    """Whether the promotion is a rehearsal, which changes no role, and which the source ignores."""
    follows: bool = False
    """Whether a demoted topic follows its source without waiting for a handover."""
    discards: bool = False
    """Whether such a topic is deleted and copied again, if it has records that the source lacks."""
    aborts_from: tuple[int, ...] = ()
    """For each partition of a demoted topic, the offset from which it has only abort markers."""
    beneath: StateWithoutDrill | None = None
    """From feature level 16 on, it is set until all that a drill has done is discarded."""
    known_promotion_ms: int = 0
    """When the source last took over the topic, if this cluster has reacted to that. Such a
    promotion does not make the topic read-only a second time."""
    predecessors: tuple[Predecessor, ...] = ()
    """The newest one comes first."""

    @property
    def is_superseded(self) -> bool:
        """Whether the topic is read-only because the source was promoted, and waits for a user."""
        return self.reason == Reason.SUPERSEDED

    @property
    def hides_source(self) -> bool:
        """Whether test instances may have written to this log, whose older records have to stay."""
        return self.beneath is not None and self.state in (State.PROMOTED, State.DEMOTING)

    @property
    def drill_end(self) -> DrillEnd:
        return self.beneath.end if self.beneath else DrillEnd.UNDECIDED

    @property
    def has_offsets_beneath(self) -> bool:
        is_begun = self.state is not State.SEALING
        return self.beneath is not None and is_begun and not self.beneath.has_offsets_back

    @property
    def shared_ends(self) -> tuple[int, ...]:
        """The offsets up to which the promoted topic is known to equal its source."""
        return () if self.is_diverged else self.copied_ends

    @property
    def is_copying(self) -> bool:
        return self.state in (State.MIRRORING, State.PROMOTING)

    @property
    def is_copy(self) -> bool:
        """Whether the topic has only the source's records, so that the copy can continue."""
        is_stopped = self.state in (State.PAUSED, State.FAILED) and not self.demoted_ends
        return self.is_copying or is_stopped

    def enter(self, state: State, reason: str = "", message: str = "") -> TopicMirror:
        """Return the topic in another state. All changes of state come through here."""
        is_legal = state is self.state or state in TRANSITIONS[self.state]
        assert is_legal, f"a topic that is {self.state} cannot become {state}"
        return msgspec.structs.replace(self, state=state, reason=str(reason), message=message)

    def take_back(self) -> TopicMirror:
        """Return the state in which a demoted topic accepts writes again."""
        return msgspec.structs.replace(
            self.enter(State.PROMOTED),
            demoted_ends=(),
            demoted_ms=0,
            aborts_from=(),
            diverged_at=(),
            is_drill=False,
            follows=False,
            discards=False,
            beneath=None,
        )

    def follow_again(self, history: History, complete_ms: int, now_ms: int) -> TopicMirror:
        """Return the state in which a demoted topic continues with the source's records."""
        assert self.demoted_ends, "a topic follows only after its own writes have ended"
        is_direct_successor = history[-1].copied_from in {one.topic_id for one in self.history[-1:]}
        known_raises = history[-1].raises if is_direct_successor else 0
        return TopicMirror(
            self.name,
            self.source_topic_id,
            self.enter(State.MIRRORING).state,
            term_floor=self.term_floor,
            version=self.version,
            generation=self.generation,
            was_primary=True,
            former_revision=self.former_revision,
            history=history,
            following_ms=now_ms,
            complete_ms=min(complete_ms, now_ms),
            least_delete_retention_ms=self.least_delete_retention_ms,
            known_raises=known_raises,
            predecessors=self.predecessors,
        )

    def detach(self) -> TopicMirror:
        """Return the state of a restored topic, which is writable and belongs to no mirror."""
        return TopicMirror(
            "",
            "",
            State.PROMOTED,
            self.term_floor,
            version=self.version + 1,
            copied_ends=self.copied_ends,
        )


class Role(msgspec.Struct, frozen=True):
    """What a cluster tells another cluster about a topic. An ordinary topic has the defaults."""

    state: State = State.PROMOTED
    is_copy: bool = False
    source_cluster_id: str = ""
    source_topic_id: str = ""
    generation: int = 0
    shared_ends: tuple[int, ...] = ()
    demoted_ends: tuple[int, ...] = ()
    history: History = ()
    raises: int = 0
    is_handed_over: bool = False
    is_drill: bool = False
    links: tuple[Link, ...] | None = None
    """Where the topic's records are copied to, or None if the cluster does not record that."""
    erasures: dict[int, Erasure] = {}
