"""The metadata image: the cluster's state, built by replaying the metadata log.

Every broker holds an image of the committed log, and answers clients from it. The cluster leader
(Kafka's controller) holds a second image inside its `state_machine`, which also contains the
uncommitted records. An image changes only by `replay`, or as a whole by `restore` from a snapshot.
Read next: `partition_assignment`, for replicas and reassignments, then `state_machine`.
"""

from __future__ import annotations

import dataclasses
import itertools
import uuid
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

import msgspec

from quorate_broker.core.metadata import erasures, mirrors, records, snapshot
from quorate_broker.core.metadata.erasures import Erasure, Link, LinkKind
from quorate_broker.core.metadata.membership.registration import (
    BrokerRegistration as BrokerRegistration,
)
from quorate_broker.core.metadata.membership.registration import (
    to_record,
    to_registration,
)
from quorate_broker.core.metadata.mirrors import (
    NO_RAISES,
    Mirror,
    RetentionIncreases,
    State,
    TopicMirror,
)
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.metadata.replicas import partition_assignment
from quorate_broker.core.metadata.replicas.partition_assignment import (
    PartitionInfo as PartitionInfo,
)
from quorate_broker.core.metadata.security import acls, quota_records, sessions
from quorate_broker.core.metadata.security.credentials import Credentials
from quorate_broker.core.metadata.topics.topic_names import SCHEMAS_TOPIC
from quorate_broker.core.quotas.quotas import Quotas
from quorate_broker.core.security.acl_index import AclIndex
from quorate_broker.core.wire import batch
from quorate_broker.shared import pacing
from quorate_broker.shared.bounded_map import BoundedMap
from quorate_broker.shared.config import Settings, TopicConfig, topic_settings
from quorate_broker.shared.config.definitions import defaults

AUTOMATIC_FACTOR = 3
"""The replication factor that -1 stands for, if the cluster has so many brokers."""
MAX_PURGED_TOPICS = 1_000
MAX_STARTS = 32
"""The metadata keeps this many starts of each broker, to recognize copies of its disk."""
_RESOLVED: BoundedMap[object, tuple[Settings, TopicConfig]] = BoundedMap(100)
"""Topics with equal settings share their parsed form. An entry keeps the `id` of its key in use."""


@dataclass(frozen=True, slots=True)
class Topic:
    """A topic as clients see it."""

    name: str
    id: uuid.UUID
    partitions: tuple[PartitionInfo, ...]
    config: Mapping[str, str]
    """The settings that the topic overrides, as text. Use `effective_config` to read a value."""
    internal: bool
    request: str = ""
    """The id of the request that created the topic or last added partitions to it."""
    source: records.TopicSource | None = None
    restored_ms: int = 0
    """When the topic was restored from a backup, alone or with its cluster. Otherwise 0."""
    mirror: TopicMirror | None = None
    pending_factor: int = 0
    """A requested replication factor for which some partitions have not begun to move, or 0."""
    raises: RetentionIncreases = NO_RAISES
    former_name: str = ""
    """The name that the topic had before it was last restored under another one."""
    recoveries: Mapping[int, records.Recovery] = dataclasses.field(default_factory=dict)
    """The last recovery of each partition that has had one, by index."""
    has_automatic_factor: bool = False
    """Whether nobody has chosen the replication factor, which then follows the cluster's size."""
    created_ms: int = 0
    """The wall-clock time of the creation, or 0 if it is not recorded."""
    erasures: Mapping[int, Erasure] = dataclasses.field(default_factory=dict)
    """The last erasure of each partition that has had one, by index."""
    sequence_resets: int = 0
    """Grows whenever the deleted topic loses its name, by which producers count their batches."""
    _resolved: tuple[Settings, TopicConfig] | None = dataclasses.field(
        default=None, init=False, repr=False, compare=False
    )
    _groups: tuple[str, ...] = dataclasses.field(default=(), init=False, repr=False, compare=False)
    _replica_sets: frozenset[frozenset[int]] = dataclasses.field(
        default=frozenset(), init=False, repr=False, compare=False
    )

    @property
    def groups(self) -> tuple[str, ...]:
        """The names of the partitions' Raft groups. They are cached as long as the topic exists."""
        if not self._groups:
            object.__setattr__(self, "_groups", group_names(self.id, len(self.partitions)))
        return self._groups

    @property
    def replica_sets(self) -> frozenset[frozenset[int]]:
        """The distinct sets of the partitions' voters, by node id. They are cached."""
        if not self._replica_sets:
            distinct = {info.voters for info in self.partitions}
            found = frozenset(frozenset(one.node_id for one in some) for some in distinct)
            object.__setattr__(self, "_replica_sets", found)
        return self._replica_sets

    @property
    def is_writable(self) -> bool:
        """Whether clients may write. A mirrored topic is read-only until it is promoted."""
        return self.mirror is None or self.mirror.state is State.PROMOTED

    @property
    def is_pinned(self) -> bool:
        """Whether only users and decommissions may move the topic's replicas."""
        has_setting = "balancer.pinned" in self.config
        return has_setting and TopicConfig.resolve(Settings(), self.config).balancer_pinned

    @property
    def hides_source(self) -> bool:
        """Whether the topic is in a drill, and nothing may delete its records or its files."""
        return self.mirror is not None and self.mirror.hides_source

    def effective_config(self, settings: Settings) -> TopicConfig:
        """Return the topic's parsed settings. `settings` supplies the cluster-wide defaults.

        The result is cached. The cache cannot become stale, because the topic and `settings` are
        immutable and are replaced when they change.
        """
        resolved = self._resolved
        if resolved is None or resolved[0] is not settings:
            own = {**self.config, **mirrors.KEEP_ALL} if self.hides_source else self.config
            key = id(settings), frozenset(own.items())
            if (resolved := _RESOLVED.get(key)) is None:
                resolved = _RESOLVED[key] = settings, TopicConfig.resolve(settings, own)
            object.__setattr__(self, "_resolved", resolved)
        return resolved[1]

    def min_in_sync(self, index: int, settings: Settings) -> int:
        """Return how many in-sync replicas of a partition a write with acks=all requires.

        Replicas that a reassignment is adding or removing are not required, so that a change of the
        replication factor does not stop producers.
        """
        required = self.effective_config(settings).min_insync_replicas
        info = self.partitions[index]
        return min(required, len(info.voters), len(info.wanted))


