"""The cost of consumers that wait for many bytes, while records arrive one by one.

    python tests/bench/long_poll.py [--records 20000] [--consumers 3] [--min-bytes 1000000]

One broker, one librdkafka producer whose batches hold a record of 1 KB each, and consumers that
wait for `--min-bytes`. Prints the broker's CPU seconds for these records, without consumers and
with them, and how many bytes it counted as consumed for each byte that a consumer could read.
"""

from __future__ import annotations

import argparse
import pathlib
import re
import tempfile
import urllib.request

import confluent_kafka

from quorate_testkit.broker import processes, usage

VALUE = b"x" * 1_000
MAX_WAIT_MS = 290_000


def produce(bootstrap: str, topic: str, records: int) -> None:
    producer = confluent_kafka.Producer(
        {"bootstrap.servers": bootstrap, "linger.ms": 0, "batch.num.messages": 1}
    )
    for _ in range(records):
        while True:
            try:
                producer.produce(topic, VALUE, partition=0)
                break
            except BufferError:
                producer.poll(0.01)
    assert producer.flush(300) == 0


def consumer(bootstrap: str, topic: str, min_bytes: int) -> confluent_kafka.Consumer:
    """Creates a consumer that reads from the beginning, and fetches in its own threads."""
    made = confluent_kafka.Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": "bench",
            "fetch.min.bytes": min_bytes,
            "max.partition.fetch.bytes": 2 * min_bytes,
            "fetch.wait.max.ms": MAX_WAIT_MS,
            "socket.timeout.ms": MAX_WAIT_MS + 10_000,
            "queued.max.messages.kbytes": 1 << 20,
        }
    )
    made.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    made.poll(0)
    return made


def moved_bytes(broker: processes.Cluster) -> dict[bytes, float]:
    """The broker's byte counters, for `produce` and `consume`."""
    with urllib.request.urlopen(f"{broker.url(1)}/public_metrics") as answer:
        found = re.findall(rb'redpanda_request="(\w+)"} (\S+)', answer.read())
    return {request: float(count) for request, count in found}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else "")
    parser.add_argument("--records", type=int, default=20_000)
    parser.add_argument("--consumers", type=int, default=3)
    parser.add_argument("--min-bytes", type=int, default=1_000_000)
    chosen = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as name,
        processes.cluster(pathlib.Path(name), nodes=1) as broker,
    ):
        for count in (0, chosen.consumers):
            topic = f"with-{count}"
            produce(broker.bootstrap, topic, 1)
            readers = [consumer(broker.bootstrap, topic, chosen.min_bytes) for _ in range(count)]
            used, before = usage.cpu_seconds(broker.pid(1)), moved_bytes(broker)
            produce(broker.bootstrap, topic, chosen.records)
            used = usage.cpu_seconds(broker.pid(1)) - used
            produced, consumed = (
                moved_bytes(broker)[what] - before[what] for what in (b"produce", b"consume")
            )
            share = consumed / produced / max(1, count)
            print(f"{count} consumers: {used:.2f} s of CPU, {share:.2f} bytes consumed per byte")
            for each in readers:
                each.close()


if __name__ == "__main__":
    main()
