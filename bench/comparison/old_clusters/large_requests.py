"""The longest pass of Quorate's event loop, for requests and tasks that cover very many objects."""

from __future__ import annotations

import time
import uuid
from collections.abc import Callable
from typing import Any

from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
)

from comparison.costs.case import CostCase, Rows, Run
from comparison.old_clusters import clusters
from comparison.old_clusters.clusters import PATIENCE_S, Cluster
from comparison.topics import Topics
from quorate_broker.core.wire.messages import consumer_group_heartbeat as heartbeat
from quorate_broker.core.wire.messages import (
    describe_configs,
    find_coordinator,
    list_offsets,
    offset_commit,
)
from quorate_testkit.waiting import eventually

TOPICS, PARTITIONS = 1_500, 7
ACLS, DELETED_ACLS = 10_000, 100
GROUPS, OFFSETS = 5_000, 100
MEMBERS = 500
IDLE_S = 60
_TOPIC_RESOURCE = 2
_AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
_SETTINGS = (f"authorizer.class.name={_AUTHORIZER}", "super.users=User:ANONYMOUS")


def measure(run: Run) -> Rows:
    with clusters.created(run, False, 1, *_SETTINGS) as cluster:
        cluster.start()
        large = _LargeCluster(run, cluster)
        for _ in range(run.rounds):
            for label, work in large.list_work().items():
                with cluster.measured() as figures:
                    work()
                yield label, figures


class _LargeCluster:
    def __init__(self, run: Run, cluster: Cluster) -> None:
        self._run, self._cluster, self._port = run, cluster, cluster.port
        self._admin = AdminClient({"bootstrap.servers": cluster.system.bootstrap})
        self._topics = [f"topic-{number}" for number in range(run.size(TOPICS))]
        topics = Topics(cluster.system.bootstrap, 1)
        topics.create_all(self._topics, PARTITIONS)
        topics.create_all(["wide", "second"], OFFSETS)
        self._create_acls(run.size(ACLS))
        clusters.ask(self._port, find_coordinator.FindCoordinatorRequest(key="group"), 2)
        eventually(self._commit, "the coordinators", PATIENCE_S, every_s=1)

    def list_work(self) -> dict[str, Callable[[], object]]:
        size = self._run.size
        topics, groups = len(self._topics), size(GROUPS)
        return {
            f"DescribeConfigs for {topics:,} topics": self._describe_configs,
            f"ListOffsets for {topics * PARTITIONS:,} partitions": self._list_offsets,
            f"replacing {size(DELETED_ACLS)} of {size(ACLS):,} ACLs": self._replace_acls,
            f"a group of {size(MEMBERS)} members adds a topic": self._roll_out_topic,
            f"the dashboard with {groups:,} groups": self._show_dashboard,
            f"an idle time with {groups * OFFSETS:,} offsets": lambda: time.sleep(size(IDLE_S)),
        }

    def _commit(self) -> bool:
        partitions = [
            offset_commit.OffsetCommitRequestPartition(partition_index=index, committed_offset=0)
            for index in range(OFFSETS)
        ]
        topics = [offset_commit.OffsetCommitRequestTopic(name="wide", partitions=partitions)]
        requests = [
            offset_commit.OffsetCommitRequest(group_id=f"group-{number}", topics=topics)
            for number in range(self._run.size(GROUPS))
        ]
        responses = clusters.ask_all(self._port, requests, 7)
        return not any(one.topics[0].partitions[0].error_code for one in responses)

    def _describe_configs(self) -> None:
        resources = [
            describe_configs.DescribeConfigsResource(
                resource_type=_TOPIC_RESOURCE, resource_name=it
            )
            for it in self._topics
        ]
        request = describe_configs.DescribeConfigsRequest(resources=resources)
        assert all(one.configs for one in clusters.ask(self._port, request, 4).results)

    def _list_offsets(self) -> None:
        partitions = [
            list_offsets.ListOffsetsPartition(partition_index=index, timestamp=-1)
            for index in range(PARTITIONS)
        ]
        topics = [
            list_offsets.ListOffsetsTopic(name=it, partitions=partitions) for it in self._topics
        ]
        request = list_offsets.ListOffsetsRequest(replica_id=-1, topics=topics)
        found = clusters.ask(self._port, request, 5).topics
        assert {one.offset for topic in found for one in topic.partitions} == {0}

    def _create_acls(self, count: int) -> None:
        for first in range(0, count, DELETED_ACLS):
            numbers = range(first, min(count, first + DELETED_ACLS))
            bindings = [AclBinding(*_describe_acl(number)) for number in numbers]
            for created in self._admin.create_acls(bindings).values():
                created.result(PATIENCE_S)

    def _replace_acls(self) -> None:
        count = self._run.size(DELETED_ACLS)
        filters = [AclBindingFilter(*_describe_acl(number)) for number in range(count)]
        for deleted in self._admin.delete_acls(filters).values():
            assert len(deleted.result(PATIENCE_S)) == 1
        self._create_acls(count)

    def _roll_out_topic(self) -> None:
        """The members join with one topic, subscribe to a second one in turn, and leave."""
        group = str(uuid.uuid4())
        members = [_Member(group) for _ in range(self._run.size(MEMBERS))]
        for topics in (["wide"], ["wide"], ["wide", "second"], None):
            requests = [member.make_request(topics) for member in members]
            for member, response in zip(
                members, clusters.ask_all(self._port, requests, 1), strict=True
            ):
                member.accept(response)

    def _show_dashboard(self) -> None:
        for view in ("cluster", "groups", "topics"):
            self._cluster.get(f"/ui/api/views/{view}")


def _describe_acl(number: int) -> tuple[Any, ...]:
    resource = ResourceType.TOPIC, f"topic-{number}", ResourcePatternType.LITERAL
    return *resource, f"User:{number}", "*", AclOperation.READ, AclPermissionType.ALLOW


class _Member:
    """A member of a group with `group.protocol=consumer`. It accepts each assignment at once."""

    def __init__(self, group: str) -> None:
        self._group, self._id, self._epoch = group, str(uuid.uuid4()), 0
        self._owned: list[heartbeat.TopicPartitions] = []

    def make_request(self, topics: list[str] | None) -> heartbeat.ConsumerGroupHeartbeatRequest:
        """A heartbeat with this subscription. With None, the member leaves."""
        return heartbeat.ConsumerGroupHeartbeatRequest(
            group_id=self._group,
            member_id=self._id,
            member_epoch=self._epoch if topics else -1,
            rebalance_timeout_ms=300_000,
            subscribed_topic_names=topics,
            topic_partitions=self._owned,
        )

    def accept(self, response: heartbeat.ConsumerGroupHeartbeatResponse) -> None:
        if response.error_code:
            raise OSError(f"a heartbeat has failed: {response}")
        self._epoch = response.member_epoch
        if response.assignment is not None:
            self._owned = list(response.assignment.topic_partitions)


CASE = CostCase(
    "Large requests and tasks",
    """One broker of Quorate has all the topics, ACLs and groups of these rows. In the idle time,
    only its background tasks run, such as the measurement of consumer lag.""",
    measure,
)