def group_names(topic_id: uuid.UUID, count: int) -> tuple[str, ...]:
    """Return the group names of the first `count` partitions of a topic."""
    spelled = str(topic_id)
    return tuple(f"{spelled}-{index}" for index in range(count))


@dataclass(frozen=True, slots=True)
class DeletedTopic:
    """A topic whose files are kept, so that it can be restored."""

    topic: Topic
    deleted_ms: int
    """The wall-clock time of the deletion."""

    @property
    def lifetime_ms(self) -> int:
        """How long the topic has existed. Without a time of creation, it counts as very old."""
        return self.deleted_ms - self.topic.created_ms


class Image:
    """The complete metadata of a cluster. `version` increases with every applied record."""

    __slots__ = (
        "_quotas",
        "acls",
        "addresses",
        "brokers",
        "client_metrics",
        "cluster_id",
        "credentials",
        "defaults",
        "deleted_topics",
        "departed",
        "departures",
        "draining",
        "ended_sessions",
        "feature_level",
        "features",
        "filling",
        "group_configs",
        "has_mirrored",
        "joined",
        "knows",
        "links",
        "maintenance",
        "members",
        "mirrors",
        "next_producer_id",
        "purged_topics",
        "retired",
        "sessions",
        "setting_sources",
        "settings",
        "settings_version",
        "starts",
        "store_claim",
        "topics",
        "topics_by_id",
        "topics_version",
        "user_managers",
        "users_version",
        "version",
    )

    def __init__(self, knows: int = records.FEATURE_LEVEL) -> None:
        self.knows = knows
        """The highest feature level whose records this broker understands."""
        self.cluster_id = ""
        self.feature_level = 0
        self.features: Mapping[str, int] = {}
        """Levels of Kafka's features that users have set, see `features.finalized`."""
        self.group_configs: dict[str, Mapping[str, str]] = {}
        """The settings of individual groups, by group id."""
        self.client_metrics: Mapping[str, Mapping[str, str]] = {}
        """The subscriptions to client metrics. Each change produces a new object."""
        self.defaults = defaults.LATEST
        """The version of the default settings. It is fixed when the cluster is formed."""
        self.members: tuple[Member, ...] = ()
        """All admitted brokers in order of id, including those that have not registered yet."""
        self.retired: dict[str, int] = {}
        """The permanently retired incarnations (disk ids), each with its former node id."""
        self.draining: frozenset[int] = frozenset()
        self.filling: frozenset[int] = frozenset()
        """Node ids of the brokers to which replicas are being moved to even out the load."""
        self.departed: frozenset[int] = frozenset()
        """Node ids of decommissioned brokers. No broker may join with one of these ids until the id
        is recommissioned."""
        self.joined: tuple[int, ...] = ()
        """Node ids of the members that came after the cluster had formed, the newest last."""
        self.departures: Mapping[int, int] = {}
        """The brokers whose removal is announced, each with its time to linger in milliseconds."""
        self.maintenance: frozenset[int] = frozenset()
        """Node ids of brokers in maintenance mode, which lead partitions only if no other broker
        can."""
        self.addresses: dict[int, tuple[str, int]] = {}
        """The known inter-broker addresses, by node id."""
        self.brokers: dict[int, BrokerRegistration] = {}
        self.starts: Mapping[Member, tuple[records.Start, ...]] = {}
        """The latest recorded starts of each member. Each change produces a new mapping."""
        self.topics: dict[str, Topic] = {}
        self.topics_by_id: dict[uuid.UUID, Topic] = {}
        self.deleted_topics: dict[uuid.UUID, DeletedTopic] = {}
        """The deleted topics that can be restored, in the order of their deletion. Each change
        produces a new mapping."""
        self.purged_topics: tuple[str, ...] = ()
        """The ids of the tiered topics that were purged last. Their objects may be deleted."""
        self.links: erasures.Links = {}
        """Where the records of each topic have been copied to."""
        self.store_claim = records.StoreClaim()
        self.mirrors: Mapping[str, Mirror] = {}
        """The mirrors by name. Each change produces a new mapping."""
        self.has_mirrored = False
        """Whether this image has held a mirrored or promoted topic."""
        self.topics_version = 0
        """A counter of changes to topics, excluding reassignments that keep the replication factor.
        Its value differs between brokers."""
        self.next_producer_id = 0
        self.settings: dict[int, Mapping[str, str]] = {}
        """The settings of the cluster (key 0) and of individual brokers, by Kafka's names."""
        self.settings_version = 0
        """A counter of changes to `settings`. While it is 0, each broker uses its own configuration
        file."""
        self.setting_sources: records.SettingSources | None = None
        """None until a broker has reported its file, which the operator's brokers never do."""
        self.acls = AclIndex()
        self._quotas = quota_records.QuotaTable()
        """The client quotas. Each change produces a new mapping."""
        self.credentials = Credentials()
        self.user_managers: dict[str, str] = {}
        self.sessions: Mapping[bytes, records.Session] = {}
        """The dashboard's sessions by their digests, oldest first."""
        self.ended_sessions: tuple[bytes, ...] = ()
        """The digests of the sessions that have ended last. Snapshots omit them."""
        self.users_version = 0
        """A counter of changes to credentials, ACLs and quotas. Its value differs between
        brokers."""
        self.version = 0

    @property
    def is_unsupported(self) -> bool:
        """Whether the cluster's feature level is higher than this broker supports."""
        return self.feature_level > self.knows

    @property
    def client_quotas(self) -> Quotas:
        return self._quotas.read()

    @property
    def partition_count(self) -> int:
        """The number of partitions of all topics."""
        return sum(len(topic.partitions) for topic in self.topics.values())

    def list_partitions(self) -> Iterator[tuple[Topic, PartitionInfo]]:
        """The partitions of all topics as they are now, so the caller may pause between them."""
        return ((topic, info) for topic in tuple(self.topics.values()) for info in topic.partitions)

    def member(self, node_id: int) -> Member | None:
        """The member that currently has this node id, if any."""
        return next((one for one in self.members if one.node_id == node_id), None)

    def replay(self, _: batch.BatchHeader, record: batch.Record, offset: int) -> None:
        """Apply one record of the metadata log, unless the feature level is unsupported."""
        if not self.is_unsupported:
            self.apply(records.from_batch_record(record))

    def ended(self, producer_id: int, committed: bool) -> None:
        """Does nothing, because metadata records are never transactional."""

    def apply(self, record: records.MetadataRecord) -> None:
        """Apply one decoded record."""
        self.version += 1
        if isinstance(record, records.UserRecord):
            self.users_version += 1
        self._apply_by_kind(record)

    def _apply_by_kind(self, record: records.MetadataRecord) -> None:
        match record:
            case records.ClusterFormed():
                self.cluster_id = record.cluster_id
                self.members = tuple(sorted(record.voters))
                self.feature_level = record.feature_level
                self.defaults = record.defaults
            case records.FeatureLevelRaised():
                self._raise_level(record.feature_level)
            case records.StoreClaim():
                self.store_claim = record
            case records.ProducerIdsAllocated():
                self.next_producer_id = record.next_id
            case (
                records.SettingsChanged()
                | records.SettingSources()
                | records.GroupConfigChanged()
                | records.ClientMetricsChanged()
                | records.FeaturesFinalized()
                | records.MirrorChanged()
            ):
                self._apply_settings(record)
            case (
                records.CredentialSet()
                | records.CredentialDeleted()
                | records.UserManaged()
                | records.SessionsChanged()
            ):
                self._apply_to_user(record)
            case (
                records.TopicCreated()
                | records.TopicDeleted()
                | records.TopicRestored()
                | records.TopicPurged()
                | records.PartitionsAdded()
                | records.PartitionsReassigned()
                | records.PartitionSettled()
                | records.FactorRequested()
                | records.RecoveriesBegun()
                | records.ErasuresRequested()
                | records.LinksAdded()
                | records.TopicConfigChanged()
                | records.TopicMirrorChanged()
            ):
                self._apply_to_topic(record)
            case records.AclsCreated() | records.AclsDeleted() | records.UserGroupsSet():
                acls.apply(self.acls, record, self.feature_level)
            case records.ClientQuotasChanged():
                self._quotas.apply(record)
            case _:
                self._apply_to_member(record)

    def _raise_level(self, level: int) -> None:
        """Below level 17, it is not recorded who chose a factor. The topics of a single broker are
        taken for automatic ones, because they can never shrink below the factor that they have."""
        is_first = self.feature_level < records.AUTOMATIC_FACTORS <= level
        self.feature_level = level
        has_default = self.settings.get(0, {}).get("default.replication.factor", "-1") != "-1"
        if not is_first or has_default or len(self.members) != 1:
            return
        for topic in tuple(self.topics.values()):
            is_single = all(len(one.wanted) == 1 for one in topic.partitions)
            has_own_rule = topic.internal or topic.name == SCHEMAS_TOPIC
            if is_single and not (has_own_rule or topic.pending_factor):
                self._store_topic(dataclasses.replace(topic, has_automatic_factor=True))

    def _apply_to_user(
        self, record: records.CredentialRecord | records.UserManaged | records.SessionsChanged
    ) -> None:
        if isinstance(record, records.SessionsChanged):
            self.sessions = sessions.apply(self.sessions, record)
            self.ended_sessions = (*self.ended_sessions, *record.ended)[-sessions.MAX_SESSIONS :]
        elif not isinstance(record, records.UserManaged):
            self.credentials.apply(record)
        elif record.manager:
            self.user_managers[record.user] = record.manager
        else:
            self.user_managers.pop(record.user, None)

    def _apply_settings(
        self,
        record: records.SettingsChanged
        | records.SettingSources
        | records.GroupConfigChanged
        | records.ClientMetricsChanged
        | records.FeaturesFinalized
        | records.MirrorChanged,
    ) -> None:
        match record:
            case records.SettingsChanged():
                self.settings_version += 1
                before = self.settings.pop(record.node_id, {})
                if record.settings:
                    self.settings[record.node_id] = record.settings
                for topic in list(self.topics.values()) if record.node_id == 0 else ():
                    self._store_config(topic, topic.config, before)
            case records.SettingSources():
                self.setting_sources = record
            case records.GroupConfigChanged():
                self.group_configs.pop(record.group_id, None)
                if record.config:
                    self.group_configs[record.group_id] = record.config
            case records.ClientMetricsChanged():
                left = {n: own for n, own in self.client_metrics.items() if n != record.name}
                self.client_metrics = left | ({record.name: record.config} if record.config else {})
            case records.FeaturesFinalized():
                self.features = record.levels
            case records.MirrorChanged():
                others = {name: one for name, one in self.mirrors.items() if name != record.name}
                self.mirrors = others | ({record.name: record.mirror} if record.mirror else {})

    def _apply_to_topic(self, record: records.TopicRecord) -> None:
        if isinstance(record, records.LinksAdded):
            self._add_links(record.links)
            return
        if not isinstance(record, records.PartitionsReassigned | records.PartitionSettled):
            self.topics_version += 1
        if isinstance(record, records.TopicCreated):
            self._take_name(record.name)
            self._store_topic(_new_topic(record))
            if record.source and record.source.topic_name:
                self._add_links([Link(record.source.topic_name, record.name, LinkKind.RESTORE)])
        elif isinstance(record, records.TopicRestored | records.TopicPurged):
            self._apply_to_deleted(record)
        else:
            self._change_topic(self.topics_by_id[uuid.UUID(record.topic_id)], record)

    def _change_topic(self, topic: Topic, record: records.TopicRecord) -> None:
        match record:
            case records.TopicDeleted():
                self._delete_topic(topic, record.deleted_ms)
            case records.PartitionsAdded():
                added = partition_assignment.new_partitions(
                    record.partitions, len(topic.partitions)
                )
                grown = topic.partitions + added
                self._store_topic(
                    dataclasses.replace(topic, partitions=grown, request=record.request)
                )
            case records.PartitionsReassigned():
                if any(
                    len(move.target) != len(topic.partitions[move.index].wanted)
                    for move in record.moves
                ):
                    self.topics_version += 1
                self._update_partitions(
                    topic,
                    {m.index: partition_assignment.TargetChanged(m.target) for m in record.moves},
                )
            case records.PartitionSettled():
                if topic.partitions[record.index].is_resizing:
                    self.topics_version += 1
                self._update_partitions(
                    topic, {record.index: partition_assignment.Settled(record.voters)}
                )
            case _:
                self._change_attribute(topic, record)

    def _change_attribute(self, topic: Topic, record: records.TopicRecord) -> None:
        match record:
            case records.FactorRequested():
                chosen = dataclasses.replace(topic, has_automatic_factor=False)
                self._store_topic(dataclasses.replace(chosen, pending_factor=record.factor))
            case records.RecoveriesBegun():
                recoveries = {**topic.recoveries, **record.recoveries}
                self._store_topic(dataclasses.replace(topic, recoveries=recoveries))
            case records.ErasuresRequested():
                requested = {**topic.erasures, **record.erasures}
                self._store_topic(dataclasses.replace(topic, erasures=requested))
            case records.TopicConfigChanged():
                self._store_config(topic, record.config, self.settings.get(0, {}))
            case records.TopicMirrorChanged():
                self._store_topic(dataclasses.replace(topic, mirror=record.mirror))

    def _store_config(self, topic: Topic, own: Mapping[str, str], old: Mapping[str, str]) -> None:
        """Apply a change of the topic's `own` settings, or of the cluster's from the `old` ones."""
        raises = topic.raises
        if self.feature_level >= records.MIRRORED_DELETIONS:
            name = mirrors.TOMBSTONE_SETTING
            before = topic.config.get(name) or topic_settings.default(name, old)
            after = own.get(name) or topic_settings.default(name, self.settings.get(0, {}))
            raises = raises.after_change(before, after)
        if own is not topic.config or raises != topic.raises:
            self._store_topic(dataclasses.replace(topic, config=own, raises=raises))

    def _delete_topic(self, topic: Topic, deleted_ms: int) -> None:
        del self.topics[topic.name], self.topics_by_id[topic.id]
        if deleted_ms:
            self.deleted_topics = self.deleted_topics | {topic.id: DeletedTopic(topic, deleted_ms)}
        else:
            self._note_purged(topic)

    def _apply_to_deleted(self, record: records.TopicRestored | records.TopicPurged) -> None:
        kept = self.deleted_topics.copy()  # `dict()` is far slower once an entry was removed
        found = kept.pop(uuid.UUID(record.topic_id))
        self.deleted_topics = kept
        if isinstance(record, records.TopicRestored):
            topic = found.topic
            if record.name != topic.name:
                self._add_links(erasures.list_renamed(self.links, topic.name, record.name))
                topic = dataclasses.replace(topic, name=record.name, former_name=topic.name)
                topic = self._reset_sequences(topic)
            self._take_name(topic.name)
            self._store_topic(topic)
        else:
            self._note_purged(found.topic)

    def _take_name(self, name: str) -> None:
        """Producers will count on in the new topic of this name, and not in the deleted ones."""
        namesakes = {
            topic_id: DeletedTopic(self._reset_sequences(one.topic), one.deleted_ms)
            for topic_id, one in self.deleted_topics.items()
            if one.topic.name == name
        }
        if namesakes:
            self.deleted_topics = self.deleted_topics | namesakes

    def _reset_sequences(self, topic: Topic) -> Topic:
        if self.feature_level < records.SEQUENCE_RESETS:
            return topic
        return dataclasses.replace(topic, sequence_resets=topic.sequence_resets + 1)

    def _add_links(self, links: Iterable[Link]) -> None:
        if self.feature_level >= records.ERASURES:
            erasures.add(self.links, links, self.topics)

    def _note_purged(self, topic: Topic) -> None:
        namesakes = (one for one in self.deleted_topics.values() if one.topic.name == topic.name)
        if self.links and topic.name not in self.topics and not any(namesakes):
            erasures.drop_target(self.links, topic.name)
        if "remote.storage.enable" in topic.config:
            self.purged_topics = (*self.purged_topics, str(topic.id))[-MAX_PURGED_TOPICS:]

    def _apply_to_member(self, record: records.MemberRecord) -> None:
        node_id = record.node_id
        match record:
            case records.BrokerRegistered():
                self.brokers[node_id] = to_registration(record)
                self.addresses[node_id] = (record.rpc_host, record.rpc_port)
            case records.BrokerStarted():
                member = Member(node_id, record.incarnation)
                latest = (*self.starts.get(member, ()), record.start)[-MAX_STARTS:]
                self.starts = {**self.starts, member: latest}
            case records.BrokerAdmitted():
                self._admit(Member(node_id, record.incarnation))
                self._make_newest(node_id)
                self.addresses[node_id] = (record.rpc_host, record.rpc_port)
            case records.BrokerReplaced():
                self._retire(Member(node_id, record.old))
                self._admit(Member(node_id, record.new))
                self.addresses[node_id] = (record.rpc_host, record.rpc_port)
                self._replace(Member(node_id, record.old), Member(node_id, record.new))
            case records.BrokerRemoved():
                self._retire(Member(node_id, record.incarnation))
                self.settings.pop(node_id, None)
                self.draining -= {node_id}
                self.filling -= {node_id}
                self.maintenance -= {node_id}
                self.departed |= {node_id}
                self.joined = tuple(one for one in self.joined if one != node_id)
                self._plan_departure(node_id, None)
                self.addresses.pop(node_id, None)
            case records.BrokerDraining():
                self._drain(record)
            case records.DeparturePlanned():
                self._plan_departure(node_id, record.linger_ms)
            case records.BrokerFilling(filling=True):
                self.filling |= {node_id}
            case records.BrokerFilling():
                self.filling -= {node_id}

    def _drain(self, record: records.BrokerDraining) -> None:
        node = {record.node_id}
        if record.draining:
            self.draining |= node
            self.filling -= node
        else:
            if record.node_id in self.draining and not self._has_replicas(record.node_id):
                self._make_newest(record.node_id)
            self.draining -= node
            self.departed -= node
        if record.maintenance is not None:
            self.maintenance = (
                self.maintenance | node if record.maintenance else self.maintenance - node
            )

    def _has_replicas(self, node_id: int) -> bool:
        return any(node_id in some for some in self.list_replica_sets())

    def list_replica_sets(self) -> set[frozenset[int]]:
        """Return each set of brokers that has the voting replicas of some partition."""
        return {some for topic in self.topics.values() for some in topic.replica_sets}

    def _make_newest(self, node_id: int) -> None:
        self.joined = (*(one for one in self.joined if one != node_id), node_id)

    def _plan_departure(self, node_id: int, linger_ms: int | None) -> None:
        others = {one: ms for one, ms in self.departures.items() if one != node_id}
        self.departures = others if linger_ms is None else others | {node_id: linger_ms}

    def _admit(self, member: Member) -> None:
        self.members = tuple(sorted((*self.members, member)))
        self.departed -= {member.node_id}

    def _retire(self, member: Member) -> None:
        self.members = tuple(one for one in self.members if one != member)
        self.retired[member.incarnation] = member.node_id
        self.brokers.pop(member.node_id, None)
        self.starts = {one: latest for one, latest in self.starts.items() if one != member}

    def _replace(self, old: Member, new: Member) -> None:
        for topic in tuple(self.topics.values()):
            changes = {
                partition.index: partition_assignment.TargetChanged(target)
                for partition in topic.partitions
                if (target := partition.with_replacement(old, new)) is not None
            }
            if changes:
                self._update_partitions(topic, changes)

    def _update_partitions(
        self, topic: Topic, changes: Mapping[int, partition_assignment.Change]
    ) -> None:
        partitions = list(topic.partitions)
        for index, change in changes.items():
            partitions[index] = partitions[index].apply(change)
        factor = topic.pending_factor
        if factor and all(len(one.wanted) == factor for one in partitions):
            factor = 0
        self._store_topic(
            dataclasses.replace(topic, partitions=tuple(partitions), pending_factor=factor)
        )

    def _store_topic(self, topic: Topic) -> None:
        self.topics[topic.name] = topic
        self.topics_by_id[topic.id] = topic
        self.has_mirrored |= topic.mirror is not None

    # -- snapshots

    def encode(self) -> bytes:
        """Encode the whole image for `restore`. The encoding is deterministic."""
        return pacing.at_once(self.encode_in_steps())

    def encode_in_steps(self) -> pacing.Steps[bytes]:
        """Like `encode`, for the image as it is at the first step."""
        topics = [self.topics[name] for name in sorted(self.topics)]
        known_acls = list(self.acls)
        quotas = self.client_quotas
        credentials = self.credentials.to_records()
        small = snapshot.State(
            cluster_id=self.cluster_id,
            feature_level=self.feature_level,
            defaults=self.defaults,
            members=self.members,
            retired=dict(sorted(self.retired.items())),
            draining=tuple(sorted(self.draining)),
            filling=tuple(sorted(self.filling)),
            departed=tuple(sorted(self.departed)),
            joined=self.joined or msgspec.UNSET,
            departures=dict(sorted(self.departures.items())) or msgspec.UNSET,
            maintenance=tuple(sorted(self.maintenance)),
            addresses=dict(sorted(self.addresses.items())),
            brokers=tuple(to_record(self.brokers[i]) for i in sorted(self.brokers)),
            topics=(),
            next_producer_id=self.next_producer_id,
            version=self.version,
            settings={i: dict(sorted(self.settings[i].items())) for i in sorted(self.settings)},
            settings_version=self.settings_version,
            setting_sources=self.setting_sources or msgspec.UNSET,
            active_ranges=self.acls.list_active_ranges() or msgspec.UNSET,
            user_managers=dict(sorted(self.user_managers.items())),
            user_groups=dict(sorted(self.acls.groups_by_user.items())) or msgspec.UNSET,
            sessions=tuple(self.sessions.values()) or msgspec.UNSET,
            decoy_key=self.credentials.decoy_key,
            features=dict(sorted(self.features.items())),
            group_configs={
                group_id: dict(own) for group_id, own in sorted(self.group_configs.items())
            },
            client_metrics={name: dict(own) for name, own in sorted(self.client_metrics.items())},
            starts=tuple(sorted(self.starts.items())) or msgspec.UNSET,
            links=tuple(itertools.chain(*self.links.values())) or msgspec.UNSET,
            store_claim=self.store_claim,
            mirrors=tuple(self.mirrors[name] for name in sorted(self.mirrors)) or msgspec.UNSET,
            purged_topics=self.purged_topics,
            deleted_users=dict(self.credentials.deleted),
            deleted_topics=tuple(
                snapshot.StoredDeletedTopic(_to_stored(topic.topic), topic.deleted_ms)
                for topic in self.deleted_topics.values()
            ),
        )
        whole = msgspec.structs.replace(
            small,
            topics=tuple((yield from pacing.collect(map(_to_stored, topics)))),
            acls=tuple((yield from pacing.sort(known_acls, msgspec.structs.astuple))),
            client_quotas=tuple((yield from quota_records.to_records(quotas))),
            credentials=tuple((yield from pacing.collect(credentials))),
        )
        return snapshot.encode(whole)

    @staticmethod
    def decode(content: bytes) -> Image:
        """Decode a new image. Raises ValueError if `content` is not a valid snapshot."""
        image = Image()
        image.restore(content)
        return image

    def restore(self, content: bytes) -> None:
        """Replace this image's state with a snapshot. On ValueError, the image is unchanged."""
        pacing.at_once(self.restore_in_steps(content))

    def restore_in_steps(self, content: bytes) -> pacing.Steps[None]:
        """Like `restore`. The image changes only in the last step."""
        state = snapshot.decode(content)
        topics = yield from pacing.collect(map(_from_stored, state.topics))
        deleted = yield from pacing.collect(
            DeletedTopic(_from_stored(one.topic), one.deleted_ms) for one in state.deleted_topics
        )
        links: erasures.Links = {}
        for link in state.links or ():
            erasures.store(links, link)
            yield
        known_acls = yield from acls.restore(state)
        quotas = quota_records.QuotaTable()
        yield from map(quotas.apply, state.client_quotas)
        credentials = Credentials((), state.decoy_key, state.deleted_users)
        yield from map(credentials.apply, state.credentials)
        self.cluster_id = state.cluster_id
        self.feature_level = state.feature_level
        self.features = state.features
        self.group_configs = dict(state.group_configs)
        self.client_metrics = dict(state.client_metrics)
        self.defaults = state.defaults
        self.members = state.members
        self.retired = dict(state.retired)
        self.draining = frozenset(state.draining)
        self.filling = frozenset(state.filling)
        self.departed = frozenset(state.departed)
        self.joined = state.joined or ()
        self.departures = state.departures or {}
        self.maintenance = frozenset(state.maintenance)
        self.addresses = dict(state.addresses)
        self.starts = dict(state.starts or ())
        self.brokers = {one.node_id: to_registration(one) for one in state.brokers}
        self.topics = {topic.name: topic for topic in topics}
        self.topics_version += 1
        self.topics_by_id = {topic.id: topic for topic in topics}
        self.deleted_topics = {one.topic.id: one for one in deleted}
        self.links = links
        self.store_claim = state.store_claim
        self.purged_topics = state.purged_topics
        self.mirrors = {one.name: one for one in state.mirrors or ()}
        self.has_mirrored = any(topic.mirror for topic in topics)
        self.next_producer_id = state.next_producer_id
        self.settings = dict(state.settings)
        self.settings_version = state.settings_version
        self.setting_sources = state.setting_sources or None
        self.acls = known_acls
        self._quotas = quotas
        self.credentials = credentials
        self.user_managers = dict(state.user_managers)
        self.sessions = {one.digest: one for one in state.sessions or ()}
        self.users_version += 1
        self.version = state.version


