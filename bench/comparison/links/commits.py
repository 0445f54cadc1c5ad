"""Measures writes whose replication crosses a long or a full link.

Broker 1 leads every partition, so its link carries each record twice.
"""

from __future__ import annotations

import contextlib
import functools
import math
import time
from collections.abc import Iterator

from comparison.costs.case import CostCase, Rows, Run
from comparison.links import clusters, network, writer
from comparison.links.clusters import Cluster, Site
from comparison.links.writer import LARGE_BYTES, Load, Writer
from quorate_testkit.broker import usage

BROKERS, FOLLOWERS = (1, 2, 3), 2
BUSY, PARTITIONS = "busy", 24
QUIET = Load("quiet", 1, record_bytes=100, per_s=10)
WARM_UP_MEGABYTES = 60
ROUND_TRIPS_MS, COMMITS = (2, 10, 40, 80), 20
FULL_LINKS = ((40, 80, 8), (1, 80, 6), (4, 2, 4))
"""For each link that the producers fill: its MB/s, its round-trip milliseconds, and the seconds
that it needs for their records. The delay never rises during a connection: TCP's BBR sizes its
window by the shortest round trip of the last ten seconds, and would leave the link half empty."""
SETTLING_S = 2
"""TCP still has the rate of the previous link, so a short burst precedes the measured one."""
PRODUCERS = 4
PATIENCE = 2
"""A load is given up after this multiple of the time that its link needs, and `GRACE_S`."""
GRACE_S = 10
STEP_S = 0.1
CARRIED = "bytes carried per byte"
GROWTH = "growth of the leader, MB"


def _start(run: Run, site: Site) -> Cluster:
    cluster = Cluster(site, BROKERS)
    cluster.create(QUIET.topic, [BROKERS])
    cluster.create(BUSY, [BROKERS] * PARTITIONS)
    writer.fill(cluster.bootstrap, BUSY, PARTITIONS, run.size(WARM_UP_MEGABYTES))
    return cluster


def measure_delays(run: Run) -> Rows:
    return clusters.on_each_site(run, 3, functools.partial(_delay, run))


def _delay(run: Run, site: Site) -> Rows:
    cluster = Cluster(site, BROKERS)
    cluster.create(QUIET.topic, [BROKERS])
    with Writer(cluster.bootstrap, Load(QUIET.topic, 1, 100, per_s=500)) as warm_up:
        warm_up.wait_for(run.size(1_000))
    figures = {}
    with Writer(cluster.bootstrap, QUIET) as quiet:
        for round_trip_ms in ROUND_TRIPS_MS:
            site.network.delay(round_trip_ms)
            quiet.wait_for(quiet.acknowledged + 2)
            began_s = time.perf_counter()
            quiet.wait_for(quiet.acknowledged + run.size(COMMITS))
            figures[f"{round_trip_ms} ms"] = quiet.latency_ms(began_s)
    yield site.variant.name, figures


class _Link:
    """Watches the leader's link and memory, from the moment of its creation."""

    def __init__(self, site: Site, cluster: Cluster) -> None:
        self._site, self._pid = site, cluster.pid(1)
        self.began_s = time.perf_counter()
        self._first_resident = self._most_resident = usage.tree_resident_bytes(self._pid)
        self._carried = [(self.began_s, site.network.carried(network.OUTBOUND))]

    def steps(self, limit_s: float) -> Iterator[None]:
        """Yields after each observation, for at most this long."""
        deadline_s = time.perf_counter() + limit_s
        while time.perf_counter() < deadline_s:
            time.sleep(STEP_S)
            carried = self._site.network.carried(network.OUTBOUND)
            self._carried.append((time.perf_counter(), carried))
            self._most_resident = max(self._most_resident, usage.tree_resident_bytes(self._pid))
            yield

    def last_second_mb(self) -> float:
        earlier_s, earlier = self._carried[max(0, len(self._carried) - 1 - round(1 / STEP_S))]
        latest_s, latest = self._carried[-1]
        return (latest - earlier) / 1e6 / (latest_s - earlier_s)

    def busy_s(self) -> float:
        """Returns the time until the link had carried all its bytes, except for a last trickle."""
        first, last = self._carried[0][1], self._carried[-1][1]
        done_s = next(at_s for at_s, one in self._carried if last - one <= (last - first) / 200)
        return max(STEP_S, done_s - self.began_s)

    def carried_per_byte(self, written_bytes: int) -> float:
        """A result below 1 means that a follower still lacks records."""
        carried = self._carried[-1][1] - self._carried[0][1]
        return carried / FOLLOWERS / max(LARGE_BYTES, written_bytes)

    def figures(self, written_bytes: int) -> dict[str, float]:
        figures = {CARRIED: self.carried_per_byte(written_bytes)}
        if not self._site.variant.is_kafka:  # a JVM grows until it has touched its whole heap
            figures[GROWTH] = (self._most_resident - self._first_resident) / 1e6
        return figures


