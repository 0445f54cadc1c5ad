"""Whole brokers in one thread, on virtual time: clients, faults, and final checks."""

import dataclasses
import uuid
from collections.abc import Callable, Iterable

import pytest

from quorate_broker.core.partition import loan_spec
from quorate_testkit.broker.simulation.batch import Batch, run_twice
from quorate_testkit.broker.simulation.checkers import ViolationError
from quorate_testkit.broker.simulation.layers import TRANSACTIONS, WHOLE
from quorate_testkit.broker.simulation.whole import options, recreated

SHORT, ROWS = 1, 4
"""Each row has every kind of fault; the last ones run with the long tests."""
SEEDS_PER_ROW = 5
MANY, AT_A_TIME = 10_000, 250

seen_so_far = Batch()


@pytest.fixture
def plain_world(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keeps the clusters small and undamaged, for tests that are about something else."""
    monkeypatch.setattr(options, "draw_world", lambda drawn, _: drawn)


@pytest.fixture
def pure_python(plain_world: None, monkeypatch: pytest.MonkeyPatch) -> None:
    """Runs all seeds without the native data path, for events that were found without it."""
    draw = options.draw
    monkeypatch.setattr(options, "draw", lambda *dice: dataclasses.replace(draw(*dice), native=0.0))


@pytest.mark.parametrize(
    "row",
    [*range(SHORT), *(pytest.param(row, marks=pytest.mark.full) for row in range(SHORT, ROWS))],
)
def test_whole_brokers_lose_nothing(row: int) -> None:
    for seed in range(row * SEEDS_PER_ROW, (row + 1) * SEEDS_PER_ROW):
        outcome = WHOLE.run(seed, None) if seed % SEEDS_PER_ROW != 2 else run_twice(WHOLE, seed)
        seen_so_far.add(outcome)
    found = [f"seed {each.seed}: {each.error}\n{each.options}" for each in seen_so_far.failures]
    assert not found, "\n".join(found)
    assert seen_so_far.acked > 100 * (row % SHORT + 1)
    assert seen_so_far.unseen(WHOLE) == []


@pytest.mark.full
@pytest.mark.timeout(7_200)  # minutes alone, much longer on a machine with other work
@pytest.mark.parametrize("first", range(0, MANY, AT_A_TIME))
def test_many_seeds_of_whole_brokers_lose_nothing(
    first: int, record_property: Callable[[str, object], None]
) -> None:
    """Records, transactions, committed offsets and deleted data under every kind of fault."""
    batch = WHOLE.check(range(first, first + AT_A_TIME))
    record_property("acknowledged", batch.acked)
    record_property("transactions", batch.seen["transaction committed"])


@pytest.mark.usefixtures("plain_world")
@pytest.mark.parametrize("seeds", [(2, 5), pytest.param(range(12), marks=pytest.mark.full)])
def test_writes_that_overlap_lose_nothing(
    seeds: Iterable[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Two producers share one partition on a slow disk, and each of their writes counts as long."""
    draw = options.draw
    busy = {"producers": 2, "partitions": 1, "record_bytes": 300, "work_high_us": 20_000}
    busy |= {"native": 1, "older": 0, "downgrade": 0}
    monkeypatch.setattr(options, "draw", lambda *dice: dataclasses.replace(draw(*dice), **busy))
    monkeypatch.setattr(loan_spec, "LONG_WRITE_BYTES", 300)
    batch = dataclasses.replace(WHOLE, troubles={}).check(seeds)
    assert batch.seen["write during a sync of its log"] > 0


def test_every_seed_of_the_layer_transactions_has_transactional_producers() -> None:
    seeds = TRANSACTIONS.seeds(first=9, count=10)
    assert len(seeds) == 10
    drawn = {seed: options.of_seed(seed).transactional for seed in range(9, seeds[-1] + 1)}
    assert seeds == [seed for seed, producers in drawn.items() if producers]
    outcome = TRANSACTIONS.run(seeds[0], None)
    assert outcome.options == options.of_seed(seeds[0]).describe()
    assert outcome.seen["transaction committed"] > 0


_TRACES = """
import gc, sys
from quorate_broker.node.broker import Broker
from quorate_testkit.broker.simulation.layers import WHOLE
from quorate_testkit.broker.simulation.whole.run import WholeSimulation
if sys.argv[1] == "2":  # other addresses, and a collector that is about to run
    junk = [bytearray(number % 3_001) for number in range(20_000)]
    del junk[::2]
    gc.set_threshold(100, 2, 2)
print([WHOLE.run(seed, None).trace for seed in (2, 6)])
gc.collect()
print([type(one) for one in gc.get_objects() if isinstance(one, (WholeSimulation, Broker))])
"""


def test_a_run_leaves_nothing_in_memory_and_depends_on_no_hash_address_or_collection(
    printed_by_hash_seed: Callable[[str], set[str]],
) -> None:
    """Thousands of runs share a process. This test starts new ones: pytest keeps log records."""
    printed = printed_by_hash_seed(_TRACES)
    assert len(printed) == 1
    assert printed.pop().splitlines()[-1] == "[]"


def test_the_seeds_draw_every_cluster_size_and_mixed_replication_factors() -> None:
    drawn = [options.of_seed(seed) for seed in range(200)]
    assert {each.nodes for each in drawn} == set(range(1, 8))
    assert {each.replication_factor for each in drawn if each.other_replicas} >= {1, 2, 3, 4}


def test_a_record_may_be_missing_in_a_recreated_topic_only_if_the_deleted_one_took_it() -> None:
    old, new = uuid.UUID(int=1), uuid.UUID(int=2)
    recreated.judge({}, {7: recreated.Acked(20, old)}, 10, new)
    for topic_id in (new, None):
        with pytest.raises(ViolationError, match=r"A: \[7\] were acknowledged"):
            recreated.judge({}, {7: recreated.Acked(20, topic_id)}, 10, new)


@pytest.mark.parametrize(
    "seed",
    [5665, 8706, 16221],
    ids=["a deleted topic takes records", "a compacted replica leaves", "rot in unread metadata"],
)
@pytest.mark.usefixtures("pure_python")
def test_what_the_checks_once_took_for_a_fault_is_none(seed: int) -> None:
    assert WHOLE.run(seed, None).error == ""
