"""`--kind crowds`: its configurations, its table in sizing.md, and one small run."""

import itertools
import shutil
import subprocess
import sys

import pytest

import compare
from comparison import page, results
from comparison.cases import CROWDS, Case, Scope
from comparison.costs import series as costs
from comparison.crowds import crowds, meeting, neighbours, programs, series
from comparison.crowds.clusters import LONGEST_PASS
from comparison.crowds.stage import PEAK
from comparison.results import Header, Results, Sample
from quorate_testkit.broker import repository

NAME = "256-native-tls"


def measured(rows, **scope):
    header = Header(
        {NAME: repository.PREVIOUS_RELEASE.commit}, Scope(kinds=(CROWDS,), **scope), "a machine"
    )
    samples = [Sample(1, NAME, Case(CROWDS, 0, load=row), values) for row, values in rows.items()]
    return Results(header, samples)


def list_pairs(names):
    of_quorate = (name.split("-") for name in names if not name.startswith("kafka"))
    return {pair for words in of_quorate for pair in itertools.combinations(words, 2)}


def test_the_usual_run_has_every_pair_of_values_and_kafka():
    assert list_pairs(series.SECTION.usual) == list_pairs(series.SECTION.cases)
    assert "kafka-tls" in series.SECTION.usual
    assert len(series.SECTION.cases) == 2 * 2 * 2 + 2


def test_publishing_replaces_only_the_table_and_shows_the_worst_crowd(tmp_path):
    before = shutil.copy(compare.DOCS / series.PAGE, tmp_path / series.PAGE).read_text()
    for peak in (300, 200):
        rows = {
            meeting.QUIET: {PEAK: 80, meeting.P99: 5},
            "leaks, 1 ×": {PEAK: 100, meeting.P99: 9},
            "leaks, 10 ×": {PEAK: peak, meeting.P99: 7},
            "stalls, 10 ×": {PEAK: 150, meeting.P99: 30},
        }
        after = page.publish(measured(rows), tmp_path).read_text()
    shown = [line for line in after.splitlines() if line.startswith(f"| {NAME}")]
    assert shown == [f"| {NAME}, 1 × | 100 | 9 | 5 |", f"| {NAME}, 10 × | 200 | 30 | 5 |"]
    assert after.startswith(before.partition(page.BEGIN_SECTION.format(kind=CROWDS))[0])
    assert after.endswith(before.partition(page.END_SECTION)[2])


def test_a_dozen_innocent_applications_take_a_new_name_for_each_start():
    names = [make() for _, make in neighbours.APPLICATIONS.values() for _ in range(2)]
    assert len(neighbours.APPLICATIONS) == 12
    assert len(set(names)) > 12
    assert {"flink", "console"} < {name.partition("-")[0] for name in names}, "like the crowds"


def test_an_error_is_excused_only_if_memory_was_short_during_its_round():
    followed = programs.Neighbours()
    followed.short_s = 100
    for began_s in (99, 101):
        followed.accept({"name": "functions", "began_s": began_s, "error": "timed out"})
    assert followed.take()[:2] == (2, 1)
    assert followed.take() == (0, 0, 0)


def test_a_run_of_some_crowds_is_not_published():
    with pytest.raises(ValueError, match="--crowd"):
        costs.merge(None, measured({}, only_crowds=("leaks",)))


@pytest.mark.full
@pytest.mark.process
@pytest.mark.alone
@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", ["512-python-plain", "kafka-tls"])
def test_the_quick_form_measures_every_crowd_at_both_sizes(name, tmp_path):
    file = tmp_path / "results.json"
    options = ["--kind", CROWDS, "--quick", "--load", name, "--results", file]
    subprocess.run([sys.executable, compare.__file__, *options], check=True)
    found = results.load(file)
    is_kafka = name.startswith("kafka")
    names = [crowd for crowd in crowds.CROWDS if not (is_kafka and crowd == crowds.SCHEMAS)]
    labels = itertools.starmap(meeting.label, itertools.product(names, meeting.SECONDS))
    assert set(labels) < costs.table(found, name).keys()
    for row in series.condense(found).values():
        assert {PEAK, meeting.ERRORS, meeting.ELECTIONS, meeting.SECOND_MINUTE} < row.keys()
        assert (LONGEST_PASS in row) != is_kafka
        assert is_kafka or (row[meeting.NEEDLESS_ERRORS].high, row[PEAK].high < 512) == (0, True)
