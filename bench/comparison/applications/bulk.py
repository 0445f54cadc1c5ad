"""Measures one broker at full speed: synced writes of full batches, and reads after compaction."""

from __future__ import annotations

import itertools
import os
import time
from collections.abc import Mapping
from typing import Any

from comparison import cases, disk_probe, systems
from comparison.cases import FLUSHED, IN_FLIGHT, RECORD_BYTES, Case
from comparison.load_programs import LoadProgram
from comparison.topics import PATIENCE_S, Topics
from quorate_testkit.broker.processes import eventually

FULL_BATCHES, COMPACTED, ORDINARY = "full-batches", "compacted", "ordinary"
CASES = {
    FULL_BATCHES: [
        Case(cases.APPLICATIONS, 1, cases.JAVA, batch_kib, FULL_BATCHES)
        for batch_kib in cases.FULL.batches_kib
    ],
    COMPACTED: [Case(cases.APPLICATIONS, 1, cases.JAVA, 16, COMPACTED)],
}
REPEATS_KEY_EVERY = 4
"""Compaction removes one in this many records, which leaves gaps in every batch."""
READS = 8
"""How often a topic is read in each round. One read takes too little CPU time to measure."""
SEGMENT_BYTES = 16 << 20


class Broker:
    """Starts `system`."""

    def __init__(self, system: systems.System, program: LoadProgram, megabytes: int) -> None:
        self._system = system
        self._program = program
        self._records = megabytes * 1_000_000 // RECORD_BYTES
        self._numbers = itertools.count(1)
        self._prepared: set[str] = set()
        system.configure(1, {"log.cleaner.backoff.ms": "500"})
        system.start()
        self._topics = Topics(system.bootstrap, 1)

    def measure(self, case: Case) -> dict[str, float]:
        is_first = case.load not in self._prepared
        self._prepared.add(case.load)
        if case.load == COMPACTED:
            if is_first:
                self._fill_and_compact(case)
            return {f"{topic}_s_per_gb": self._read_cost(topic) for topic in (ORDINARY, COMPACTED)}
        is_kafka = isinstance(self._system, systems.Kafka)
        if is_first:  # warms up the JVMs of the client and of Kafka
            for settings in ({}, {}, {}, FLUSHED) if is_kafka else ({},):
                self._write_rate(case, settings)
        values = {"mb_per_s": self._write_rate(case, {})}
        if is_kafka:
            values["flushed_mb_per_s"] = self._write_rate(case, FLUSHED)
        step, total = IN_FLIGHT * case.batch_kib << 10, self._records * RECORD_BYTES // 2
        return values | {"disk_mb_per_s": disk_probe.synced_rate(step, total)}

    def _write_rate(self, case: Case, settings: Mapping[str, str]) -> float:
        topic = f"produce-{next(self._numbers)}"
        self._topics.create_all([topic], 1, settings)
        os.sync()
        took_s = self._write(topic, case, self._records)
        self._topics.delete(topic)
        return self._records * RECORD_BYTES / took_s / 1e6

    def _fill_and_compact(self, case: Case) -> None:
        records = self._records // 2
        for topic, policy in (COMPACTED, "compact"), (ORDINARY, "delete"):
            settings = {
                "cleanup.policy": policy,
                "min.cleanable.dirty.ratio": "0",
                "segment.bytes": str(SEGMENT_BYTES),
                "segment.ms": "1000",
            }
            self._topics.create_all([topic], 1, settings)
            self._write(topic, case, records, repeats_key_every=REPEATS_KEY_EVERY)

        def is_compacted() -> bool:
            time.sleep(1)
            # Only a write rolls the active segment, which is never compacted.
            self._write(COMPACTED, case, 1, repeats_key_every=REPEATS_KEY_EVERY)
            removed: int = records - self._run("read", COMPACTED, times=1)["records"]
            return removed >= 0.99 * records / REPEATS_KEY_EVERY

        eventually(is_compacted, "the compaction of the whole topic", PATIENCE_S)
        self._read_cost(ORDINARY)

    def _read_cost(self, topic: str) -> float:
        before_s = systems.cpu_seconds(self._system)
        records: int = self._run("read", topic, times=READS)["records"]
        return (systems.cpu_seconds(self._system) - before_s) / (records * RECORD_BYTES / 1e9)

    def _write(self, topic: str, case: Case, records: int, **fields: int) -> float:
        fields |= {"record_bytes": RECORD_BYTES, "batch_bytes": case.batch_kib << 10}
        return float(self._run("produce", topic, records=records, **fields)["seconds"])

    def _run(self, verb: str, topic: str, **fields: int) -> dict[str, Any]:
        bootstrap = self._system.bootstrap
        return self._program.run(verb, bootstrap=bootstrap, topic=topic, partitions=1, **fields)
