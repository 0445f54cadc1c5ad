"""When a log starts a new segment, for new records and for copies of old ones."""

import pytest

from quorate_broker.core.log.log import LogSettings
from quorate_broker.core.wire import batch, ranges
from quorate_testkit.broker.harnesses.call_counter import count_calls

MINUTE_MS, NOW_MS = 60_000, 1_800_000_000_000
TEN_MINUTES = LogSettings(segment_ms=10 * MINUTE_MS, preallocate_bytes=0)


def set_clock(bench, wall_ms):
    bench.log.wall_clock = lambda: wall_ms


def list_bases(bench):
    return [segment.base_offset for segment in bench.log.segments]


@pytest.mark.parametrize("is_one_run", [False, True])
@pytest.mark.parametrize("first_ms", [NOW_MS - 2_000 * 90 * MINUTE_MS, NOW_MS])
def test_four_months_of_records_that_arrive_at_once_get_few_segments(
    new_bench, is_one_run, first_ms
):
    bench, batches = new_bench(TEN_MINUTES), []
    set_clock(bench, NOW_MS)
    for offset in range(2_000):
        time = first_ms + offset * 90 * MINUTE_MS
        batches.append(batch.build([batch.Record(None, b"v")], timestamp_ms=time))
        batch.stamp(batches[-1], offset, 1)
    for data in [b"".join(batches)] if is_one_run else batches:
        bench.log.append_run(ranges.walk(data))
    assert 10 < len(bench.log.segments) < 40


def test_new_records_roll_after_segment_ms(new_bench):
    bench = new_bench(TEN_MINUTES)
    for minute in range(30):
        set_clock(bench, NOW_MS + minute * MINUTE_MS)
        bench.append(time=NOW_MS + minute * MINUTE_MS)
    assert list_bases(bench) == [0, 11, 22]


def test_a_new_record_does_not_join_old_ones(new_bench):
    bench = new_bench(TEN_MINUTES)
    set_clock(bench, NOW_MS)
    bench.append(time=NOW_MS - 11 * MINUTE_MS)
    bench.append(time=NOW_MS)
    assert list_bases(bench) == [0, 1]


@pytest.mark.parametrize("time", [-1, 1_000, 2 * NOW_MS], ids=["none", "old", "future"])
def test_records_without_useful_timestamps_roll_by_the_clock_also_across_restarts(new_bench, time):
    bench = new_bench(TEN_MINUTES)
    for minute in range(30):
        set_clock(bench, NOW_MS + minute * MINUTE_MS)
        bench.append(time=time)
        bench.checkpoint()
        if minute % 4 == 3:
            bench.crash()
    assert list_bases(bench) == [0, 11, 22]


def test_a_clock_that_was_set_back_does_not_keep_a_segment_open(new_bench):
    bench = new_bench(TEN_MINUTES)
    for wall_ms in (2 * NOW_MS, NOW_MS, NOW_MS + 1):
        set_clock(bench, wall_ms)
        bench.append(time=-1)
    assert list_bases(bench) == [0, 1]


def test_a_truncated_segment_ages_from_its_next_record(new_bench):
    bench = new_bench(TEN_MINUTES)
    bench.append(time=-1)
    bench.log.truncate_after(-1)
    set_clock(bench, NOW_MS)
    bench.append(time=-1)
    bench.append(time=-1)
    assert list_bases(bench) == [0]


def test_the_work_for_a_job_grows_linearly_with_its_segments(new_bench):
    class Counted(list):
        visits = 0

        def __iter__(self):
            Counted.visits += len(self)
            return super().__iter__()

    def count_work(segments):
        bench = new_bench(LogSettings(segment_bytes=1, preallocate_bytes=0))
        for _ in range(segments):
            bench.append()
        pending = Counted(bench.log._cache.take_pending(bench.log.last_index))
        Counted.visits = 0
        calls = count_calls(lambda: bench.log._flusher.start_job(pending, bench.settings))
        return calls + Counted.visits

    assert count_work(400) < 4.2 * count_work(100)
