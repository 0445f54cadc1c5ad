"""The time that a test waits for a core, which does not count against its time limit."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate_testbed.suite import process_tree


@pytest.mark.needs("linux")
def test_the_waits_of_all_threads_are_read():
    with ThreadPoolExecutor(1) as pool:
        worker = pool.submit(threading.get_native_id).result()
        assert {worker, threading.get_native_id()} <= set(process_tree.delays_s())


def test_waits_in_turn_add_up_also_after_their_threads_have_exited():
    readings = iter([{1: 100}, {1: 100, 2: 7}, {1: 100, 3: 5}, {1: 101}])
    wait = process_tree.WaitForCore(lambda: next(readings))
    assert [wait.update_s() for _ in range(3)] == [7, 12, 13]


def test_waits_at_the_same_time_count_once():
    readings = iter([{}, {1: 4, 2: 3}])
    assert process_tree.WaitForCore(lambda: next(readings)).update_s() == 4
