"""Runs in a client pod: write numbers with acks=all until a line "end", then read them back.

    python3 load.py BOOTSTRAP TOPIC PATIENCE_S RECORDS_PER_S [SECURITY]

For each line on standard input, the script waits until every partition has acknowledged a record
that was sent after that line. Then it prints a line of JSON with the number of acknowledged records
and the highest latency since the previous line, in ms. After the line "end", it prints what was
acknowledged, what failed, and how the records read differ from those acknowledged.

PATIENCE_S is the client's own request timeout, after which it gives a record up. SECURITY is JSON:
the `user` and `password` for SCRAM over TLS, and the `ca` as PEM.
"""

import asyncio
import collections
import contextlib
import itertools
import json
import ssl
import sys
import time
from typing import Any

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewTopic
from aiokafka.errors import NodeNotReadyError

PARTITIONS = 4
REPLICAS = 3
GOES_ON_S = 60
READ_S = 60


Rows = list[tuple[int, int]]
Options = dict[str, Any]
"""The keyword arguments of aiokafka's clients."""


def connection(bootstrap: str, security: str) -> Options:
    """Returns the clients' connection options."""
    if not security:
        return {"bootstrap_servers": bootstrap}
    found = json.loads(security)
    return {
        "bootstrap_servers": bootstrap,
        "security_protocol": "SASL_SSL",
        "sasl_mechanism": "SCRAM-SHA-512",
        "sasl_plain_username": found["user"],
        "sasl_plain_password": found["password"],
        "ssl_context": ssl.create_default_context(cadata=found["ca"]),
    }


class Writer:
    """Produces consecutive numbers to the partitions in turn, with many in flight."""

    def __init__(self, producer: AIOKafkaProducer, topic: str, partitions: list[int]) -> None:
        self.acknowledged: dict[int, tuple[int, int]] = {}
        self.failed: list[str] = []
        self.slowest_s = 0.0
        self.slowest_since_s = 0.0
        """The highest latency since the last line on standard input."""
        self._newest = dict.fromkeys(partitions, -1)
        self._next = 0
        self._producer = producer
        self._topic = topic
        self._moved = asyncio.Condition()

    async def write(self, per_second: int, stop: asyncio.Event) -> None:
        async with asyncio.TaskGroup() as waiting:
            while not stop.is_set():
                number, self._next = self._next, self._next + 1
                partition = sorted(self._newest)[number % len(self._newest)]
                value = b"%d" % number
                began = time.monotonic()
                sent = await self._producer.send(self._topic, value, partition=partition)
                waiting.create_task(self._follow(number, partition, began, sent))
                await asyncio.sleep(1 / per_second)

    async def _follow(
        self, number: int, partition: int, began: float, sent: asyncio.Future[Any]
    ) -> None:
        try:
            placed = await sent
        except Exception as error:  # noqa: BLE001 - whatever reaches an application counts
            self.failed.append(f"{number}: {error!r}")
        else:
            self.acknowledged[number] = (placed.partition, placed.offset)
            self._newest[partition] = max(self._newest[partition], number)
        took_s = time.monotonic() - began
        self.slowest_s = max(self.slowest_s, took_s)
        self.slowest_since_s = max(self.slowest_since_s, took_s)
        async with self._moved:
            self._moved.notify_all()

    async def goes_on(self) -> tuple[int, int]:
        first = self._next
        async with asyncio.timeout(GOES_ON_S), self._moved:
            await self._moved.wait_for(lambda: min(self._newest.values()) >= first)
        slowest_s, self.slowest_since_s = self.slowest_since_s, 0.0
        return len(self.acknowledged), int(slowest_s * 1000)


async def answer(writer: Writer, stop: asyncio.Event) -> None:
    try:
        while await asyncio.to_thread(sys.stdin.readline) not in ("", "end\n"):
            print(json.dumps(await writer.goes_on()), flush=True)
    finally:
        stop.set()


async def read(options: Options, topic: str, partitions: list[int]) -> dict[int, Rows]:
    """Returns (offset, number) of each record by partition, in the order of reading."""
    consumer = AIOKafkaConsumer(**options, enable_auto_commit=False)
    await consumer.start()
    found: dict[int, Rows] = collections.defaultdict(list)
    try:
        places = [TopicPartition(topic, partition) for partition in partitions]
        consumer.assign(places)
        await consumer.seek_to_beginning(*places)
        ends = await consumer.end_offsets(places)
        async with asyncio.timeout(READ_S):
            while any(len(found[place.partition]) < end for place, end in ends.items()):
                for place, records in (await consumer.getmany(timeout_ms=500)).items():
                    numbers = ((record.offset, int(record.value)) for record in records)
                    found[place.partition].extend(numbers)
    except TimeoutError:
        pass  # the result is what was read until then
    finally:
        await consumer.stop()
    return found


def compare(
    acknowledged: dict[int, tuple[int, int]], found: dict[int, Rows]
) -> dict[str, list[Any]]:
    lost: list[int] = []
    gaps: list[str] = []
    disordered: list[str] = []
    stands = {
        (partition, offset): number for partition, rows in found.items() for offset, number in rows
    }
    for number, place in acknowledged.items():
        if stands.get(place) != number:
            lost.append(number)
    for partition, rows in found.items():
        for expected, (offset, _) in enumerate(rows):
            if offset != expected:
                gaps.append(f"{partition}: {offset} instead of {expected}")
                break
        for (_, before), (offset, number) in itertools.pairwise(rows):
            if number <= before:
                disordered.append(f"{partition}/{offset}: {number} behind {before}")
    return {"lost": lost, "gaps": gaps, "disordered": disordered}


async def create(options: Options, topic: str) -> None:
    """Creates the topic with several partitions. An existing topic is left unchanged."""
    admin = AIOKafkaAdminClient(**options)
    await admin.start()
    try:
        async with asyncio.timeout(GOES_ON_S):
            while True:
                # DNS may not know a new broker yet, and this client does not try another broker.
                with contextlib.suppress(NodeNotReadyError):
                    replicas = min(REPLICAS, len((await admin.describe_cluster())["brokers"]))
                    await admin.create_topics([NewTopic(topic, PARTITIONS, replicas)])
                    return
                await asyncio.sleep(0.5)
    finally:
        await admin.close()


async def main(
    bootstrap: str, topic: str, patience_s: int, per_second: int, security: str = ""
) -> None:
    options = connection(bootstrap, security)
    await create(options, topic)
    producer = AIOKafkaProducer(
        **options,
        acks="all",
        enable_idempotence=True,
        request_timeout_ms=patience_s * 1000,
    )
    await producer.start()
    try:
        partitions = sorted(await producer.partitions_for(topic))
        writer, stop = Writer(producer, topic, partitions), asyncio.Event()
        async with asyncio.TaskGroup() as both:
            both.create_task(writer.write(per_second, stop))
            both.create_task(answer(writer, stop))
    finally:
        await producer.stop()
    found = await read(options, topic, partitions)
    result = {
        "acknowledged": len(writer.acknowledged),
        "failed": writer.failed[:20],
        "read": sum(map(len, found.values())),
        "slowest_ms": int(writer.slowest_s * 1000),
    }
    print(json.dumps({**result, **compare(writer.acknowledged, found)}))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], sys.argv[2], int(sys.argv[3]), int(sys.argv[4]), *sys.argv[5:]))
