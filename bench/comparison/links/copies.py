"""Measures copies of stored data over a narrow link: new replicas, and a mirror."""

from __future__ import annotations

import functools
import json
import time
from collections.abc import Callable

from comparison.costs.case import CostCase, Rows, Run
from comparison.links import clusters, network, writer
from comparison.links.clusters import Cluster, Site
from quorate_broker.interfaces.web.admin_client import AdminClient

TOPIC, PARTITIONS = "stored", 48
ROUND_TRIP_MS = 20
REPLICA_MEGABYTES, REPLICA_MB_PER_S = 60, 2
MIRROR_MEGABYTES, MIRROR_MB_PER_S = 48, 1
PATIENCE = 2
"""A copy is given up after this multiple of the time that its link needs, and `GRACE_S`."""
GRACE_S = 10
CARRIED = "bytes carried per byte"


def measure_new_replicas(run: Run) -> Rows:
    measure = functools.partial(_add_replicas, run.size(REPLICA_MEGABYTES))
    return clusters.on_each_site(run, 3, measure, at_once=True)


def _add_replicas(megabytes: int, site: Site) -> Rows:
    cluster = Cluster(site, (1, 2, 3))
    leaders = [1 + index % 2 for index in range(PARTITIONS)]
    cluster.create(TOPIC, [[leader] for leader in leaders])
    writer.fill(cluster.bootstrap, TOPIC, PARTITIONS, megabytes)
    site.wait_for_others()
    site.network.delay(ROUND_TRIP_MS)
    site.network.limit(3, REPLICA_MB_PER_S * 1e6)
    cluster.reassign(TOPIC, [[leader, 3] for leader in leaders])
    figures = _watch(
        site, megabytes, REPLICA_MB_PER_S, lambda: cluster.count_in_sync(TOPIC) / PARTITIONS - 1
    )
    yield site.variant.name, figures


def measure_mirror(run: Run) -> Rows:
    measure = functools.partial(_mirror, run.size(MIRROR_MEGABYTES))
    return clusters.on_each_site(run, 2, measure, clusters.QUORATE, at_once=True)


def _mirror(megabytes: int, site: Site) -> Rows:
    source, target = Cluster(site, (1,)), Cluster(site, (2,))
    source.create(TOPIC, [[1]] * PARTITIONS)
    records = writer.fill(source.bootstrap, TOPIC, PARTITIONS, megabytes)
    site.wait_for_others()
    site.network.delay(ROUND_TRIP_MS)
    site.network.limit(2, MIRROR_MB_PER_S * 1e6)
    access: dict[str, object] = {"bootstrap_servers": source.bootstrap}
    if site.variant.has_tls:
        access = {
            "bootstrap_servers": f"{network.address(1)}:{clusters.TLS_PORT}",
            "tls": True,
            "ca_pem": site.authority.read_text(),
        }
    admin = AdminClient(network.address(2), clusters.ADMIN_PORT, None)
    spec = json.dumps({"source": access, "topics": [TOPIC]})
    status, answer = admin.send("PUT", "/v1/mirrors/narrow", spec, clusters.PATIENCE_S)
    if status >= 300:
        raise OSError(f"the mirror was refused: {answer.decode()}")

    def stored() -> float:
        if not target.topics.all_partitions([TOPIC]):
            return 0
        return (target.topics.count_records(TOPIC, PARTITIONS) or 0) / records

    yield site.variant.name, _watch(site, megabytes, MIRROR_MB_PER_S, stored)


def _watch(site: Site, megabytes: int, rate: int, done: Callable[[], float]) -> dict[str, float]:
    """Waits until the share that is `done` reaches 1, or until the copy is given up."""
    began_s, limit_s = time.perf_counter(), PATIENCE * megabytes / rate + GRACE_S
    while (share := done()) < 1 and time.perf_counter() < began_s + limit_s:
        time.sleep(0.2)
    took_s = time.perf_counter() - began_s
    return {
        "finished, %": 100 * share,
        "s": took_s,
        "use of the link, %": 100 * share * megabytes / rate / took_s,
        CARRIED: site.network.carried(network.INBOUND) / 1e6 / megabytes,
    }


NEW_REPLICAS = CostCase(
    "New replicas",
    f"""A broker gets new replicas of {PARTITIONS} partitions with {REPLICA_MEGABYTES} MB, over a
    link of {REPLICA_MB_PER_S} MB/s and {ROUND_TRIP_MS} ms. A replica has finished when it is in
    sync. The four clusters run at the same time.""",
    measure_new_replicas,
)
MIRROR = CostCase(
    "A mirror",
    f"""A mirror copies {PARTITIONS} partitions with {MIRROR_MEGABYTES} MB from another Quorate
    cluster, over a link of {MIRROR_MB_PER_S} MB/s and {ROUND_TRIP_MS} ms.""",
    measure_mirror,
)
