"""The metrics of the schema registry."""

from __future__ import annotations

from collections.abc import Iterator

from prometheus_client.core import CounterMetricFamily, Metric

from quorate_broker.features.registry.entry import Statistics
from quorate_broker.interfaces.admin.metrics.metrics import gauge


def collect(found: Statistics) -> Iterator[Metric]:
    requests = CounterMetricFamily(
        "quorate_registry_requests", "Requests to the schema registry", labels=["status"]
    )
    for status, count in sorted(found.requests.items()):
        requests.add_metric([str(status)], count)
    yield requests
    yield gauge("quorate_registry_subjects", "Subjects in the schema registry", found.subjects)
    yield gauge("quorate_registry_schemas", "Schema ids in the schema registry", found.schemas)
    doc = "Size of the schema registry, which registry.max.bytes limits"
    yield gauge("quorate_registry_size_bytes", doc, found.size_bytes)
