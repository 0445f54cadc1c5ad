"""The features' calls between brokers, as the bytes that the previous release sends and expects."""

import pathlib
import re
import uuid

import pytest
from msgspec.msgpack import encode

from quorate_broker import features
from quorate_broker.features.dashboard.questions import RUN_REQUEST
from quorate_broker.features.mirroring.service.replacement import READ_REPLACED
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.harnesses.in_process_cluster import InProcessCluster

NO_ID = uuid.UUID(int=7777)
QUERIES = encode([[str(NO_ID), 0, 0, False]])


async def serve(method: str, body: bytes) -> bytes | ErrorCode:
    async with InProcessCluster(1).serving() as cluster:
        await cluster.create_topic("t", 1)
        try:
            return await cluster.broker().parts.calls.serve(method, body, memoryview(b""))
        except KafkaError as error:
            return error.code


@pytest.mark.virtual_time
@pytest.mark.parametrize(
    ("method", "body", "response"),
    [
        ("balancer", encode({"kind": "level", "history": None}), encode(True)),
        ("balancer", encode({"kind": "rates", "history": None}), encode([])),
        ("unread-records", QUERIES, encode([None])),
        ("record-sizes", QUERIES, encode([0])),
        ("share-jobs", encode([]), encode([])),
        ("tiered-usage", encode(["missing"]), encode({})),
        ("schema-refusals", b"t", encode([])),
        ("retired-files", encode({"type": "ListItems"}), encode([])),
        ("schema-log", encode({"type": "pass-turn", "node_id": 2}), b""),
        ("mirror", encode({"type": "inspect-mirrored", "topic_ids": []}), encode([])),
        ("dashboard", encode({"type": "logs", "topics": []}), encode({})),
        ("dashboard-history", b"samples", encode([])),
        ("dashboard-history", encode([]), encode({"produced": 0, "fetched": 0, "sync_ms": None})),
    ],
)
async def test_a_request_gets_the_expected_bytes(method: str, body: bytes, response: bytes) -> None:
    assert await serve(method, body) == response


def test_batches_and_kafka_responses_are_wrapped_in_message_pack() -> None:
    for method in (RUN_REQUEST, READ_REPLACED):
        assert method.response.decode(encode(b"abc")) == b"abc"


@pytest.mark.virtual_time
@pytest.mark.parametrize(
    ("method", "body"),
    [
        ("unread-records", encode([["no id", 0, 0, False]])),
        ("record-sizes", encode([["no id", 0, 0, False]])),
        ("dashboard-history", b"neither"),
    ],
)
async def test_a_bad_value_is_an_invalid_request(method: str, body: bytes) -> None:
    assert await serve(method, body) is ErrorCode.INVALID_REQUEST


def test_only_the_wiring_of_a_feature_reaches_all_parts_of_the_broker() -> None:
    bundle = re.compile(r"BrokerComponents|JoinedBroker|(broker|ports|local)\.parts\b")
    files = pathlib.Path(features.__file__).parent.rglob("*.py")
    others = (path for path in files if path.name != "feature.py")
    assert [path for path in others if bundle.search(path.read_text())] == []
