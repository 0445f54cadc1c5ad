"""Fills the old topic by writing its segment files. Millions of Produce requests take minutes."""

from __future__ import annotations

import functools
import os
import pathlib
import time
from collections.abc import Callable

from comparison.old_clusters import clusters
from comparison.old_clusters.clusters import PARTITIONS, RECORD, TOPIC, Backlog, Cluster
from comparison.topics import Topics
from quorate_broker.core.wire import batch
from quorate_testkit.broker.clients.kafka_client import PIPELINED, produce_request
from quorate_testkit.waiting import eventually


def plant(
    bootstrap: str,
    folder: pathlib.Path,
    kill: Callable[[], None],
    megabytes: int,
    records_per_batch: int = 1,
) -> Backlog:
    """Creates the old topic on broker 1, with the same batches in each partition.

    The broker is killed after its first batch, and the others are appended to its segments below
    `folder`. The caller starts it again, and it finds these batches in its recovery.
    """
    records = [RECORD] * records_per_batch
    size = len(batch.build(records, timestamp_ms=0))
    count = megabytes * 1_000_000 // size // PARTITIONS
    now_ms = time.time_ns() // 1_000_000
    times_ms = range(now_ms - len(range(0, count, PIPELINED)), now_ms)
    batches = [batch.build(records, timestamp_ms=time_ms) for time_ms in times_ms]
    clusters.create_on_first_broker(bootstrap, TOPIC, PARTITIONS)
    first = produce_request(TOPIC, *[batches[0]] * PARTITIONS)
    clusters.write(clusters.port_of(bootstrap), [[first]])
    kill()

    @functools.cache
    def join(epoch: int) -> bytes:
        joined = bytearray()
        for number in range(count):
            batch.stamp(batches[number // PIPELINED], number * records_per_batch, epoch)
            joined += batches[number // PIPELINED]
        return bytes(joined)

    checked = bytes(batches[0][batch.CRC_FROM :])
    for file in folder.rglob(f"{0:020}.log"):
        with file.open("r+b") as segment:
            start = segment.read(1 << 16)
            if (at := start.find(checked) - batch.CRC_FROM) >= 0:
                segment.seek(at)
                segment.write(join(batch.parse_header(start, at).leader_epoch))
    os.sync()
    return Backlog(count * PARTITIONS * records_per_batch, count * PARTITIONS * size, times_ms)


def plant_and_recover(cluster: Cluster, megabytes: int) -> Backlog:
    """Returns when broker 1 serves the whole old topic."""
    bootstrap, kill = cluster.system.bootstrap, functools.partial(cluster.system.kill, 1)
    backlog, topics = plant(bootstrap, cluster.folder, kill, megabytes), Topics(bootstrap, 1)
    cluster.system.start(1)
    eventually(
        lambda: topics.count_records(TOPIC, PARTITIONS) == backlog.records,
        "the recovery of the old topic",
        clusters.PATIENCE_S,
    )
    return backlog
