"""Handles the commands that create topics, delete topics and add partitions.

As in Kafka, each topic of a command has its own result, so one invalid name does not fail the
others. Read next: `placement`, which places replicas, and `topic_configs`, for topic settings.
"""

from __future__ import annotations

import uuid
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

import msgspec

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.commands import NewTopic, TopicResult
from quorate_broker.core.metadata.image import AUTOMATIC_FACTOR, Image, PartitionInfo, Topic
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.metadata.replicas import placement
from quorate_broker.core.metadata.replicas.capacity import Room
from quorate_broker.core.metadata.topics import mirrored_topics, table_topics, tiered_topics
from quorate_broker.core.metadata.topics.topic_names import (
    SCHEMAS_TOPIC,
    TRANSACTIONS_TOPIC,
    Collisions,
)
from quorate_broker.shared.config import Settings
from quorate_broker.shared.errors import ErrorCode, KafkaError

MAX_PARTITIONS_PER_COMMAND = 10_000

Decision = tuple[list[records.MetadataRecord], commands.Reply]
"""The records to write, and the reply."""


@dataclass(frozen=True, slots=True)
class Defaults:
    """The defaults for new topics.

    A replication factor of -1 means one replica per broker, up to a maximum of 3.
    """

    partitions: int
    replication_factor: int
    settings: Settings = field(default_factory=Settings)
    """The cluster leader's settings, which have the defaults of topic settings."""


def always_up(node_id: int) -> bool:
    """Report every broker as up. This is the default liveness check."""
    return True


def automatic_factor(image: Image) -> int:
    """Returns the replication factor that `default.replication.factor=-1` stands for."""
    return min(AUTOMATIC_FACTOR, len(eligible_brokers(image)))


def eligible_brokers(image: Image) -> tuple[Member, ...]:
    """Return the brokers that may get new replicas: those that are neither draining nor lost."""
    return tuple(
        one for one in image.members if one.node_id not in image.draining and not one.is_given_up
    )


def moving_partitions(image: Image) -> Iterator[tuple[Topic, PartitionInfo]]:
    """Yields every partition that is being reassigned."""
    for topic in image.topics.values():
        for info in topic.partitions:
            if info.target is not None:
                yield topic, info


def resolve_brokers(image: Image, node_ids: Iterable[int]) -> tuple[Member, ...]:
    """The members with these node ids; raises KafkaError."""
    by_id = {member.node_id: member for member in eligible_brokers(image)}
    brokers: dict[int, Member] = {}
    for node_id in node_ids:
        if node_id in brokers:
            raise _bad_assignment(f"the broker {node_id} more than once")
        if node_id not in by_id:
            is_member = any(member.node_id == node_id for member in image.members)
            why = "it is draining or lost" if is_member else "no such broker is registered"
            raise _bad_assignment(f"broker {node_id}, but {why}")
        brokers[node_id] = by_id[node_id]
    if not brokers:
        raise _bad_assignment("an empty replica list")
    return tuple(brokers.values())


def _bad_assignment(mistake: str) -> KafkaError:
    message = f"The manual partition assignment includes {mistake}."
    return KafkaError(ErrorCode.INVALID_REPLICA_ASSIGNMENT, message)


