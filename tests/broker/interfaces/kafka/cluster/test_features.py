"""Kafka's features: which levels clients are shown, and how `kafka-features` changes them."""

from __future__ import annotations

import uuid
import warnings
from typing import Any

import pytest

from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.settings.features import (
    FEATURES,
    GROUP_VERSION,
    KAFKA_4_4,
    METADATA_VERSION,
    RELEASE_LEVELS,
    SAFE_DOWNGRADE,
    UPGRADE,
    finalized,
)
from quorate_broker.core.wire.messages import (
    api_versions,
    consumer_group_heartbeat,
    describe_quorum,
    update_features,
)
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.fakes.stub_node import StubNode, asked

with warnings.catch_warnings():  # it reads its schemas by a function that Python deprecates
    warnings.simplefilter("ignore", DeprecationWarning)
    from kafka.protocol.broker_version_data import infer_broker_version_from_api_versions


def update(node: StubNode, *updates: tuple[str, int, int], version: int = 2, **more: Any) -> Any:
    changes = [
        update_features.FeatureUpdateKey(feature=name, max_version_level=level, upgrade_type=kind)
        for name, level, kind in updates
    ]
    request = update_features.UpdateFeaturesRequest(feature_updates=changes, **more)
    return asked(node, request, version)


def shown(node: StubNode, version: int) -> api_versions.ApiVersionsResponse:
    wanted = api_versions.ApiVersionsRequest(
        client_software_name="test", client_software_version="1"
    )
    response = asked(node, wanted, version)
    assert isinstance(response, api_versions.ApiVersionsResponse)
    return response


def finalized_levels(node: StubNode) -> dict[str, int]:
    return {one.name: one.max_version_level for one in shown(node, 4).finalized_features}


class TestApiVersions:
    def test_a_new_cluster_has_every_feature_at_its_highest_level(self) -> None:
        node = StubNode()
        response = shown(node, 4)
        assert {one.name for one in response.supported_features} == set(FEATURES)
        assert finalized_levels(node) == {name: one.highest for name, one in FEATURES.items()}
        assert response.finalized_features_epoch == node.image.version

    def test_clients_infer_the_version_of_kafka(self) -> None:
        assert finalized_levels(StubNode())[METADATA_VERSION] == KAFKA_4_4

        served = {
            one.api_key: (one.min_version, one.max_version) for one in shown(StubNode(), 4).api_keys
        }
        assert infer_broker_version_from_api_versions(served) == (4, 3), "by kafka-python"

    def test_older_clients_are_not_shown_features_that_begin_at_0(self) -> None:
        names = [one.name for one in shown(StubNode(), 3).supported_features]
        assert names == [METADATA_VERSION]


