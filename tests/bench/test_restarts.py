"""The restart cases of `make bench`: their figures, their publication, and one small real run."""

from __future__ import annotations

import pathlib
import subprocess
import sys

import pytest

import compare
from comparison import cases, page, results
from comparison.restarts import report
from comparison.restarts.timeline import Progress, Timeline
from comparison.results import Header, Results, Sample
from quorate_testkit.broker import repository


def follow(delays_s: list[float], ended_s: int, in_sync_s: int) -> Timeline:
    """Feeds one report a second, at 10 records/s, until the event is over."""
    line = Timeline(Progress(100, 100, 100, failed=7, delay_s=0))
    for second, delay_s in enumerate(delays_s, start=1):
        line.ended_s = ended_s if second >= ended_s else None
        line.add(second, Progress(100 + 10 * second, 0, 0, failed=7, delay_s=delay_s))
        if line.needs_placement and second >= in_sync_s:
            line.settled_s = second
        if line.is_over(limit_s=20):
            return line
    raise AssertionError("the event did not end")


def test_a_stall_after_the_return_of_a_broker_belongs_to_the_event() -> None:
    line = follow([2, *[0.1] * 15, 4, *[0.1] * 20], ended_s=10, in_sync_s=14)
    assert line.expected() == range(100, 320)
    assert line.figures(read=220) == {
        "longest_s": 4,
        "failed_sends": 0,
        "delivered_percent": 100,
        "normal_s": 7,
        "settled_s": 8,
        "recovered": 1,
    }


def test_a_cluster_whose_broker_never_rejoins_has_not_recovered() -> None:
    figures = follow([0.1] * 40, ended_s=1, in_sync_s=99).figures(read=50)
    assert (figures["recovered"], figures["delivered_percent"]) == (0, 25)


def test_restarts_are_published_piece_by_piece(tmp_path: pathlib.Path) -> None:
    def publish(system: str, version: str, event: str, delay_s: float) -> str:
        values = follow([delay_s] * 40, 1, 1).figures(read=1) | {"behind_before_s": 0}
        sample = Sample(1, system, report.case(1000, event), values)
        new = Results(Header({system: version}, cases.FULL, "2 cores"), [sample])
        return page.publish(new, tmp_path).read_text()

    older = repository.RELEASES["0.5.0"].commit
    newer = repository.RELEASES["0.6.0"].commit
    publish("kafka", "4", "sigterm", 4)
    publish("quorate", older, "kill-all", 0.7)
    publish("quorate", older, "sigterm", 0.9)
    text = publish("quorate", older, "sigterm", 0.2)
    assert "had 0 failed sends, and 0.5 % of its records were read" in text
    assert "every record was read" not in text
    assert "| 1,000 partitions, SIGTERM to one | 0.2 | 4 |" in text
    assert "| 1,000 partitions, kill -9 of all | 0.7 |" in text
    assert "`kafka` (1,000 partitions, SIGTERM to one) had not recovered after 20 s" in text
    assert "kill -9 of all" not in publish("quorate", newer, "sigterm", 0.1)


@pytest.mark.process
@pytest.mark.full
@pytest.mark.timeout(900)
def test_a_small_cluster_goes_through_every_event(tmp_path: pathlib.Path) -> None:
    file = tmp_path / "restarts.json"
    command = [sys.executable, compare.__file__, "--kind", "restarts", "--system", "quorate"]
    subprocess.run([*command, "--partitions", "30", "--results", str(file)], check=True)
    found = {sample.case.event: sample.values for sample in results.load(file).samples}
    assert [values["delivered_percent"] for values in found.values()] == [100] * 6
    assert found["pause"]["longest_s"] > 29
    assert len(list(tmp_path.glob("quorate-30-*/*/log"))) == 3
