"""Metadata and DescribeCluster: brokers, topics, leaders, and automatic topic creation."""

from __future__ import annotations

import uuid
from typing import Any

import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.core.security.principal import AllowAll, Operation, ResourceType
from quorate_broker.core.wire.messages import describe_cluster, metadata
from quorate_broker.interfaces.kafka.cluster import recent_brokers
from quorate_broker.interfaces.kafka.leadership import Leadership
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.fakes.stub_node import StubNode, asked


def described(node: StubNode, *names: str | None, version: int = 12, **fields: Any) -> Any:
    """The response about those topics; about all when there are none."""
    wanted = [metadata.MetadataRequestTopic(name=name) for name in names] or None
    return asked(node, metadata.MetadataRequest(topics=wanted, **fields), version)


class OnlyReads(AllowAll):
    """An authorizer that allows to read and describe topics whose name begins with t."""

    def allows(
        self, client: object, operation: Operation, resource: ResourceType, name: str
    ) -> bool:
        return operation in (Operation.READ, Operation.DESCRIBE) and name.startswith("t")


class TestBrokers:
    def test_live_brokers_have_the_address_of_the_clients_listener(self) -> None:
        node = StubNode(brokers=3)
        node.live_brokers = frozenset({1, 3})
        response = described(node)
        assert [(one.node_id, one.host, one.port) for one in response.brokers] == [
            (1, "broker-1.test", 9092),
            (3, "broker-3.test", 9092),
        ]
        assert response.cluster_id == "stub-cluster"

    @pytest.mark.parametrize(
        ("software", "listed"),
        [
            ("librdkafka 2.16.1", [1, 3, 2]),
            ("confluent-kafka-go 2.16.0", [1, 3, 2]),
            ("node-rdkafka 3.4.0", [1, 3, 2]),
            ("apache-kafka-java 4.3.0", [1, 3]),
            ("", [1, 3]),
        ],
    )
    def test_librdkafka_gets_brokers_that_went_down_lately(
        self, software: str, listed: list[int]
    ) -> None:
        """It would wait for ever for a coordinator that is missing in the response."""
        node = StubNode(brokers=3)
        node.topic("t", replicas=3)
        node.leaders[node.image.topics["t"].id, 0] = Leadership(2, 7, (2, 3))
        node.controller_id = 2
        node.metadata_cache.brokers.record([1, 2, 3], node.clock.now_ms)
        node.live_brokers = frozenset({1, 3})

        def ask_again() -> Any:
            return asked(node, metadata.MetadataRequest(), 12, software=software)

        node.clock.now_ms += recent_brokers.PERIOD_MS - 1
        response = ask_again()
        assert [one.node_id for one in response.brokers] == listed
        assert response.controller_id == 1
        assert response.topics[0].partitions[0].leader_id == -1
        node.clock.now_ms += 1
        assert [one.node_id for one in ask_again().brokers] == [1, 3]

    def test_a_broker_that_just_started_lists_those_that_it_has_not_seen(self) -> None:
        recent = recent_brokers.RecentBrokers(5_000)
        assert recent.includes(2, 5_000 + recent_brokers.PERIOD_MS - 1)
        assert not recent.includes(2, 5_000 + recent_brokers.PERIOD_MS)

    @pytest.mark.parametrize("live", [{5}, {4, 5}])
    def test_a_broker_without_majority_lists_all_brokers(self, live: set[int]) -> None:
        """Found on Kubernetes: a broker that had just left the cluster returned only itself to a
        client, which could not reach any other broker once that one had stopped."""
        node = StubNode(brokers=5)
        node.live_brokers = frozenset(live)
        assert [one.node_id for one in described(node).brokers] == [1, 2, 3, 4, 5]
        response = asked(node, describe_cluster.DescribeClusterRequest(), 1)
        assert [one.broker_id for one in response.brokers] == [1, 2, 3, 4, 5]

    def test_a_broker_without_that_listener_is_omitted(self) -> None:
        node = StubNode()
        node.topic("t")
        response = asked(node, metadata.MetadataRequest(), 12, listener="OTHER")
        assert response.brokers == []
        (partition,) = response.topics[0].partitions
        assert (partition.error_code, partition.leader_id) == (ErrorCode.LISTENER_NOT_FOUND, -1)

    def test_the_controller_is_the_cluster_leader(self) -> None:
        node = StubNode(brokers=3)
        node.controller_id = 3
        assert described(node).controller_id == 3

    def test_this_broker_is_the_controller_when_the_cluster_leader_is_unreachable(self) -> None:
        node = StubNode(brokers=3)
        node.controller_id = 3
        node.live_brokers = frozenset({1, 2})
        assert described(node).controller_id == 1
        node.controller_id = -1
        assert described(node).controller_id == -1

    def test_librdkafka_gets_a_controller_during_an_election(self) -> None:
        """librdkafka asks again only after an isolated broker has closed the connection."""
        node = StubNode(brokers=3)
        node.controller_id = -1

        def find_controller() -> int:
            response = asked(node, metadata.MetadataRequest(), 12, software="librdkafka 2.16.1")
            return response.controller_id

        assert find_controller() == 1
        node.live_brokers = frozenset({1})
        assert find_controller() == -1

    def test_describe_cluster_returns_the_same(self) -> None:
        node = StubNode(brokers=2)
        request = describe_cluster.DescribeClusterRequest(
            include_cluster_authorized_operations=True
        )
        response = asked(node, request, 1)
        assert (response.error_code, response.cluster_id) == (0, "stub-cluster")
        assert [broker.broker_id for broker in response.brokers] == [1, 2]
        assert response.controller_id == 1
        assert response.cluster_authorized_operations & 1 << Operation.CREATE

    def test_describe_cluster_lists_brokers_that_are_down_on_request(self) -> None:
        node = StubNode(brokers=3)
        node.live_brokers = frozenset({1, 3})
        request = describe_cluster.DescribeClusterRequest()
        response = asked(node, request, 2)
        assert [broker.broker_id for broker in response.brokers] == [1, 3]
        request.include_fenced_brokers = True
        response = asked(node, request, 2)
        found = [(broker.broker_id, broker.is_fenced) for broker in response.brokers]
        assert found == [(1, False), (3, False), (2, True)]

    @pytest.mark.parametrize(
        ("kind", "code"),
        [(2, ErrorCode.MISMATCHED_ENDPOINT_TYPE), (3, ErrorCode.UNSUPPORTED_ENDPOINT_TYPE)],
    )
    def test_only_brokers_can_be_described(self, kind: int, code: ErrorCode) -> None:
        """Kafka's tools ask for controllers when they are given `--bootstrap-controller`."""
        request = describe_cluster.DescribeClusterRequest(endpoint_type=kind)
        response = asked(StubNode(), request, 1)
        assert response.error_code == code


