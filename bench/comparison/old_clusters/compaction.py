"""What the compaction of a partition with millions of keys costs."""

from __future__ import annotations

import pathlib
import random
import time
from collections.abc import Iterator

from comparison.costs.case import CostCase, Rows, Run
from comparison.old_clusters import clusters
from comparison.old_clusters.clusters import PATIENCE_S, Cluster
from comparison.topics import Topics
from quorate_broker.core.wire import batch
from quorate_testkit.broker.clients.kafka_client import PIPELINED, fetch_request, produce_request
from quorate_testkit.waiting import eventually

MEGABYTES = 700
RECORD_BYTES = 70
RECORDS_PER_BATCH = 200
WEEK_MS = 7 * 86_400_000
QUORATE = (f"memory.limit.bytes={512 << 20}", f"log.cleaner.io.max.bytes.per.second={1 << 40}")
"""Kafka has no limit on the rate either. The limit would not change the work."""


def measure(run: Run) -> Rows:
    keys = run.megabytes(MEGABYTES) * 1_000_000 // RECORD_BYTES // 2
    keys -= keys % (10 * RECORDS_PER_BATCH)  # the warm-up has whole batches, too
    for cluster in clusters.each_system(run, 1, *QUORATE):
        cluster.system.configure(1, {"log.cleaner.backoff.ms": "500"})
        cluster.start()
        _compact(cluster, "warm-up", keys // 10)
        for number in range(run.rounds):
            yield f"{cluster.name}, {keys:,} keys", _compact(cluster, f"changelog-{number}", keys)


def _compact(cluster: Cluster, topic: str, keys: int) -> dict[str, float]:
    bootstrap, (pid,) = cluster.system.bootstrap, cluster.system.pids()
    settings = {"cleanup.policy": "compact", "segment.bytes": str(2**31 - 1)}
    clusters.create_on_first_broker(bootstrap, topic, 1, settings)
    now_ms = time.time_ns() // 1_000_000
    clusters.write(cluster.port, _list_requests(topic, keys, now_ms - 2 * WEEK_MS))
    pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak of the memory
    read_bytes = clusters.read_figure(pid, "io", "rchar")
    with cluster.measured() as figures:
        # A record that is more than a week newer ends the segment, which can then be compacted.
        newer = batch.build([batch.Record(b"newer", b"")], timestamp_ms=now_ms)
        clusters.write(cluster.port, [[produce_request(topic, newer)]])
        eventually(
            lambda: _is_compacted(cluster, topic, keys), "compaction", PATIENCE_S, every_s=0.5
        )
    figures["CPU µs per record"] = 1e6 * figures.pop("CPU s") / (2 * keys)
    read_bytes = clusters.read_figure(pid, "io", "rchar") - read_bytes
    figures["reads of the log"] = read_bytes / (2 * keys * RECORD_BYTES)
    figures["peak memory, MB"] = clusters.read_figure(pid, "status", "VmHWM") * 1024 / 1e6
    Topics(bootstrap, 1).delete(topic)
    return figures


def _list_requests(topic: str, keys: int, time_ms: int) -> Iterator[list[object]]:
    """Writes each key twice, the second time in a random order. Both runs end with the same key."""
    order = [*range(keys), *random.Random(1).sample(range(keys - 1), keys - 1), keys - 1]
    key = b"customer-000000000000"
    model = batch.build([batch.Record(key, b"v" * 41)] * RECORDS_PER_BATCH, timestamp_ms=time_ms)
    header = batch.parse_header(model)
    form = bytes(model[batch.HEADER_SIZE :]).replace(b"%", b"%%").replace(key, b"customer-%012d")
    requests: list[object] = []
    for first in range(0, len(order), RECORDS_PER_BATCH):
        payload = form % tuple(order[first : first + RECORDS_PER_BATCH])
        requests.append(produce_request(topic, batch.assemble(header, payload)))
        if len(requests) == PIPELINED:
            yield requests
            requests = []
    yield requests


def _is_compacted(cluster: Cluster, topic: str, keys: int) -> bool:
    """Whether the last record of the first run is gone."""
    request = fetch_request(topic, keys - 1, max_bytes=50_000)
    data = memoryview(clusters.ask(cluster.port, request, 11).responses[0].partitions[0].records)
    offsets = [
        header.base_offset + record.offset_delta
        for at, header in batch.headers(data, partial_ok=True)
        for record in batch.records(data, at)
    ]
    return bool(offsets) and keys - 1 not in offsets


CASE = CostCase(
    "Compaction",
    f"""One partition has each key twice, in records of {RECORD_BYTES} bytes and batches of
    {RECORDS_PER_BATCH}. Quorate has a memory limit of 512 MiB and no limit on the rate. Kafka has a
    heap of 1 GiB. The time includes the wait until the broker begins.""",
    measure,
)
