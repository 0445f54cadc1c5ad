"""Requests to the Admin API whose results depend on other brokers, on three real brokers."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import confluent_kafka
import httpx
import pytest

from quorate_testkit.broker.processes import Cluster, cluster, eventually

pytestmark = pytest.mark.process

OF_PARTITION = "/v1/partitions/kafka/orders/0/transactions"


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    settings = ["transaction.state.log.num.partitions=3"]
    with cluster(tmp_path_factory.mktemp("three"), settings=settings) as made:
        yield made


def read(three: Cluster, node_id: int, path: str) -> Any:
    return eventually(lambda: three.get(node_id, path), path)


def test_every_broker_lists_a_transaction_while_it_is_open(three: Cluster) -> None:
    assert three.get(1, "/v1/transactions") == []
    assert three.post(1, OF_PARTITION, "GET") == 404
    three.change(1, "/v1/topics", {"create": [{"name": "orders", "partitions": 1}]})
    producers = [
        confluent_kafka.Producer({"bootstrap.servers": three.bootstrap, "transactional.id": name})
        for name in "ba"
    ]
    for producer in producers:
        producer.init_transactions(60)
        producer.begin_transaction()
        producer.produce("orders", b"x")
        assert producer.flush(60) == 0
    for node_id in three.brokers:
        listed = read(three, node_id, "/v1/transactions")
        assert [one["transactional_id"] for one in listed] == ["b", "a"]
        assert listed[0]["status"] == "ongoing"
        assert listed[0]["partitions"] == [{"ns": "kafka", "topic": "orders", "partition_id": 0}]
        assert read(three, node_id, OF_PARTITION)["active_transactions"] == [
            {"producer_id": one["pid"], "status": "ongoing", "lso_bound": offset}
            for offset, one in enumerate(listed)
        ]
    producers[0].commit_transaction(60)
    producers[1].abort_transaction(60)
    eventually(lambda: three.get(1, "/v1/transactions") == [] or None, "no open transaction")
    assert read(three, 1, OF_PARTITION) == {"active_transactions": []}


def test_the_controller_status_advances_on_every_broker(three: Cluster) -> None:
    def agreed_offset() -> int | None:
        offsets = {
            read(three, node_id, "/v1/debug/controller_status")[field]
            for node_id in three.brokers
            for field in ("last_applied_offset", "committed_index", "dirty_offset")
        }
        return offsets.pop() if len(offsets) == 1 else None

    before = eventually(agreed_offset, "equal offsets")
    three.change(1, "/v1/topics", {"create": [{"name": "more", "partitions": 1}]})
    assert eventually(agreed_offset, "equal offsets") > before


def test_values_that_do_not_fit_a_message_between_brokers_are_rejected(three: Cluster) -> None:
    huge, node = 2**64, {"pod": "a", "incarnation": "b"}
    requests = [
        ("PUT", f"/v1/flanking/{huge}", node, 404),
        ("PUT", "/v1/flanking/101", {**node, "pod": "a" * 513}, 400),
        ("PUT", f"/v1/brokers/{huge}/maintenance", None, 404),
        ("POST", "/v1/topics", {"create": [{"name": "a", "partitions": huge}]}, 400),
        ("POST", "/v1/partitions/kafka/orders/0/replicas", [{"node_id": huge}], 400),
    ]
    with httpx.Client(timeout=60) as client:
        for node_id in three.brokers:
            for method, path, body, status in requests:
                response = client.request(method, three.url(node_id) + path, json=body)
                assert response.status_code == status, path
    three.wait_ready()