class TestUpdateFeatures:
    def test_a_feature_is_turned_off_and_on(self) -> None:
        node = StubNode()
        beat = consumer_group_heartbeat.ConsumerGroupHeartbeatRequest(group_id="g")
        assert update(node, (GROUP_VERSION, 0, SAFE_DOWNGRADE)).error_code == 0
        assert GROUP_VERSION not in finalized_levels(node)
        assert asked(node, beat, 1).error_code == ErrorCode.UNSUPPORTED_VERSION
        assert update(node, (GROUP_VERSION, 1, UPGRADE)).error_code == 0
        assert finalized_levels(node)[GROUP_VERSION] == 1
        assert asked(node, beat, 1).error_code != ErrorCode.UNSUPPORTED_VERSION

    @pytest.mark.parametrize(
        ("name", "level", "kind", "reason"),
        [
            ("nonsense.version", 1, UPGRADE, "does not support this feature"),
            (GROUP_VERSION, 9, UPGRADE, "only supports versions 0-1"),
            (GROUP_VERSION, -1, SAFE_DOWNGRADE, "only supports versions 0-1"),
            (GROUP_VERSION, 0, UPGRADE, "Can't downgrade the version of this feature without"),
            (GROUP_VERSION, 0, 0, "does not support the given upgrade type"),
            (METADATA_VERSION, 25, SAFE_DOWNGRADE, "only supports versions 30-33"),
        ],
    )
    def test_one_refused_update_refuses_all(
        self, name: str, level: int, kind: int, reason: str
    ) -> None:
        node = StubNode()
        before = node.image.version
        other = GROUP_VERSION if name == METADATA_VERSION else METADATA_VERSION
        valid = (other, FEATURES[other].highest, UPGRADE)
        response = update(node, valid, (name, level, kind))
        assert response.error_code == ErrorCode.INVALID_UPDATE_VERSION
        assert f"Invalid update version {level} for feature {name}. " in response.error_message
        assert reason in response.error_message
        assert node.image.version == before

    def test_a_downgrade_does_not_go_up(self) -> None:
        node = StubNode()
        update(node, (GROUP_VERSION, 0, SAFE_DOWNGRADE))
        response = update(node, (GROUP_VERSION, 1, SAFE_DOWNGRADE))
        assert "Can't downgrade to a newer version." in response.error_message

    def test_what_holds_already_or_is_only_validated_writes_nothing(self) -> None:
        node = StubNode()
        before = node.image.version
        assert update(node, (GROUP_VERSION, 1, UPGRADE)).error_code == 0
        off = (GROUP_VERSION, 0, SAFE_DOWNGRADE)
        assert update(node, off, validate_only=True).error_code == 0
        assert node.image.version == before

    @pytest.mark.parametrize("kind", [UPGRADE, SAFE_DOWNGRADE])
    def test_the_levels_of_the_same_release_are_accepted(
        self, kind: int, caplog: pytest.LogCaptureFixture
    ) -> None:
        """As `kafka-features upgrade --release-version 4.4` requests them."""
        node = StubNode()
        before = finalized_levels(node)
        levels = RELEASE_LEVELS | {name: one.highest for name, one in FEATURES.items()}
        response = update(node, *((name, level, kind) for name, level in levels.items()))
        assert not response.error_code, response.error_message
        assert finalized_levels(node) == before
        (line,) = caplog.messages
        assert all(name in line for name in RELEASE_LEVELS)

    def test_an_upgrade_to_kafka_4_3_succeeds_and_lowers_nothing(self) -> None:
        node = StubNode()
        before = finalized_levels(node)
        levels = RELEASE_LEVELS | {n: f.in_kafka_4_3 or f.highest for n, f in FEATURES.items()}
        response = update(node, *((name, level, UPGRADE) for name, level in levels.items()))
        assert (response.error_code, finalized_levels(node)) == (0, before)

    @pytest.mark.parametrize("name", RELEASE_LEVELS)
    def test_a_feature_of_kafka_that_is_missing_is_refused_alone(self, name: str) -> None:
        response = update(StubNode(), (name, 1, UPGRADE))
        assert "The cluster does not support this feature." in response.error_message
        assert update(StubNode(), (name, 0, SAFE_DOWNGRADE)).error_code == 0, "it is off"

    def test_the_first_version_allows_downgrades_by_a_flag(self) -> None:
        node = StubNode()
        for allowed, code in ((False, ErrorCode.INVALID_UPDATE_VERSION), (True, ErrorCode.NONE)):
            change = update_features.FeatureUpdateKey(
                feature=GROUP_VERSION, max_version_level=0, allow_downgrade=allowed
            )
            request = update_features.UpdateFeaturesRequest(feature_updates=[change])
            assert asked(node, request, 0).error_code == code

    def test_a_feature_is_named_once(self) -> None:
        on = (GROUP_VERSION, 1, UPGRADE)
        assert update(StubNode(), on, on).error_code == ErrorCode.INVALID_REQUEST

    def test_the_levels_are_in_snapshots(self) -> None:
        node = StubNode()
        update(node, (GROUP_VERSION, 0, SAFE_DOWNGRADE))
        assert finalized(Image.decode(node.image.encode()), GROUP_VERSION) == 0


class TestDescribeQuorum:
    @staticmethod
    def request(topic: str, *partitions: int) -> describe_quorum.DescribeQuorumRequest:
        wanted = [describe_quorum.PartitionRequest(partition_index=one) for one in partitions]
        data = describe_quorum.TopicRequest(topic_name=topic, partitions=wanted)
        return describe_quorum.DescribeQuorumRequest(topics=[data])

    def test_voters_are_described_with_their_addresses(self) -> None:
        node = StubNode(brokers=3)
        response = asked(node, self.request("__cluster_metadata", 0), 2)
        (partition,) = response.topics[0].partitions
        assert (partition.leader_id, partition.leader_epoch, partition.high_watermark) == (1, 3, 7)
        assert [one.replica_id for one in partition.current_voters] == [1, 2, 3]
        assert partition.current_voters[0].replica_directory_id == uuid.UUID(int=0)
        assert [one.node_id for one in response.nodes] == [1, 2, 3]

    @pytest.mark.parametrize("wanted", [("orders", 0), ("__cluster_metadata", 1)])
    def test_no_other_topic_has_a_quorum(self, wanted: tuple[str, int]) -> None:
        response = asked(StubNode(), self.request(*wanted), 2)
        (partition,) = response.topics[0].partitions
        assert partition.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION

    def test_clients_try_again_while_there_is_no_leader(self) -> None:
        node = StubNode()
        node.unreachable = KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "no leader")
        response = asked(node, self.request("__cluster_metadata", 0), 2)
        assert response.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
