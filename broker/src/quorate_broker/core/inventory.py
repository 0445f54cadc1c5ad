"""The kinds of state that a cluster has, and what each way of copying does with each kind.

A way either carries a kind, or its plan names the kind. The plans take their words from `KINDS`,
and docs/reference/inventory.md is generated from it. A test fails if the brokers store something
that no kind lists in `stored`, where these prefixes say in which place:

    metadata.    a field of the metadata snapshot
    topic.       a field of a topic in that snapshot
    groups.      a type of record in `__consumer_offsets`, or the module that defines the type
    log.         the records of an internal topic, or of all other topics (`log.*`)

Settings are kinds as a whole, so a new setting of topics or groups needs no entry.

`COPIES` lists all that copies records, and how an erasure learns where they went. A second test
fails if a module writes records, and is neither listed there nor in `ORIGINALS`.
"""

from __future__ import annotations

import enum
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple


class Way(enum.Enum):
    """The ways in which state gets into another place. The value is the manual's heading."""

    BACKUP = "Backup"
    RESTORE = "Restore"
    KAFKA_MIRROR = "Mirror from Kafka"
    STANDBY = "Standby"
    WAY_BACK = "Way back to Kafka"
    UNDELETE = "Undelete"


class Fate(enum.Enum):
    """What a way does with a kind of state."""

    CARRIED = enum.auto()
    PARTLY = enum.auto()
    """It is carried with exceptions, which the plan names if they apply."""
    NAMED = enum.auto()
    """It is left behind, and the plan says so."""
    UNTOUCHED = enum.auto()
    """The way has nothing to do with it. For example, a topic's deletion removes no user."""


class Handling(NamedTuple):
    """`difference` is a clause that says what differs afterwards, if anything does."""

    fate: Fate
    difference: str = ""


class Kind(NamedTuple):
    """`key` identifies the kind in plans, and never changes."""

    key: str
    title: str
    stored: tuple[str, ...]
    ways: Mapping[Way, Handling]

    def explain(self, way: Way) -> str:
        return self.ways[way].difference


_CARRIED = Handling(Fate.CARRIED)
_UNTOUCHED = Handling(Fate.UNTOUCHED)


def _partly(difference: str) -> Handling:
    return Handling(Fate.PARTLY, difference)


def _named(difference: str) -> Handling:
    return Handling(Fate.NAMED, difference)


def _kind(key: str, title: str, stored: str, **handlings: Handling) -> Kind:
    """Each keyword names a way. None has a default, so that a new kind's author decides on each."""
    ways = {way: handlings[way.name.lower()] for way in Way}
    return Kind(key, title, tuple(stored.split()), ways)


def _of_cluster(key: str, title: str, stored: str, *, mirrors: Handling, **rest: Handling) -> Kind:
    """A kind that belongs to no topic, and that all three uses of a mirror treat alike."""
    alike = dict.fromkeys(("kafka_mirror", "standby", "way_back"), mirrors)
    return _kind(key, title, stored, undelete=_UNTOUCHED, **alike, **rest)