class TestTopics:
    def test_all_topics_by_null_or_in_v0_by_an_empty_list(self) -> None:
        node = StubNode()
        node.topic("a")
        node.topic("b", partitions=2)
        for version in (1, 5, 12):
            response = described(node, version=version)
            assert [(t.name, len(t.partitions)) for t in response.topics] == [("a", 1), ("b", 2)]
        empty = metadata.MetadataRequest(topics=[])
        assert len(asked(node, empty, 0).topics) == 2
        assert asked(node, empty, 1).topics == []

    def test_a_partition_with_its_leader_epoch_and_replicas(self) -> None:
        node = StubNode(brokers=3)
        node.topic("t", replicas=3)
        topic_id = node.image.topics["t"].id
        replicas = node.image.topics["t"].partitions[0].replicas
        node.leaders[topic_id, 0] = Leadership(2, 7, (2, 3))
        node.live_brokers = frozenset({1, 2})
        (answer,) = described(node, "t").topics
        assert answer.topic_id == topic_id
        (partition,) = answer.partitions
        assert (partition.error_code, partition.leader_id, partition.leader_epoch) == (0, 2, 7)
        assert partition.replica_nodes == replicas
        assert sorted(partition.isr_nodes) == [2, 3]
        assert partition.offline_replicas == [3]

    @pytest.mark.parametrize(
        ("in_sync", "listed"), [((2, 3, 4), [4, 2, 3]), ((3, 4), [4, 3]), ((1, 2, 4), [4, 2, 1])]
    )
    def test_in_sync_replicas_have_the_order_of_the_replicas(
        self, in_sync: tuple[int, ...], listed: list[int]
    ) -> None:
        node = StubNode(brokers=4)
        node.decide(commands.CreateTopics((commands.NewTopic("t", assignments={0: (4, 2, 3)}),)))
        node.leaders[node.image.topics["t"].id, 0] = Leadership(4, 1, in_sync)
        (partition,) = described(node, "t").topics[0].partitions
        assert list(partition.isr_nodes) == listed

    def test_a_partition_whose_leader_is_not_known_or_not_alive_has_none(self) -> None:
        node = StubNode(brokers=3)
        node.topic("t", replicas=3)
        key = node.image.topics["t"].id, 0
        for leadership in (Leadership(), Leadership(3, 4, (3,))):
            node.leaders[key] = leadership
            node.live_brokers = frozenset({1, 2})
            (partition,) = described(node, "t").topics[0].partitions
            assert partition.error_code == ErrorCode.LEADER_NOT_AVAILABLE
            assert partition.leader_id == -1
            assert partition.leader_epoch == max(0, leadership.epoch), "a client keeps a later one"

    def test_a_topic_by_its_id(self) -> None:
        node = StubNode()
        node.topic("t")
        wanted = metadata.MetadataRequestTopic(name=None, topic_id=node.image.topics["t"].id)
        response = asked(node, metadata.MetadataRequest(topics=[wanted]), 12)
        assert (response.topics[0].error_code, response.topics[0].name) == (0, "t")

    def test_an_id_goes_before_a_name_and_a_topic_that_is_named_twice_is_answered_once(
        self,
    ) -> None:
        node = StubNode()
        node.topic("t")
        named = metadata.MetadataRequestTopic(name="t")
        other = metadata.MetadataRequestTopic(name="t", topic_id=uuid.UUID(int=7))
        request = metadata.MetadataRequest(topics=[named, named, other])
        answers = asked(node, request, 12).topics
        codes = [one.error_code for one in answers]
        assert codes == [0, ErrorCode.UNKNOWN_TOPIC_ID]

    def test_an_unknown_topic_id(self) -> None:
        wanted = metadata.MetadataRequestTopic(name=None, topic_id=uuid.UUID(int=5))
        response = asked(StubNode(), metadata.MetadataRequest(topics=[wanted]), 12)
        (answer,) = response.topics
        assert (answer.error_code, answer.name) == (ErrorCode.UNKNOWN_TOPIC_ID, None)
        assert answer.topic_id == uuid.UUID(int=5)

    def test_authorized_operations_are_returned_on_request(self) -> None:
        node = StubNode()
        node.topic("t")
        node.authorizer = OnlyReads()
        (answer,) = described(node, "t", include_topic_authorized_operations=True).topics
        assert answer.topic_authorized_operations == 1 << Operation.READ | 1 << Operation.DESCRIBE
        (answer,) = described(node, "t").topics
        assert answer.topic_authorized_operations == -(1 << 31)

    def test_topics_without_permission_are_refused_by_name_and_omitted_from_all(self) -> None:
        node = StubNode()
        node.topic("t")
        node.topic("secret")
        node.authorizer = OnlyReads()
        assert [topic.name for topic in described(node).topics] == ["t"]
        (answer,) = described(node, "secret").topics
        assert answer.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED


