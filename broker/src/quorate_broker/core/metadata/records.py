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
    level 8   brokers sync small writes in an append journal, which older versions cannot read
    level 9   tiered storage
    level 10  the object store has an identity and an owner; topics are restored from backups
    level 11  mirrors; the features of Kafka 4.4; each cluster has its own range of producer ids
    level 12  each start of a broker is recorded; the store's markers are numbered
    level 13  groups of users; sessions of the dashboard; mirrors of hosted Kafka
    level 14  compaction removes abort markers; transactions share requests; newer cluster settings
    level 15  share groups store their waiting records; mirrors reuse the records of replaced topics
    level 16  transaction coordinators store the markers that they owe to partitions

Read next: `image`.
"""

from __future__ import annotations

import msgspec

from quorate_broker.core.metadata.mirrors import Mirror, TopicMirror
from quorate_broker.core.security.acls import Acl
from quorate_broker.core.wire import batch

FEATURE_LEVEL = 16
LOWEST_SERVING_LEVEL = 16
"""The lowest level at which a broker serves, which is the highest level of the previous release."""
PREVIOUS_RELEASE = "0.7"
OLDEST = 2
"""The lowest level of stored metadata that a broker can open."""
MOVING = 2
"""The first level at which members and replicas may change."""
SETTINGS = 3
"""The first level at which the cluster's settings are in its metadata."""

FILLING = 4
"""The first level at which new brokers get a share of the existing replicas."""
SECURITY = 5
"""The first level at which ACLs, credentials and quotas are in the metadata."""
KAFKA_API = 6
"""The first level with transactions and the consumer group protocol (KIP-848).

An older broker would ignore the data that these features write to partitions.
"""
STORAGE_CARE = 7
"""The first level at which deleted topics can be restored."""
SHARE_GROUPS = 7
"""The first level with share groups, whose records older brokers ignore."""
CLIENT_METRICS = 7
"""The first level at which clients can be asked to push their metrics."""
APPEND_JOURNAL = 8
"""The first level at which brokers may sync small writes of all partitions in a shared journal."""
TIERED_STORAGE = 9
"""The first level with tiered topics, whose logs have entries that older brokers reject."""
STORE_OWNER = 10
"""The first level at which the metadata records the identity and the owner of the object store."""
TOPIC_RESTORE = 10
"""The first level at which a topic can be created from a backup."""
USER_MANAGERS = 10
"""The first level at which the metadata records which tool manages a user."""
SHARE_BATCHES = 10
"""The first level at which brokers save the share state of several partitions in one request."""
KAFKA_4_4 = 11
"""The first level with dead letters of share groups, and with ACLs for address ranges."""
MIRRORING = 11
"""The first level at which topics can be mirrored from another cluster."""
MIRRORED_DELETIONS = 12
"""The first level at which mirrors follow deleted groups, and topics count their `Raises`."""
HOSTED_MIRRORS = 13
"""The first level at which mirrors sign in with tokens, and copy schemas over REST."""
SHARE_RETRIES = 12
"""The first level at which share groups delay retries, and deliver dead letters again."""
RECORDED_STARTS = 12
"""The first level at which the metadata records the starts of each broker."""
NUMBERED_MARKERS = 12
"""The first level at which the store's marker is renewed without overwriting an object."""
PLANNED_RESIZING = 12
"""The first level at which all brokers know the balancer's goals `decommission` and `filling`, and
at which the metadata stores a pending change of a replication factor."""
USER_GROUPS = 13
"""The first level at which users belong to groups, whose ACLs older brokers ignore."""
DASHBOARD_SESSIONS = 13
"""The first level at which the metadata stores who has signed in with OpenID Connect."""
PURGED_ABORTS = 14
"""The first level at which compaction removes abort markers. An older broker could still list such
an abort in a Fetch response."""
SHARED_REQUESTS = 14
"""The first level at which concurrent transactions share their requests between brokers."""
NEWER_SETTINGS = 14
"""The first level with `delete.topic.enable`, `log.retention.minutes` and `log.roll.hours`. Older
brokers ignore these settings, and could delete what they protect."""
SHARE_SCHEDULES = 15
"""The first level at which share groups store their waiting records outside the records in flight.
An older broker would deliver all records after the first waiting one again."""
MIRROR_REUSE = 15
"""The first level at which a new copy takes its first records from the topic that it replaces."""
OWED_MARKERS = 16
"""The first level at which a transaction can complete while it owes markers. An older coordinator
would never write them."""
WHOLE_COPIES = 16
"""The first level at which mirrors copy group settings and the whole state of share groups, and
keep the source's state beneath a drill."""
SHARE_JOBS = 16
"""The first level at which share groups limit their deliveries, have the back-off of KIP-1395, more
attempts and longer locks, and store why a record waits."""
SCHEMA_VALIDATION = 16
"""The first level at which a topic can check records against schemas. An older leader would not."""
PLANNED_DEPARTURES = 16
"""The first level at which the removal of a broker can be announced."""
RECORDED_RECOVERIES = 16
"""The first level at which the metadata records recoveries, and one of two voters goes on alone."""

