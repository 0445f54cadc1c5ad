"""The records of the metadata log.

Each record is a tagged msgpack map. A newer broker may add fields, which older brokers skip. The
tag names the record type, so a broker can detect a type that it does not know.

Each record type belongs to a feature level, and `FEATURE_LEVEL` is the highest level that this
version supports. A cluster writes a record only if every broker supports the record's level. Each
broker registers the level that it supports. When all brokers support the next level, the cluster
leader (Kafka's controller) writes `FeatureLevelRaised`. The setting `feature.level.raise`
determines whether the leader does so immediately or on request. A cluster is formed at
`LOWEST_SERVING_LEVEL`, which all its founders support. Stored metadata may have a lower level; see
`membership.upgrade_window`.

    level 1   clusters, brokers, topics, producer ids
    level 2   brokers join, leave and are replaced; partitions move; topics' configurations change
    level 3   cluster-wide and per-broker settings
    level 4   existing replicas are moved to new brokers
    level 5   ACLs, credentials and quotas
    level 6   transactions, and the consumer group protocol (KIP-848)
    level 7   deleted topics that can be restored, subscriptions to clients' metrics, share groups
    level 8   brokers sync small writes in an append journal
    level 9   tiered storage
    level 10  the object store has an identity and an owner; topics are restored from backups
    level 11  mirrors; the features of Kafka 4.4; each cluster has its own range of producer ids
    level 12  each start of a broker is recorded; the store's markers are numbered
    level 13  groups of users; sessions of the dashboard; mirrors of hosted Kafka
    level 14  compaction removes abort markers; transactions share requests; newer cluster settings
    level 15  share groups store their waiting records; mirrors reuse the records of replaced topics
    level 16  transaction coordinators store the markers that they owe to partitions
    level 17  the cluster records who chose a setting; further state of groups and of the HTTP Proxy

Read next: `image`.
"""

from __future__ import annotations

import enum

import msgspec

from quorate_broker.core.metadata.erasures import Erasure, Link
from quorate_broker.core.metadata.mirrors import Mirror, TopicMirror
from quorate_broker.core.security.acls import Acl
from quorate_broker.core.wire import batch

FEATURE_LEVEL = 17
LOWEST_SERVING_LEVEL = 16
"""The lowest level at which a broker serves, which is the highest level of the previous release."""
PREVIOUS_RELEASE = "0.7"
"""The minor version from which brokers are upgraded one by one."""
OLDEST = 2
"""The lowest level of stored metadata that a broker can open."""

# These levels change what stored metadata means, so they matter when older data is opened.
SETTINGS = 3
"""The first level at which the cluster's settings are in its metadata."""
STORE_OWNER = 10
"""The first level at which the metadata records the identity and the owner of the object store."""
KAFKA_4_4 = 11
"""The first level at which the address range of a new ACL is in effect."""
MIRRORED_DELETIONS = 12
"""The first level at which a topic counts how often its retention of tombstones was raised."""
PLANNED_RESIZING = 12
"""The first level at which the metadata stores a pending change of a replication factor."""
OWED_MARKERS = 16
"""The first level at which every complete snapshot of the metadata is marked as complete."""
KUBERNETES_NODES = 17
"""The first level at which a broker's registration has its Kubernetes node."""
HTTP_DELIVERY = 17
"""The first level at which all brokers know the HTTP Proxy's ledger and dead-letter topics."""
AUTOMATIC_FACTORS = 17
"""The first level at which the metadata records whether somebody has chosen a topic's factor."""
FILE_SETTINGS = 17
"""The first level at which the metadata records the settings in each broker's file."""
DISK_RECORD = 17
"""The first level at which every broker reads the format with one record of a disk's trust."""
CREATION_TIMES = 17
"""The first level at which the metadata records when a topic was created."""
DEAD_JOBS = 17
"""The first level at which share groups store the jobs that they have given up."""
ERASURES = 17
"""The first level at which the metadata records erasures, and where records are copied to."""
LOG_TAILS = 17
"""The first level at which leaders tell where the records of a log end, for the lag of groups."""
TABLES = 17
"""The first level at which every broker can lead `_tables`."""
SEQUENCE_RESETS = 17
"""The first level at which every broker reads the log entry that resets sequence numbers."""

