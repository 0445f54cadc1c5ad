"""What tiered storage costs: `python tests/bench/tiered_storage.py --help`.

`uploads`, `reads` and `replace` use real brokers and SeaweedFS. `idle` and `objects` run a whole
broker in this process, on virtual time. `no-store` compares this version with another commit.
"""

from __future__ import annotations

import argparse
import asyncio
import collections
import concurrent.futures
import contextlib
import dataclasses
import gc
import os
import pathlib
import random
import re
import shutil
import statistics
import tempfile
import threading
import time
import tracemalloc
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple, cast

import confluent_kafka
import pytest

from comparison import load_programs, page, slow_link, systems
from comparison.cases import LIBRDKAFKA
from comparison.results import spread
from quorate_broker.cluster import commands
from quorate_broker.dev.admin_api import eventually
from quorate_broker.log.remote_log import RemoteLog, Span
from quorate_broker.object_store import opening
from quorate_broker.object_store.store import ObjectStore, walk
from quorate_broker.partition.partition import Partition
from quorate_broker.tiering import keys, objects, tree
from quorate_broker.wire import batch
from quorate_broker.wire.messages import list_offsets
from quorate_testbed import binaries
from quorate_testkit.broker import processes, repository, s3_server, usage
from quorate_testkit.broker.clients.kafka_client import KafkaClient
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.harnesses.store_site import Site, until

MIB = 1 << 20
SEGMENT_BYTES = 16 * MIB
RECORD_BYTES = 64 << 10
TIERED = {"remote.storage.enable": "true", "local.retention.bytes": str(SEGMENT_BYTES)}
Options = argparse.Namespace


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
def started(count: int, options: Options) -> Iterator[Setup]:
    with contextlib.ExitStack() as stack:
        folder, store = (
            pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=parent)))
            for parent in (None, options.store_dir)
        )
        s3 = stack.enter_context(s3_server.running(binaries.program("weed"), store))
        if options.network == "tls":
            s3 = dataclasses.replace(s3, endpoint=s3.tls_endpoint)
        elif options.network == "gigabit":
            link = slow_link.Link(latency_s=0.02, bytes_per_s=125e6)
            port = stack.enter_context(link.relaying(int(s3.endpoint.rpartition(":")[2])))
            s3 = dataclasses.replace(s3, endpoint=f"http://{slow_link.HOST}:{port}")
        settings = [*s3.settings("b"), f"object.store.ca.file={s3.ca_file}"]
        if options.network == "none":
            settings = [f"object.store.url={store}/directory"]
        brokers = stack.enter_context(processes.cluster(folder, count, settings=settings))
        client = stack.enter_context(load_programs.started([LIBRDKAFKA], folder))[LIBRDKAFKA]
        yield Setup(brokers, s3, client)


def compare(title: str, base: Sequence[float], tiered: Sequence[float]) -> None:
    ratio = statistics.median(tiered) / statistics.median(base)
    print(f"| {title} | {page.text(spread(base))} | {page.text(spread(tiered))} | {ratio:.2f} |")


@contextlib.contextmanager
def loading_the_store(s3: s3_server.S3Server, bytes_per_s: int) -> Iterator[None]:
    """Uploads objects from this process during the block, without any broker."""
    store, data, stop = open_store(s3), os.urandom(SEGMENT_BYTES), threading.Event()

    async def upload() -> None:
        due_s = time.monotonic()
        while not stop.wait((due_s := due_s + len(data) / bytes_per_s) - time.monotonic()):
            await store.put(f"control/{due_s}", data)

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        uploading = pool.submit(asyncio.run, upload())
        try:
            yield
        finally:
            stop.set()
            uploading.result()


def open_store(s3: s3_server.S3Server) -> ObjectStore:
    location = dataclasses.replace(s3.location("b"), ca_file=str(s3.ca_file))
    return opening.open_store(location, random.Random())


