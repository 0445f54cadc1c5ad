"""The records that real brokers accept, and that every client can read them."""

from __future__ import annotations

import asyncio
import json
import signal
import time
from collections.abc import Iterator
from typing import Any

import confluent_kafka
import httpx
import msgspec
import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from quorate_broker.core.wire import batch
from quorate_broker.core.wire import records as record_codec
from quorate_broker.core.wire.batch import Codec, Record
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.clients.clients import AioKafka, Confluent, How, KafkaPython, Message
from quorate_testkit.broker.clients.kafka_client import KafkaClient, fetch_request, produce_request
from quorate_testkit.broker.processes import Cluster, eventually

pytestmark = pytest.mark.process

JSON = "application/vnd.kafka.json.v2+json"
TIMEOUT_S = 60
LIBRARIES = (Confluent(), KafkaPython(), AioKafka())


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    made = Cluster(tmp_path_factory.mktemp("nodes"), 3, flanking=1)
    try:
        made.start()
        made.wait_ready()
        yield made
    finally:
        made.stop()


def create(cluster: Cluster, name: str, replicas: int = 1, **settings: str) -> str:
    """A topic of one partition; settings have underscores for dots."""
    own = {key.replace("_", "."): value for key, value in settings.items()}
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    new = NewTopic(name, 1, replicas, config=own)
    for future in admin.create_topics([new]).values():
        future.result(TIMEOUT_S)
    return name


def post(cluster: Cluster, node: int, topic: str, *records: dict[str, Any]) -> list[Any]:
    """What an HTTP client reads of each record."""
    body = json.dumps({"records": records}).encode()
    url = f"{cluster.url(node, 'proxy')}/topics/{topic}"
    response = httpx.post(url, content=body, headers={"Content-Type": JSON}, timeout=TIMEOUT_S)
    answer: list[Any] = response.json()["offsets"]
    assert response.is_success == any(one["offset"] >= 0 for one in answer), response.text
    return answer


def leader_port(cluster: Cluster, topic: str) -> int:
    return int(cluster.bootstrap_of(cluster.partition_leader(topic)).rpartition(":")[2])


def send(cluster: Cluster, topic: str, *batches: bytearray) -> list[Any]:
    """Send any batches in pipelined requests; the responses for the partition."""

    async def run() -> list[Any]:
        client = await KafkaClient.connect(leader_port(cluster, topic))
        for each in batches:
            client.send(produce_request(topic, each), 9)
        answers = [await client.receive() for _ in batches]
        await client.close()
        return [answer.responses[0].partition_responses[0] for answer in answers]

    return asyncio.run(run())


def stored(cluster: Cluster, topic: str) -> batch.BatchHeader:
    """Header of the first batch, as consumers get it."""

    async def run() -> batch.BatchHeader:
        client = await KafkaClient.connect(leader_port(cluster, topic))
        answer = await client.ask(fetch_request(topic), 11)
        await client.close()
        return batch.parse_header(answer.responses[0].partitions[0].records)

    return asyncio.run(run())


def now_ms() -> int:
    return time.time_ns() // 1_000_000


# ----------------------------------------------------------------------------------- over HTTP


def test_a_compacted_topic_takes_no_record_without_a_key_from_any_node(cluster: Cluster) -> None:
    """Compaction would delete acknowledged records."""
    topic = create(cluster, "compacted", cleanup_policy="compact")
    for offset, node in enumerate(cluster.nodes):
        (refused,) = post(cluster, node, topic, {"value": {"limit": 5}})
        assert refused["error_code"] == ErrorCode.INVALID_RECORD
        (taken,) = post(cluster, node, topic, {"key": node, "value": {"limit": 5}})
        assert taken["offset"] == offset


def test_too_few_replicas_in_sync_are_too_few_over_http(cluster: Cluster) -> None:
    topic = create(cluster, "careful", 3, min_insync_replicas="3")
    (taken,) = post(cluster, 1, topic, {"value": 1})
    assert taken["offset"] == 0
    leader = cluster.partition_leader(topic)
    other = next(node for node in (1, 2, 3) if node != leader)
    cluster.signal(other, signal.SIGSTOP)
    try:

        def refused() -> bool:
            (answer,) = post(cluster, leader, topic, {"value": 2})
            return answer.get("error_code") == ErrorCode.NOT_ENOUGH_REPLICAS

        eventually(refused, "a stopped replica falls out of sync", 120)
    finally:
        cluster.signal(other, signal.SIGCONT)

    def accepted() -> bool:
        (answer,) = post(cluster, leader, topic, {"value": 3})
        return not answer.get("error_code")

    eventually(accepted, "the replica is in sync again, also for the next test", 120)


# ------------------------------------------------------------------------ what cannot be read