FEATURES = {
    "membership_changes": MOVING,
    "cluster_settings": SETTINGS,
    "new_broker_rebalance": FILLING,
    "security": SECURITY,
    "kafka_api": KAFKA_API,
    "storage_care": STORAGE_CARE,
    "client_metrics": CLIENT_METRICS,
    "share_groups": SHARE_GROUPS,
    "append_journal": APPEND_JOURNAL,
    "tiered_storage": TIERED_STORAGE,
    "store_owner": STORE_OWNER,
    "topic_restore": TOPIC_RESTORE,
    "user_managers": USER_MANAGERS,
    "share_batches": SHARE_BATCHES,
    "mirroring": MIRRORING,
    "kafka_4_4": KAFKA_4_4,
    "recorded_starts": RECORDED_STARTS,
    "numbered_markers": NUMBERED_MARKERS,
    "planned_resizing": PLANNED_RESIZING,
    "mirrored_deletions": MIRRORED_DELETIONS,
    "share_retries": SHARE_RETRIES,
    "user_groups": USER_GROUPS,
    "dashboard_sessions": DASHBOARD_SESSIONS,
    "hosted_mirrors": HOSTED_MIRRORS,
    "purged_aborts": PURGED_ABORTS,
    "newer_settings": NEWER_SETTINGS,
    "shared_requests": SHARED_REQUESTS,
    "share_schedules": SHARE_SCHEDULES,
    "owed_markers": OWED_MARKERS,
    "whole_copies": WHOLE_COPIES,
    "schema_validation": SCHEMA_VALIDATION,
    "share_jobs": SHARE_JOBS,
    "planned_departures": PLANNED_DEPARTURES,
    "recorded_recoveries": RECORDED_RECOVERIES,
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

        No real disk has a placeholder's incarnation, so all broker versions treat the member as a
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
    """The topic's name in the backup. Version 0.6 did not store it."""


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

    `maintenance` turns maintenance mode on or off; None leaves it unchanged. Maintenance mode is a
    field instead of a separate record type, so that downgrades stay possible: older brokers ignore
    an unknown field but reject an unknown record type. A record that changes `maintenance` repeats
    the current value of `draining`.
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
    """The replication factor that the balancer has yet to give a topic. 0 ends the request."""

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


class TopicConfigChanged(msgspec.Struct, frozen=True, tag="topic-config-changed"):
    """The complete new set of a topic's configuration overrides."""

    topic_id: str
    config: dict[str, str]


class SettingsChanged(msgspec.Struct, frozen=True, tag="settings-changed"):
    """All settings of the cluster (node 0) or of one broker, as strings under Kafka's names.

    The first record of this type contains the settings from the configuration files. From then on,
    the settings in the metadata take precedence over these files.
    """

    node_id: int
    settings: dict[str, str]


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
    """Whether the user's credential for the other mechanism was derived from the same password.
    Older broker versions ignore this field."""

    def __repr__(self) -> str:
        return f"CredentialSet({self.user!r}, {self.mechanism})"


class CredentialDeleted(msgspec.Struct, frozen=True, tag="credential-deleted"):
    """The user can no longer authenticate with this mechanism.

    `user_deleted` means that the whole user was deleted, so brokers close the user's connections.
    In that case the record is written even if the user had no credential for `mechanism`.
    `user_deleted` is a field instead of a separate record type. Older brokers ignore unknown
    fields, so the field needs no higher feature level.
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
    """A hash of the provider's id of the browser, if any. An older broker drops this field, and
    a sign-out then ends only one session."""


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
    | TopicConfigChanged
    | SettingsChanged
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
