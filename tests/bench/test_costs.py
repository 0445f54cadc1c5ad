"""The cases of `make bench` that have a table each: the tables, and one small run of each case."""

import subprocess
import sys

import pytest

import compare
from comparison import page, results
from comparison.cases import COSTS, CROWDS, INTERFACES, LINKS, Case, Scope
from comparison.costs import series
from comparison.costs.case import relative_to_default
from comparison.results import Header, Results, Sample, Spread
from quorate_testkit.broker import repository


def measured(name, version, *values, machine="a machine", is_quick=False):
    header = Header({name: version}, Scope(kinds=(COSTS,), are_loads_tiny=is_quick), machine)
    case = Case(COSTS, 0, load="row")
    return Results(header, [Sample(1, name, case, {"s": value, "MB": 7}) for value in values])


def test_a_case_that_is_measured_again_replaces_only_its_own_table():
    both = series.merge(measured("idle", "a", 1, 2, 6), measured("threads", "a", 4))
    merged = series.merge(both, measured("threads", "b", 5))
    assert merged.header.versions == {"idle": "a", "threads": "b"}
    rows = [line for line in page.costs_section(merged).splitlines() if line.startswith("| row")]
    assert rows == ["| row | 5 | 7 |", "| row | 2 (1 to 6) | 7 |"]


def test_the_page_mixes_no_machines_and_takes_no_quick_run():
    other = measured("threads", "a", 4, machine="another machine")
    assert series.merge(measured("idle", "a", 1), other) == other
    with pytest.raises(ValueError, match="--quick"):
        series.merge(None, measured("idle", "a", 1, is_quick=True))


def test_a_run_of_another_duration_is_not_published():
    with pytest.raises(ValueError, match="--seconds"):
        series.merge(None, Results(Header({}, Scope(crowd_seconds=5), "a machine")))


def test_the_results_of_a_removed_case_are_dropped():
    both = series.merge(measured("gone", "a", 1), measured("idle", "a", 2))
    assert series.keep_cases(both, series.SECTION) == measured("idle", "a", 2)


@pytest.mark.parametrize("kind", [COSTS, LINKS])
def test_the_page_shows_the_published_results_of_every_case(kind):
    found = page.published(compare.DOCS, kind)
    assert {sample.system for sample in found.samples} == set(page.SECTIONS[kind].cases)


@pytest.mark.parametrize("kind", page.FILES)
def test_the_page_of_a_kind_is_made_from_its_results(kind):
    """The section of a kind without published results is empty."""
    found = page.published(compare.DOCS, kind)
    made = f"{page.page_of_kind(kind, found)}\n" if found else page.BEGIN_SECTION.format(kind=kind)
    assert f"{made}<!-- " in page.path_of_kind(kind, compare.DOCS).read_text()


def test_the_interfaces_are_published_between_the_other_sections(tmp_path):
    before = (compare.DOCS / series.PAGE).read_text()
    (tmp_path / series.PAGE).write_text(before)
    versions = {"short-lines": repository.PREVIOUS_RELEASE.commit}
    sample = Sample(1, "short-lines", Case(INTERFACES, 0, load="a way"), {"CPU µs": 2})
    found = Results(Header(versions, Scope(kinds=(INTERFACES,)), "a machine"), [sample])
    after = page.publish(found, tmp_path).read_text()
    assert "| a way | 2 |" in after
    assert after.startswith(before.partition(page.BEGIN_SECTION.format(kind=INTERFACES))[0])
    assert after.endswith(before.partition(page.BEGIN_SECTION.format(kind=LINKS))[2])


def test_a_task_without_a_peer_has_empty_cells():
    rows = {"a": {"ours": 2, "peer": 4}, "b": {"ours": 3}}
    samples = [Sample(1, "large-tasks", Case(INTERFACES, 0, load=x), rows[x]) for x in rows]
    versions = {"large-tasks": repository.PREVIOUS_RELEASE.commit}
    text = page.costs_section(Results(Header(versions, Scope(kinds=(INTERFACES,)), "m"), samples))
    assert "### Large tasks" in text
    assert text.endswith("| a | 2 | 4 |\n| b | 3 |  |\n")


def test_a_variant_is_shown_as_a_multiple_of_its_default():
    table = {"a": {"s": Spread(1, 2, 3)}, "a, TLS": {"s": Spread(2, 4, 8), "n": Spread(7, 7, 7)}}
    shown = {"a, TLS": {"s, ratio": Spread(1, 2, 4), "n": Spread(7, 7, 7)}}
    assert relative_to_default(table) == shown


@pytest.mark.parametrize(
    "line", ["--load idle", "--kind costs --load wide", "--kind costs --brokers 1"]
)
def test_options_of_another_kind_are_refused(line, capsys):
    with pytest.raises(SystemExit):
        compare.options(line.split())
    assert "error: --kind costs" in capsys.readouterr().err


@pytest.mark.full
@pytest.mark.process
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("kind", "name"),
    [
        pytest.param(kind, name, marks=[pytest.mark.alone] if name == "full-link" else [])
        for kind, one in page.SECTIONS.items()
        if kind != CROWDS
        for name in one.cases
    ],
)
def test_the_quick_form_of_a_case_fills_its_table(kind, name, tmp_path):
    file = tmp_path / "results.json"
    options = ["--kind", kind, "--quick", "--load", name, "--results", file]
    subprocess.run([sys.executable, compare.__file__, *options], check=True)
    assert series.table(results.load(file), name)