_UNSELECTED = _partly("topics that the mirror does not select stay behind")
TOPICS: Final = _kind(
    "topics",
    "Topics and partitions",
    "metadata.topics topic.name topic.topic_id topic.internal topic.request topic.former_name "
    "topic.created_ms topic.sequence_resets",
    backup=_CARRIED,
    restore=_partly("topics that restore.topics does not name stay behind"),
    kafka_mirror=_UNSELECTED,
    standby=_UNSELECTED,
    way_back=_partly("topics that Kafka never had stay here"),
    undelete=_partly("the topic gets another name if its own is taken"),
)
_BEHIND = _partly("a forced promotion gives up the records that were not yet copied")
RECORDS: Final = _kind(
    "records",
    "Records, with their offsets",
    "log.* topic.source topic.restored_ms topic.raises topic.erasures metadata.links",
    backup=_partly("a backup that could not read some records is marked as incomplete"),
    restore=_partly("the changelogs of Kafka Streams get higher offsets"),
    kafka_mirror=_BEHIND,
    standby=_BEHIND,
    way_back=_partly("markers take the offsets of aborted records"),
    undelete=_CARRIED,
)
TIERED_RECORDS: Final = _kind(
    "tiered-records",
    "Records in tiered storage",
    "metadata.purged_topics",
    backup=_CARRIED,
    restore=_partly("records that were uploaded after the backup need restore.tiered.records"),
    kafka_mirror=_CARRIED,
    standby=_CARRIED,
    way_back=_CARRIED,
    undelete=_CARRIED,
)
_LOCAL_SETTINGS = _partly("each cluster has its own settings for replication and storage")
TOPIC_SETTINGS: Final = _kind(
    "topic-settings",
    "Topic settings",
    "topic.config",
    backup=_CARRIED,
    restore=_CARRIED,
    kafka_mirror=_LOCAL_SETTINGS,
    standby=_LOCAL_SETTINGS,
    way_back=_named("Kafka's topics keep their own settings"),
    undelete=_CARRIED,
)
_OWN_FACTOR = _named("each cluster has its own replication factor")
REPLICAS: Final = _kind(
    "replicas",
    "Replication factors",
    "topic.partitions topic.pending_factor topic.has_automatic_factor",
    backup=_CARRIED,
    restore=_partly("a topic has at most as many replicas as the new cluster has brokers"),
    kafka_mirror=_OWN_FACTOR,
    standby=_OWN_FACTOR,
    way_back=_OWN_FACTOR,
    undelete=_partly("replicas on brokers that have left move to other brokers"),
)
_NEW_PRODUCERS = _named("transactional ids stay behind, so restart their producers")
_ABORTED = _named("open transactions are aborted, so restart their producers")
TRANSACTIONS: Final = _kind(
    "transactions",
    "Transactional ids, open transactions and the names of recent HTTP requests",
    "log.__transaction_state log.__http_requests metadata.next_producer_id",
    backup=_ABORTED,
    restore=_ABORTED,
    kafka_mirror=_NEW_PRODUCERS,
    standby=_NEW_PRODUCERS,
    way_back=_NEW_PRODUCERS,
    undelete=_partly("a transaction that is still open is aborted, so restart its producer"),
)
_STAYS_DELETED = _named("deleted topics can be undeleted only in their own cluster")
DELETED_TOPICS: Final = _kind(
    "deleted-topics",
    "Deleted topics",
    "metadata.deleted_topics groups.deleted_offsets",
    backup=_STAYS_DELETED,
    restore=_STAYS_DELETED,
    kafka_mirror=_UNTOUCHED,
    standby=_STAYS_DELETED,
    way_back=_STAYS_DELETED,
    undelete=_CARRIED,
)
_USED_HERE = _partly("a group that is not selected, or is in use here, keeps its own offsets")
GROUP_OFFSETS: Final = _kind(
    "group-offsets",
    "Committed offsets, and start offsets of share groups",
    "log.__consumer_offsets groups.OffsetCommitKey groups.ShareGroupMetadataKey",
    backup=_CARRIED,
    restore=_partly("offsets in topics that stay behind are dropped"),
    kafka_mirror=_USED_HERE,
    standby=_USED_HERE,
    way_back=_partly(
        "a group that was deleted here keeps its offsets on Kafka, so delete it there"
    ),
    undelete=_CARRIED,
)
_REJOIN = _named("groups have no members until their consumers join again")
GROUP_MEMBERS: Final = _of_cluster(
    "group-members",
    "Members of groups",
    "groups.GroupMetadataKey groups.ShareGroupMemberMetadataKey groups.ConsumerGroupMetadataKey "
    "groups.ConsumerGroupMemberMetadataKey groups.ConsumerGroupTargetAssignmentMetadataKey "
    "groups.ConsumerGroupTargetAssignmentMemberKey groups.ConsumerGroupRegularExpressionKey "
    "groups.ConsumerGroupCurrentMemberAssignmentKey",
    backup=_REJOIN,
    restore=_REJOIN,
    mirrors=_REJOIN,
)
_OWN_SETTINGS = _partly(
    "a mirror leaves out defaults, invalid values, and groups that are not selected or are in use "
    "here, and it keeps settings that were made here"
)
GROUP_SETTINGS: Final = _kind(
    "group-settings",
    "Group settings",
    "metadata.group_configs",
    backup=_CARRIED,
    restore=_CARRIED,
    kafka_mirror=_OWN_SETTINGS,
    standby=_OWN_SETTINGS,
    way_back=_partly("Kafka keeps its defaults and its other values, and may refuse some"),
    undelete=_partly("a group's dead-letter topic does not follow a new name"),
)
_FROM_START = _named(
    "a share group continues at its start offset, so finished jobs after it run again, "
    "waiting retries run at once, and earlier dead jobs are forgotten"
)
SHARE_PROGRESS: Final = _kind(
    "share-progress",
    "Acknowledgements, attempts, waiting retries and dead jobs of share groups",
    "groups.stored_pages",
    backup=_CARRIED,
    restore=_CARRIED,
    kafka_mirror=_FROM_START,
    standby=_CARRIED,
    way_back=_FROM_START,
    undelete=_CARRIED,
)
SCHEMAS: Final = _kind(
    "schemas",
    "Schemas",
    "log._schemas",
    backup=_CARRIED,
    restore=_CARRIED,
    kafka_mirror=_partly("only an empty registry gets schemas, and over REST it gets no modes"),
    standby=_partly("only an empty registry gets schemas"),
    way_back=_partly("schemas go back only as the topic _schemas, and not over REST"),
    undelete=_partly("subjects do not follow a new name"),
)
_OWN_TABLES = _named("each cluster builds its own Iceberg tables, from the records that it has")
TABLES: Final = _kind(
    "tables",
    "Iceberg tables",
    "log._tables",
    backup=_OWN_TABLES,
    restore=_OWN_TABLES,
    kafka_mirror=_UNTOUCHED,
    standby=_OWN_TABLES,
    way_back=_OWN_TABLES,
    undelete=_CARRIED,
)
_NARROWED = _partly("ACLs on the cluster itself stay behind, and wider ones are narrowed")
ACLS: Final = _kind(
    "acls",
    "ACLs",
    "metadata.acls metadata.active_ranges",
    backup=_CARRIED,
    restore=_CARRIED,
    kafka_mirror=_NARROWED,
    standby=_NARROWED,
    way_back=_named("Kafka keeps its own ACLs"),
    undelete=_partly("ACLs do not follow a new name"),
)
USERS: Final = _of_cluster(
    "users",
    "Users and passwords",
    "metadata.credentials metadata.decoy_key metadata.deleted_users metadata.user_managers",
    backup=_CARRIED,
    restore=_partly("the users in bootstrap.users.location get the passwords from that file"),
    mirrors=_named("passwords cannot be read, so create the users in both clusters"),
)
USER_GROUPS: Final = _of_cluster(
    "user-groups",
    "Members of groups of users",
    "metadata.user_groups",
    backup=_CARRIED,
    restore=_CARRIED,
    mirrors=_named("each cluster decides which users belong to a group"),
)
QUOTAS: Final = _of_cluster(
    "quotas",
    "Quotas",
    "metadata.client_quotas",
    backup=_CARRIED,
    restore=_CARRIED,
    mirrors=_named("each cluster has its own quotas"),
)
CLUSTER_SETTINGS: Final = _of_cluster(
    "cluster-settings",
    "Cluster settings and feature levels",
    "metadata.settings metadata.settings_version metadata.defaults metadata.features "
    "metadata.feature_level metadata.setting_sources",
    backup=_CARRIED,
    restore=_partly("the first seed's configuration wins, and single brokers lose their settings"),
    mirrors=_named("each cluster has its own settings and feature levels"),
)
CLIENT_METRICS: Final = _of_cluster(
    "client-metrics",
    "Subscriptions to client metrics",
    "metadata.client_metrics",
    backup=_CARRIED,
    restore=_CARRIED,
    mirrors=_named("each cluster has its own subscriptions to client metrics"),
)
_NO_MIRRORS = _named("mirrors and their credentials are left out, so their topics are writable")
_OWN_MIRRORS = _named("each cluster has its own mirrors")
MIRRORS: Final = _kind(
    "mirrors",
    "Mirrors",
    "metadata.mirrors topic.mirror groups.drill_offsets",
    backup=_NO_MIRRORS,
    restore=_NO_MIRRORS,
    kafka_mirror=_UNTOUCHED,
    standby=_OWN_MIRRORS,
    way_back=_OWN_MIRRORS,
    undelete=_partly("a topic that gets a new name leaves its mirror, and is writable"),
)
_SIGN_IN = _named("users of the dashboard sign in again")
SESSIONS: Final = _of_cluster(
    "sessions",
    "Sessions of the dashboard",
    "metadata.sessions",
    backup=_SIGN_IN,
    restore=_SIGN_IN,
    mirrors=_SIGN_IN,
)
_OWN_BROKERS = _named("each cluster has its own id, brokers and claim to the object store")
BROKERS: Final = _of_cluster(
    "brokers",
    "Cluster id, brokers and their maintenance",
    "metadata.cluster_id metadata.members metadata.retired metadata.draining metadata.filling "
    "metadata.joined metadata.departures "
    "metadata.departed metadata.maintenance metadata.addresses metadata.brokers metadata.starts "
    "metadata.store_claim metadata.format metadata.version metadata.is_whole topic.recoveries",
    backup=_OWN_BROKERS,
    restore=_OWN_BROKERS,
    mirrors=_OWN_BROKERS,
)

