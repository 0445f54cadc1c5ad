"""The APIs of the newer consumer groups, from bytes to bytes, with a real coordinator."""

from __future__ import annotations

from typing import Any

import pytest

from quorate_broker.core.groups.share.group import ShareGroup
from quorate_broker.core.security.principal import Operation, ResourceType
from quorate_broker.core.wire.apis import ApiKey
from quorate_broker.core.wire.messages import (
    consumer_group_describe,
    consumer_group_heartbeat,
    list_groups,
)
from quorate_broker.interfaces.kafka.groups import consumer_heartbeat
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.cases.rights import ALICE, NAME, allow, authorizer
from quorate_testkit.broker.harnesses.group_node import CLIENT, GroupNode

HEARTBEAT, DESCRIBE = ApiKey.CONSUMER_GROUP_HEARTBEAT, ApiKey.CONSUMER_GROUP_DESCRIBE
VERSIONS = (0, 1)
STANDARD = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"


class Node(GroupNode):
    def heartbeat(self, version: int = 1, client: Any = CLIENT, **fields: Any) -> Any:
        request = consumer_group_heartbeat.ConsumerGroupHeartbeatRequest(**(JOIN | fields))
        return self.call(request, version, client)


JOIN: dict[str, Any] = {
    "group_id": "g",
    "member_id": "a",
    "member_epoch": 0,
    "rebalance_timeout_ms": 60_000,
    "subscribed_topic_names": ["t"],
    "topic_partitions": [],
}


@pytest.fixture
def node() -> Node:
    return Node()


@pytest.mark.parametrize("version", VERSIONS)
def test_a_member_joins_is_shown_and_leaves(node: Node, version: int) -> None:
    joined = node.heartbeat(version)
    topic_id = node.image.topics["t"].id
    assert (joined.error_code, joined.member_id, joined.member_epoch) == (0, "a", 2)
    assert joined.heartbeat_interval_ms == 1_000
    (topic,) = joined.assignment.topic_partitions
    assert (topic.topic_id, list(topic.partitions)) == (topic_id, [0, 1, 2])

    request = consumer_group_describe.ConsumerGroupDescribeRequest(
        group_ids=["g", "other"], include_authorized_operations=True
    )
    found, missing = node.call(request, version).groups
    assert (found.group_state, found.group_epoch, found.assignment_epoch) == ("Stable", 2, 2)
    assert (found.assignor_name, found.authorized_operations) == ("uniform", 3400)
    (member,) = found.members
    assert (member.member_id, member.client_id, member.client_host) == ("a", "client", "/10.0.0.9")
    assert (list(member.subscribed_topic_names), member.member_type) == (["t"], version or -1)
    for assignment in (member.assignment, member.target_assignment):
        (topic,) = assignment.topic_partitions
        assert (topic.topic_name, list(topic.partitions)) == ("t", [0, 1, 2])
    assert missing.error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert missing.error_message == "Group other not found."

    (listed,) = node.call(list_groups.ListGroupsRequest(), 5).groups
    assert (listed.group_type, listed.group_state) == ("consumer", "Stable")
    left = node.heartbeat(version, member_epoch=-1, topic_partitions=None)
    assert (left.error_code, left.member_epoch, left.assignment) == (0, -1, None)


def test_the_description_of_a_share_group_says_that_it_is_no_consumer_group(node: Node) -> None:
    node.bench.coordinator.share.groups["s"] = ShareGroup("s")
    request = consumer_group_describe.ConsumerGroupDescribeRequest(group_ids=["s"])
    (group,) = node.call(request).groups
    assert group.error_message == "Group s is not a consumer group."


def test_an_old_client_gets_a_member_id(node: Node) -> None:
    first, second = (node.heartbeat(0, member_id="").member_id for _ in range(2))
    assert first
    assert first != second


INVALID: dict[str, dict[str, Any]] = {
    "MemberId can't be empty.": {"member_id": " "},
    "GroupId can't be empty.": {"group_id": ""},
    "InstanceId can't be empty.": {"instance_id": ""},
    "RackId can't be empty.": {"rack_id": ""},
    "RebalanceTimeoutMs must be": {"rebalance_timeout_ms": -1},
    "TopicPartitions must be": {"topic_partitions": None},
    "Either SubscribedTopicNames": {"subscribed_topic_names": None},
    "InstanceId can't be null.": {"member_epoch": -2},
    "MemberEpoch -3 is invalid.": {"member_epoch": -3},
    "id longer than": {"rack_id": "r" * 40_000},
    "The subscribed topic names": {
        "subscribed_topic_names": ["t" * consumer_heartbeat.MAX_SUBSCRIPTION_CHARACTERS, "t"]
    },
}


@pytest.mark.parametrize("message", INVALID)
def test_an_invalid_heartbeat_is_refused(node: Node, message: str) -> None:
    response = node.heartbeat(**INVALID[message])
    assert response.error_code == ErrorCode.INVALID_REQUEST
    assert response.error_message.startswith(message)
    assert not node.bench.log


def test_a_member_is_shown_with_the_partitions_that_it_has_not_revoked_yet(node: Node) -> None:
    epoch = node.heartbeat().member_epoch
    node.heartbeat(member_id="b")
    (kept,) = node.heartbeat(member_epoch=epoch, topic_partitions=None).assignment.topic_partitions
    assert len(kept.partitions) == 2
    request = consumer_group_describe.ConsumerGroupDescribeRequest(group_ids=["g"])
    (shown,) = node.call(request).groups[0].members[0].assignment.topic_partitions
    assert list(shown.partitions) == [0, 1, 2]


def test_a_regular_expression_raises_the_first_epoch_when_it_matches(node: Node) -> None:
    by_regex = {"subscribed_topic_names": None, "subscribed_topic_regex": "new.*"}
    assert node.heartbeat(**by_regex).member_epoch == 1
    node.topic("news", partitions=1)
    node.bench.pass_time(10_000)
    assert node.heartbeat(member_epoch=1, **by_regex).member_epoch == 2


def test_rights_on_topics_count() -> None:
    """A regular expression matches only what the client may see; a name has to be allowed."""
    node = Node(authorizer_class_name=STANDARD)
    node.topic(NAME, partitions=1)
    node.topic("order-secrets", partitions=1)
    read = allow((Operation.READ, ResourceType.GROUP))
    node.authorizer = authorizer(read, allow((Operation.DESCRIBE, ResourceType.TOPIC)))
    by_name = {"group_id": NAME, "subscribed_topic_names": [NAME, "order-secrets"]}
    refused = node.heartbeat(client=ALICE, **by_name)
    assert refused.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    by_regex = {"subscribed_topic_names": None, "subscribed_topic_regex": "order.*"}
    joined = node.heartbeat(client=ALICE, group_id=NAME, **by_regex)
    (topic,) = joined.assignment.topic_partitions
    assert topic.topic_id == node.image.topics[NAME].id

    request = consumer_group_describe.ConsumerGroupDescribeRequest(group_ids=[NAME])
    node.authorizer = authorizer(read)
    (group,) = node.call(request, client=ALICE).groups
    assert (group.error_code, list(group.members)) == (ErrorCode.TOPIC_AUTHORIZATION_FAILED, [])
