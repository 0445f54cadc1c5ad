"""Implements each kind of measurement. A measurement returns the values of one sample."""

from __future__ import annotations

import itertools
import os
import time
from collections.abc import Mapping
from typing import Any

from comparison import cases, disk_probe, systems
from comparison.cases import PARTITIONS, RECORD_BYTES, Case, Scope
from comparison.everyday import search
from comparison.load_programs import LoadProgram
from comparison.results import percentile
from comparison.systems import System
from comparison.topics import Topics
from quorate_broker.cli.dev.admin_api import eventually
from quorate_testkit.broker import usage
from quorate_testkit.broker.chaos import availability

READ = "read"
"""The topic that is fetched."""
SETTLE_S = 0.5
"""The time to wait after a load, so that the CPU time of a lagging follower is counted too."""
WARM_UP_BATCH = 16 << 10
READ_BATCH = 128 << 10
PATIENCE_S = 120
PERCENTILES = {"p50_ms": 0.5, "p99_ms": 0.99, "p99.9_ms": 0.999}


class Running:
    """Measures a running system."""

    def __init__(
        self, system: System, brokers: int, scope: Scope, programs: Mapping[str, LoadProgram]
    ) -> None:
        self._system, self._scope, self._programs = system, scope, programs
        self._partitions = PARTITIONS[brokers]
        self._in_flight = max(cases.IN_FLIGHT, cases.IN_FLIGHT * self._partitions // brokers)
        """The number of batches in flight. It equals five requests of Kafka's Java client."""
        self._topics = Topics(system.bootstrap, brokers)
        self._numbers = itertools.count(1)
        self._records = scope.megabytes * 1_000_000 // RECORD_BYTES

    def warm_up(self) -> None:
        """Runs every operation that is measured, and fills the topic for fetch measurements."""
        self._topics.create(READ, self._partitions)
        self._topics.create("warm-up", self._partitions)
        self._topics.create(availability.TOPIC, 1)
        records = self._scope.warm_up_megabytes * 1_000_000 // RECORD_BYTES
        self._write(next(iter(self._programs)), READ, self._records, READ_BATCH)
        deadline_s = time.perf_counter() + self._scope.warm_up_s
        while (share := self._warm_up_once(records)) > search.COMPILING:
            if time.perf_counter() >= deadline_s:
                print(f"still warming up: compilers take {share:.0%} of the CPU time", flush=True)
                break
        self._topics.delete("warm-up")

    def _warm_up_once(self, records: int) -> float:
        """Returns the share of the brokers' CPU time that a JVM's compilers took."""
        compiler_s = self._system.thread_seconds().get("compiler", 0)
        cpu_s = systems.cpu_seconds(self._system)
        for client in self._scope.clients:
            if self._scope.kinds != (cases.FETCH,):
                self._write(client, "warm-up", records, WARM_UP_BATCH)
            self._read(client)
            self._write_steadily(client, "warm-up", 1)
        compiler_s = self._system.thread_seconds().get("compiler", 0) - compiler_s
        return compiler_s / (systems.cpu_seconds(self._system) - cpu_s)

    def measure(self, case: Case) -> dict[str, float]:
        kinds = {
            cases.PRODUCE: self._measure_produce,
            cases.FETCH: self._measure_fetch,
            cases.LATENCY: self._measure_latency,
            cases.FAILOVER: self._measure_failover,
        }
        return kinds[case.kind](case)

    def _measure_produce(self, case: Case) -> dict[str, float]:
        """Writes with the system's own durability, and then with that of the other system."""
        batch_bytes = case.batch_kib << 10
        records = self._records
        values = self._write_new_topic(case, records, {})
        if isinstance(self._system, systems.Kafka):
            cached = values
            most_records = cases.MOST_FLUSHED_BATCHES * batch_bytes // RECORD_BYTES
            synced = self._write_new_topic(case, min(records, most_records), cases.FLUSHED)
        else:
            synced = values
            cached = self._write_new_topic(case, records, cases.CACHED)
        replicas = self._partitions * case.brokers
        step_bytes = cases.IN_FLIGHT * batch_bytes
        disk_rate = disk_probe.synced_rate(step_bytes, records * RECORD_BYTES, files=replicas)
        return values | {
            "synced_mb_per_s": synced["mb_per_s"],
            "cached_mb_per_s": cached["mb_per_s"],
            "disk_mb_per_s": disk_rate / case.brokers,
        }

    def _write_new_topic(
        self, case: Case, records: int, settings: Mapping[str, str]
    ) -> dict[str, float]:
        topic = f"produce-{next(self._numbers)}"
        self._topics.create_all([topic], self._partitions, settings)
        # Flush the page cache, so that another system's data is not written during this load.
        os.sync()
        cpu_s = systems.cpu_seconds(self._system)
        took_s = self._write(case.client, topic, records, case.batch_kib << 10)
        values = self._values(records, took_s, cpu_s)
        self._topics.delete(topic)
        return values

    def _measure_fetch(self, case: Case) -> dict[str, float]:
        """Also reports two fixed costs, which the CPU time of a short read includes: what idle
        brokers use in the same time, and the memory that the brokers touch for the first time."""
        pids, began_s = self._system.pids(), time.perf_counter()
        cpu_s, new_bytes = systems.cpu_seconds(self._system), -sum(map(usage.faulted_bytes, pids))
        values = self._values(self._records, self._read(case.client), cpu_s)
        new_bytes += sum(map(usage.faulted_bytes, pids))
        took_s, cpu_s = time.perf_counter() - began_s, systems.cpu_seconds(self._system)
        time.sleep(took_s)
        idle_s = systems.cpu_seconds(self._system) - cpu_s
        gigabytes = self._records * RECORD_BYTES / 1e9
        return values | {"idle_s_per_gb": idle_s / gigabytes, "new_memory_mb": new_bytes / 1e6}

    def _measure_latency(self, case: Case) -> dict[str, float]:
        topic = f"latency-{next(self._numbers)}"
        self._topics.create(topic, self._partitions)
        os.sync()
        with disk_probe.probing() as syncs_ms:
            latencies_ms = self._write_steadily(case.client, topic, 1 + self._scope.latency_s)
        self._topics.delete(topic)
        counted = latencies_ms[
            self._scope.records_per_s :
        ]  # the client connects in the first second
        values = {name: percentile(counted, share) for name, share in PERCENTILES.items()}
        return values | {"max_ms": max(counted), "slowest_sync_ms": max(syncs_ms)}

    def _measure_failover(self, _case: Case) -> dict[str, float]:
        """Kills a partition's leader, and measures the longest gap between acknowledgements."""
        topic = availability.TOPIC
        writer = availability.Steady(self._system.bootstrap)
        try:
            eventually(lambda: len(writer.acked_s) > 50, "steady writes", PATIENCE_S)
            time.sleep(availability.BEFORE_S)
            leader = self._topics.leader(topic)
            killed_s = time.perf_counter()
            self._system.kill(leader)
            eventually(lambda: writer.acked_s[-1] > killed_s + 0.5, "writes again", PATIENCE_S)
            time.sleep(availability.AFTER_S)
            gap_s = writer.gap(killed_s, time.perf_counter())
        finally:
            writer.close()
        assert not writer.failed, f"writes failed: {writer.failed[:3]}"
        self._system.start(leader)
        self._topics.wait_in_sync(topic, 1)
        return {"seconds": gap_s}

    def _values(self, records: int, took_s: float, cpu_s_before: float) -> dict[str, float]:
        time.sleep(SETTLE_S)
        cpu_s = systems.cpu_seconds(self._system) - cpu_s_before
        size = records * RECORD_BYTES
        return {
            "mb_per_s": size / took_s / 1e6,
            "cpu_s_per_gb": cpu_s / (size / 1e9),
            "memory_mb": systems.resident_mb(self._system),
        }

    def _write(self, client: str, topic: str, records: int, batch_bytes: int) -> float:
        result = self._run(
            client,
            "produce",
            topic=topic,
            records=records,
            record_bytes=RECORD_BYTES,
            batch_bytes=batch_bytes,
            in_flight=self._in_flight,
        )
        return float(result["seconds"])

    def _read(self, client: str) -> float:
        return float(self._run(client, "fetch", topic=READ, records=self._records)["seconds"])

    def _write_steadily(self, client: str, topic: str, seconds: int) -> list[float]:
        rate = self._scope.records_per_s
        result = self._run(
            client,
            "steady",
            topic=topic,
            records=seconds * rate,
            record_bytes=RECORD_BYTES,
            per_s=rate,
        )
        latencies_ms: list[float] = result["latencies_ms"]
        return latencies_ms

    def _run(self, client: str, verb: str, **fields: str | int) -> dict[str, Any]:
        fields |= {"bootstrap": self._system.bootstrap, "partitions": self._partitions}
        return self._programs[client].run(verb, **fields)
