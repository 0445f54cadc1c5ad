"""A bug of this broker trips an assertion, while a peer's fault gets an error code."""

from __future__ import annotations

import msgspec
import pytest

from quorate_broker.core.groups import placement
from quorate_broker.core.transactions.records import TOPIC
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.runtime.coordinators import marker_requests, shared_requests
from quorate_broker.runtime.coordinators.transaction_messages import VerifyTransaction
from quorate_broker.runtime.coordinators.transactions import VERIFY_TRANSACTION
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.harnesses.in_process_cluster import cluster_with_topic

pytestmark = pytest.mark.virtual_time

ONE_EACH = "transaction.state.log.num.partitions=1", "offsets.topic.num.partitions=1"


@pytest.mark.parametrize(("kind", "name"), [("groups", placement.TOPIC), ("transactions", TOPIC)])
async def test_a_partition_never_gets_a_second_coordinator(kind: str, name: str) -> None:
    async with cluster_with_topic(1, *ONE_EACH) as cluster:
        context = cluster.nodes[1].context
        coordinators = getattr(context, kind)
        await coordinators.ensure_topic()
        await cluster.until(lambda: bool(coordinators._hosts))
        topic = context.image.topics[name]
        with pytest.raises(AssertionError, match="has two"):
            coordinators.host(topic, context.partition(topic.id, 0), 0)


async def test_a_request_for_markers_never_exceeds_its_limit(monkeypatch) -> None:
    async with cluster_with_topic(1) as cluster:
        requests = cluster.nodes[1].context.transactions.marker_requests
        monkeypatch.setattr(marker_requests, "MAX_PARTITIONS", 0)
        group = marker_requests.MarkerGroup(1, [("t", 0)])
        with pytest.raises(AssertionError, match="has 1 markers"):
            await requests.write(group, TransactionMarker(0, 1, True, 3), 2)


@pytest.mark.parametrize(
    ("method", "count"), [("disk-usage", 1), ("end-transaction", shared_requests.MAX_REQUESTS + 1)]
)
async def test_a_peer_that_shares_the_wrong_requests_gets_an_error(method: str, count: int) -> None:
    async with cluster_with_topic(2) as cluster:
        body = msgspec.msgpack.encode([method, [b""] * count])
        with pytest.raises(KafkaError, match="cannot be shared") as refusal:
            await cluster.nodes[1].parts.peers.request(2, "shared-requests", body)
        assert refusal.value.code is ErrorCode.INVALID_REQUEST


def test_a_verification_asks_the_coordinator_to_name_its_epoch() -> None:
    body = VERIFY_TRANSACTION.request.encode(VerifyTransaction("a", 1, 0, (("t", 0),)))
    assert msgspec.msgpack.decode(body)["compares_epochs"] is True