class TestAutoCreation:
    def test_a_topic_that_does_not_exist_is_made(self) -> None:
        node = StubNode(num_partitions=3)
        (answer,) = described(node, "new").topics
        assert (answer.error_code, len(answer.partitions)) == (0, 3)
        assert "new" in node.image.topics

    def test_a_topic_that_was_just_deleted_is_made_at_a_later_request(self) -> None:
        node = StubNode()
        node.recent_deletions.add("old", node.clock.now_ms)
        for _ in range(2):
            old, new = described(node, "old", "new").topics
            assert (old.error_code, len(old.partitions)) == (
                ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
                0,
            )
            assert new.error_code == 0
        node.clock.now_ms += 1_000
        assert described(node, "old").topics[0].error_code == 0

    def test_several_are_made_by_one_command(self) -> None:
        node = StubNode()
        described(node, "a", "b", "a")
        (command,) = node.commands
        assert [new.name for new in command.topics] == ["a", "b"]  # type: ignore[attr-defined]

    @pytest.mark.parametrize("version", [1, 3])
    def test_old_versions_always_allow_automatic_creation(self, version: int) -> None:
        node = StubNode()
        described(node, "new", version=version)
        assert "new" in node.image.topics

    def test_no_topic_is_created_when_the_client_forbids_it(self) -> None:
        node = StubNode()
        (answer,) = described(node, "new", allow_auto_topic_creation=False).topics
        assert answer.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        assert not node.commands

    def test_no_topic_is_created_when_the_broker_forbids_it(self) -> None:
        node = StubNode(auto_create_topics_enable=False)
        (answer,) = described(node, "new").topics
        assert answer.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        assert not node.commands

    @pytest.mark.parametrize("name", ["", ".", "..", "a b", "ü", "x" * 250, "a/b", "a\n"])
    def test_no_topic_is_created_with_an_invalid_name(self, name: str) -> None:
        node = StubNode()
        (answer,) = described(node, name).topics
        assert answer.error_code == ErrorCode.INVALID_TOPIC_EXCEPTION
        assert not node.commands

    @pytest.mark.parametrize("code", [ErrorCode.NOT_CONTROLLER, ErrorCode.REQUEST_TIMED_OUT])
    def test_without_a_cluster_leader_the_client_is_to_ask_again(self, code: ErrorCode) -> None:
        node = StubNode()
        node.unreachable = KafkaError(code)
        (answer,) = described(node, "new").topics
        assert answer.error_code == ErrorCode.LEADER_NOT_AVAILABLE

    def test_an_error_of_the_cluster_leader_is_returned_for_the_topic(self) -> None:
        node = StubNode(num_partitions=9999)
        decisions = node._machine._topics
        decisions.defaults = type(decisions.defaults)(1, 5)
        (answer,) = described(node, "new").topics
        assert answer.error_code == ErrorCode.INVALID_REPLICATION_FACTOR

    def test_the_offsets_topic_is_made_as_an_internal_one(self) -> None:
        node = StubNode()
        (answer,) = described(node, "__consumer_offsets").topics
        assert (answer.error_code, answer.is_internal) == (0, True)
