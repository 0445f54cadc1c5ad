"""A wait repeats an expensive check less often than a cheap one."""

import subprocess
import sys
import time

import pytest

from quorate_testbed import polling
from quorate_testkit import waiting

BUSY = "import time\nwhile time.process_time() < 0.2: pass"


@pytest.fixture
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    found: list[float] = []
    monkeypatch.setattr(time, "sleep", found.append)
    return found


def test_a_check_that_starts_a_program_is_followed_by_a_longer_pause(pauses: list[float]) -> None:
    def check() -> bool:
        if not pauses:
            subprocess.run([sys.executable, "-c", BUSY], check=True)
        return len(pauses) == 2

    polling.eventually(check, deadline_s=300, every_s=0.2)
    assert pauses == [waiting.LONGEST_CHILD_PAUSE_S, 0.2]


def test_a_check_that_computes_is_followed_by_a_longer_pause(pauses: list[float]) -> None:
    def check() -> bool:
        until_s = time.thread_time() + 0.01
        while time.thread_time() < until_s:
            pass
        return bool(pauses)

    waiting.eventually(check, "a pause")
    assert pauses == [waiting.LONGEST_OWN_PAUSE_S]
