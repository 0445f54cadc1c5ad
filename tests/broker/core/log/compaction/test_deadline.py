"""How long the dirty records of a log have waited."""

from __future__ import annotations

from quorate_broker.core.log.compaction.deadline import WriteTimes
from quorate_testkit.broker.harnesses.keyed_log import DAY, Bench


def test_a_future_timestamp_does_not_make_a_record_younger_after_a_restart() -> None:
    bench = Bench()
    bench.log.wall_clock = lambda: DAY
    bench.put(("key", "value"), ("key", None), time=2 * DAY)
    bench.seal()
    bench.reopen()
    assert WriteTimes(opened_ms=3 * DAY).find_ms(bench.log, 0) == DAY
