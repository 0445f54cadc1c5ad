"""Operates a mirror on real processes, and reads both of its sides with librdkafka."""

from __future__ import annotations

import json
from typing import Any

import confluent_kafka

from quorate_testkit.broker import processes
from quorate_testkit.waiting import eventually

PATIENCE_S = 240.0
TRANSACTION_MS = 900_000
"""A transaction that a test keeps open must not time out on a busy machine."""
ISOLATION_LEVELS = ("read_uncommitted", "read_committed")


class Mirror:
    """A mirror on `cluster`. `source` has the addresses, and `access` the source's other fields."""

    def __init__(
        self, cluster: processes.Cluster, source: str, name: str = "kafka", **access: object
    ) -> None:
        self._cluster, self._path = cluster, f"/v1/mirrors/{name}"
        self._source = {"bootstrap_servers": source, **access}

    def create(self, **spec: object) -> Mirror:
        self.send("PUT", "", {"source": self._source, **spec})
        return self

    def act(self, verb: str, *topics: str, **options: bool) -> None:
        self.send("POST", f"/{verb}", {"topics": topics, **options})

    def topics(self) -> dict[str, Any]:
        """The status of each topic."""
        return {one["name"]: one for one in self.send("GET")["topics"]}

    def reach(self, state: str, *topics: str, reason: str = "") -> None:
        def check() -> bool:
            found = self.topics()
            for name in topics:
                one = found.get(name, {})
                assert (one.get("state"), one.get("reason")) == (state, reason), one
            return True

        eventually(check, f"{topics} {state}", PATIENCE_S, every_s=0.1, retried=(AssertionError,))

    def send(self, method: str, suffix: str = "", body: object = None) -> Any:
        """Repeats a request while the cluster is unavailable. Raises ValueError for a refusal."""

        def attempt() -> bytes:
            client = self._cluster._client(self._cluster.running[0])
            sent = None if body is None else json.dumps(body)
            status, answer = client.send(method, self._path + suffix, sent)
            if status >= 300:
                raise (ConnectionError if status in (503, 504) else ValueError)(answer.decode())
            return answer

        what = f"{method} {self._path}{suffix}"
        answer = eventually(attempt, what, PATIENCE_S, every_s=0.2, retried=(OSError,))
        return json.loads(answer or "null")


def read_all(bootstrap: str, topic: str, isolation: str) -> list[tuple[Any, ...]]:
    """Returns the partition, offset, value, key, timestamp and headers of each record, in order."""
    settings: dict[str, Any] = {"bootstrap.servers": bootstrap, "isolation.level": isolation}
    settings |= {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True}
    settings |= {"check.crcs": True, "fetch.wait.max.ms": 20, "log_level": 0}
    consumer, found = confluent_kafka.Consumer(settings), []
    try:
        left: set[Any] = set(consumer.list_topics(topic, PATIENCE_S).topics[topic].partitions)
        start = confluent_kafka.OFFSET_BEGINNING
        consumer.assign([confluent_kafka.TopicPartition(topic, one, start) for one in left])
        while left:
            one = consumer.poll(PATIENCE_S)
            assert one is not None, f"partitions {left} of {topic} have no end at {bootstrap}"
            if (error := one.error()) is None:
                place = one.partition(), one.offset()
                found.append((*place, one.value(), one.key(), one.timestamp(), one.headers()))
            else:
                assert error.code() == confluent_kafka.KafkaError._PARTITION_EOF, error
                left.discard(one.partition())
    finally:
        consumer.close()
    return sorted(found)


def wait_until_equal(source: str, target: str, *topics: str) -> None:
    """Waits until consumers read the same from both clusters, at both isolation levels."""

    def check() -> bool:
        for topic in topics:
            for level in ISOLATION_LEVELS:
                theirs, ours = read_all(source, topic, level), read_all(target, topic, level)
                assert theirs, f"{topic} has no records"
                assert ours == theirs, f"{topic}, {level}: {len(ours)} of {len(theirs)} records"
        return True

    eventually(check, "equal copies", PATIENCE_S, every_s=0.3, retried=(AssertionError,))
