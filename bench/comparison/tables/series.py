"""Lists the cases of `--kind tables`: the writer of Iceberg tables, beside Connect's sink.

`costs.series` runs them, and stores their results. Read next: `writers`.
"""

from __future__ import annotations

import functools
import io
import itertools
import json
import pathlib
import statistics
import tempfile
from collections.abc import Iterator, Sequence

import confluent_kafka
import fastavro

from comparison.costs import series as costs
from comparison.costs.case import CostCase, Rows, Run, Section
from comparison.interfaces import rig
from comparison.tables import writers
from comparison.tables.writers import Format, Writer
from comparison.topics import PATIENCE_S
from quorate_broker.features.registry.schemas import framing
from quorate_testbed import toolchains
from quorate_testkit.broker import processes, usage
from quorate_testkit.broker.harnesses import typed_tools
from quorate_testkit.broker.harnesses.registry import avro
from quorate_testkit.broker.iceberg import programs

FILE = "tables.json"
RECORD_BYTES = 500
RECORDS = 200_000
BACKLOGS = 3
"""A merge follows every second or third backlog. A median of single ones would mostly hide it."""
DIFFERENT_RECORDS = 50_000
TABLES = 50
WRITERS = {"Quorate": writers.quorate, "sink": writers.sink}
_FIELDS = {
    "id": ("long", "integer"),
    "level": ("string", "string"),
    "service": ("string", "string"),
    "ms": ("double", "number"),
    "message": ("string", "string"),
}
"""The type of each field of a log line, in Avro and in JSON Schema."""


def make_formats(count: int) -> dict[str, Format]:
    lines = rig.make_lines(count, RECORD_BYTES)
    properties = {name: {"type": kind} for name, (_, kind) in _FIELDS.items()}
    avro_schema = avro("Line", **{name: kind for name, (kind, _) in _FIELDS.items()})
    parsed = fastavro.parse_schema(json.loads(avro_schema))

    def to_avro(line: bytes) -> bytes:
        fastavro.schemaless_writer(output := io.BytesIO(), parsed, json.loads(line))
        return output.getvalue()

    return {
        "raw": Format(lines),
        "JSON": Format(lines, "JSON", json.dumps({"type": "object", "properties": properties})),
        "Avro": Format([*map(to_avro, lines)], "AVRO", avro_schema),
    }


def _register(cluster: processes.Cluster, topics: Sequence[str], records: Format) -> list[bytes]:
    """Registers the schema for each topic, and returns the values as producers send them."""
    for topic in topics if records.schema else ():
        schema = {"schemaType": records.schema_type, "schema": records.schema}
        path = f"subjects/{topic}-value/versions"
        schema_id = typed_tools.ask_registry(cluster, "POST", path, schema)["id"]
    if records.schema_type == "AVRO":
        return [framing.join(schema_id, value) for value in records.values]
    return list(records.values)


def _produce(bootstrap: str, topics: Sequence[str], values: Iterator[bytes], count: int) -> None:
    limits = {"queue.buffering.max.messages": 0, "enable.idempotence": True}
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, **limits})
    for topic, number in itertools.product(topics, range(count)):
        producer.produce(topic, next(values), partition=number % writers.PARTITIONS)
    assert producer.flush(PATIENCE_S) == 0


def _has_rows(writer: Writer, topics: Sequence[str], expected: int) -> bool:
    for topic in topics:
        found = writer.count_rows(topic)
        assert found <= expected, f"{topic} has {found} rows for {expected} records"
        if found < expected:
            return False
    return True


def _measure_backlogs(
    run: Run, name: str, tables: int, records: Format
) -> Iterator[tuple[float, float]]:
    """Yields each round's CPU µs for a record, and the peak memory so far in MiB.

    The first record waits for the program's start, and the first backlog warms the program up.
    """
    topics = [f"bench.table{number}" for number in range(tables)]
    count = run.size(RECORDS) // tables
    with (
        run.cluster(1, "registry.enable=true", "group.initial.rebalance.delay.ms=0") as cluster,
        tempfile.TemporaryDirectory(dir=run.folder) as folder,
        WRITERS[name](cluster, pathlib.Path(folder), topics, records) as writer,
    ):
        values = itertools.cycle(_register(cluster, topics, records))
        total = 0

        def catch_up(backlog: int) -> float:
            nonlocal total
            with programs.paused(writer.pid):
                _produce(cluster.bootstrap, topics, values, backlog)
                before_s = writer.cpu_seconds(writer.pid)
            total += backlog
            has_all = functools.partial(_has_rows, writer, topics, total)
            processes.eventually(has_all, f"the rows of {name}", programs.PATIENCE_S, every_s=0.1)
            return writer.cpu_seconds(writer.pid) - before_s

        catch_up(1)
        catch_up(count)
        for _ in range(run.rounds):
            cpu_s = statistics.mean(catch_up(count) for _ in range(BACKLOGS))
            yield cpu_s * 1e6 / (count * tables), usage.tree_peak_bytes(writer.pid) / (1 << 20)


def measure_one_table(run: Run) -> Rows:
    toolchains.require(*toolchains.JAVA)
    for label, records in make_formats(run.size(DIFFERENT_RECORDS)).items():
        ours, theirs = ([*_measure_backlogs(run, name, 1, records)] for name in WRITERS)
        for (our_us, our_mib), (their_us, their_mib) in zip(ours, theirs, strict=True):
            cpu = {"Quorate, CPU µs": our_us, "sink, CPU µs": their_us}
            yield label, {**cpu, "Quorate, MiB": our_mib, "sink, MiB": their_mib}


def measure_many_tables(run: Run) -> Rows:
    records = make_formats(run.size(DIFFERENT_RECORDS))["JSON"]
    for cpu_us, mib in _measure_backlogs(run, "Quorate", TABLES, records):
        yield "JSON", {"Quorate, CPU µs": cpu_us, "Quorate, MiB": mib}


SECTION = Section(
    costs.PAGE,
    f"""One broker and the two programs share a machine ({{machine}}), and take turns. The records
    are log lines of about {RECORD_BYTES} bytes with five fields, and each topic has
    {writers.PARTITIONS} partitions. In each round, a program catches up {BACKLOGS} times with
    {RECORDS:,} records, after one such backlog to warm up. It writes to a local folder, and commits
    every {writers.COMMIT_INTERVAL_MS // 1000} s. The figures are its CPU time for one record, and
    its peak resident memory. Quorate's include the writer's schema worker, and its merging of
    files. The sink has one task, and Connect's default heap (`{" ".join(writers.HEAP)}`). It stores
    only the values and merges nothing, and a minimal converter reads Avro for it. The
    [results file]({{folder}}/tables.json) contains every measurement.""",
    {
        "one-table": CostCase(
            "One table",
            "A raw record is the JSON text without a schema, and becomes one column.",
            measure_one_table,
        ),
        "many-tables": CostCase(
            f"{TABLES} tables",
            f"The records of a round are spread evenly over {TABLES} topics. Only Quorate runs.",
            measure_many_tables,
        ),
    },
)
