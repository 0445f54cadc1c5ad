"""What the native data path gains for transactions, and for a client with quotas.

    python tests/bench/transactions.py [--rounds 5] [--megabytes 128] [--brokers 1]

Brokers with the extension and without take turns. librdkafka writes one partition in batches of 16
KiB, and reads it in `read_committed`: once in transactions of 4 MB, and once outside of any, with
quotas that it does not reach.
"""

from __future__ import annotations

import argparse
import asyncio
import collections
import contextlib
import functools
import itertools
import os
import pathlib
import tempfile
from collections.abc import Iterator

import confluent_kafka
import tls

from comparison import page, systems
from comparison.results import spread
from comparison.topics import Topics
from quorate_broker.quotas import quotas
from quorate_broker.wire.messages import alter_client_quotas
from quorate_testkit.broker.clients import kafka_client

RECORD = os.urandom(1024)
TRANSACTION_RECORDS = 4_000
TRANSACTIONS, QUOTAS = "transactions", "quotas"
"""The names of the two scenarios, which are also used as client ids."""
PATIENCE_S = 120


async def set_quotas(bootstrap: str) -> None:
    keys = (quotas.PRODUCER_BYTE_RATE, quotas.CONSUMER_BYTE_RATE, quotas.REQUEST_PERCENTAGE)
    entry = alter_client_quotas.EntryData(
        entity=[alter_client_quotas.EntityData(entity_type="client-id", entity_name=QUOTAS)],
        ops=[alter_client_quotas.OpData(key=key, value=1e10) for key in keys],
    )
    client = await kafka_client.KafkaClient.connect(int(bootstrap.rpartition(":")[2]))
    response = await client.ask(alter_client_quotas.AlterClientQuotasRequest(entries=[entry]), 1)
    assert response.entries[0].error_code == 0, response
    await client.close()


def write(settings: dict[str, object], topic: str, records: int) -> None:
    has_transactions = settings["client.id"] == TRANSACTIONS
    own = {"enable.idempotence": True, "batch.size": 16 << 10, "linger.ms": 5}
    producer = confluent_kafka.Producer(
        settings | own | ({"transactional.id": topic} if has_transactions else {})
    )
    if has_transactions:
        producer.init_transactions(PATIENCE_S)
    for _ in range(records // TRANSACTION_RECORDS):
        if has_transactions:
            producer.begin_transaction()
        for _ in range(TRANSACTION_RECORDS):
            producer.produce(topic, RECORD, partition=0)
        assert producer.flush(PATIENCE_S) == 0
        if has_transactions:
            producer.commit_transaction(PATIENCE_S)


def read(settings: dict[str, object], topic: str, records: int) -> None:
    own = {"isolation.level": "read_committed", "fetch.queue.backoff.ms": 10}
    tls.fetch(settings | own, records, topic)


def measure(
    system: systems.System, client_id: str, topic: str, options: argparse.Namespace
) -> Iterator[tuple[str, float]]:
    """Measures the brokers' CPU seconds per GB for each step."""
    topics = Topics(system.bootstrap, options.brokers)
    topics.create(topic, 1)
    settings: dict[str, object] = {"bootstrap.servers": system.bootstrap, "client.id": client_id}
    records = options.megabytes * 1_000 // TRANSACTION_RECORDS * TRANSACTION_RECORDS
    for step in (write, read):
        cpu_s = systems.cpu_seconds(system)
        step(settings, topic, records)
        yield step.__name__, (systems.cpu_seconds(system) - cpu_s) * 1e9 / records / len(RECORD)
    topics.delete(topic)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--megabytes", type=int, default=128)
    parser.add_argument("--brokers", type=int, default=1, choices=(1, 3))
    options = parser.parse_args()
    found: dict[str, dict[str, list[float]]] = collections.defaultdict(
        functools.partial(collections.defaultdict, list)
    )
    with contextlib.ExitStack() as stack:
        folder, brokers = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory())), {}
        for name, value in (("native", "true"), ("Python", "false")):
            settings = [f"native.enable={value}"]
            brokers[name] = systems.Quorate(folder / name, options.brokers, more_settings=settings)
            stack.callback(brokers[name].kill_all)
            brokers[name].start()
            Topics(brokers[name].bootstrap, options.brokers).create("ready", 1)
            asyncio.run(set_quotas(brokers[name].bootstrap))
        turns = itertools.product(range(options.rounds), (TRANSACTIONS, QUOTAS), brokers)
        for number, client_id, name in turns:
            for step, cpu in measure(brokers[name], client_id, f"{client_id}{number}", options):
                found[f"{client_id}: {step}"][name].append(cpu)
    print("| CPU s per GB |", *(f"{name} |" for name in brokers))
    for row, values in found.items():
        print(f"| {row} |", *(f"{page.text(spread(values[name]))} |" for name in brokers))


if __name__ == "__main__":
    main()
