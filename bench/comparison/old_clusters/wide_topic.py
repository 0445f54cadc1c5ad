"""The longest pass of Quorate's event loop, for requests about one topic of many partitions."""

from __future__ import annotations

import functools
import itertools
import re
from collections.abc import Callable, Iterable

from comparison.costs.case import CostCase, Rows, Run
from comparison.old_clusters import clusters
from comparison.old_clusters.clusters import PATIENCE_S, Cluster
from comparison.topics import Topics
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.messages import (
    create_topics,
    fetch,
    find_coordinator,
    list_offsets,
    metadata,
    offset_commit,
    offset_fetch,
)
from quorate_testkit.broker.clients.kafka_client import produce_request
from quorate_testkit.waiting import eventually

TOPIC, GROUP = "wide", "wide"
PARTITIONS, VALIDATED_TOPICS = 10_000, 5_000
OTHER_REPLICAS = 100
"""More than the broker has without the topic."""
PROBES = (
    "/v1/broker/pre_restart_probe",
    "/v1/broker/post_restart_probe",
    "/v1/partitions?at_risk=true",
    "/v1/cluster/health_overview",
    "/metrics",
)


def measure(run: Run) -> Rows:
    for _ in range(run.rounds):
        with clusters.created(run, False, 1) as cluster:
            cluster.start()
            for label, work in _WideTopic(run, cluster).list_work().items():
                cluster.passes.take()
                work()
                yield label, cluster.passes.take()


class _WideTopic:
    def __init__(self, run: Run, cluster: Cluster) -> None:
        self._run, self._cluster = run, cluster
        self._indexes = range(run.size(PARTITIONS))
        self._ask = functools.partial(clusters.ask, cluster.port)
        self._ask(find_coordinator.FindCoordinatorRequest(key=GROUP), 2)

    def list_work(self) -> dict[str, Callable[[], object]]:
        count = len(self._indexes)
        return {
            f"validating {self._run.size(VALIDATED_TOPICS):,} topics": self._validate,
            f"creating a topic of {count:,} partitions": self._create,
            "Metadata": lambda: self._ask(metadata.MetadataRequest(topics=None), 9),
            "OffsetCommit": self._commit,
            "OffsetFetch": self._fetch_offsets,
            "two Fetch requests that wait": lambda: self._fetch(self._indexes),
            f"the same, naming one partition {count:,} times": self._fetch_repeated,
            "the probes and metrics of the Admin API": lambda: [*map(self._cluster.get, PROBES)],
            "deleting the topic": self._delete,
        }

    def _validate(self) -> None:
        numbers = range(self._run.size(VALIDATED_TOPICS))
        topics = [_new_topic(f"topic-{number}", 1) for number in numbers]
        request = create_topics.CreateTopicsRequest(topics=topics, validate_only=True)
        assert not any(one.error_code for one in self._ask(request, 4).topics)

    def _create(self) -> None:
        topic = _new_topic(TOPIC, len(self._indexes))
        self._ask(create_topics.CreateTopicsRequest(topics=[topic]), 4)
        for indexes in (self._indexes[-1:], self._indexes):
            eventually(functools.partial(self._are_led, indexes), "leaders", PATIENCE_S, every_s=2)

    def _are_led(self, indexes: range) -> bool:
        partitions = [
            list_offsets.ListOffsetsPartition(partition_index=index, timestamp=-1)
            for index in indexes
        ]
        topics = [list_offsets.ListOffsetsTopic(name=TOPIC, partitions=partitions)]
        found = self._ask(list_offsets.ListOffsetsRequest(replica_id=-1, topics=topics), 5)
        return not any(one.error_code for one in found.topics[0].partitions)

    def _delete(self) -> None:
        def is_closed() -> bool:
            found = re.findall(rb"(?m)^quorate_local_replicas (\d+)", self._cluster.get("/metrics"))
            return int(found[0]) < OTHER_REPLICAS

        Topics(self._cluster.system.bootstrap, 1).delete(TOPIC)
        eventually(is_closed, "the end of the replicas", PATIENCE_S, every_s=2)

    def _commit(self) -> None:
        partitions = [
            offset_commit.OffsetCommitRequestPartition(partition_index=index, committed_offset=0)
            for index in self._indexes
        ]
        topics = [offset_commit.OffsetCommitRequestTopic(name=TOPIC, partitions=partitions)]
        request = offset_commit.OffsetCommitRequest(group_id=GROUP, topics=topics)

        def is_committed() -> bool:
            return not any(one.error_code for one in self._ask(request, 7).topics[0].partitions)

        eventually(is_committed, "the commit")

    def _fetch_offsets(self) -> None:
        found = self._ask(offset_fetch.OffsetFetchRequest(group_id=GROUP, topics=None), 7)
        assert len(found.topics[0].partitions) == len(self._indexes)

    def _fetch_repeated(self) -> None:
        data = batch.build([clusters.RECORD], timestamp_ms=0)
        clusters.write(self._cluster.port, [[produce_request(TOPIC, data)]])
        self._fetch(itertools.repeat(0, len(self._indexes)))

    def _fetch(self, indexes: Iterable[int]) -> None:
        """Opens a fetch session, and continues it."""
        partitions = [
            fetch.FetchPartition(partition=index, fetch_offset=0, partition_max_bytes=1 << 20)
            for index in indexes
        ]
        make = functools.partial(fetch.FetchRequest, max_wait_ms=500, min_bytes=1)
        topics = [fetch.FetchTopic(topic=TOPIC, partitions=partitions)]
        first = self._ask(make(topics=topics, session_epoch=0), 12)
        assert not any(one.error_code for one in first.responses[0].partitions)
        assert not self._ask(make(session_id=first.session_id, session_epoch=1), 12).error_code


def _new_topic(name: str, partitions: int) -> create_topics.CreatableTopic:
    return create_topics.CreatableTopic(name=name, num_partitions=partitions, replication_factor=1)


CASE = CostCase(
    "A topic of many partitions",
    """One broker of Quorate has all partitions of the largest topic that one request can create.
    Each request covers the whole topic. The passes include the broker's background tasks.""",
    measure,
)