class Topics:
    """Handles topic commands, based on the cluster metadata in `image`.

    `new_topic_id` generates a topic id, and `is_up` returns whether a broker is up. The records
    contain the resulting ids and replicas, so replaying them needs neither function.
    """

    def __init__(
        self,
        image: Image,
        defaults: Defaults,
        new_topic_id: Callable[[], uuid.UUID],
        is_up: Callable[[int], bool] = always_up,
    ) -> None:
        self._image = image
        self.defaults = defaults
        self._new_topic_id = new_topic_id
        self._is_up = is_up

    def create(self, command: commands.CreateTopics, room: Room, wall_ms: int) -> Decision:
        created_ms = wall_ms if self._image.feature_level >= records.CREATION_TIMES else 0
        written: list[records.MetadataRecord] = []
        results = []
        start = before = self._partition_count()
        names: set[str] = set()
        collisions = Collisions(self._image.topics)
        for new in command.topics:
            topic = self._image.topics.get(new.name)
            if topic is not None and _is_repeated(command, topic):
                results.append(_topic_result(topic))
                continue
            try:
                if new.name not in self._image.topics:
                    collisions.check(new.name)
                record = self._build_topic(new, command.request, start, names, room)
                check_total(start + len(record.partitions) - before)
                if not (new.internal or new.name == SCHEMAS_TOPIC):
                    room.take(record.partitions)
            except KafkaError as error:
                results.append(TopicResult(new.name, error.code, error.message))
                continue
            names.add(new.name)
            collisions.add(new.name)
            start += len(record.partitions)
            written.append(msgspec.structs.replace(record, created_ms=created_ms or msgspec.UNSET))
            results.append(_created_result(record))
        return ([] if command.validate_only else written), commands.TopicResults(tuple(results))

    def _build_topic(
        self, new: NewTopic, request: str, start: int, names: set[str], room: Room
    ) -> records.TopicCreated:
        if new.name in self._image.topics or new.name in names:
            raise KafkaError(ErrorCode.TOPIC_ALREADY_EXISTS, f"Topic '{new.name}' already exists.")
        if new.mirror:
            mirrored_topics.check_exists(self._image, new.mirror.name)
        tiered_topics.check(self.defaults.settings, {}, new.config, new.internal)
        table_topics.check_settings(new.name, new.internal, new.config)
        if new.assignments is not None:
            rows = self._resolve_assignment(new)
        elif new.replication_factor == -1 and (new.internal or new.name == SCHEMAS_TOPIC):
            # As in Kafka, these topics do not follow default.replication.factor.
            rows = self._place_replicas(new.partitions, automatic_factor(self._image), start, room)
        else:
            rows = self._place_replicas(new.partitions, new.replication_factor, start, room)
        topic_id = str(self._new_topic_id())
        return records.TopicCreated(
            topic_id,
            new.name,
            rows,
            dict(new.config),
            new.internal,
            request,
            new.source,
            new.mirror,
            self._has_automatic_factor(new) or msgspec.UNSET,
        )

    def _has_automatic_factor(self, new: NewTopic) -> bool:
        """Internal topics and the registry's topic have settings of their own for the factor."""
        if self._image.feature_level < records.AUTOMATIC_FACTORS:
            return False
        if new.internal or new.name == SCHEMAS_TOPIC:
            return False
        is_unchosen = new.replication_factor == self.defaults.replication_factor == -1
        return new.keeps_automatic_factor or (is_unchosen and new.assignments is None)

    def _place_replicas(
        self, partitions: int, replication_factor: int, start: int, room: Room
    ) -> tuple[tuple[Member, ...], ...]:
        members = eligible_brokers(self._image)
        partitions = self.defaults.partitions if partitions == -1 else partitions
        if partitions < 1:
            raise KafkaError(
                ErrorCode.INVALID_PARTITIONS,
                f"Number of partitions must be at least 1, not {partitions}.",
            )
        check_total(partitions)
        if replication_factor == -1:
            replication_factor = self.default_replication_factor()
        if not 1 <= replication_factor <= len(members):
            raise KafkaError(
                ErrorCode.INVALID_REPLICATION_FACTOR,
                f"Replication factor {replication_factor} is not between 1 and the number of "
                f"brokers, {len(members)}.",
            )
        up = tuple(one for one in members if self._is_up(one.node_id))
        if 2 * len(up) <= replication_factor:  # the brokers that were to take over may be lost
            up = tuple(sorted((*up, *self._list_departing())))
        # Use only brokers that are up, unless there are too few of them.
        if len(up) >= replication_factor:
            members = up
        racks = placement.map_racks(self._image.brokers.values())
        rows = placement.place(members, partitions, replication_factor, start, racks)
        left = room.count_left(members, partitions)
        if min(left.values()) >= partitions:
            return rows
        return placement.avoid_full(rows, members, left, racks)

    def _list_departing(self) -> list[Member]:
        """Returns the running brokers that are being drained for a planned departure."""
        image = self._image
        departing = image.draining.intersection(image.departures)
        found = (one for one in image.members if one.node_id in departing and not one.is_given_up)
        return [one for one in found if self._is_up(one.node_id)]

    def default_replication_factor(self) -> int:
        """Returns the configured factor, or else the number of eligible brokers, at most 3."""
        if self.defaults.replication_factor != -1:
            return self.defaults.replication_factor
        return automatic_factor(self._image)

    def _resolve_assignment(self, new: NewTopic) -> tuple[tuple[Member, ...], ...]:
        assert new.assignments is not None
        if new.partitions != -1 or new.replication_factor != -1:
            raise KafkaError(
                ErrorCode.INVALID_REQUEST,
                "Both an assignment and a number of partitions or replicas were given.",
            )
        indexes = sorted(new.assignments)
        if not indexes or indexes != list(range(len(indexes))):
            raise KafkaError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                "The assigned partitions should be a consecutive 0-based integer sequence.",
            )
        return tuple(resolve_brokers(self._image, new.assignments[i]) for i in indexes)

    def delete(self, command: commands.DeleteTopics) -> Decision:
        written: list[records.MetadataRecord] = []
        results = []
        gone: set[uuid.UUID] = set()
        for name, topic_id, topic in self._find_topics(command):
            if not self.defaults.settings.delete_topic_enable:
                message = "Topic deletion is disabled. To allow it, set delete.topic.enable=true."
                shown = topic.name if topic else name
                code = ErrorCode.TOPIC_DELETION_DISABLED
                results.append(TopicResult(shown, code, message, topic_id))
                continue
            if topic is None or topic.id in gone:
                code = (
                    ErrorCode.UNKNOWN_TOPIC_ID
                    if name is None
                    else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                )
                results.append(TopicResult(name, code, None, topic_id))
                continue
            try:
                _protect_from_deletion(topic)
                table_topics.check_deletion(topic)
                mirrored_topics.check_deletion(self._image, topic)
            except KafkaError as error:
                results.append(TopicResult(topic.name, error.code, error.message, topic_id))
                continue
            gone.add(topic.id)
            deleted_ms = 0 if topic.internal else command.deleted_ms
            if topic.hides_source:  # the end of the drill restores it
                deleted_ms = max(1, deleted_ms)
            written.append(records.TopicDeleted(str(topic.id), deleted_ms))
            results.append(TopicResult(topic.name, 0, None, str(topic.id)))
        deleted = [self._image.topics_by_id[one] for one in sorted(gone)]
        written += mirrored_topics.note_deletions(self._image, deleted)
        return written, commands.TopicResults(tuple(results))

    def _find_topics(
        self, command: commands.DeleteTopics
    ) -> Iterable[tuple[str | None, str | None, Topic | None]]:
        for name in command.names:
            yield name, None, self._image.topics.get(name)
        for topic_id in command.ids:
            yield None, topic_id, self._image.topics_by_id.get(uuid.UUID(topic_id))

    def grow(self, command: commands.CreatePartitions, room: Room) -> Decision:
        written: list[records.MetadataRecord] = []
        results = []
        start = before = self._partition_count()
        seen: set[str] = set()
        for more in command.topics:
            try:
                if more.name in seen:
                    raise KafkaError(ErrorCode.INVALID_REQUEST, "Duplicate topic in request.")
                topic = self._image.topics.get(more.name)
                if topic is not None and _is_repeated(command, topic):
                    results.append(TopicResult(more.name))
                    continue
                if topic is not None:
                    _protect_from_growth(topic)
                    mirrored_topics.check_growth(topic, command.is_by_mirror)
                record = self._build_partitions(more, command.request, start, room)
                check_total(start + len(record.partitions) - before)
                room.take(record.partitions)
            except KafkaError as error:
                results.append(TopicResult(more.name, error.code, error.message))
                continue
            seen.add(more.name)
            start += len(record.partitions)
            written.append(record)
            results.append(TopicResult(more.name))
        return ([] if command.validate_only else written), commands.TopicResults(tuple(results))

    def _build_partitions(
        self, more: commands.MorePartitions, request: str, start: int, room: Room
    ) -> records.PartitionsAdded:
        topic = self._image.topics.get(more.name)
        if topic is None:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        current = len(topic.partitions)
        factor = len(topic.partitions[0].wanted)
        added = more.count - current
        if added == 0:
            message = f"Topic already has {current} partition(s)."
            raise KafkaError(ErrorCode.INVALID_PARTITIONS, message)
        if added < 0:
            raise KafkaError(
                ErrorCode.INVALID_PARTITIONS,
                f"The topic {topic.name} currently has {current} partition(s); {more.count} would "
                "not be an increase.",
            )
        if more.assignments is None:
            rows = self._place_replicas(added, factor, start, room)
        elif len(more.assignments) != added:
            raise KafkaError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                f"Attempted to add {added} additional partition(s), but only "
                f"{len(more.assignments)} assignment(s) were specified.",
            )
        else:
            rows = tuple(resolve_brokers(self._image, ids) for ids in more.assignments)
        if other := next((row for row in rows if len(row) != factor), None):
            raise _bad_assignment(
                f"a partition with {len(other)} replica(s), but this is not consistent with "
                f"previous partitions, which have {factor} replica(s)"
            )
        return records.PartitionsAdded(str(topic.id), rows, request)

    def _partition_count(self) -> int:
        return sum(len(topic.partitions) for topic in self._image.topics.values())


