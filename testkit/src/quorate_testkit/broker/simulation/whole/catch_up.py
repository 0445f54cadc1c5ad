"""Whole brokers whose lagging replicas always receive ranges, with compaction and transactions.

The logs cache nothing that is written, so every follower that misses an append is served from the
leader's disk. Each run that a replica appends is also applied batch by batch to a copy of its
producer state, and both must agree.
"""

from __future__ import annotations

import contextlib
import copy
import dataclasses
from collections import Counter
from collections.abc import Iterator
from unittest import mock

from quorate_broker.core.log import cache_budget
from quorate_broker.core.partition.derived_state import DerivedState
from quorate_broker.core.partition.replicated_log import ReplicatedLog
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.ranges import Run
from quorate_broker.node.broker import Broker
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.broker.simulation.report import Report
from quorate_testkit.broker.simulation.whole.clients import COMPACTED
from quorate_testkit.broker.simulation.whole.options import Options
from quorate_testkit.broker.simulation.whole.run import _LOOK_US, WholeSimulation

EVENTS = (
    "range appended",
    "range with transactions",
    "range with compacted batches",
    "range behind a snapshot",
    "range after a truncation",
    "crash",
)


class CatchUpSimulation(WholeSimulation):
    def _adapt(self, options: Options) -> Options:
        return dataclasses.replace(
            options,
            nodes=3,
            compacted=True,
            transactional=2,
            short_disk=0,
            think_us=50_000,
            segment_bytes=2_048,
            chaos_us=8_000_000,
            wipe=6,
            older=0.0,
            upgrade=0,
            downgrade=0,
            fault_every_us=1_500_000,
            crash=6,
            partition=6,
            rot=0,
        )

    def _look(self) -> None:
        """Also starts compaction, which would otherwise wait for checkpoints and calm periods."""
        super()._look()
        if self.scheduler.now_us // _LOOK_US % 5:
            return
        for machine in self.machines:
            broker = machine.node.broker if machine.node else None
            if machine.loop is not None and broker is not None:
                machine.loop.call_soon(_compact, broker)

    def run(self) -> Report:
        with comparing_ranges(self.seen):
            return super().run()


@contextlib.contextmanager
def comparing_ranges(seen: Counter[str]) -> Iterator[None]:
    """Disables the caches, and compares the producers after a range with those of its batches."""
    append_run, truncate_after = ReplicatedLog.append_run, ReplicatedLog.truncate_after
    truncated: set[ReplicatedLog] = set()

    def truncate(log: ReplicatedLog, index: int) -> None:
        truncated.add(log)
        truncate_after(log, index)

    def append(log: ReplicatedLog, run: Run) -> None:
        # Reading a table applies the extension's summaries, which cannot be copied.
        is_behind = log._derived.transactions.is_ahead_of(log.last_index)
        expected, shift = copy.deepcopy(log._derived), log.last_index + 1 - run.base_offset
        append_run(log, run)
        if run.batches == 1:
            return
        for at, header in batch.headers(run.data):
            data = run.data[at : at + header.size]
            expected.record(header, data, header.base_offset, header.last_offset + shift)
        ours, theirs = _describe(log._derived), _describe(expected)
        must(ours == theirs, f"C: a range gives the producers {ours}, its batches {theirs}")
        met = True, run.has_transactions, run.has_compacted, is_behind, log in truncated
        seen.update(event for event, is_met in zip(EVENTS, met, strict=False) if is_met)

    with (
        mock.patch.object(cache_budget, "ENTRY_BYTES", 1 << 40),
        mock.patch.object(ReplicatedLog, "append_run", append),
        mock.patch.object(ReplicatedLog, "truncate_after", truncate),
    ):
        yield


def _compact(broker: Broker) -> None:
    for partition in broker.parts.replica_manager:
        if partition.name == f"{COMPACTED}-0" and not partition.is_stopped:
            partition.checkpoint()
    broker._log_maintenance.compaction.wake()


def _describe(derived: DerivedState) -> object:
    transactions = derived.transactions
    aborted = transactions.list_aborted_since(0, 1 << 30)
    return derived.sequences.producers(), dict(transactions.producers), aborted
