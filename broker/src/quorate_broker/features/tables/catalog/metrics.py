"""The metrics of tables. A value that is not known has no series."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from prometheus_client.core import GaugeMetricFamily, Metric

from quorate_broker.features.tables.rules.health import Tables, TableStatus
from quorate_broker.features.tables.shapes import TopicState

_GAUGES: dict[str, tuple[str, Callable[[TableStatus], float | None]]] = {
    "lag_records": ("Offsets of the topic that its table does not have yet", lambda one: one.lag),
    "error_rows": ("Rows whose records did not fit the table", lambda one: one.error_rows),
    "commit_timestamp_seconds": (
        "Time of the table's last commit",
        lambda one: one.committed_ms and one.committed_ms / 1000,
    ),
}


def collect(found: Tables) -> Iterator[Metric]:
    """A name can have several tables, because earlier topics of that name may have left theirs.
    It is up only if all of them are well."""
    text = "0 if the table has no writer, is failing, or its state is not known"
    up = GaugeMetricFamily("quorate_table_up", text, labels=["topic"])
    unwell = {one.topic for one in found.tables if not one.state.is_well}
    for topic in dict.fromkeys(one.topic for one in found.tables):
        up.add_metric([topic], 0 if topic in unwell else 1)
    yield up
    for name, (text, read) in _GAUGES.items():
        family = GaugeMetricFamily(f"quorate_table_{name}", text, labels=["topic"])
        for table in found.tables:
            if table.topic_state is TopicState.ENABLED and (value := read(table)) is not None:
                family.add_metric([table.topic], value)
        yield family