KINDS: Final = tuple(one for one in tuple(globals().values()) if isinstance(one, Kind))
"""All kinds, in the order of this module."""


class Copy(NamedTuple):
    """One way in which the product copies records."""

    title: str
    link: str
    """The `LinkKind` that the cluster records, or empty if the copy keeps the topic's id."""
    recorded: str
    """When the link is recorded, or how an erasure finds the copy without one."""
    writers: tuple[str, ...] = ()
    """The modules or packages that write the copy to a topic or to the object store."""


COPIES: Final = (
    Copy(
        "Dead letters of a share group",
        "dead-letters",
        "Before the first letter that has a copy of its record",
        ("runtime.coordinators.dead_letters", "core.groups.share.dead_letters"),
    ),
    Copy(
        "Dead letters of the HTTP Proxy",
        "dead-letters",
        "Before the first letter, also in a topic that the request names",
        ("features.proxy",),
    ),
    Copy("Dead letters of a processor", "dead-letters", "When the processor starts"),
    Copy("Outputs of a processor", "output", "When the processor starts", ("features.processors",)),
    Copy(
        "Outputs of a processor under other keys",
        "other-keys",
        "Before the first result whose key differs from that of its input",
    ),
    Copy("A topic that is restored under another name", "restore", "When the restore begins"),
    Copy("A topic that is undeleted under another name", "undelete", "With the undelete"),
    Copy(
        "Mirrors",
        "mirror",
        "In a Quorate source, within seconds. A mirror also names its own source",
        ("features.mirroring",),
    ),
    Copy(
        "Copies from before feature level 17",
        "unrecorded",
        "Never. The check names the topics of that time, also after a restore or on a standby",
    ),
    Copy(
        "A topic that is restored from another cluster's backup",
        "foreign",
        "When the restore begins. The check then also asks for that cluster's Iceberg tables",
    ),
    Copy("Backups", "", "The check reads each backup in the store", ("features.backups",)),
    Copy("Tiered storage", "", "The check lists the store", ("features.tiering",)),
    Copy(
        "Iceberg tables",
        "",
        "A writer of tables decodes each file in their store for the check",
        ("features.tables.iceberg", "features.tables.upkeep"),
    ),
)
ORIGINALS: Final = (
    "cli.commands.erase",
    "cli.commands.produce",
    "cli.commands.transactions",
    "cli.kafka_image.tools.console_producer",
    "cli.topic_rules",
    "features.dashboard.actions.produce",
    "features.registry",
    "features.tables.catalog",
    "interfaces.client.abort_plan",
    "interfaces.client.producer",
    "interfaces.client.transaction",
    "interfaces.client.trial",
    "runtime.context",
    "shared.object_store",
)
"""The modules and packages that write only what a user or a client has given them, to the topic
that it has named, or that write the brokers' own state."""


def list_kinds(way: Way, *fates: Fate) -> Iterator[Kind]:
    return (kind for kind in KINDS if kind.ways[way].fate in fates)


def list_stored(place: str, way: Way, *fates: Fate) -> set[str]:
    """Return the names in one place, such as `log.`, whose kinds have one of these fates."""
    stored = (name for kind in list_kinds(way, *fates) for name in kind.stored)
    return {name.removeprefix(place) for name in stored if name.startswith(place)}
