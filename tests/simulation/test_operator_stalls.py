"""The law of the condition Stalled holds, and notices each rule that is taken away."""

import pytest

from quorate_testkit.operator.simulation import pools, stalls
from quorate_testkit.operator.simulation import stall_mutations as mutations
from quorate_testkit.operator.simulation.options import Options
from quorate_testkit.operator.simulation.user_actions import Deed, UserActions
from quorate_testkit.operator.simulation.world import World, play
from quorate_testkit.scenarios import SEED, catches

SHORT, MANY = 3, 40


@pytest.mark.parametrize(
    "seed",
    [*range(SHORT), *(pytest.param(one, marks=pytest.mark.full) for one in range(SHORT, MANY))],
)
def test_a_cluster_is_stalled_exactly_while_it_needs_a_person(seed):
    report = stalls.run(seed)
    assert not report.breach, "\n".join(report.lately)


def follow(*deeds: Deed) -> None:
    world = World(SEED, Options(partitions=3, copies=(3,), nodes=6))
    breach = play(world, stalls.Person(world).attend(deeds)).breach
    assert not breach, breach


@catches({mutations.replaced_pods_count_as_stalled: "converged by itself"})
def test_a_corrected_quota_ends_the_stall():
    follow(stalls.exceeds_the_quota)


@catches({mutations.replaced_pods_count_as_stalled: "converged by itself"})
def test_a_corrected_request_for_memory_ends_the_stall():
    follow(UserActions.asks_for_too_much_memory)


@catches({mutations.a_change_of_factors_gets_no_time: "converged by itself"})
def test_a_cluster_that_shrinks_with_its_topics_is_not_stalled():
    follow(stalls.shrinks_with_its_topics)


@catches({mutations.waiting_moves_block_restarts: "does not say what to do"})
def test_a_move_that_waits_for_a_stranded_broker_has_advice():
    follow(stalls.creates_an_unreplicated_topic, stalls.strands_a_broker, stalls.raises_the_factors)


@catches({mutations.a_refused_setting_gets_no_advice: "does not say"})
def test_a_misspelled_setting_has_advice():
    follow(stalls.misspells_a_setting)


@catches({mutations.a_refused_expansion_gets_no_advice: "does not say"})
def test_a_volume_that_cannot_grow_has_advice():
    follow(stalls.grows_fixed_volumes)


@catches({mutations.grown_volumes_are_overlooked: "converged by itself"})
def test_a_full_disk_that_grows_is_not_stalled():
    follow(stalls.fills_growing_disks)


@catches({mutations.running_pods_get_the_new_file: "CrashLoopBackOff"})
def test_a_restarted_container_does_not_get_a_fatal_setting():
    follow(stalls.sets_a_fatal_setting, stalls.restarts_a_container)


@catches({mutations.unbound_claims_are_overlooked: "does not say"})
def test_a_misspelled_class_of_a_pool_has_advice():
    follow(stalls.misspells_the_class_of_a_pool)


@catches({mutations.advice_names_no_pool: "does not say"})
def test_the_advice_for_a_small_pool_names_its_field():
    follow(stalls.moves_to_a_small_pool)


@catches({mutations.drained_claims_block_nothing: "does not say"})
def test_a_pool_that_returns_with_another_class_has_advice():
    follow(stalls.brings_a_pool_back_with_another_class)


@catches({mutations.joining_brokers_are_overlooked: "converged by itself"})
def test_a_move_to_a_pool_that_starts_slowly_is_not_stalled():
    follow(stalls.delays_new_pods, pools.moves_to_a_new_pool)


@catches({mutations.unmet_conditions_do_not_stall: "is not Stalled"})
def test_unknown_racks_stall_the_cluster():
    follow(stalls.asks_for_unknown_racks)
