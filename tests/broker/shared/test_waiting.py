"""The ways in which a task waits, in virtual time."""

import asyncio
import subprocess
import sys

import pytest

from quorate_broker.shared import waiting
from quorate_testkit.broker.fakes import virtual_time

ROUNDS_DURING_AN_IMPORT = """
import asyncio, sys
from quorate_broker.shared import waiting

def run_rounds(frame, event, _):
    if frame.f_code.co_name == "__init__" and "Awaitable" in repr(frame.f_locals.get("cls")):
        asyncio.run(waiting.at_most(0.001, waiting.every(0, lambda: None, at_once=True)))
        print("ran")

sys.settrace(run_rounds)
import starlette.requests
"""
"""The trace function stands for the event loop, which may run at any step of a thread's import."""


def now_s():
    return round(asyncio.get_running_loop().time(), 2)


@pytest.mark.virtual_time
async def test_a_change_wakes_its_waiters_and_leaves_nothing_behind():
    changes, state = waiting.Changes(), []
    conditions = (lambda: state, lambda: state, lambda: len(state) > 1, lambda: state and 1 / 0)
    met, cancelled, unmet, failing = (changes.until(each, 5) for each in conditions)
    cancelled.cancel()
    changes.notify()
    state.append("a change after the notification, but in the same iteration")
    assert (await met, now_s()) == (True, 0)
    assert isinstance(failing.exception(), ZeroDivisionError)
    assert (await unmet, now_s()) == (False, 5)
    assert changes.until(lambda: state).done()
    assert not changes._conditions


@pytest.mark.virtual_time
async def test_a_wait_for_an_event_says_whether_the_event_came():
    assert await waiting.at_most(2, virtual_time.advance(1))
    assert (await waiting.at_most(2, asyncio.Event().wait()), now_s()) == (False, 3)


@pytest.mark.parametrize(("error", "pauses"), [(OSError, 3), (ValueError, 0)])
def test_only_expected_errors_are_retried_and_only_until_the_timeout(error, pauses):
    async def attempt():
        raise error

    async def main():
        with pytest.raises(error):
            await waiting.retry(attempt, OSError, 1, lambda _: None, timeout_s=2.5)
        return now_s()

    assert virtual_time.run(main()) == pauses


@pytest.mark.parametrize(("at_once", "expected"), [(False, [2, 5]), (True, [0, 3])])
def test_rounds_do_not_overlap_and_an_unexpected_error_ends_them(at_once, expected):
    async def work():
        began.append(now_s())
        await virtual_time.advance(1 / (2 - len(began)))

    began = []
    with pytest.raises(ZeroDivisionError):
        virtual_time.run(waiting.every(2, work, at_once=at_once))
    assert began == expected


def test_rounds_go_on_while_a_thread_imports_the_http_server():
    command = [sys.executable, "-c", ROUNDS_DURING_AN_IMPORT]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    assert "ran" in done.stdout
