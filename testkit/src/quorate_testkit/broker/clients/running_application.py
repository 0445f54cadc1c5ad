"""An application that keeps running, with librdkafka: one idempotent producer, and consumers.

    python -m quorate_testkit.broker.clients.running_application BOOTSTRAP TOPIC PROTOCOL...

There is one consumer for each group protocol; `none` has no group. The producer ends when the
standard input is closed. Each event is a line `CLIENT acked|read|committed PARTITION OFFSET
[VALUE]`, `CLIENT failed REASON` or `CLIENT done COUNT`. `RunningApplication.java` does the same.
The variable `RECOVERY_STRATEGY` sets `metadata.recovery.strategy` for librdkafka's clients.
"""

from __future__ import annotations

import contextlib
import os
import select
import sys
import threading
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

PARTITIONS = 3
INTERVAL_S = 0.05


def say(client: str, *words: object) -> None:
    os.write(1, f"librdkafka-{client} {' '.join(map(str, words))}\n".encode())


def connection(bootstrap: str) -> dict[str, Any]:
    strategy = os.environ.get("RECOVERY_STRATEGY", "rebootstrap")
    return {"bootstrap.servers": bootstrap, "metadata.recovery.strategy": strategy}


def produce(bootstrap: str, topic: str) -> None:
    def delivered(error: object, record: Any) -> None:
        if error is not None:
            say("producer", "failed", error)
        else:
            say("producer", "acked", record.partition(), record.offset(), record.value().decode())

    producer = Producer({**connection(bootstrap), "enable.idempotence": True})
    count = 0
    while not select.select([sys.stdin], [], [], INTERVAL_S)[0]:
        value = b"librdkafka-%d" % count
        producer.produce(topic, value, partition=count % PARTITIONS, on_delivery=delivered)
        producer.poll(0)
        count += 1
    producer.flush()
    say("producer", "done", count)


def consume(bootstrap: str, topic: str, protocol: str) -> None:
    settings = {**connection(bootstrap), "auto.offset.reset": "earliest"}
    settings |= {"group.id": f"librdkafka-{protocol}", "enable.auto.commit": False}
    if protocol == "none":
        consumer = Consumer(settings)
        consumer.assign([TopicPartition(topic, one, 0) for one in range(PARTITIONS)])
    else:
        consumer = Consumer({**settings, "group.protocol": protocol})
        consumer.subscribe([topic])
    while True:
        records: list[Any] = consumer.consume(500, 0.2)
        for one in records:
            if one.error() is None:
                say(protocol, "read", one.partition(), one.offset(), one.value().decode())
            else:
                say(protocol, "failed", one.error())
        if records and protocol != "none":
            with contextlib.suppress(KafkaException):  # the consumer joins its group again
                for one in consumer.commit(asynchronous=False):
                    if one.error is None and one.offset >= 0:
                        say(protocol, "committed", one.partition, one.offset)


if __name__ == "__main__":
    threading.excepthook = lambda failure: say("thread", "failed", failure.exc_value)
    threading.Thread(target=produce, args=sys.argv[1:3]).start()
    for name in sys.argv[3:]:
        threading.Thread(target=consume, args=(*sys.argv[1:3], name)).start()
