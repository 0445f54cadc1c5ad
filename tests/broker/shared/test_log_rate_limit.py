"""The limiter that all rate-limited log lines of the broker share."""

from quorate_broker.shared.log_rate_limit import LogRateLimit, LogRateLimits


def test_each_window_allows_the_same_number_of_lines() -> None:
    limit = LogRateLimit(2, 100)
    allowed = [now_ms for now_ms in (5, 6, 7, 104, 105, 106, 107) if limit.take(now_ms)]
    assert allowed == [5, 6, 105, 106]


def test_only_the_first_line_of_a_window_reports_the_omitted_lines() -> None:
    limit = LogRateLimit(2, 100)
    assert [limit.take(0, subject) for subject in "aabc"] == [True, False, True, False]
    assert limit.take(100, "a")
    assert limit.omitted_before == 2
    assert limit.take(100, "b")
    assert limit.omitted_before == 0


def test_many_other_keys_do_not_reset_the_limit_of_an_active_key() -> None:
    limits = LogRateLimits(1, 100, max_keys=3)
    assert limits["active"].take(0)
    for key in range(10):
        assert limits[key].take(0)
        assert not limits["active"].take(0)
    assert len(limits) == 3
