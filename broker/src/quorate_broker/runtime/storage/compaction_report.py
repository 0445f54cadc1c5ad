"""What a broker knows about the compaction of its replicas, for metrics and for clients.

`log_maintenance.compaction` and `log_maintenance.deadlines` keep it current.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from prometheus_client.core import Metric


@dataclass(slots=True)
class CompactionReport:
    compactions: int = 0
    failures: int = 0
    removed_records: int = 0
    freed_bytes: int = 0
    io_bytes: int = 0
    dirty_bytes: int = 0
    overdue_logs: int = 0
    lag_ms: int = 0
    compacted_ms: dict[str, int] = field(default_factory=dict)
    """By Raft group: all records that were written before this time are compacted here."""

    def list_metrics(self) -> list[Metric]:
        from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

        counters = (
            ("runs", "Compactions that have finished", self.compactions),
            ("failures", "Compactions that an error or a lack of space has ended", self.failures),
            ("removed_records", "Records that compaction has removed", self.removed_records),
            ("freed_bytes", "Disk space that compaction has freed", self.freed_bytes),
            ("io_bytes", "Bytes that compaction has read and written", self.io_bytes),
        )
        gauges = (
            ("dirty_bytes", "Size of the segments that are not compacted yet", self.dirty_bytes),
            ("overdue_logs", "Replicas whose compaction is overdue", self.overdue_logs),
            (
                "lag_seconds",
                "Age of the oldest uncompacted record in topics with max.compaction.lag.ms",
                self.lag_ms / 1000,
            ),
        )
        return [
            family(f"quorate_compaction_{name}", text, value=value)
            for family, rows in ((CounterMetricFamily, counters), (GaugeMetricFamily, gauges))
            for name, text, value in rows
        ]
