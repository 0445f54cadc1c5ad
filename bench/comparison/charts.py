"""Groups the results into charts, and labels the rows of each chart.

A chart is drawn by `svg` and written as a table by `page`.
"""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Callable, Iterator, Mapping

from comparison import cases
from comparison.cases import Case
from comparison.everyday import search
from comparison.results import Results, Spread, spread

Row = tuple[str, Mapping[str, Spread]]
"""A row's label, and the minimum, median and maximum of each system."""
COUNTS = {1: "one broker", 3: "three brokers"}
DISK = "disk"


@dataclasses.dataclass(frozen=True, slots=True)
class Chart:
    name: str
    """The name of the chart's file."""
    title: str
    unit: str
    rows: tuple[Row, ...]
    columns: tuple[str, ...] = ()
    """The columns, if they are not the systems of the run."""


def charts(found: Results) -> list[Chart]:
    """Builds the charts for which there are results."""
    rate = f"{found.header.scope.records_per_s:,}"
    made = [
        *(Chart(name, title, unit, _rows(found, rows)) for name, title, unit, rows in _EVERYDAY),
        Chart("write-cpu", "Broker CPU time for writes", "seconds per GB", _rows(found, _cpu)),
        Chart("write-rate", "Write throughput", "MB/s", _rows(found, _rate)),
        Chart("write-synced", "Write throughput with syncs", "MB/s", _rows(found, _synced)),
        _disk_limit(found),
        Chart("write-cached", "Write throughput without syncs", "MB/s", _rows(found, _cached)),
        Chart("read-cpu", "Broker CPU time for reads", "seconds per GB", _rows(found, _read_cpu)),
        Chart("read-rate", "Read throughput", "MB/s", _rows(found, _read_rate)),
        Chart("latency", f"Latency at {rate} records/s", "ms", _rows(found, _latency)),
        Chart("memory", "Memory usage of all brokers", "MB", _rows(found, _memory)),
        Chart("start", "Time from startup to the first acknowledgement", "s", _rows(found, _start)),
        Chart("start-cpu", "CPU time of a start", "s", _rows(found, _start_cpu)),
        Chart(
            "failover", "Time without acknowledgements during a failover", "s", _rows(found, _gap)
        ),
    ]
    return [chart for chart in made if chart.rows]


def _disk_limit(found: Results) -> Chart:
    """Compares the first system's synced writes with the probe that ran right after them."""
    system = next(iter(found.header.versions))
    synced = dict(_rows(found, _synced))
    rows = tuple(
        (label, {system: synced[label][system], DISK: row[system]})
        for label, row in _rows(found, _select(cases.PRODUCE, "disk_mb_per_s"))
        if system in row
    )
    return Chart("write-limit", "Write throughput and the disk", "MB/s", rows, (system, DISK))


Select = Callable[[Case], Mapping[str, str]]
"""A function that selects the values of a case for a chart. It maps row labels to value names."""


def _rows(found: Results, select: Select) -> tuple[Row, ...]:
    """Builds the rows of a chart. Cases with the same label share a row."""
    values: dict[str, dict[str, list[float]]] = {}
    for case in found.cases():
        for label, value in select(case).items():
            for system in found.header.versions:
                of_system = values.setdefault(label, {}).setdefault(system, [])
                of_system += found.values(system, case, value)
    return tuple(
        (label, {system: spread(each) for system, each in row.items() if each})
        for label, row in values.items()
        if any(row.values())
    )


def _conditions(case: Case) -> Iterator[str]:
    if case.load:
        yield case.load
    if not case.load or case.brokers != 3:
        yield COUNTS.get(case.brokers, f"{case.brokers} brokers")
    if case.client:
        yield case.client
    if case.batch_kib:
        yield f"{case.batch_kib} KiB" if case.batch_kib < 1024 else f"{case.batch_kib >> 10} MiB"


def _select(kind: str, value: str) -> Select:
    def select(case: Case) -> Mapping[str, str]:
        return {", ".join(_conditions(case)): value} if case.kind == kind else {}

    return select


_cpu, _rate = _select(cases.PRODUCE, "cpu_s_per_gb"), _select(cases.PRODUCE, "mb_per_s")
_synced = _select(cases.PRODUCE, "synced_mb_per_s")
_cached = _select(cases.PRODUCE, "cached_mb_per_s")
_read_cpu, _read_rate = _select(cases.FETCH, "cpu_s_per_gb"), _select(cases.FETCH, "mb_per_s")
_gap = _select(cases.FAILOVER, "seconds")


def _select_start(value: str) -> Select:
    """Selects a figure of `quorate-broker run` or Kafka, and the same figure of `dev`."""

    def select(case: Case) -> Mapping[str, str]:
        label = ", ".join(_conditions(case))
        return {label: value, f"{label}, dev": f"dev_{value}"} if case.kind == cases.START else {}

    return select


_start, _start_cpu = _select_start("seconds"), _select_start("cpu_s")


def _calm(percentile: str) -> Select:
    return _select(cases.EVERYDAY, f"calm_{percentile}_ms")


def _busy(case: Case) -> Mapping[str, str]:
    return _label_percentiles(case, "p50", "p99") if case.kind == cases.EVERYDAY else {}


_everyday = functools.partial(_select, cases.EVERYDAY)
_EVERYDAY: tuple[tuple[str, str, str, Select], ...] = (
    ("everyday-cpu", "Everyday loads: CPU of all brokers", "cores", _everyday("cores")),
    ("everyday-p50", "Everyday loads: median end-to-end latency", "ms", _calm("p50")),
    ("everyday-p99", "Everyday loads: p99 end-to-end latency", "ms", _calm("p99")),
    ("everyday-busy", "Everyday loads: end-to-end latency at the full rate", "ms", _busy),
    (
        "everyday-rate",
        f"Everyday loads: highest rate with a p99 below {search.LIMIT_MS} ms",
        "records/s",
        _select(cases.HIGHEST_RATE, "records_per_s"),
    ),
    ("everyday-syncs", "Everyday loads: syncs per broker", "per second", _everyday("syncs_per_s")),
    (
        "everyday-disk",
        "Everyday loads: bytes written to disk",
        "per byte of payload",
        _everyday("written_per_byte"),
    ),
)


def _latency(case: Case) -> Mapping[str, str]:
    return _label_percentiles(case, "p50", "p99", "p99.9") if case.kind == cases.LATENCY else {}


def _label_percentiles(case: Case, *names: str) -> Mapping[str, str]:
    label = ", ".join(_conditions(case))
    return {f"{label}, {name}": f"{name}_ms" for name in names}


def _memory(case: Case) -> Mapping[str, str]:
    when = {cases.START: "idle", cases.PRODUCE: "after writes"}.get(case.kind)
    return {f"{COUNTS[case.brokers]}, {when}": "memory_mb"} if when else {}