FEATURES = {
    "membership_changes": 2,
    "cluster_settings": SETTINGS,
    "new_broker_rebalance": 4,
    "security": 5,
    "kafka_api": 6,
    "storage_care": 7,
    "client_metrics": 7,
    "share_groups": 7,
    "append_journal": 8,
    "tiered_storage": 9,
    "store_owner": STORE_OWNER,
    "topic_restore": 10,
    "user_managers": 10,
    "share_batches": 10,
    "mirroring": 11,
    "kafka_4_4": KAFKA_4_4,
    "recorded_starts": 12,
    "numbered_markers": 12,
    "planned_resizing": PLANNED_RESIZING,
    "mirrored_deletions": MIRRORED_DELETIONS,
    "share_retries": 12,
    "user_groups": 13,
    "dashboard_sessions": 13,
    "hosted_mirrors": 13,
    "purged_aborts": 14,
    "newer_settings": 14,
    "shared_requests": 14,
    "share_schedules": 15,
    "owed_markers": OWED_MARKERS,
    "whole_copies": 16,
    "schema_validation": 16,
    "share_jobs": 16,
    "planned_departures": 16,
    "recorded_recoveries": 16,
    "dead_jobs": DEAD_JOBS,
    "log_tails": LOG_TAILS,
    "kubernetes_nodes": KUBERNETES_NODES,
    "http_delivery": HTTP_DELIVERY,
    "automatic_factors": AUTOMATIC_FACTORS,
    "file_settings": FILE_SETTINGS,
    "disk_record": DISK_RECORD,
    "creation_times": CREATION_TIMES,
    "erasures": ERASURES,
}
"""The level that introduces each feature, by the feature's name in the Admin API."""


def known(held_at: int) -> int:
    """Return the highest feature level that this broker supports.

    `held_at` is an upper limit on the result; 0 means no limit.
    """
    return min(held_at or FEATURE_LEVEL, FEATURE_LEVEL)


LOST_DISK_PREFIX = "lost-"


class Member(msgspec.Struct, frozen=True, array_like=True, order=True):
    """A member of the cluster: a node id and an incarnation, the random id of the node's disk."""

    node_id: int
    incarnation: str

    @property
    def is_given_up(self) -> bool:
        """Whether this member is a placeholder for a disk that quorum recovery declared lost.

        No real disk has a placeholder's incarnation, so the other brokers treat the member as a
        broker that is down.
        """
        return self.incarnation.startswith(LOST_DISK_PREFIX)

    def given_up(self) -> Member:
        """The placeholder that stands for this member once its disk is declared lost."""
        return (
            self if self.is_given_up else Member(self.node_id, LOST_DISK_PREFIX + self.incarnation)
        )


class Endpoint(msgspec.Struct, frozen=True, array_like=True):
    """Where clients reach one listener of a broker."""

    name: str
    host: str
    port: int


class ClusterFormed(msgspec.Struct, frozen=True, tag="cluster-formed"):
    """The first record: the cluster's id and its first voters."""

    cluster_id: str
    voters: tuple[Member, ...]
    feature_level: int
    defaults: int = 1
    """The version of the default settings (`config.definitions.defaults`). The cluster keeps this
    version permanently."""


class BrokerRegistered(msgspec.Struct, frozen=True, tag="broker-registered"):
    """A broker's registration: identity, addresses, version. Replaces the previous one."""

    node_id: int
    incarnation: str
    rpc_host: str
    rpc_port: int
    listeners: tuple[Endpoint, ...]
    rack: str | None
    version: str
    feature_level: int = 1
    """The highest feature level that this broker supports."""
    machine: str = ""
    """The name of the broker's Kubernetes node, if it has one."""


Start = tuple[int, str]
"""The number and the random id of one start of a data directory. See `membership.starts`."""


class BrokerStarted(msgspec.Struct, frozen=True, tag="broker-started"):
    """A member has started. Every older state of its data directory is now outdated."""

    node_id: int
    incarnation: str
    start: Start


class TopicSource(msgspec.Struct, frozen=True, kw_only=True):
    """The backup from which the first replicas of a topic's first `partitions` are built.

    The fields are those of `genesis.RestorePlan`. `topic_id` is the id in the backup."""

    backup: str
    contents_sha256: str
    cut_ms: int
    wall_ms: int
    has_object_store: bool
    uploads_all: bool
    topic_id: str
    partitions: int
    total_bytes: int
    request_id: str
    topic_name: str = ""
    """The topic's name in the backup, if it is stored."""


