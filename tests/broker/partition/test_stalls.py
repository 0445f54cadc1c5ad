"""When a lent log has waited too long."""

import pytest

from quorate_broker.partition.stalls import StallDetector

STALL_MS = 500


@pytest.mark.parametrize(
    ("is_leader", "synced", "committed", "expected_ms"),
    [
        (True, 10, 10, 500),
        (True, 20, 10, 500),
        (True, 10, 20, 125),
        (True, 20, 20, None),
        (False, 10, 20, 500),
        (False, 20, 10, None),
    ],
)
def test_a_log_stalls_after_the_time_for_what_it_lacks(is_leader, synced, committed, expected_ms):
    detector = StallDetector(10, is_leader, STALL_MS)
    stalled = (now for now in range(0, 2_000, 5) if detector.record(20, synced, committed, now))
    assert next(stalled, None) == expected_ms


@pytest.mark.parametrize(("lag_ms", "has_stalled"), [(495, False), (505, True)])
def test_a_log_that_is_never_done_stalls_only_if_one_entry_waits_too_long(lag_ms, has_stalled):
    detector = StallDetector(0, True, STALL_MS)
    found = [detector.record(now, now, max(0, now - lag_ms), now) for now in range(0, 5_000, 5)]
    assert any(found) == has_stalled


def test_a_late_look_at_a_log_that_is_done_finds_no_stall():
    detector = StallDetector(10, True, STALL_MS)
    assert [detector.record(20, 10, 10, 0), detector.record(30, 20, 20, 9_000)] == [False, False]
