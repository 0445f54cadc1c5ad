"""Settings that a group has for itself: ConfigResource GROUP of Kafka's configuration APIs."""

from __future__ import annotations

from typing import Any

import pytest

from quorate_broker.core.metadata.image import Image
from quorate_broker.core.wire.messages import (
    describe_configs,
    incremental_alter_configs,
    list_config_resources,
)
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.fakes.stub_node import StubNode, asked

GROUP = 32
SESSION, INTERVAL = "consumer.session.timeout.ms", "consumer.heartbeat.interval.ms"
ASSIGNMENT = "consumer.assignment.interval.ms"
SET, DELETE, APPEND = 0, 1, 2


@pytest.fixture
def node() -> StubNode:
    return StubNode()


def alter(node: StubNode, *changes: tuple[str, str | None, int], group_id: str = "g") -> Any:
    configs = [
        incremental_alter_configs.IncrementalAlterableConfig(
            name=name, value=value, config_operation=how
        )
        for name, value, how in changes
    ]
    resource = incremental_alter_configs.IncrementalAlterConfigsResource(
        resource_type=GROUP, resource_name=group_id, configs=configs
    )
    request = incremental_alter_configs.IncrementalAlterConfigsRequest(resources=[resource])
    (result,) = asked(node, request, 1).responses
    return ErrorCode(result.error_code), result.error_message


def describe(node: StubNode, group_id: str = "g") -> dict[str, tuple[str, int]]:
    resource = describe_configs.DescribeConfigsResource(resource_type=GROUP, resource_name=group_id)
    request = describe_configs.DescribeConfigsRequest(resources=[resource])
    (result,) = asked(node, request, 4).results
    return {one.name: (one.value, one.config_source) for one in result.configs}


def listed(node: StubNode) -> list[str]:
    request = list_config_resources.ListConfigResourcesRequest(resource_types=[GROUP])
    response = asked(node, request, 1)
    return [one.resource_name for one in response.config_resources]


def test_a_group_sets_and_resets_its_own_timeouts(node: StubNode) -> None:
    assert describe(node) == {
        SESSION: ("45000", 5),
        INTERVAL: ("5000", 5),
        ASSIGNMENT: ("1000", 5),
        "share.auto.offset.reset": ("latest", 5),
        "share.delivery.count.limit": ("5", 5),
        "share.heartbeat.interval.ms": ("5000", 5),
        "share.isolation.level": ("read_uncommitted", 5),
        "errors.deadletterqueue.topic.name": ("", 5),
        "errors.deadletterqueue.copy.record.enable": ("false", 5),
        "share.partition.max.record.locks": ("2000", 5),
        "share.record.lock.duration.ms": ("30000", 5),
        "share.session.timeout.ms": ("45000", 5),
        "share.retry.backoff.ms": ("0", 5),
        "share.retry.backoff.multiplier": ("2", 5),
        "share.retry.backoff.max.ms": ("86400000", 5),
        "share.release.backoff.mode": ("off", 5),
        "share.release.backoff.ms": ("2000", 5),
        "share.release.backoff.max.ms": ("60000", 5),
        "share.delivery.max.records": ("0", 5),
        "share.renew.acknowledge.enable": ("true", 5),
        "share.assignment.interval.ms": ("0", 5),
        "share.assignor.offload.enable": ("false", 5),
        "consumer.assignor.offload.enable": ("false", 5),
    }
    assert alter(node, (SESSION, "50000", SET), (INTERVAL, "6000", SET)) == (0, None)
    assert (describe(node)[SESSION], describe(node)[INTERVAL]) == (("50000", 8), ("6000", 8))
    assert describe(node, "other")[SESSION] == ("45000", 5)
    assert listed(node) == ["g"]
    again = Image.decode(node.image.encode())
    assert again.group_configs == {"g": {SESSION: "50000", INTERVAL: "6000"}}
    assert alter(node, (SESSION, None, DELETE), (INTERVAL, None, DELETE)) == (0, None)
    assert not listed(node)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ((SESSION, "44999", SET), "from 45000 to 60000"),
        (("share.retry.backoff.ms", "-1", SET), "from 0 to 86400000, not -1"),
        (("share.retry.backoff.multiplier", "1.5", SET), "Invalid value 1.5"),
        (("share.release.backoff.mode", "linear", SET), "Invalid value linear"),
        (("share.delivery.count.limit", "26", SET), "25"),
        ((SESSION, "x", SET), "Not a number"),
        ((INTERVAL, "15001", SET), "from 5000 to 15000"),
        (("streams.session.timeout.ms", "1", SET), "Unknown group config name"),
        ((SESSION, "1", APPEND), "its type is not LIST"),
    ],
)
def test_an_invalid_setting_is_refused(
    node: StubNode, change: tuple[str, str, int], message: str
) -> None:
    code, text = alter(node, change)
    assert code is ErrorCode.INVALID_CONFIG
    assert message in text
    assert not node.image.group_configs


def test_a_group_has_only_one_kind_of_back_off(node: StubNode) -> None:
    assert alter(node, ("share.release.backoff.mode", "Fixed", SET)) == (0, None)
    assert "remove one of them" in alter(node, ("share.retry.backoff.ms", "1", SET))[1]


def test_a_group_needs_a_name(node: StubNode) -> None:
    assert alter(node, (SESSION, "50000", SET), group_id="")[0] is ErrorCode.INVALID_REQUEST
