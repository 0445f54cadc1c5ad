"""What tiered storage costs a producer and a consumer, with SeaweedFS as the object store."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import dataclasses
import random
import re
import time
from collections.abc import Iterator
from typing import Any, NamedTuple

import confluent_kafka

from comparison import load_programs, results, slow_link
from comparison.cases import LIBRDKAFKA
from comparison.costs.case import CostCase, Rows, Run
from quorate_broker.core.wire.messages import list_offsets
from quorate_broker.features.tiering.rules import keys
from quorate_broker.shared.object_store import opening
from quorate_broker.shared.object_store.store import ObjectStore, walk
from quorate_testbed import binaries
from quorate_testkit.broker import processes, s3_server, usage
from quorate_testkit.broker.clients.kafka_client import KafkaClient
from quorate_testkit.broker.processes import eventually

MIB = 1 << 20
SEGMENT_BYTES = 16 * MIB
RECORD_BYTES = 64 << 10
TIERED = {"remote.storage.enable": "true", "local.retention.bytes": str(SEGMENT_BYTES)}


class Setup(NamedTuple):
    """Brokers with their store and a client. Each topic has one partition on all brokers."""

    brokers: processes.Cluster
    s3: s3_server.S3Server
    client: load_programs.LoadProgram

    def create(self, topic: str, config: dict[str, str]) -> None:
        own = {"segment.bytes": str(SEGMENT_BYTES)} | config
        body = {"create": [{"name": topic, "partitions": 1, "config": own}]}
        eventually(lambda: self.brokers.change(1, "/v1/topics", body)[1] == {"errors": []}, topic)
        self.brokers.partition_leader(topic)

    def run(self, verb: str, topic: str, **fields: int) -> dict[str, Any]:
        bootstrap = self.brokers.bootstrap
        return self.client.run(verb, bootstrap=bootstrap, topic=topic, partitions=1, **fields)

    def write(self, topic: str, mebibytes: int) -> int:
        records = mebibytes * MIB // RECORD_BYTES
        sizes = {"record_bytes": RECORD_BYTES, "batch_bytes": 132 << 10}
        self.run("produce", topic, records=records, in_flight=5, **sizes)
        return records

    def fill(self, topic: str, mebibytes: int) -> int:
        """Writes records, and returns the local start offset once only the tail is left."""
        least = self.write(topic, mebibytes) - 2 * SEGMENT_BYTES // RECORD_BYTES
        eventually(lambda: asyncio.run(self._local_start(topic)) >= least, "uploads", 600)
        return asyncio.run(self._local_start(topic))

    async def _local_start(self, topic: str) -> int:
        port = self.brokers.options.port + self.brokers.partition_leader(topic) - 1
        client = await KafkaClient.connect(port)
        one = list_offsets.ListOffsetsPartition(partition_index=0, timestamp=-4)
        topics = [list_offsets.ListOffsetsTopic(name=topic, partitions=[one])]
        found = await client.ask(list_offsets.ListOffsetsRequest(topics=topics), 9)
        await client.close()
        return int(found.topics[0].partitions[0].offset)

    def uploaded_bytes(self) -> float:
        urls = map(self.brokers.url, self.brokers.running)
        return sum(usage.read_metric(url, "quorate_tiered_uploaded_bytes_total") for url in urls)

    def cpu_s(self) -> float:
        return sum(usage.cpu_seconds(self.brokers.pid(one)) for one in self.brokers.running)

    def requests(self) -> collections.Counter[str]:
        """The requests so far, as SeaweedFS has counted them."""
        found: collections.Counter[str] = collections.Counter()
        for name, count in usage.read_metrics(self.s3.metrics_url).items():
            if kind := re.fullmatch(r'SeaweedFS_s3_request_total\{.*type="(\w+)".*', name):
                found[kind[1]] += int(count)
        return found


@contextlib.contextmanager
def started(run: Run, count: int, link: slow_link.Link | None = None) -> Iterator[Setup]:
    """The brokers reach the store through `link`, or else directly with TLS."""
    (run.folder / "store").mkdir()
    with contextlib.ExitStack() as stack:
        s3 = stack.enter_context(s3_server.running(binaries.program("weed"), run.folder / "store"))
        endpoint = s3.tls_endpoint
        if link:
            port = stack.enter_context(link.relaying(int(s3.endpoint.rpartition(":")[2])))
            endpoint = f"http://{slow_link.HOST}:{port}"
        s3 = dataclasses.replace(s3, endpoint=endpoint)
        settings = [*s3.settings("b"), f"object.store.ca.file={s3.ca_file}"]
        brokers = stack.enter_context(run.cluster(count, *settings))
        client = stack.enter_context(load_programs.started([LIBRDKAFKA], run.folder))[LIBRDKAFKA]
        yield Setup(brokers, s3, client)


def open_store(s3: s3_server.S3Server) -> ObjectStore:
    location = dataclasses.replace(s3.location("b"), ca_file=str(s3.ca_file))
    return opening.open_store(location, random.Random())


def measure_writes(run: Run) -> Rows:
    """Neither topic deletes segments, because a deletion delays the writes of any topic."""
    topics, records = ("local", "tiered"), run.size(5_000)
    with started(run, 3) as setup:
        for topic in topics:
            setup.create(topic, {"remote.storage.enable": str(topic == "tiered").lower()})
            setup.write(topic, SEGMENT_BYTES // MIB * 3 // 2)
        eventually(lambda: setup.uploaded_bytes() > SEGMENT_BYTES - MIB, "the first upload")
        for topic in topics * run.rounds:
            before_s = setup.cpu_s()
            result = setup.run("steady", topic, records=records, per_s=1_000, record_bytes=10_000)
            time.sleep(2.2)  # the last upload belongs to this round
            connected = result["latencies_ms"][records // 4 :]
            figures = {
                "the producer's p99, ms": results.percentile(connected, 0.99),
                "CPU seconds of all brokers": setup.cpu_s() - before_s,
            }
            yield f"{topic} topic", figures


async def download(s3: s3_server.S3Server, parallel: int) -> float:
    """Downloads all data objects without a broker, and returns MB/s."""
    store = open_store(s3)
    stored = [one async for one in walk(store, keys.ROOT) if one.key.endswith(".batches")]
    left, began_s = iter(stored), time.perf_counter()

    async def work() -> None:
        for one in left:
            await store.get(one.key)

    await asyncio.gather(*(work() for _ in range(parallel)))
    return sum(one.size for one in stored) / 1e6 / (time.perf_counter() - began_s)


def consume(bootstrap: str, records: int) -> float:
    """Reads the first records with librdkafka, and returns MB/s from the assignment on."""
    own = {"group.id": "g", "enable.auto.commit": False, "fetch.queue.backoff.ms": 10}
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, **own})
    with contextlib.closing(consumer):
        consumer.get_watermark_offsets(confluent_kafka.TopicPartition("t", 0), 30)
        left, began_s = records, time.perf_counter()
        consumer.assign([confluent_kafka.TopicPartition("t", 0, 0)])
        while left > 0:
            found = consumer.consume(min(left, 16), 60)
            assert found
            assert not any(one.error() for one in found)
            left -= len(found)
        return records * RECORD_BYTES / 1e6 / (time.perf_counter() - began_s)


def measure_reads(run: Run) -> Rows:
    with started(run, 1, slow_link.Link(latency_s=0.02, bytes_per_s=125e6)) as setup:
        setup.create("t", TIERED)
        records = setup.fill("t", 3 * SEGMENT_BYTES // MIB + run.size(250))
        gigabytes = records * RECORD_BYTES / 1e9
        for _ in range(run.rounds):
            yield "four parallel downloads", {"MB/s": asyncio.run(download(setup.s3, 4))}
            before, before_s = setup.requests(), setup.cpu_s()
            figures = {
                "MB/s": consume(setup.brokers.bootstrap, records),
                "the broker's CPU seconds per GB": (setup.cpu_s() - before_s) / gigabytes,
                "GET requests per GB": (setup.requests() - before)["GET"] / gigabytes,
            }
            yield "a consumer", figures


WRITES = CostCase(
    "Tiered storage: writes",
    """A producer writes 10 MB/s for 5 s to one partition with three replicas and segments of
    16 MiB. The store is SeaweedFS with TLS. It shares the brokers' cores and disk, which can delay
    the producer. A store on another machine has not been measured.""",
    measure_writes,
)
READS = CostCase(
    "Tiered storage: reads",
    """A librdkafka consumer reads one partition whose records are only in SeaweedFS, behind an
    emulated link of 1 Gbit/s and 20 ms. The downloads read the same objects without a broker.""",
    measure_reads,
)
