"""A lasting failure of links keeps no revoked right alive, and hides no working leader."""

from collections.abc import Callable

import pytest

from quorate_testkit.broker.simulation.batch import Batch, run_twice
from quorate_testkit.broker.simulation.layers import LINKS
from quorate_testkit.broker.simulation.links import failures, mutations

SEEDS = 48
MUTATIONS = {
    mutations.a_broker_knows_only_its_own_links: (failures.FROM_LEADER, "right was revoked"),
    mutations.nothing_is_relayed: (failures.BETWEEN_FOLLOWERS, "M: "),
    mutations.no_broker_is_fenced: (failures.CHAIN, "right was revoked"),
    mutations.heartbeats_prove_that_records_arrive: (failures.LARGE_PACKETS, "L: a partition"),
    mutations.a_handshake_fits_a_small_packet: (failures.LARGE_PACKETS, "L: a partition"),
}
"""For each mutation, the failure that exposes it, and words from the error."""


@pytest.mark.parametrize("seed", range(4), ids=lambda at: failures.ALL[at].name)
def test_brokers_keep_the_laws_while_links_are_broken(seed: int) -> None:
    assert LINKS.run(seed, None).error == ""


@pytest.mark.full
def test_a_seed_replays_exactly() -> None:
    assert run_twice(LINKS, 8).error == ""


@pytest.mark.full
@pytest.mark.timeout(1_800)
def test_many_seeds_keep_the_laws() -> None:
    batch = Batch()
    for seed in range(SEEDS):
        batch.add(LINKS.run(seed, None))
    found = [f"seed {each.seed}: {each.error}\n{each.options}" for each in batch.failures]
    assert not found, "\n".join(found)
    assert batch.unseen(LINKS) == []


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "mutate",
    [pytest.param(one, marks=[pytest.mark.full] * bool(at)) for at, one in enumerate(MUTATIONS)],
    ids=lambda one: one.__name__,
)
def test_a_missing_rule_is_caught(
    mutate: Callable[[pytest.MonkeyPatch], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    failure, words = MUTATIONS[mutate]
    mutate(monkeypatch)
    seeds = range(failures.ALL.index(failure), SEEDS, len(failures.ALL))
    errors = (LINKS.run(seed, None).error.strip().rpartition("\n")[2] for seed in seeds)
    assert any(words in error for error in errors)
