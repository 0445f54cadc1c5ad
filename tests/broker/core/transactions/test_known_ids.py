"""Finished transactional ids cost little, and make room for new ones."""

from __future__ import annotations

import tracemalloc

import pytest

from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.transactions import commands, known_ids, rules
from quorate_broker.core.transactions.states import State
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.harnesses.transaction_bench import (
    WALL_MS,
    TransactionBench,
    add,
    end,
    init,
)

DAY_MS = 24 * 3_600_000


@pytest.fixture(autouse=True)
def few_unpacked(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(known_ids, "UNPACKED_IDS", 2)


def list_names(bench: TransactionBench) -> set[str]:
    return {known.transactional_id for known in bench.call(commands.ListTransactions())}


def test_an_application_that_leaves_ids_behind_displaces_only_its_own() -> None:
    bench = TransactionBench(max_ids=10)
    quiet = bench.call(init(name="billing-1"))
    bench.call(add(bench.call(init(name="sink-0")), name="sink-0"))
    for number in range(1, 50):
        bench.call(init(name=f"sink-{number}"))
    bench.call(init(name="billing-2"))
    expected = {"billing-1", "billing-2", "sink-0", *(f"sink-{it}" for it in range(43, 50))}
    assert list_names(bench) == expected
    bench.fail_over()
    assert list_names(bench) == expected
    assert bench.code(add(quiet, name="billing-1")) is ErrorCode.NONE


def test_a_packed_id_still_recognizes_a_retry_and_fences() -> None:
    bench = TransactionBench()
    first = bench.call(init())
    bench.call(add(first, version=2))
    second = bench.call(end(first, committed=True, version=2))
    bench.write_markers()
    for number in range(3):
        bench.call(init(name=f"other-{number}"))
    assert bench.state().state is State.COMPLETE_COMMIT
    assert bench.call(end(first, committed=True, version=2)) == second
    assert bench.code(add(first, version=2)) is ErrorCode.PRODUCER_FENCED
    assert bench.code(add(second, version=2)) is ErrorCode.NONE
    assert len(list_names(bench)) == 4


def test_packed_ids_expire() -> None:
    bench = TransactionBench()
    for number in range(8):
        bench.call(init(name=f"sink-{number}"))
        bench.pass_time(DAY_MS // 2)
    bench.pass_time(4 * DAY_MS + DAY_MS // 4)
    assert list_names(bench) == {f"sink-{number}" for number in range(3, 8)}


def test_a_finished_id_takes_a_third_of_the_memory_of_an_open_one() -> None:
    ids = known_ids.KnownIds()
    tracemalloc.start()
    try:
        for number in range(5_000):
            name = f"flink-sink-{number % 8}-{number:07}"
            ids[name] = rules.create(name, 60_000, (1 << 52) + number, WALL_MS)
        used, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert used / len(ids) <= known_ids.ID_BYTES


WAIT = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
WIDE_BYTES = known_ids.OPEN_BYTES + 100 * known_ids.PARTITION_BYTES


def open_wide_transactions(count: int) -> tuple[TransactionBench, list[ProducerIdAndEpoch]]:
    bench = TransactionBench(max_open_bytes=count * WIDE_BYTES)
    producers = [bench.call(init(name=f"sink-{number}")) for number in range(count + 1)]
    for number in range(count):
        bench.call(add(producers[number], *range(100), name=f"sink-{number}"))
    return bench, producers


def test_only_the_large_family_waits_until_one_of_its_transactions_has_ended() -> None:
    bench, producers = open_wide_transactions(4)
    bench.fail_over()
    assert bench.code(add(producers[4], name="sink-4")) is WAIT
    bench.call(add(bench.call(init(name="billing")), name="billing"))
    bench.call(end(producers[0], committed=True, name="sink-0"))
    bench.write_markers("sink-0")
    bench.call(add(producers[4], name="sink-4"))


def test_open_transactions_stop_growing_except_for_the_oldest() -> None:
    bench, producers = open_wide_transactions(4)
    bench.call(add(producers[1], *range(220), name="sink-1"))
    assert bench.code(add(producers[2], 100, name="sink-2")) is WAIT
    bench.call(add(producers[2], 99, name="sink-2"))
    bench.call(add(producers[0], 100, name="sink-0"))


def test_finished_ids_forget_their_usual_partitions_to_stay_within_the_limit() -> None:
    bench = TransactionBench(max_open_bytes=2 * WIDE_BYTES)
    for name in ("sink-0", "sink-1"):
        producer = bench.call(init(name=name))
        bench.call(add(producer, *range(100), version=2, name=name))
        bench.call(end(producer, committed=True, version=2, name=name))
        bench.write_markers(name)
    assert [len(bench.state(name).usual) for name in ("sink-0", "sink-1")] == [0, 100]
    usual_bytes = 100 * known_ids.PARTITION_BYTES
    assert bench.coordinator.used_bytes == 2 * known_ids.ID_BYTES + usual_bytes
