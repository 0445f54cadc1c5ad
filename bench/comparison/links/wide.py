"""Measures how the costs of a cluster change with its number of brokers."""

from __future__ import annotations

import functools
import time

from comparison.costs.case import CostCase, Rows, Run
from comparison.links import clusters, network, writer
from comparison.links.clusters import Cluster, Site
from comparison.links.writer import Load, Writer
from quorate_testkit.broker import usage

TOPIC, PARTITIONS = "wide", 240
ROUND_TRIP_MS = 2
SIZES = {3: clusters.VARIANTS[:3], 12: clusters.VARIANTS[:3], 24: clusters.VARIANTS[:3]}
"""The variants that run with each number of brokers."""
RECORDS_PER_S, WINDOW_S = 200, 3
MEGABYTES = 150


def measure(run: Run) -> Rows:
    for brokers, variants in ({4: SIZES[3]} if run.is_quick else SIZES).items():
        one_size = functools.partial(_measure, run, brokers)
        yield from clusters.on_each_site(run, brokers, one_size, variants)


def _measure(run: Run, brokers: int, site: Site) -> Rows:
    cluster = Cluster(site, range(1, brokers + 1))
    pids = [cluster.pid(node_id) for node_id in cluster.node_ids]
    site.network.delay(ROUND_TRIP_MS)
    partitions, window_s = run.size(PARTITIONS), run.size(WINDOW_S)
    cluster.create(TOPIC, [_replicas(index, brokers) for index in range(partitions)])

    def cpu_s() -> float:
        return sum(map(usage.tree_cpu_seconds, pids))

    with Writer(cluster.bootstrap, Load(TOPIC, partitions, 500, per_s=RECORDS_PER_S)) as steady:
        steady.wait_for(2 * partitions)
        began_s, before_s = time.perf_counter(), cpu_s()
        time.sleep(window_s)
        figures = {"p50 commit, ms": steady.latency_ms(began_s)}
        figures["cores"] = (cpu_s() - before_s) / (time.perf_counter() - began_s)
    before_s, megabytes = cpu_s(), run.size(MEGABYTES)
    writer.fill(cluster.bootstrap, TOPIC, partitions, megabytes)
    time.sleep(1)  # the slower followers finish
    figures["CPU s per GB"] = (cpu_s() - before_s) / megabytes * 1000
    before_s, carried = cpu_s(), site.network.carried(network.OTHER)
    time.sleep(window_s)
    carried = site.network.carried(network.OTHER) - carried
    figures["idle cores per broker"] = (cpu_s() - before_s) / window_s / brokers
    figures["idle kB/s per broker"] = carried / 1000 / window_s / brokers
    figures["MB per broker"] = sum(map(usage.tree_resident_bytes, pids)) / 1e6 / brokers
    yield f"{brokers} brokers: {site.variant.name}", figures


def _replicas(index: int, brokers: int) -> list[int]:
    """Places a partition in three racks. Each leader has different followers for its partitions."""
    turn = clusters.RACKS * (index // brokers) if brokers % clusters.RACKS == 0 else 0
    return [1 + (index + distance) % brokers for distance in (0, 1 + turn, 2 + 2 * turn)]


CASE = CostCase(
    "Wide clusters",
    f"""Brokers in three racks, with {ROUND_TRIP_MS} ms between any two, share {PARTITIONS}
    partitions. The commits and the cores of all brokers are measured at {RECORDS_PER_S} small
    records per second, and the CPU time per GB while {MEGABYTES} MB are written in records of
    50 kB. All brokers share the machine's cores. With more than three brokers, Kafka therefore runs
    with a heap of 256 MB and without the JVM's optimizing compiler. No JVM has time to warm up, so
    Kafka's CPU figures are higher than they would be in production.""",
    measure,
)
