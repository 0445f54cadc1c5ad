"""The tables of the application cases, whose results have their own file."""

from __future__ import annotations

import statistics
from collections.abc import Iterable, Mapping, Sequence

from comparison import results
from comparison.applications import bulk
from comparison.cases import Case
from comparison.charts import Chart, Row
from comparison.everyday import loads
from comparison.results import Results

FILE = "applications.json"
INTRODUCTION = (
    '`make bench ARGUMENTS="--kind applications"` shows what common settings of clients and topics'
    " cost, with Java clients on one machine ({machine})."
    " One cluster of three brokers serves the loads in turn, and each load is measured in"
    " {scope.rounds} consecutive rounds of {scope.window_s} s. Apache Kafka warms up for at most"
    " {scope.first_warm_up_s} s under the first load, and {scope.warm_up_s} s under each other"
    " load. The options `--system`, `--load`, `--rounds`, `--seconds` and `--warm-up` shorten a"
    " run. The [results file]({folder}/applications.json) contains every measurement."
)
NOTES = {
    "compiler": "A JVM that still compiles is not fully warm. Where this share is above about 5 %,"
    " Apache Kafka would do better after a longer warm-up.",
    bulk.COMPACTED: "One consumer reads one partition of one broker from the start. The batches had"
    f" 16 KiB, and compaction has removed one in {bulk.REPEATS_KEY_EVERY} records from each.",
}
FIGURES = {
    "transaction_cpu_ms": ("CPU time of all brokers per transaction", "ms"),
    "p50_ms": ("Median end-to-end latency", "ms"),
    "p99_ms": ("p99 end-to-end latency", "ms"),
}
Values = Mapping[str, Sequence[float]]
"""The values of all rounds, by column."""


def charts(found: Results) -> list[Chart]:
    steady = {case.load: case for case in found.cases() if case.load in loads.LOADS}

    def by_load(figure: str) -> dict[str, Values]:
        return {name: _values(found, case, figure) for name, case in steady.items()}

    cores = by_load("cores")
    multiples = {
        name: _divide(row, cores.get("plain", {}))
        for name, row in cores.items()
        if name in loads.APPLICATIONS and name != "plain"
    }
    compiling = {
        name: _divide(row, cores[name], 100) for name, row in by_load("compiler_cores").items()
    }
    reads = {
        f"{topic} topic": _values(found, case, f"{topic}_s_per_gb")
        for case in bulk.CASES[bulk.COMPACTED]
        for topic in (bulk.ORDINARY, bulk.COMPACTED)
    }
    made = [
        ("cores", "CPU of all brokers", "cores", cores),
        ("multiples", "CPU compared with the plain load", "× plain", multiples),
        *((figure, *heading, by_load(figure)) for figure, heading in FIGURES.items()),
        ("compiler", "Share of Apache Kafka's CPU time in the JVM's compilers", "%", compiling),
        (bulk.COMPACTED, "CPU time for reading a compacted topic", "seconds per GB", reads),
        (bulk.FULL_BATCHES, "Write throughput with syncs", "MB/s", _writes(found)),
    ]
    return [
        Chart(name, title, unit, rows)
        for name, title, unit, values in made
        if (rows := tuple(_rows(values)))
    ]


def columns(chart: Chart) -> tuple[str, ...]:
    return tuple(dict.fromkeys(column for _, row in chart.rows for column in row))


def _writes(found: Results) -> dict[str, Values]:
    def of_all(case: Case, figure: str) -> list[float]:
        return [value for each in _values(found, case, figure).values() for value in each]

    return {
        f"batches of {case.batch_kib:,} KiB": {
            **_values(found, case, "mb_per_s"),
            "kafka, flush.messages=1": of_all(case, "flushed_mb_per_s"),
            "disk": of_all(case, "disk_mb_per_s"),
        }
        for case in bulk.CASES[bulk.FULL_BATCHES]
    }


def _values(found: Results, case: Case, figure: str) -> Values:
    return {system: found.values(system, case, figure) for system in found.header.versions}


def _divide(row: Values, by: Values, scale: int = 1) -> Values:
    return {
        system: [scale * value / statistics.median(by[system]) for value in each]
        for system, each in row.items()
        if by.get(system)
    }


def _rows(values: Mapping[str, Values]) -> Iterable[Row]:
    for label, row in values.items():
        if any(row.values()):
            yield label, {column: results.spread(each) for column, each in row.items() if each}