class TopicCreated(msgspec.Struct, frozen=True, tag="topic-created"):
    """A topic with all its partitions; the first replica of each is the preferred leader."""

    topic_id: str
    name: str
    partitions: tuple[tuple[Member, ...], ...]
    config: dict[str, str]
    internal: bool
    request: str = ""
    source: TopicSource | None = None
    mirror: TopicMirror | msgspec.UnsetType = msgspec.UNSET
    has_automatic_factor: bool | msgspec.UnsetType = msgspec.UNSET
    created_ms: int | msgspec.UnsetType = msgspec.UNSET


class PartitionsAdded(msgspec.Struct, frozen=True, tag="partitions-added"):
    """New partitions, which are numbered after the topic's existing partitions."""

    topic_id: str
    partitions: tuple[tuple[Member, ...], ...]
    request: str = ""


class TopicDeleted(msgspec.Struct, frozen=True, tag="topic-deleted"):
    """A topic was deleted. Its id is never reused.

    `deleted_ms` is the wall-clock time of the deletion. If it is 0, the files are deleted
    immediately, and the topic cannot be restored.
    """

    topic_id: str
    deleted_ms: int = 0


class TopicRestored(msgspec.Struct, frozen=True, tag="topic-restored"):
    """A deleted topic was restored, possibly under another name."""

    topic_id: str
    name: str


class TopicPurged(msgspec.Struct, frozen=True, tag="topic-purged"):
    """The files of a deleted topic are not kept any longer."""

    topic_id: str


class ProducerIdsAllocated(msgspec.Struct, frozen=True, tag="producer-ids-allocated"):
    """Every producer id below `next_id` has been handed out."""

    next_id: int


class FeatureLevelRaised(msgspec.Struct, frozen=True, tag="feature-level-raised"):
    """Every member supports this feature level, so records of this level may follow."""

    feature_level: int


class BrokerAdmitted(msgspec.Struct, frozen=True, tag="broker-admitted"):
    """A broker with a new node id has become a member."""

    node_id: int
    incarnation: str
    rpc_host: str
    rpc_port: int


class BrokerReplaced(msgspec.Struct, frozen=True, tag="broker-replaced"):
    """A member has lost its disk. Incarnation `old` is retired, and `new` gets its replicas."""

    node_id: int
    old: str
    new: str
    rpc_host: str
    rpc_port: int


class BrokerRemoved(msgspec.Struct, frozen=True, tag="broker-removed"):
    """A drained broker is no longer a member, and its incarnation is retired permanently."""

    node_id: int
    incarnation: str


class BrokerDraining(msgspec.Struct, frozen=True, tag="broker-draining"):
    """A broker is being decommissioned (`draining`), or was recommissioned.

    `maintenance` turns maintenance mode on or off; None leaves it unchanged. A record that changes
    `maintenance` repeats the current value of `draining`.
    """

    node_id: int
    draining: bool
    maintenance: bool | None = None


class DeparturePlanned(msgspec.Struct, frozen=True, tag="departure-planned"):
    """A broker is going to be decommissioned, and then stays for `linger_ms` without replicas. None
    ends the plan."""

    node_id: int
    linger_ms: int | None


class BrokerFilling(msgspec.Struct, frozen=True, tag="broker-filling"):
    """Starts or stops moving replicas to a broker that has fewer replicas than the average."""

    node_id: int
    filling: bool


class Move(msgspec.Struct, frozen=True, array_like=True):
    """The target replicas of a partition, with the preferred leader first."""

    index: int
    target: tuple[Member, ...]


class PartitionsReassigned(msgspec.Struct, frozen=True, tag="partitions-reassigned"):
    """New target assignments for partitions of one topic, which replace any earlier targets."""

    topic_id: str
    moves: tuple[Move, ...]


class FactorRequested(msgspec.Struct, frozen=True, tag="factor-requested"):
    """A user has chosen a topic's replication factor. `factor` is the one that the balancer has
    yet to give the topic, or 0 if no work is left."""

    topic_id: str
    factor: int


class PartitionSettled(msgspec.Struct, frozen=True, tag="partition-settled"):
    """The partition's Raft group now consists of exactly `voters`."""

    topic_id: str
    index: int
    voters: tuple[Member, ...]


