"""An exactly-once pipeline that copies the topic `input` to `output`, in a client pod.

    pipeline.py BOOTSTRAP run       feeds and copies until the file /tmp/stop exists
    pipeline.py BOOTSTRAP finish    copies the rest, and prints the contents of both topics

The file /tmp/copied has the number of commits so far. Any error of a client ends the script.
"""

import itertools
import json
import pathlib
import sys
from typing import Any

from confluent_kafka import (
    OFFSET_BEGINNING,
    OFFSET_STORED,
    Consumer,
    KafkaError,
    Producer,
    TopicPartition,
)

PARTITIONS = range(3)
TIMEOUT_S = 120
SERVERS = {"bootstrap.servers": sys.argv[1]}


def reader(topic: str, start: int = OFFSET_STORED) -> Any:
    options = {"auto.offset.reset": "earliest", "enable.auto.commit": False}
    found = Consumer({**SERVERS, **options, "group.id": "copy", "enable.partition.eof": True})
    found.assign([TopicPartition(topic, index, start) for index in PARTITIONS])
    return found


def read_to_end(consumer: Any) -> list[Any]:
    records, unfinished = [], set(PARTITIONS)
    while unfinished:
        one = consumer.poll(TIMEOUT_S)
        if one.error():
            assert one.error().code() == KafkaError._PARTITION_EOF, one.error()
            unfinished.discard(one.partition())
        else:
            records.append(one)
    return records


def copy(producer: Any, consumer: Any, records: list[Any]) -> None:
    producer.begin_transaction()
    for one in records:
        producer.produce("output", one.value(), partition=one.offset() % len(PARTITIONS))
    ends = {one.partition(): one.offset() + 1 for one in records}
    offsets = [TopicPartition("input", *one) for one in ends.items()]
    producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), TIMEOUT_S)
    producer.commit_transaction(TIMEOUT_S)


def run(producer: Any, consumer: Any) -> None:
    """Feeds more than it copies, so that every backup has input that is not copied yet."""
    feeder, numbers = Producer({**SERVERS, "enable.idempotence": True}), itertools.count()
    commits = 0
    while not pathlib.Path("/tmp/stop").exists():
        for number in itertools.islice(numbers, 9):
            feeder.produce("input", str(number), partition=number % len(PARTITIONS))
        assert feeder.flush(TIMEOUT_S) == 0
        if records := [one for one in consumer.consume(6, 1) if not one.error()]:
            copy(producer, consumer, records)
            commits += 1
            pathlib.Path("/tmp/copied").write_text(str(commits))
        feeder.poll(0.1)


def contents(topic: str) -> list[tuple[int, int, int]]:
    records = read_to_end(reader(topic, OFFSET_BEGINNING))
    return sorted((int(one.value()), one.partition(), one.offset()) for one in records)


def main() -> None:
    options = {"transactional.id": "copy", "transaction.timeout.ms": 5 * TIMEOUT_S * 1000}
    producer = Producer({**SERVERS, **options})
    producer.init_transactions(TIMEOUT_S)
    consumer = reader("input")
    if sys.argv[2] == "run":
        run(producer, consumer)
        return
    rest = read_to_end(consumer)
    copy(producer, consumer, rest)
    # A commit returns before its markers are written. A new producer waits for them.
    Producer({**SERVERS, **options}).init_transactions(TIMEOUT_S)
    print(json.dumps({"rest": len(rest), "input": contents("input"), "output": contents("output")}))


if __name__ == "__main__":
    main()
