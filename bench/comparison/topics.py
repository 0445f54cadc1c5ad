"""Creates and deletes the topics of the loads, with the same client for every system."""

from __future__ import annotations

import functools
from collections.abc import Mapping, Sequence
from typing import Any

import confluent_kafka
from confluent_kafka.admin import AdminClient, ConfigResource, OffsetSpec, ResourceType  # type: ignore[attr-defined]
from confluent_kafka.cimpl import NewTopic, TopicPartition

from quorate_testkit.broker.processes import eventually

PATIENCE_S = 120
PARTITIONS_PER_REQUEST = 250


class Topics:
    """Manages the topics of one system."""

    def __init__(self, bootstrap: str, brokers: int) -> None:
        self._admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
        self._bootstrap, self._replicas = bootstrap, brokers

    def create(self, name: str, partitions: int) -> None:
        self.create_all([name], partitions)

    def create_all(
        self, names: Sequence[str], partitions: int, more: Mapping[str, str] | None = None
    ) -> None:
        """Creates topics, and waits until all replicas are in sync and all leaders respond."""
        settings = {"min.insync.replicas": str(self._replicas // 2 + 1), **(more or {})}
        eventually(lambda: self._has_brokers(), "all brokers", PATIENCE_S)
        topics = [NewTopic(name, partitions, self._replicas, config=settings) for name in names]
        step = max(1, PARTITIONS_PER_REQUEST // partitions)
        for first in range(0, len(topics), step):
            for created in self._admin.create_topics(topics[first : first + step]).values():
                created.result(PATIENCE_S)
        for name in names:
            self.wait_in_sync(name, partitions)
            # If a Kafka leader is not ready, it may reject a producer's first batch and accept the
            # second. It then rejects every retry of the first batch.
            has_leaders = functools.partial(self.count_records, name, partitions)
            eventually(has_leaders, f"leaders of {name} at {self._bootstrap}", PATIENCE_S)

    def delete(self, name: str) -> None:
        self._admin.delete_topics([name])[name].result(PATIENCE_S)

    def configure(self, name: str, settings: Mapping[str, str]) -> None:
        """Replaces all settings of a topic."""
        resource = ConfigResource(ResourceType.TOPIC, name, dict(settings))
        self._admin.alter_configs([resource])[resource].result(PATIENCE_S)

    def leader(self, name: str) -> int:
        """Returns the leader of partition 0."""
        leader: int = self._partitions(name)[0].leader
        return leader

    def all_partitions(self, names: Sequence[str]) -> list[Any]:
        """Returns the metadata of these topics' partitions, or nothing if any topic is missing."""
        try:
            topics = self._admin.list_topics(timeout=5).topics
        except confluent_kafka.KafkaException:
            return []
        if not all(name in topics and topics[name].partitions for name in names):
            return []
        return [one for name in names for one in topics[name].partitions.values()]

    def elect_preferred_leaders(self) -> bool:
        """Returns whether any partition needed an election."""
        electing = self._admin.elect_leaders(confluent_kafka.ElectionType.PREFERRED)
        return bool(electing.exception(PATIENCE_S) or electing.result())

    def wait_in_sync(self, name: str, partitions: int) -> None:
        def is_in_sync() -> bool:
            found = self._partitions(name)
            return len(found) == partitions and all(
                one.leader > 0 and len(one.isrs) == self._replicas for one in found
            )

        eventually(is_in_sync, f"every replica of {name} in sync", PATIENCE_S)

    def count_records(self, name: str, partitions: int) -> int | None:
        """Returns the sum of the end offsets, or None if a leader does not respond."""
        self._partitions(name)  # the client would otherwise keep asking a former leader
        latest = OffsetSpec.latest()  # type: ignore[no-untyped-call]
        wanted = {TopicPartition(name, one): latest for one in range(partitions)}
        results = self._admin.list_offsets(wanted, request_timeout=5).values()
        if any(result.exception() for result in results):
            return None
        return sum(int(result.result().offset) for result in results)

    def _has_brokers(self) -> bool:
        try:
            return len(self._admin.list_topics(timeout=5).brokers) == self._replicas
        except confluent_kafka.KafkaException:
            return False

    def _partitions(self, name: str) -> Sequence[Any]:
        try:
            found = self._admin.list_topics(name, timeout=5).topics[name].partitions
        except confluent_kafka.KafkaException:
            return []
        return [found[number] for number in sorted(found)]