class Recovery(msgspec.Struct, frozen=True, array_like=True):
    """The disk on which a partition is recovered, and the last term before that recovery."""

    member: Member
    known_term: int


class RecoveriesBegun(msgspec.Struct, frozen=True, tag="recoveries-begun"):
    """These partitions of a topic, given by index, may continue without their other replicas."""

    topic_id: str
    recoveries: dict[int, Recovery]


class ErasuresRequested(msgspec.Struct, frozen=True, tag="erasures-requested"):
    """The new erasure of each of these partitions of a topic, by index."""

    topic_id: str
    erasures: dict[int, Erasure]


class LinksAdded(msgspec.Struct, frozen=True, tag="links-added"):
    """Records are copied along these links."""

    links: tuple[Link, ...]


class TopicConfigChanged(msgspec.Struct, frozen=True, tag="topic-config-changed"):
    """The complete new set of a topic's configuration overrides."""

    topic_id: str
    config: dict[str, str]


class SettingsChanged(msgspec.Struct, frozen=True, tag="settings-changed"):
    """All settings of the cluster (node 0) or of one broker, as strings under Kafka's names.

    The first record of this type contains the settings from the cluster leader's file.
    """

    node_id: int
    settings: dict[str, str]


class Override(enum.StrEnum):
    """Why a setting of the cluster does not follow the brokers' files."""

    RUN_TIME = "run-time"
    """Somebody has set it at run time."""
    UNKNOWN = "unknown"
    """It was stored before the cluster recorded who sets a value."""
    UNTIL_EDITED = "until-edited"
    """Nobody has set it, but it was in effect before the cluster began to follow the files."""


class SettingSources(msgspec.Struct, frozen=True, tag="setting-sources"):
    """Where the cluster's settings come from. It replaces the previous record of this type."""

    files: dict[int, dict[str, str]]
    """The cluster-wide settings in each broker's configuration, by node id."""
    overrides: dict[str, Override]
    """A time that has several units is listed under the name of the finest one."""


class AclsCreated(msgspec.Struct, frozen=True, tag="acls-created"):
    """New ACLs."""

    acls: tuple[Acl, ...]


class AclsDeleted(msgspec.Struct, frozen=True, tag="acls-deleted"):
    """Deleted ACLs."""

    acls: tuple[Acl, ...]


class ClientQuotasChanged(msgspec.Struct, frozen=True, tag="client-quotas-changed"):
    """All quotas of one entity, under Kafka's names. If `limits` is empty, the quotas are removed.

    An empty `user`, `client_id` or `ip` stands for the default entity (see `quotas.quotas`).
    """

    user: str | None = None
    client_id: str | None = None
    ip: str | None = None
    limits: dict[str, float] = {}


class CredentialSet(msgspec.Struct, frozen=True, tag="credential-set"):
    """A user's SCRAM credential for one mechanism; replaces the previous one."""

    user: str
    mechanism: int
    salt: bytes
    iterations: int
    stored_key: bytes
    server_key: bytes
    decoy_key: bytes = b""
    """The key from which fake credentials for unknown users are derived. Only a cluster's first
    credential record contains it."""
    is_paired: bool = False
    """Whether the user's credential for the other mechanism was derived from the same password."""

    def __repr__(self) -> str:
        return f"CredentialSet({self.user!r}, {self.mechanism})"


class CredentialDeleted(msgspec.Struct, frozen=True, tag="credential-deleted"):
    """The user can no longer authenticate with this mechanism.

    `user_deleted` means that the whole user was deleted, so brokers close the user's connections.
    In that case the record is written even if the user had no credential for `mechanism`.
    """

    user: str
    mechanism: int
    user_deleted: bool = False


class UserManaged(msgspec.Struct, frozen=True, tag="user-managed"):
    """A note on who manages a user, such as the operator. An empty `manager` removes the note."""

    user: str
    manager: str


class UserGroupsSet(msgspec.Struct, frozen=True, tag="user-groups-set"):
    """All stored groups of a user, sorted."""

    user: str
    groups: tuple[str, ...]


class Session(msgspec.Struct, frozen=True):
    """A user's session in the dashboard. `digest` is a hash of the browser's secret."""

    digest: bytes
    user: str
    groups: tuple[str, ...]
    expires_ms: int
    browser: bytes = b""
    """A hash of the provider's id of the browser, if any. Without it, a sign-out ends only one
    session."""


