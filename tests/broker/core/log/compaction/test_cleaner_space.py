"""Compaction in less disk space than the log takes."""

from __future__ import annotations

import dataclasses

from quorate_broker.core.log.compaction import cleaner
from quorate_broker.core.wire import batch
from quorate_testkit.broker.harnesses.keyed_log import (
    ALWAYS,
    COMMIT,
    DAY,
    EVERYTHING,
    PATH,
    Bench,
    cleaned_files,
)


class LimitedSpace:
    def __init__(self, size: int) -> None:
        self.left_bytes = size

    def add(self, size: int) -> None:
        self.left_bytes -= size
        assert self.left_bytes >= 0


def clean_within(bench: Bench, size: int, wall_ms: int = DAY) -> cleaner.Cleaning:
    cleaning = cleaner.plan(bench.log, ALWAYS, wall_ms, EVERYTHING, EVERYTHING)
    assert cleaning is not None
    while not cleaning.is_finished:
        cleaned = cleaning.run(space=LimitedSpace(size))
        assert cleaned is not None
        files = (bench.disk.size_of(f"{PATH}/{name}") for name in cleaned_files(bench))
        assert sum(files) <= size
        bench.log.swap(cleaned)
        bench.sync()
    return cleaning


def test_each_step_fits_into_less_space_than_a_segment_takes() -> None:
    bench = Bench()
    for segment in range(10):
        for _ in range(10):
            bench.put((f"k{segment}", "v" * 200))
        bench.seal()
    assert clean_within(bench, 600).missing_bytes == 0
    assert len(bench.records()) == 10


def test_a_segment_that_does_not_fit_is_skipped_and_keeps_what_decides_its_records() -> None:
    bench = Bench()
    producer = {"producer_id": 5, "producer_epoch": 0, "attributes": batch.TRANSACTIONAL}
    bench.put(("large", "v" * 2_000))
    bench.put(("a", "1"), **producer)
    bench.seal()
    marker = bench.end_transaction(5, COMMIT)
    bench.put(("b", "v" * 2_000))
    bench.seal()
    bench.log.settings = dataclasses.replace(bench.settings, segment_bytes=1)  # merges nothing
    bench.clean()
    bench.put(("a", "2"), ("b", None), **producer)
    bench.end_transaction(5, COMMIT)
    bench.seal()
    clean_to = bench.log.clean_to
    for wall_ms in (DAY, 2 * DAY, 3 * DAY):
        assert 2_000 < clean_within(bench, 1_000, wall_ms).missing_bytes < 3_000
    assert marker in [header.base_offset for header in bench.batches() if header.is_control]
    assert [key for _, key, _ in bench.records()] == ["large", "a", "a", "b"]
    assert bench.log.clean_to == clean_to
    assert clean_within(bench, 3_000).missing_bytes == 0
    assert [key for _, key, _ in bench.records()] == ["large", "a", "b"]