def uploads(options: Options) -> None:
    """A steady producer writes to a plain and a tiered topic in turn, on three brokers.

    Neither topic deletes segments, because a deletion delays the writes of any topic. The control
    is a plain topic beside an equally busy store, which shows the cost of sharing the machine."""
    with started(3, options) as setup:
        # A real store has its own cores. The control's threads inherit this thread's policy.
        for thread in (0, *usage.thread_cpu_seconds(setup.s3.pid)):
            os.sched_setscheduler(thread, os.SCHED_IDLE, os.sched_param(0))
        topics = ("plain", "tiered", "control") if options.control else ("plain", "tiered")
        for topic in topics:
            config = {"remote.storage.enable": str(topic == "tiered").lower()}
            setup.create(topic, config | {"segment.bytes": str(options.segment_mebibytes * MIB)})
            setup.write(topic, options.segment_mebibytes * 3 // 2)
        least = (options.segment_mebibytes - 1) * MIB
        eventually(lambda: setup.uploaded_bytes() > least, "the first uploads")
        os.sync()
        found = collections.defaultdict(list)
        load = {"per_s": options.per_s, "record_bytes": options.record_bytes}
        for topic in topics * options.rounds:
            before_s = setup.cpu_s()
            control = loading_the_store(setup.s3, options.per_s * options.record_bytes)
            with control if topic == "control" else contextlib.nullcontext():
                result = setup.run("steady", topic, records=options.per_s * options.seconds, **load)
            time.sleep(2.2)  # the last upload and its commit belong to this round
            found["cpu", topic].append(setup.cpu_s() - before_s)
            connected = result["latencies_ms"][options.per_s // 4 :]
            found["p99", topic].append(statistics.quantiles(connected, n=100)[98])
        compare("p99 latency in ms", found["p99", "plain"], found["p99", "tiered"])
        if controls := found["p99", "control"]:
            compare("the same, against the control", controls, found["p99", "tiered"])
        compare("CPU seconds of all brokers", found["cpu", "plain"], found["cpu", "tiered"])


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


def reads(options: Options) -> None:
    """Compares a consumer of old records with direct downloads of the same objects."""
    with started(1, options) as setup:
        setup.create("t", TIERED)
        before = setup.requests()
        records = setup.fill("t", options.mebibytes)
        gigabytes = records * RECORD_BYTES / 1e9
        print_per_gigabyte("written", setup.requests() - before, options.mebibytes * MIB / 1e9)
        os.sync()
        found = collections.defaultdict(list)
        for _ in range(options.rounds):
            for parallel in (1, 4):
                found[parallel].append(asyncio.run(download(setup.s3, parallel)))
            before, before_s = setup.requests(), setup.cpu_s()
            found[0].append(consume(setup.brokers.bootstrap, records))
        print_per_gigabyte("read", setup.requests() - before, gigabytes)
        print(f"CPU of the broker per GB read: {(setup.cpu_s() - before_s) / gigabytes:.2f} s")
        for parallel in (1, 4):
            compare(f"MB/s of {parallel} downloads, and of a consumer", found[parallel], found[0])


def print_per_gigabyte(title: str, requests: collections.Counter[str], gigabytes: float) -> None:
    print(f"requests per GB {title}:", {kind: round(n / gigabytes) for kind, n in requests.items()})


def replace(options: Options) -> None:
    """A broker starts with an empty disk, before and after the topic has grown in the store."""

    def is_in_sync() -> bool:
        (found,) = brokers.get(2, "/v1/partitions/kafka/t") or [{}]
        return found.get("status") == "done" and len(found["in_sync_replicas"]) == 3

    def measure() -> float:
        brokers.kill(2)
        shutil.rmtree(brokers.nodes[2].directory / "data")
        began_s = time.perf_counter()
        brokers.start(2)
        brokers.wait_ready(2)
        eventually(is_in_sync, "the new replica", 600)
        return time.perf_counter() - began_s

    with started(3, options) as setup:
        brokers, found = setup.brokers, []
        setup.create("t", TIERED)
        for mebibytes in (24, options.mebibytes):
            setup.fill("t", mebibytes)
            found.append([measure() for _ in range(options.rounds)])
        compare("seconds until the new replica is in sync", *found)


def no_store(options: Options) -> None:
    """The memory of an idle broker without a store, in the commit `--base` and in this version."""
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        base = repository.source_of(options.base, folder)
        found: dict[pathlib.Path, list[float]] = {base: [], systems.HERE: []}
        for number, source in enumerate([*found] * (options.rounds + 1)):
            broker = processes.Cluster(folder / str(number), 1)
            broker.sources[1], broker.environments[1] = source, {"PYTHONDONTWRITEBYTECODE": ""}
            with contextlib.ExitStack() as stack:
                stack.callback(broker.stop)
                broker.start()
                broker.wait_ready()
                found[source].append(usage.tree_resident_bytes(broker.pid(1)) / 1e6)
        compare("MB", *(sizes[1:] for sizes in found.values()))  # the first start compiles


async def create_partitions(site: Site, count: int, config: dict[str, str]) -> list[Partition]:
    new = commands.NewTopic("t", count, 1, config=config)
    await site.broker.context.controller(commands.CreateTopics((new,)))
    await site.leader("t")
    topic_id, find = site.broker.context.image.topics["t"].id, site.broker.context.partition
    await until(lambda: all((one := find(topic_id, at)) and one.is_leader for at in range(count)))
    return [one for at in range(count) if (one := find(topic_id, at))]


async def idle(site: Site, options: Options) -> None:
    """The requests during a day in which no client uses the tiered partitions."""
    counts: collections.Counter[str] = collections.Counter()

    def counting(name: str) -> Callable[..., object]:
        def call(*arguments: object) -> object:
            counts[name] += 1
            return method(*arguments)

        method = getattr(site.store, name)
        return call

    async def pass_minutes(count: int) -> None:
        """To save CPU time, the clock skips the rest of a minute once the store is not in use."""
        loop = cast(virtual_time.NodeLoop, asyncio.get_running_loop())
        for _ in range(count):
            before, ends_s = -1, loop.time() + 60
            while before != (before := counts.total()):
                await asyncio.sleep(0.05)
            loop.skip(max(0, ends_s - loop.time()))

    for name in ("put", "get", "list", "folders", "delete"):
        site.patch.setattr(site.store, name, counting(name))
    async with site.serving(1):
        config = TIERED | {"local.retention.ms": "1000"}
        partitions = await create_partitions(site, options.partitions, config)
        await asyncio.gather(*(site.write(one, b"a") for one in partitions))
        await until(lambda: all(one.state.local_start_offset for one in partitions))
        await pass_minutes(40)
        print("requests before the day:", dict(counts), flush=True)
        counts.clear()
        await asyncio.sleep(60)  # shows the requests of short timers, which `pass_minutes` hides
        print("requests in its first minute:", dict(counts), flush=True)
        await pass_minutes(round(options.hours * 60) - 1)
        print(f"requests in {options.hours} idle hours:", dict(counts))


async def many_objects(site: Site, options: Options) -> None:
    """Measures a broker's memory with a million objects. Only their metadata is created."""
    dice, each, now_ms = random.Random(1), 1_000_000 // options.partitions, site.clock.wall_ms()

    async def save(spans: Sequence[Span]) -> Span:
        return objects.pack_list(keys.new_list_name(spans[0].base_offset, dice), spans)[1]

    remote = RemoteLog()
    for at in range(each):
        name = keys.new_data_name(at, dice)
        span = Span(name, at, at + 1, SEGMENT_BYTES, now_ms, now_ms, 2_000, dice.getrandbits(32))
        remote = await tree.fold(remote.extended(span, [(1, 0)]), save)
    async with site.serving(1, "object.store.url="):
        partitions = await create_partitions(site, options.partitions, {})
        raw = batch.build([batch.Record(None, b"")] * min(each, 1_000), timestamp_ms=now_ms)
        for one in partitions:
            while one.state.next_offset < each:
                await one.append(memoryview(bytearray(raw)), batch.parse_header(raw), -1, 10_000)
        tracemalloc.start()
        await asyncio.gather(*(one.commit_remote(remote) for one in partitions))
        await until(lambda: all(one.state.remote == remote for one in partitions))
        gc.collect()
        without_disk = [tracemalloc.Filter(False, "*/simdisk.py")]
        size = sum(
            one.size for one in tracemalloc.take_snapshot().filter_traces(without_disk).traces
        )
        tracemalloc.stop()
        print(f"{len(partitions)} partitions of {remote.objects} objects: {size / 1e6:.2f} MB")


REAL = {"uploads": uploads, "reads": reads, "replace": replace, "no-store": no_store}
VIRTUAL = {"idle": idle, "objects": many_objects}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("measurement", choices=[*REAL, *VIRTUAL])
    parser.add_argument(
        "--network",
        choices=["plain", "tls", "gigabit", "none"],
        default="plain",
        help="the way to SeaweedFS; with none, `uploads` uses a directory instead",
    )
    parser.add_argument("--control", action="store_true", help="adds the control to `uploads`")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=6)
    parser.add_argument("--per-s", type=int, default=1_000)
    parser.add_argument("--record-bytes", type=int, default=10_000)
    parser.add_argument("--segment-mebibytes", type=int, default=SEGMENT_BYTES // MIB)
    parser.add_argument("--mebibytes", type=int, default=640)
    parser.add_argument("--partitions", type=int, default=1_000)
    parser.add_argument("--hours", type=float, default=24)
    parser.add_argument("--base", default="main")
    parser.add_argument("--store-dir", help="a folder for SeaweedFS, best on a disk of its own")
    options = parser.parse_args()

    async def on_virtual_time() -> None:
        await VIRTUAL[options.measurement](Site(pytest.MonkeyPatch(), pathlib.Path()), options)

    if options.measurement in REAL:
        REAL[options.measurement](options)
    else:
        virtual_time.run(on_virtual_time())


if __name__ == "__main__":
    main()
