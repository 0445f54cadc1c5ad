"""The native extension's offset commits under faults, and that each of their rules is needed."""

import pytest

from quorate_testkit.broker.simulation.checkers import ViolationError
from quorate_testkit.broker.simulation.whole import lent_offsets


def test_the_extension_answers_most_commits_of_a_member_that_commits_often():
    assert lent_offsets.ScriptedCommits(0).run().seen["offset committed natively"] > 60


@pytest.mark.parametrize("mutate", lent_offsets.MUTATIONS, ids=lambda mutate: mutate.__name__)
def test_a_removed_rule_of_lent_offsets_is_caught(mutate, monkeypatch):
    mutate(monkeypatch)
    with pytest.raises(ViolationError, match=lent_offsets.MUTATIONS[mutate]):
        lent_offsets.ScriptedCommits(0).run()


@pytest.mark.parametrize("seeds", [range(1, 3), pytest.param(range(3, 9), marks=pytest.mark.full)])
def test_no_fault_loses_an_offset_that_the_extension_has_committed(seeds):
    reports = [lent_offsets.FaultyCommits(seed).run() for seed in seeds]
    assert sum(report.seen["offset committed natively"] for report in reports) > 0
