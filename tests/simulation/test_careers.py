"""Topics move between Kafka and two clusters many times, by the product's own advice."""

import pytest

from quorate_testkit.broker.simulation.batch import run_twice
from quorate_testkit.broker.simulation.careers import mutations
from quorate_testkit.broker.simulation.careers.run import CareerSimulation, Options
from quorate_testkit.broker.simulation.layers import CAREERS
from quorate_testkit.scenarios import SEED, catches, play

MANY = 300


def run_script(script: str, **prescribed: object) -> None:
    """Runs a career with these steps. A script that begins with a move begins on Kafka.

    A script with a team before a colon also has schemas.
    """
    team, _, script = script.rpartition(": ")
    steps = tuple(script.split())
    options = Options(
        "move" in steps[0], script=steps, has_schemas=bool(team), team=team, prescribed=prescribed
    )
    play(CareerSimulation(SEED, None, options))


def test_a_career_holds_and_replays_exactly() -> None:
    assert run_twice(CAREERS, 0).error == ""


@pytest.mark.parametrize(
    "script",
    [
        "move delete_moved_topic go_back force_move",
        "beside: call_off_move move add_standby swap fail_over go_back",
        "trim new_topic drill rebuild",
    ],
)
def test_these_careers_hold(script: str) -> None:
    run_script(script)


@pytest.mark.full
@pytest.mark.timeout(3_600)
def test_many_careers_hold() -> None:
    CAREERS.check(range(MANY))


MISSED_TOMBSTONES = {"writes_tombstone": False, "days_pass": True, "deletes_all_keys": True}
"""The absent cluster has a key that is deleted, and whose tombstone is then removed."""
PLAIN_FAILOVER = dict.fromkeys(
    (
        "standby_lags",
        "days_pass",
        "deletes_topic",
        "revokes_access",
        "trims_former_primary",
        "swaps_back",
    ),
    False,
)


def fail_over(**prescribed: object) -> None:
    """Nothing but the prescribed events happens while the former primary is away."""
    run_script("fail_over", **PLAIN_FAILOVER | prescribed)


@pytest.mark.full
@catches({mutations.tombstones_are_not_missed: "has deleted keys"})
def test_a_former_primary_keeps_no_key_whose_tombstone_it_has_missed() -> None:
    fail_over(**MISSED_TOMBSTONES)


@pytest.mark.full
@catches({mutations.former_primary_keeps_deleted_topics: "the deleted invoices"})
def test_a_topic_that_was_deleted_in_a_failover_stays_deleted() -> None:
    fail_over(deletes_topic=True, recreates_topic=False)


@pytest.mark.full
@catches({mutations.former_primary_ignores_its_trims: "lacks the acknowledged offsets"})
def test_a_trimmed_former_primary_gets_its_records_again() -> None:
    fail_over(trims_former_primary=True)


@pytest.mark.full
@catches(
    {
        mutations.former_primary_keeps_acls: "has a revoked ACL",
        mutations.deleted_groups_return: "a group at None",
    }
)
def test_revoked_acls_and_deleted_groups_do_not_return_with_a_former_primary() -> None:
    fail_over(
        revokes_access=True,
        swaps_back=True,
        commits_offset=False,
        deletes_group=False,
        changes_acl=False,
    )


@pytest.mark.full
@catches({mutations.promotion_undoes_trims: "trimmed records again"})
def test_trimmed_records_stay_deleted_after_a_swap() -> None:
    run_script("swap trim swap", waits_after_trim=0, follows_before_swap=False)


@pytest.mark.full
@catches({mutations.way_back_trusts_markers: "lacks the acknowledged values"})
def test_the_way_back_keeps_the_records_of_a_late_writer() -> None:
    run_script("move late_writer", writes_rare_key=True, days_pass=False)


@pytest.mark.full
@catches({mutations.raises_are_not_counted: "has deleted keys"})
def test_a_standby_misses_no_tombstone_although_their_retention_has_changed() -> None:
    run_script("absence", lowers_retention=True, **MISSED_TOMBSTONES)


@pytest.mark.full
@catches({mutations.demoted_topics_are_not_copied: "no advice makes"})
def test_a_forced_swap_ends_with_a_complete_copy() -> None:
    run_script("force_swap", copies_again=True, **MISSED_TOMBSTONES)


@pytest.mark.full
@catches({mutations.plans_act_at_once: "was refused, but has changed"})
def test_a_refused_command_changes_nothing() -> None:
    run_script("drill", days_pass=False)


@pytest.mark.full
@catches({mutations.plans_omit_a_topic: "without a plan"})
def test_a_plan_names_every_topic_that_changes() -> None:
    run_script("move")


@pytest.mark.full
@catches({mutations.mirrors_take_all_topics: "outside its selection"})
def test_a_mirror_leaves_the_topics_of_another_team_alone() -> None:
    run_script(
        "beside: move go_back",
        team_moves_first=False,
        names_topics=False,
        follows_before_move=True,
        days_pass=False,
    )
