"""How close the writes of full batches come to the disk's own rate, and what limits TLS."""

from __future__ import annotations

import contextlib
import itertools
import os
from collections.abc import Mapping

from comparison import disk_probe, load_programs
from comparison.cases import IN_FLIGHT, JAVA, LIBRDKAFKA, RECORD_BYTES
from comparison.costs.case import CostCase, Rows, Run, Table, relative_to_default
from comparison.everyday import disks
from comparison.load_programs import LoadProgram
from comparison.old_clusters import clusters
from comparison.old_clusters.clusters import Cluster
from comparison.old_clusters.prepared import PreparedProducer
from comparison.topics import Topics
from quorate_testkit.broker.certificates import Authority

MEGABYTES = 256
BATCHES_KIB = (128, 1024)
WARM_UP_ROUNDS = 2
SLOW_SYNC_MS = 4
PREPARED = "prepared"
TLS_CLIENTS = (LIBRDKAFKA, JAVA, PREPARED)
_numbers = itertools.count()
Producer = LoadProgram | PreparedProducer


def measure(run: Run) -> Rows:
    size = run.megabytes(MEGABYTES) * 1_000_000
    with contextlib.ExitStack() as stack:
        started = stack.enter_context(load_programs.started([JAVA], run.folder))
        producers: dict[str, Producer] = {**started, PREPARED: PreparedProducer()}
        cluster = stack.enter_context(clusters.created(run, False, 1))
        cluster.start()
        for _, batch_kib in itertools.product(range(WARM_UP_ROUNDS), BATCHES_KIB):
            _write(cluster, producers[JAVA], batch_kib, size)
        for _, batch_kib in itertools.product(range(run.rounds), BATCHES_KIB):
            measured = {
                f"{cluster.name}, {client}": _write(cluster, producer, batch_kib, size)
                for client, producer in producers.items()
            }
            yield from _compare_with_disk(measured, batch_kib, size)


def measure_slow_syncs(run: Run) -> Rows:
    size, library = run.megabytes(MEGABYTES // 4) * 1_000_000, disks.compile_library(run.folder)
    settings = {"Quorate": (), "Quorate with `disk.threads=1`": ("disk.threads=1",)}
    with contextlib.ExitStack() as stack:
        both = {
            name: stack.enter_context(clusters.created(run, False, 1, *own))
            for name, own in settings.items()
        }
        for cluster in both.values():
            disk = disks.Disk(library, cluster.folder / "disk")
            cluster.system.set_environment(1, disk.environment)
            cluster.start()
            disk.slow_down(SLOW_SYNC_MS * 1_000_000)
        for _ in range(run.rounds):
            measured = {name: _write(both[name], PreparedProducer(), 128, size) for name in both}
            yield from _compare_with_disk(measured, 128, size, SLOW_SYNC_MS / 1000)


def _compare_with_disk(
    measured: dict[str, dict[str, float]], batch_kib: int, size: int, sync_s: float = 0
) -> Rows:
    disk = disk_probe.synced_rate(IN_FLIGHT * batch_kib << 10, size, sync_s)
    for name, figures in [*measured.items(), ("the disk", {"MB/s": disk})]:
        yield f"{batch_kib:,} KiB, {name}", figures | {"× the disk": figures["MB/s"] / disk}


def measure_tls(run: Run) -> Rows:
    size, authority = run.megabytes(MEGABYTES // 2) * 1_000_000, Authority(run.folder / "ca")
    with load_programs.started([LIBRDKAFKA, JAVA], run.folder) as started:
        producers: dict[str, Producer] = {**started, PREPARED: PreparedProducer()}
        for cluster in clusters.each_system(run, 1):
            encrypted = cluster.system.add_tls_listener(authority.issue("broker"))
            tls = {"bootstrap": encrypted, "ca": str(authority.certificate)}
            cluster.start()
            for _ in range(WARM_UP_ROUNDS):
                _write(cluster, producers[JAVA], 128, 2 * size, tls)
            for _, (client, producer) in itertools.product(range(run.rounds), producers.items()):
                yield f"{cluster.name}, {client}", _write(cluster, producer, 128, size)
                calls = clusters.read_figure(producer.pid, "io", "syscw")
                figures = _write(cluster, producer, 128, size, tls)
                # Linux does not count the calls of sendmsg, which plain TCP uses.
                calls = clusters.read_figure(producer.pid, "io", "syscw") - calls
                figures["the client's writes per MB"] = calls / size * 1e6
                yield f"{cluster.name}, {client}, TLS", figures


def _write(
    cluster: Cluster,
    producer: Producer,
    batch_kib: int,
    size: int,
    tls: Mapping[str, str] | None = None,
) -> dict[str, float]:
    topics, topic = Topics(cluster.system.bootstrap, 1), f"full-{next(_numbers)}"
    topics.create(topic, 1)
    os.sync()
    client_s = clusters.cpu_seconds(producer.pid)
    with cluster.measured() as figures:
        took_s = producer.run(
            "produce",
            **{"bootstrap": cluster.system.bootstrap, **(tls or {})},
            topic=topic,
            partitions=1,
            records=size // RECORD_BYTES,
            record_bytes=RECORD_BYTES,
            batch_bytes=batch_kib << 10,
            in_flight=IN_FLIGHT,
        )["seconds"]
    client_s = clusters.cpu_seconds(producer.pid) - client_s
    topics.delete(topic)
    return {
        "MB/s": size / 1e6 / took_s,
        "the broker's CPU s per GB": figures["CPU s"] / size * 1e9,
        "the client's CPU s per GB": client_s / size * 1e9,
    }


def _omit_absolute_figures(table: Table) -> Table:
    """The main page has the brokers' throughput and CPU time, beside a warm Kafka's."""
    kept = ("× the disk", "the client's CPU s per GB")
    return {
        label: row if label.endswith("the disk") else {column: row[column] for column in kept}
        for label, row in table.items()
        if "Kafka" not in label
    }


CASE = CostCase(
    "Full batches",
    f"""One producer writes records of 1 KiB to one partition of one broker.
    `{PREPARED}` is a producer that sends the same batch again and again, and so leaves the cores to
    the broker. `the disk` is a program that fills a preallocated file with direct I/O, and syncs
    after every {IN_FLIGHT} batches, which is as many as a producer sends ahead.""",
    measure,
    _omit_absolute_figures,
)
SLOW_SYNCS = CostCase(
    "Full batches with slow syncs",
    f"""The producer `{PREPARED}` writes to a disk whose syncs are delayed to take {SLOW_SYNC_MS}
    ms. With `disk.threads=1`, a write cannot [begin during the previous
    sync](../design/data-path.md#writes).""",
    measure_slow_syncs,
)
TLS = CostCase(
    "Full batches with TLS",
    """One producer writes records of 1 KiB in batches of 128 KiB to one partition of one broker.
    A ratio compares with the same producer without TLS. Full TLS records need 61 writes per MB.""",
    measure_tls,
    relative_to_default,
)
