"""The metrics of tiered storage."""

from __future__ import annotations

from collections.abc import Iterator

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from quorate_broker.features.tiering.shapes import TieredStorageReport
from quorate_broker.interfaces.admin.metrics.metrics import counter, gauge


def collect(report: TieredStorageReport) -> Iterator[Metric]:
    doc = "1 if this broker cannot upload, read or delete the objects of tiered topics"
    yield gauge("quorate_tiered_failing", doc, int(report.is_failing))
    doc = "Bytes of a topic in the object store, for the partitions that this broker leads"
    sizes = GaugeMetricFamily("quorate_tiered_remote_bytes", doc, labels=("redpanda_topic",))
    for topic, size in report.remote_bytes.items():
        sizes.add_metric((topic,), size)
    yield sizes
    doc = "Bytes of closed segments that this broker still has to upload"
    yield gauge("quorate_tiered_pending_bytes", doc, report.pending_bytes)
    doc = "Bytes of records that tiered storage has uploaded"
    yield counter("quorate_tiered_uploaded_bytes", doc, report.uploaded_bytes)
    doc = "Objects that tiered storage has uploaded"
    yield counter("quorate_tiered_uploaded_objects", doc, report.uploaded_objects)
    doc = "Bytes that tiered storage has read from the object store"
    yield counter("quorate_tiered_read_bytes", doc, report.read_bytes)
    doc = "Read requests that tiered storage has sent to the object store"
    yield counter("quorate_tiered_read_requests", doc, report.read_requests)
    doc = "Memory that caches records and indexes from the object store, in bytes"
    yield gauge("quorate_tiered_cached_bytes", doc, report.cached_bytes)
    doc = "Objects that tiered storage has deleted"
    yield counter("quorate_tiered_deleted_objects", doc, report.deleted_objects)
    doc = "Objects that this broker has found in the store, and keeps although they are unknown"
    yield gauge("quorate_tiered_unknown_objects", doc, report.unknown_objects)
    doc = "Failures of tiered storage, by operation: upload, read or delete"
    errors = CounterMetricFamily("quorate_tiered_errors", doc, labels=("operation",))
    for operation, count in report.errors.items():
        errors.add_metric((operation,), count)
    yield errors