def _new_topic(record: records.TopicCreated) -> Topic:
    partitions = partition_assignment.new_partitions(record.partitions, 0)
    topic_id = uuid.UUID(record.topic_id)
    return Topic(
        record.name,
        topic_id,
        partitions,
        record.config,
        record.internal,
        record.request,
        record.source,
        record.source.wall_ms if record.source else 0,
        record.mirror or None,
        has_automatic_factor=bool(record.has_automatic_factor),
        created_ms=record.created_ms or 0,
    )


def _to_stored(topic: Topic) -> snapshot.StoredTopic:
    return snapshot.StoredTopic(
        topic.name,
        str(topic.id),
        tuple(
            snapshot.StoredPartition(
                partition.voters,
                partition.target,
                partition.former,
                partition.moves,
                partition.is_first_move,
            )
            for partition in topic.partitions
        ),
        dict(topic.config),
        topic.internal,
        topic.request,
        topic.source,
        topic.restored_ms,
        topic.mirror or msgspec.UNSET,
        topic.pending_factor or msgspec.UNSET,
        topic.raises if topic.raises.count else msgspec.UNSET,
        topic.former_name or msgspec.UNSET,
        dict(sorted(topic.recoveries.items())) or msgspec.UNSET,
        topic.has_automatic_factor or msgspec.UNSET,
        topic.created_ms or msgspec.UNSET,
        dict(sorted(topic.erasures.items())) or msgspec.UNSET,
        topic.sequence_resets or msgspec.UNSET,
    )


def _from_stored(stored: snapshot.StoredTopic) -> Topic:
    partitions = tuple(
        PartitionInfo(
            index,
            partition.voters,
            partition.target,
            partition.moves,
            partition.former,
            partition.is_first_move,
        )
        for index, partition in enumerate(stored.partitions)
    )
    return Topic(
        stored.name,
        uuid.UUID(stored.topic_id),
        partitions,
        stored.config,
        stored.internal,
        stored.request,
        stored.source,
        stored.restored_ms,
        stored.mirror or None,
        stored.pending_factor or 0,
        stored.raises or NO_RAISES,
        stored.former_name or "",
        stored.recoveries or {},
        bool(stored.has_automatic_factor),
        stored.created_ms or 0,
        stored.erasures or {},
        stored.sequence_resets or 0,
    )