class SessionsChanged(msgspec.Struct, frozen=True, tag="sessions-changed"):
    """The digests of the sessions that have ended, and a new session."""

    ended: tuple[bytes, ...]
    opened: Session | None = None


class FeaturesFinalized(msgspec.Struct, frozen=True, tag="features-finalized"):
    """The levels of Kafka's features that users have set; others have their default."""

    levels: dict[str, int]


class GroupConfigChanged(msgspec.Struct, frozen=True, tag="group-config-changed"):
    """The complete new settings of a group. An empty `config` removes them."""

    group_id: str
    config: dict[str, str]


class ClientMetricsChanged(msgspec.Struct, frozen=True, tag="client-metrics-changed"):
    """The complete new settings of a client metrics subscription. An empty `config` deletes it."""

    name: str
    config: dict[str, str]


class StoreClaim(msgspec.Struct, frozen=True, tag="store-claim"):
    """Identifies the cluster's object store, and replaces the previous claim. See `store_claim`."""

    version: int = 0
    store_id: str = ""
    tokens: tuple[str, ...] = ()
    """The random values that the cluster has last chosen for the store's marker, oldest first."""
    former_tokens: tuple[str, ...] = ()
    """The last tokens for the stores that the cluster has left."""
    is_bound: bool = False
    """Whether the store may hold records, so that the cluster must not move to an empty store."""
    is_copy: bool = False
    """Whether the cluster has started from copied data directories, and is not the owner yet."""
    forced_ms: int = 0
    """When an administrator last accepted a store that lacks objects."""


class MirrorChanged(msgspec.Struct, frozen=True, tag="mirror-changed"):
    """The complete new state of a mirror. None removes the mirror."""

    name: str
    mirror: Mirror | None


class TopicMirrorChanged(msgspec.Struct, frozen=True, tag="topic-mirror-changed"):
    """The complete new mirroring state of a topic."""

    topic_id: str
    mirror: TopicMirror


CredentialRecord = CredentialSet | CredentialDeleted
SecurityRecord = AclsCreated | AclsDeleted | ClientQuotasChanged | CredentialRecord
"""The records that require feature level 5."""
UserRecord = SecurityRecord | UserManaged | UserGroupsSet

MetadataRecord = (
    ClusterFormed
    | BrokerRegistered
    | BrokerStarted
    | TopicCreated
    | PartitionsAdded
    | TopicDeleted
    | TopicRestored
    | TopicPurged
    | ProducerIdsAllocated
    | FeatureLevelRaised
    | BrokerAdmitted
    | BrokerReplaced
    | BrokerRemoved
    | BrokerDraining
    | BrokerFilling
    | DeparturePlanned
    | PartitionsReassigned
    | PartitionSettled
    | FactorRequested
    | RecoveriesBegun
    | ErasuresRequested
    | LinksAdded
    | TopicConfigChanged
    | SettingsChanged
    | SettingSources
    | SessionsChanged
    | FeaturesFinalized
    | GroupConfigChanged
    | ClientMetricsChanged
    | StoreClaim
    | MirrorChanged
    | TopicMirrorChanged
    | UserRecord
)

TopicRecord = (
    TopicCreated
    | TopicDeleted
    | TopicRestored
    | TopicPurged
    | PartitionsAdded
    | PartitionsReassigned
    | PartitionSettled
    | FactorRequested
    | RecoveriesBegun
    | ErasuresRequested
    | LinksAdded
    | TopicConfigChanged
    | TopicMirrorChanged
)
MemberRecord = (
    BrokerRegistered
    | BrokerStarted
    | BrokerAdmitted
    | BrokerReplaced
    | BrokerRemoved
    | BrokerDraining
    | BrokerFilling
    | DeparturePlanned
)

_decoder = msgspec.msgpack.Decoder(MetadataRecord)
_encoder = msgspec.msgpack.Encoder()


def to_batch_record(record: MetadataRecord) -> batch.Record:
    """Encode a metadata record as a record of the log."""
    return batch.Record(key=None, value=_encoder.encode(record))


def from_batch_record(record: batch.Record) -> MetadataRecord:
    """Decode a record of the log. Raises msgspec.ValidationError for an unknown record type."""
    assert record.value is not None
    decoded: MetadataRecord = _decoder.decode(record.value)
    return decoded