def _is_repeated(command: commands.CreateTopics | commands.CreatePartitions, topic: Topic) -> bool:
    """Whether this is a retry of a command whose reply was lost in a leader change."""
    return command.request != "" and topic.request == command.request


def check_total(partitions: int) -> None:
    """Raises KafkaError if one request would create too many partitions."""
    if partitions > MAX_PARTITIONS_PER_COMMAND:
        raise KafkaError(
            ErrorCode.POLICY_VIOLATION,
            f"One request may create at most {MAX_PARTITIONS_PER_COMMAND} partitions, "
            f"not {partitions}.",
        )


def _topic_result(topic: Topic) -> TopicResult:
    partitions = topic.partitions
    replicas = len(partitions[0].wanted)
    return TopicResult(topic.name, 0, None, str(topic.id), len(partitions), replicas)


def _created_result(record: records.TopicCreated) -> TopicResult:
    return TopicResult(
        record.name,
        0,
        None,
        record.topic_id,
        len(record.partitions),
        len(record.partitions[0]),
    )


def _protect_from_growth(topic: Topic) -> None:
    """Raises KafkaError if the number of partitions decides where a coordinator is. Kafka accepts
    this change, which cannot be undone."""
    if topic.internal:
        raise KafkaError(
            ErrorCode.POLICY_VIOLATION,
            f"The topic {topic.name} must keep its {len(topic.partitions)} partition(s), because "
            "groups and transactional ids would move to partitions that lack their offsets and "
            "transactions. To spread the load, reassign the existing partitions.",
        )


def _protect_from_deletion(topic: Topic) -> None:
    """Raises KafkaError if transactions on other topics could not end without this topic. Kafka
    accepts this deletion, which cannot be undone."""
    if topic.name == TRANSACTIONS_TOPIC:
        raise KafkaError(
            ErrorCode.POLICY_VIOLATION,
            f"The topic {topic.name} cannot be deleted, because open transactions would block "
            "read_committed consumers forever. To end a transaction, run "
            "`quorate transactions abort`.",
        )
