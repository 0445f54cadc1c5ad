"""Limits for the time that producers wait when a leader stops or a disk is slow."""

from __future__ import annotations

import pathlib
import re
import statistics
import subprocess
import sys
from collections.abc import Callable
from typing import NamedTuple

import pytest

pytestmark = pytest.mark.process

ROUNDS = 20
KILLED_P95_S, TERMINATED_S, CUT_OFF_S = 2.0, 1.0, 5.0
SYNC_MS = 1000.0
"""The duration of one sync on the slow disk: a write that waits for it takes at least as long."""


def run(*arguments: str) -> str:
    command = [sys.executable, "-m", "quorate_testkit.broker.chaos", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=590, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


class Latencies(NamedTuple):
    """Milliseconds before one disk is slow, and then for the other brokers and the slow one."""

    before: float
    others: float
    own: float


def slow_disk(folder: pathlib.Path) -> Latencies:
    """Returns the 99th percentiles."""
    row = run("--slow-disk", "30", "--dir", str(folder)).splitlines()[-1]
    *tails, alone, failed = map(float, re.findall(r"[\d.]+", row))
    assert failed == 0, "no write fails"
    assert alone >= SYNC_MS, "the disk was slow: writes that need it wait"
    return Latencies(*tails)


@pytest.mark.full
@pytest.mark.alone
def test_one_slow_disk_at_most_doubles_the_p99_of_the_others(
    tmp_path: pathlib.Path, record_property: Callable[[str, object], None]
) -> None:
    measured = [slow_disk(tmp_path / str(number)) for number in range(3)]
    longer = statistics.median(p99.others / p99.before for p99 in measured)
    record_property("p99_times", round(longer, 2))
    assert longer <= 2
    assert max(p99.own for p99 in measured) < SYNC_MS, "the slow leader waited for its disk"


@pytest.mark.full
@pytest.mark.alone
def test_producers_wait_at_most_two_seconds_for_a_killed_leader_and_one_for_a_stopped_one(
    tmp_path: pathlib.Path, record_property: Callable[[str, object], None]
) -> None:
    out = run("--availability", str(ROUNDS), "--dir", str(tmp_path / "run"))
    rows = {line.split()[0]: line.split()[1:] for line in out.splitlines()[-3:]}
    rounds, _, killed_p95, _ = rows["SIGKILL"]
    record_property("killed_p95_s", float(killed_p95))
    record_property("terminated_s", float(rows["SIGTERM"][3]))
    record_property("cut_off_s", float(rows["CUT-OFF"][3]))
    assert int(rounds) == ROUNDS
    assert float(killed_p95) <= KILLED_P95_S
    assert float(rows["SIGTERM"][3]) <= TERMINATED_S
    assert float(rows["CUT-OFF"][3]) <= CUT_OFF_S, "its clients stayed with a leader without peers"