def test_what_no_consumer_could_read_is_refused_and_the_rest_is_read(cluster: Cluster) -> None:
    topic = create(cluster, "broken")
    good = batch.build([Record(b"k", b"v")] * 3, timestamp_ms=now_ms())
    header, plain = batch.parse_header(good), bytes(good[61:])
    changes: list[dict[str, Any]] = [
        {"attributes": Codec.GZIP},
        {"count": 2, "last_offset_delta": 1},
        {"count": 4, "last_offset_delta": 3},
        {"attributes": batch.LOG_APPEND_TIME},
    ]
    wrong = [batch.assemble(msgspec.structs.replace(header, **one), plain) for one in changes]
    cut = bytearray(plain)
    cut[len(record_codec.encode([Record(b"k", b"v")]))] += 2
    wrong.append(batch.assemble(header, cut))
    answers = send(cluster, topic, *wrong, good)
    invalid = ErrorCode.INVALID_RECORD
    assert [answer.error_code for answer in answers] == [
        *(invalid, invalid, invalid, ErrorCode.INVALID_TIMESTAMP, invalid),
        0,
    ]
    assert [error.batch_index for error in answers[4].record_errors] == [1]
    for library in LIBRARIES:
        assert [one.value for one in library.read(cluster.bootstrap, topic, 3)] == [b"v"] * 3


def test_pipelined_batches_stay_in_order_whatever_they_cost_to_check(cluster: Cluster) -> None:
    """Large ones are checked in a thread; an idempotent producer counts on the order."""
    topic = create(cluster, "pipelined")
    sizes = [1, 20_000, 1, 3_000, 2, 15_000, 1]
    batches, sequence = [], 0
    for number, size in enumerate(sizes):
        batches.append(
            batch.build(
                [Record(b"k", b"%d" % number)] * size,
                timestamp_ms=now_ms(),
                producer_id=7_000_000,
                producer_epoch=0,
                base_sequence=sequence,
                attributes=Codec.ZSTD if number % 4 == 1 else Codec.NONE,
            )
        )
        sequence += size
    answers = send(cluster, topic, *batches)
    assert [answer.error_code for answer in answers] == [0] * len(sizes)
    assert [answer.base_offset for answer in answers] == [sum(sizes[:n]) for n in range(len(sizes))]


# --------------------------------------------------------------------------------------- times


def test_a_missing_max_timestamp_is_computed_by_the_broker(cluster: Cluster) -> None:
    """As Sarama before 1.45.1: the batch was deleted at the next retention check."""
    topic = create(cluster, "sarama")
    begin_ms = now_ms()
    made = [Record(b"k", b"%d" % delta, timestamp_delta=delta) for delta in (0, 5, 3)]
    sent = batch.build(made, timestamp_ms=begin_ms)
    batch.stamp_max_timestamp(sent, -1)
    (answer,) = send(cluster, topic, sent)
    assert answer.error_code == 0
    assert stored(cluster, topic).max_timestamp == begin_ms + 5
    for library in LIBRARIES:
        assert library.offset_at(cluster.bootstrap, topic, begin_ms + 4) == 1


def test_a_topic_with_append_time_has_the_brokers_time(cluster: Cluster) -> None:
    topic = create(cluster, "stamped", message_timestamp_type="LogAppendTime")
    begin_ms, came = now_ms(), []
    producer = confluent_kafka.Producer({"bootstrap.servers": cluster.bootstrap})
    producer.produce(topic, b"v", timestamp=1, on_delivery=lambda *delivery: came.append(delivery))
    assert producer.flush(TIMEOUT_S) == 0
    ((error, message),) = came
    assert error is None
    kind, stamped_ms = message.timestamp()
    assert kind == confluent_kafka.TIMESTAMP_LOG_APPEND_TIME
    assert begin_ms - 1 <= stamped_ms <= now_ms() + 1
    for library in LIBRARIES:
        assert [one.timestamp_ms for one in library.read(cluster.bootstrap, topic, 1)] == [
            stamped_ms
        ]


# --------------------------------------------------------------------------------------- codecs


@pytest.mark.parametrize("target", ["uncompressed", "gzip", "snappy", "lz4", "zstd"])
def test_what_is_stored_in_the_topics_codec_every_client_reads(
    cluster: Cluster, target: str
) -> None:
    topic = create(cluster, f"in-{target}", compression_type=target)
    names = [codec.name.lower() for codec in Codec]
    sent = [Message(b"%d" % n, b"text " * 5_000, (("h", b"x"),), None) for n in range(5)]
    written = 0
    for library in LIBRARIES:
        for codec in names:
            library.write(cluster.bootstrap, topic, sent, How(codec=codec))
            written += len(sent)
    assert stored(cluster, topic).codec == (0 if target == "uncompressed" else names.index(target))
    for library in LIBRARIES:
        read = library.read(cluster.bootstrap, topic, written)
        assert [(one.key, one.value, one.headers) for one in read] == [
            (one.key, one.value, one.headers) for one in sent
        ] * (written // len(sent))
