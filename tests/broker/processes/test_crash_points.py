"""kill -9 at every durable step: no acknowledged record is lost.

A few points run with the processes. The long part crashes at every point that a broker passes.
"""

from __future__ import annotations

import functools
import pathlib
from collections.abc import Callable

import pytest

from quorate_testkit.broker import sabotage
from quorate_testkit.broker.harnesses import crashes

pytestmark = pytest.mark.process

QUICK = [
    sabotage.Point("before", "sync", "groups/*-*/*.log", 12),
    sabotage.Point("after", "rename", "groups/*-*/checkpoint", 4),
    sabotage.Point("during", "pwrite", "groups/*-*/*.log.copy"),
]
Points = Callable[[crashes.Course], set[sabotage.Point]]


def check(folder: pathlib.Path, course: crashes.Course, point: sabotage.Point) -> None:
    outcome = course(folder, point)
    assert outcome.faults == [], point
    assert outcome.died == 1, f"the broker never came to the point {point}"
    assert len(outcome.acked) >= crashes.LEAST_ACKED


@pytest.fixture(scope="module")
def points_of(tmp_path_factory: pytest.TempPathFactory) -> Points:
    @functools.cache
    def find(course: crashes.Course) -> set[sabotage.Point]:
        return crashes.find_points(course, tmp_path_factory.mktemp(course.__name__))

    return find


@pytest.mark.parametrize("point", QUICK, ids=str)
def test_a_broker_that_dies_at_a_durable_step_comes_back_with_all_it_acknowledged(
    tmp_path: pathlib.Path, point: sabotage.Point
) -> None:
    check(tmp_path, crashes.alone, point)


@pytest.mark.full
@pytest.mark.timeout(3600)
@pytest.mark.parametrize(
    ("moment", "operation"),
    [(moment, name) for name in sabotage.OPERATIONS for moment in sabotage.list_moments(name)],
)
def test_a_broker_that_dies_at_any_durable_step_comes_back_with_all_it_acknowledged(
    tmp_path: pathlib.Path, points_of: Points, moment: str, operation: str
) -> None:
    cheapest = {
        point: course
        for course in reversed(crashes.COURSES)
        for point in points_of(course)
        if (point.moment, point.operation) == (moment, operation)
    }
    assert cheapest, f"no scenario makes a broker call {operation}"
    for number, point in enumerate(sorted(cheapest, key=str)):
        check(tmp_path / str(number), cheapest[point], point)
