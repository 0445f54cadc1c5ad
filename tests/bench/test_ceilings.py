"""The benchmark of the event loop's limits, and its table in the manual."""

import shutil
import subprocess
import sys

import pytest

import ceilings
import compare
import exactly_once
from comparison import page, results
from comparison.cases import Case, Scope
from comparison.ceilings import loads, table
from comparison.exactly_once.clients import Window
from comparison.results import Header, Results, Sample
from quorate_testkit.broker import repository

RELEASE = repository.RELEASES["0.6.0"].commit


def measured(name, loop_us, python_requests=1):
    values = {"loop_us": loop_us, "python_requests": python_requests}
    sample = Sample(1, name, Case(table.KIND, 0, load=name), values)
    return Results(Header({name: RELEASE}, Scope(kinds=(table.KIND,)), "a machine"), [sample])


def test_publishing_replaces_only_the_measured_rows(tmp_path):
    (document := tmp_path / table.PAGE).write_text(f"A\n\n{table.HEAD}\n| other |\n\nB\n")
    for one in measured("commits", 900), measured("producer", 50, 0), measured("commits", 437):
        table.publish(one, tmp_path)
    assert document.read_text().splitlines()[4:] == [
        f"| `produce` | {loads.LOADS['producer'].unit} | 0.05 ms | Served natively |",
        "| `commits` | An infrequent commit of 4 offsets | 0.44 ms | 2,300 requests/s |",
        "| other |",
        "",
        "B",
    ]


def test_transactions_replace_their_own_rows_and_name_their_own_run(tmp_path):
    shutil.copy(compare.DOCS / table.PAGE, tmp_path)
    figures = {("java", 12): Window(seconds=1, done=1_000, cpu_s=9, loop_s=4, compiler_s=0)}
    found = exactly_once.to_results(figures, RELEASE, "a machine")
    lines = table.publish(found, tmp_path).read_text().splitlines()
    assert set(lines) - set((compare.DOCS / table.PAGE).read_text().splitlines()) == {
        "| `transactions` | A transaction of the Java client with offsets and 12 partitions | 4 ms"
        " | 250 transactions/s |",
        "- `bench/exactly_once.py loops` [measured](benchmarks/transactions.json) Quorate 0.6.0"
        " (a machine).",
    }
    assert len([line for line in lines if line.endswith(" transactions/s |")]) == 1


def test_the_manual_shows_the_published_results_of_every_load():
    text = (compare.DOCS / table.PAGE).read_text()
    files = [compare.DOCS / page.FOLDER / f"{kind}.json" for kind in table.COMMANDS]
    runs = [results.load(file) for file in files]
    rows = [row for found in runs for row in table.list_rows(found)]
    assert len(rows) >= len(loads.LOADS)
    assert "\n".join([table.HEAD, *rows]) in text
    assert {table.describe_run(found) for found in runs} <= set(text.splitlines())


@pytest.mark.full
@pytest.mark.process
@pytest.mark.timeout(600)
def test_a_short_run_measures_every_load(tmp_path):
    options = ["--seconds", "1", "--results", tmp_path / "results.json"]
    subprocess.run([sys.executable, ceilings.__file__, *options], check=True)
    assert len(table.list_rows(results.load(tmp_path / "results.json"))) == len(loads.LOADS)