def measure_full_links(run: Run) -> Rows:
    rows = list(clusters.on_each_site(run, 3, functools.partial(_fill_links, run)))
    return iter(sorted(rows, key=lambda row: int(row[0].split()[0])))


def _fill_links(run: Run, site: Site) -> Rows:
    site.network.delay(FULL_LINKS[0][1])
    site.network.limit(1, FULL_LINKS[0][0] * 1e6)
    cluster = _start(run, site)
    for rate, round_trip_ms, seconds in FULL_LINKS:
        site.network.delay(round_trip_ms)
        site.network.limit(1, rate * 1e6)
        _fill_link(site, cluster, rate, run.size(SETTLING_S))
        label = f"{rate} MB/s, {round_trip_ms} ms: {site.variant.name}"
        yield label, _fill_link(site, cluster, rate, run.size(seconds))


def _fill_link(site: Site, cluster: Cluster, rate: int, seconds: int) -> dict[str, float]:
    """Writes a known amount, and waits until both followers have it. A rate of acknowledgements
    would flatter Quorate, which commits as soon as one follower has a record."""
    records = math.ceil(rate * 1e6 * seconds / FOLLOWERS / PRODUCERS / LARGE_BYTES)
    load = Load(BUSY, PARTITIONS, records=records)
    writers = [Writer(cluster.bootstrap, load) for _ in range(PRODUCERS)]
    with contextlib.ExitStack() as stack:
        quiet = stack.enter_context(Writer(cluster.bootstrap, QUIET))
        quiet.wait_for(2)
        link = _Link(site, cluster)
        for one in writers:
            stack.enter_context(one)
        for _ in link.steps(PATIENCE * seconds + GRACE_S):
            if all(one.is_done for one in writers):
                break
        latencies = {f"quiet p{n}, ms": quiet.latency_ms(link.began_s, n / 100) for n in (50, 99)}
        for _ in link.steps(seconds + GRACE_S):
            written = sum(one.acknowledged for one in writers) * LARGE_BYTES
            if link.last_second_mb() < rate / 4 and link.carried_per_byte(written) >= 1:
                break
    use = 100 * FOLLOWERS * written / 1e6 / link.busy_s() / rate
    return {"use of the link, %": use, **latencies, **link.figures(written)}


DELAYS = CostCase(
    "Commits and delay",
    f"""A producer writes {QUIET.per_s:.0f} small records per second. The table shows the median
    time of a commit in milliseconds, for each round-trip time between the brokers.""",
    measure_delays,
)
FULL_LINK = CostCase(
    "A full link",
    f"""{PRODUCERS} producers write records of {LARGE_BYTES // 1000} kB to {PARTITIONS} partitions
    as fast as they can. One broker leads all partitions, and its link needs seconds to carry the
    records to both followers. Meanwhile, another producer measures the commits of a *quiet* topic
    with the same leader. The growth is that of Quorate's resident memory, at its peak.""",
    measure_full_links,
)
