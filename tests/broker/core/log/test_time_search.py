"""Searches by timestamp after DeleteRecords, and in logs with many segments."""

from unittest import mock

from quorate_broker.core.log.log import LogSettings
from quorate_broker.core.log.segments import lookup
from quorate_broker.core.log.view import LogView
from quorate_broker.core.wire import batch
from quorate_broker.shared import pacing


def append(bench, times: list[int], attributes: int = 0) -> None:
    made = [batch.Record(None, b"v", timestamp_delta=time - times[0]) for time in times]
    data = batch.build(made, timestamp_ms=times[0], attributes=attributes)
    batch.stamp(data, bench.log.next_offset, 1)
    bench.log.append(data)
    bench.sync()


def test_a_batch_with_the_brokers_time_is_found_after_its_first_record_was_deleted(bench):
    append(bench, [1_000] * 3, batch.LOG_APPEND_TIME)
    append(bench, [2_000], batch.LOG_APPEND_TIME)
    bench.start_at(1)
    assert bench.log.offset_for_time(0, 4) == (1, 1_000)
    assert bench.log.max_timestamp(3) == (1, 1_000)


def test_the_newest_record_is_found_after_a_newer_one_of_its_batch_was_deleted(bench):
    append(bench, [9_000, 3_000, 2_000])
    append(bench, [1_000])
    bench.start_at(1)
    assert bench.log.max_timestamp(4) == (1, 3_000)


def test_the_newest_record_is_found_although_a_newer_one_is_deleted_during_the_search(bench):
    append(bench, [9_000])
    append(bench, [3_000])
    bench.log.drop_cached(1)
    search = lookup.newest(bench.log, 2)
    next(search)
    bench.start_at(1)
    assert pacing.at_once(search) == (1, 3_000)


def test_the_search_for_the_newest_record_passes_each_segment_twice(new_bench):
    bench, passed = new_bench(LogSettings(1, 100, 0)), []
    for time in range(1_000, 1_100):
        bench.append(time=time)
    bench.sync()
    usual = LogView._ends

    def counted(*given):
        return (passed.append(one) or one for one in usual(*given))

    with mock.patch.object(LogView, "_ends", counted):
        assert bench.log.max_timestamp(100) == (99, 1_099)
    assert len(passed) <= 2 * 100
