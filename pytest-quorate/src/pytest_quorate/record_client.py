"""A program that writes or reads records for `processor`, with MessagePack on stdin and stdout.

It is a separate process because aiokafka can leave a connection open when a client stops. The
resulting ResourceWarning would fail an unrelated test in a suite that treats warnings as errors.
"""

from __future__ import annotations

import asyncio
import os
import sys
from typing import Any, NoReturn

import aiokafka
import msgspec

from quorate_broker.processors import Record, delivery, worker
from quorate_broker.processors.results import EncodedOutput

POLL_MS = 100


async def main(servers: str, request: list[EncodedOutput] | str) -> NoReturn:
    """Write the records, or read the topic."""
    found = []
    if isinstance(request, str):
        common = {"bootstrap_servers": servers, "fetch_max_wait_ms": POLL_MS}
        lookup = aiokafka.AIOKafkaConsumer(request, **common)
        reader = aiokafka.AIOKafkaConsumer(
            isolation_level="read_committed", auto_offset_reset="earliest", **common
        )
        found = await _read(lookup, reader)
    else:
        producer = aiokafka.AIOKafkaProducer(bootstrap_servers=servers, enable_idempotence=True)
        await producer.start()
        await delivery.write(producer, request)
    sys.stdout.buffer.write(msgspec.msgpack.encode(found))
    sys.stdout.flush()
    os._exit(0)


async def _read(lookup: Any, reader: Any) -> list[Record]:
    """Read the committed records up to the high watermarks.

    The last stable offsets are not enough: a transaction's offsets can be visible before its marker
    has reached this topic.
    """
    await lookup.start()
    ends = await lookup.end_offsets(list(lookup.assignment()))
    await reader.start()
    reader.assign(list(ends))
    found = []
    for partition, end in ends.items():
        while await reader.position(partition) < end:
            fetched = await reader.getmany(timeout_ms=POLL_MS)
            found += [worker.to_record(one) for some in fetched.values() for one in some]
    return sorted(found, key=lambda one: (one.partition, one.offset))


if __name__ == "__main__":
    asked = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=list[EncodedOutput] | str)
    asyncio.run(main(sys.argv[1], asked))
