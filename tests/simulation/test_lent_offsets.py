"""The native extension's offset commits under faults, and that each of their rules is needed."""

import pytest

from quorate_testkit.broker.simulation.whole import lent_offsets
from quorate_testkit.scenarios import SEED, catches, play


@catches(lent_offsets.MUTATIONS)
def test_the_extension_answers_most_commits_of_a_member_that_commits_often():
    assert play(lent_offsets.ScriptedCommits(SEED)).seen["offset committed natively"] > 60


@pytest.mark.parametrize("seeds", [range(1, 3), pytest.param(range(3, 9), marks=pytest.mark.full)])
def test_no_fault_loses_an_offset_that_the_extension_has_committed(seeds):
    reports = [lent_offsets.FaultyCommits(seed).run() for seed in seeds]
    assert sum(report.seen["offset committed natively"] for report in reports) > 0
