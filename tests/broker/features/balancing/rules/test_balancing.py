"""The balancer's decisions, on the real metadata and with invented measurements."""

import dataclasses
import random
from collections import Counter

import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.records import Member
from quorate_broker.features.balancing.rules.absences import Absences
from quorate_broker.features.balancing.rules.plan import Plan
from quorate_broker.features.balancing.rules.planner import Planner
from quorate_broker.features.balancing.rules.reports import BrokerReport
from quorate_broker.features.balancing.rules.status import Goal
from quorate_broker.shared import config
from quorate_broker.shared.config.definitions import defaults
from quorate_testkit.broker.harnesses.planner_world import HOUR_MS, MIB, World

WINDOW_ROUNDS = 30


def test_an_upgraded_cluster_only_advises():
    row = config.SETTINGS["balancer.mode"]
    assert (defaults.default(row, 3), defaults.default(row)) == ("advise", "on")
    world = World(4, [(1, 2, 3)], balancer_mode="advise")
    world.absent = {3: HOUR_MS}
    status = world.run()
    assert (status.status, status.moves[0].state, world.moves) == ("stalled", "advised", [])


def test_healing_needs_no_reports_and_waits_only_for_maintenance():
    world = World(5, [(1, 2, 3)] * 20)
    world.absent, world.silent, world.uptime_ms = {1: HOUR_MS}, {3, 4, 5}, 0
    world.leader.do(commands.MaintainBroker(2, True))
    assert (world.run().paused, world.moves) == ("Broker 2 is in maintenance mode.", [])
    world.leader.do(commands.MaintainBroker(2, False))
    world.run(3, finishes=False)
    assert len(world.moves) == 8
    world.run(4)
    held = Counter(i for one in world.partitions for i in one.replicas)
    assert held == {2: 20, 3: 20, 4: 10, 5: 10}


@pytest.mark.parametrize(
    ("brokers", "row", "pinned", "cause"),
    [
        (3, (1, 2, 3), False, "No other broker"),
        (4, (1, 2, 3), True, "pinned"),
        (4, (1, 3), False, "no majority"),
        (4, (3,), False, "no majority"),
    ],
)
def test_a_replica_that_cannot_be_replaced_stalls_with_the_cause(brokers, row, pinned, cause):
    world = World(brokers, [row] * 2, pinned=pinned)
    world.absent = {3: HOUR_MS}
    status = world.run()
    (problem,) = status.problems
    assert cause in problem.message
    assert (status.status, problem.topics, problem.partitions) == ("stalled", ("t",), 2)
    assert status.partitions_pending_force_recovery_count == 2 * (cause == "no majority")
    assert not world.moves


def cause_of_stall(world):
    status = world.run(finishes=False)
    assert status.status == "stalled"
    (problem,) = status.problems
    return problem.message


def test_a_broker_that_dies_in_maintenance_mode_is_reported():
    world = World(4, [(1, 2, 3)])
    world.leader.do(commands.MaintainBroker(3, True))
    world.absent = {3: HOUR_MS}
    assert "broker 3 is in maintenance mode" in cause_of_stall(world)


def test_a_move_whose_only_source_dies_is_reported():
    world = World(3, [(1,)])
    world.size, world.foreign[1] = (lambda index: 20), 65
    assert world.run(finishes=False).status == "in_progress"
    world.absent = {1: HOUR_MS}
    assert "no majority" in cause_of_stall(world)
    assert len(world.moves) == 1


@pytest.mark.parametrize(
    ("command", "cause"),
    [
        (commands.RetireLostDisks((Member(3, "d3"),)), "declared lost"),
        (commands.DrainBroker(3, True), "No other broker"),
    ],
)
def test_an_absent_broker_that_takes_no_more_replicas_is_still_reported(command, cause):
    world = World(3, [(1, 2, 3)])
    world.leader.do(command)
    world.absent = {3: HOUR_MS}
    assert cause in cause_of_stall(world)


def test_a_copy_is_reported_for_as_long_as_it_falls_behind():
    world = World(4, [(1, 2, 3)])
    world.absent, world.size = {3: HOUR_MS}, lambda index: world.now_ms / HOUR_MS
    assert world.run(31, finishes=False).status == "in_progress"
    for _ in range(2):
        assert "leader.replication.throttled.rate" in cause_of_stall(world)
    world.size = lambda index: 0.05 - world.now_ms / HOUR_MS / 10
    for rounds in (1, 40):
        assert not world.run(rounds, finishes=False).problems


def test_a_decommission_that_leaves_too_few_brokers_is_reported():
    world = World(3, [(1, 2, 3)])
    world.leader.do(commands.DrainBroker(3, True))
    assert "more replicas than the 2 brokers that would remain" in cause_of_stall(world)
    world.leader.do(commands.DrainBroker(3, False))
    assert world.run().status == "ready"


@pytest.mark.parametrize(("row", "cause"), [((2, 3), "most of its"), ((1, 2, 3), "all replicas")])
def test_a_decommission_that_waits_for_another_broker_is_reported(row, cause):
    world = World(3, [(1,)])
    world.leader.do(commands.CreateTopics((commands.NewTopic("_schemas", assignments={0: row}),)))
    world.leader.do(commands.DrainBroker(3, True))
    world.absent = {2: 1_000}
    problem = world.run().problems[-1]
    assert (problem.goal, problem.brokers) == (Goal.REASSIGNMENT, (3,))
    assert cause in problem.message


@pytest.mark.parametrize(
    ("absent", "cause"),
    [(3, "throttled.rate"), (2, "broker 2, which is absent"), (1, "most of its replicas")],
)
def test_a_manual_move_without_progress_is_reported(absent, cause):
    world = World(3, [(1,)])
    world.leader.do(commands.ReassignPartitions((commands.Reassignment("t", 0, (2,)),)))
    world.absent, world.size = {absent: 1_000}, lambda index: 1
    assert all(one.waiting for one in world.run(30, finishes=False).problems)
    status = world.run(finishes=False)
    (problem,) = (one for one in status.problems if not one.waiting)
    assert (status.status, problem.goal, problem.topics) == ("stalled", Goal.REASSIGNMENT, ("t",))
    assert cause in problem.message
    world.absent = {}
    assert world.run(2).status == "ready"


def test_the_outage_of_half_of_the_brokers_is_reported():
    world = World(10, [(1, 2, 10)])
    plan = Plan(dataclasses.replace(world.observe(), alive=range(1, 6)))
    list(world.planner.fill(plan))
    status = world.planner.describe(plan)
    assert (status.status, status.moves) == ("stalled", ())
    assert status.problems[0].brokers == (6, 7, 8, 9, 10)


def test_a_broker_without_a_rack_is_reported():
    assert "Broker 5 has no rack" in cause_of_stall(World(5, [(1, 2, 3)], racks="aabc"))


def test_manual_moves_do_not_delay_healing():
    world = World(5, [(2, 3, 4)] * 9 + [(1, 2, 3)])
    manual = tuple(commands.Reassignment("t", index, (2, 3, 5)) for index in range(9))
    world.leader.do(commands.ReassignPartitions(manual))
    world.absent = {1: HOUR_MS}
    assert [(one.partition, one.state) for one in world.run().moves] == [(9, "running")]


def test_a_new_broker_gets_no_replica_of_a_pinned_topic():
    world = World(4, [(1, 2, 3)] * 8, pinned=True)
    world.leader.do(commands.Rebalance())
    assert (world.run().moves, world.leader.image.filling) == ((), set())


def test_a_restart_pauses_the_repair_of_racks():
    world = World(4, [(1, 2, 3)], racks="aabc")
    world.uptime_ms = 29_000
    assert "started less than 30 seconds ago" in world.run().paused
    assert not world.moves
    world.uptime_ms = HOUR_MS
    assert (world.run(2).status, world.partitions[0].replicas) == ("ready", (1, 4, 3))


@pytest.mark.parametrize("fault", ["absent", "filling up"])
def test_a_new_cluster_leader_cancels_a_move_whose_target_is(fault):
    world = World(4, [(1, 2, 3)], racks="aabc")
    world.run(finishes=False)
    world.planner = Planner(world.planner.history)
    world.absent, world.foreign[4] = ({4: 180_000}, 0) if fault == "absent" else ({}, 90)
    (move,) = world.run(3).moves
    assert (move.state, world.partitions[0].replicas) == ("cancelled", (1, 2, 3))
    assert move.reason.endswith(f"is {fault}.")


def test_a_manual_reassignment_wins_a_race_with_the_balancer():
    world = World(4, [(1, 2, 3)], racks="aabc")
    late = tuple(world.planner.choose(world.plan()).values())
    world.leader.do(commands.ReassignPartitions((commands.Reassignment("t", 0, (4, 3, 2)),)))
    assert world.leader.do(commands.ReassignPartitions(late)).results[0].code


def test_running_moves_count_against_the_disk_of_their_target():
    world = World(4, [(1, 2, 3)] * 10)
    world.size, world.foreign = (lambda index: 4), Counter({1: 55, 4: 65})
    world.run(5, finishes=False)
    assert len(world.moves) == 2
    assert (world.run(5).status, len(world.moves)) == ("stalled", 2)


@pytest.mark.parametrize("percent", [85, 96])
@pytest.mark.parametrize("goal", [Goal.ABSENT_BROKER, Goal.INTERNAL_TOPIC, Goal.RACKS])
def test_other_files_on_a_disk_with_ample_space_prevent_no_repair(goal, percent):
    world = World(4, [(1, 2, 3)], racks="aabc" * (goal is Goal.RACKS))
    world.unit_bytes, world.size = 5 << 30, lambda index: 0.1
    world.foreign = Counter(dict.fromkeys(world.ids, percent))
    world.absent = {3: HOUR_MS} if goal is Goal.ABSENT_BROKER else {}
    if goal is Goal.INTERNAL_TOPIC:
        world.leader.do(commands.CreateTopics((commands.NewTopic("_schemas", 1, 1),)))
    status = world.run(3, finishes=False)
    assert [(one.goal, one.state) for one in status.moves] == [(goal, "running")]
    assert not status.problems
    assert "over_disk_limit_nodes" not in status.violations


def test_a_large_disk_that_replicas_fill_is_relieved_but_not_onto_a_full_one():
    world = World(2, [(1,)] * 19)
    world.unit_bytes, world.size, world.foreign[2] = 100 << 30, (lambda index: 5), 80
    assert "lacks the space" in cause_of_stall(world)
    world.foreign[2] = 0
    assert (world.run(5).status, len(world.moves)) == ("ready", 5)


def test_brokers_on_one_file_system_exchange_nothing():
    world = World(2, [(1,), (2,)] * 5)
    world.size = lambda index: 2
    for percent, status in ((85, "stalled"), (72, "ready")):
        world.foreign = Counter({1: percent - 10, 2: percent - 10})
        assert (world.run(3).status, world.moves) == (status, [])


@pytest.mark.parametrize(
    ("weights", "moves"),
    [([1] * 12, 8), ([1] * 4, 2), ([0] * 12, 0), ([0.01] * 12, 0), ([100] + [0.1] * 11, 0)],
    ids=["equal", "indivisible", "idle", "quiet", "dominant"],
)
def test_load_with_noise_is_levelled_once(weights, moves):
    world, dice = World(3, [(1, 2, 3)] * len(weights)), random.Random(1)
    world.load = lambda index: weights[index] * dice.uniform(0.8, 1.2)
    world.run(WINDOW_ROUNDS)
    assert not world.moves
    world.run(3)
    assert [one.goal for one in world.moves] == [Goal.LEADER_LOAD] * moves
    assert (world.run(300).status, len(world.moves)) == ("ready", moves)


def test_replicas_move_for_load_only_when_no_leader_can():
    world = World(6, [(1, 2, 3)] * 24)
    world.load = lambda index: 1
    world.run(WINDOW_ROUNDS + 1)
    assert {one.goal for one in world.moves} == {Goal.LEADER_LOAD}
    status = world.run(300)
    assert max(one.load for one in status.brokers) <= 1.2 * 4 * MIB


@pytest.mark.parametrize("seed", range(12))
def test_the_goals_never_undo_each_other(seed):
    dice = random.Random(seed)
    brokers = dice.randint(4, 7)
    rows = [tuple(dice.sample(range(1, brokers + 1), dice.choice((1, 3, 3, 4)))) for _ in range(20)]
    racks = dice.choice(("", "abcabca", "aaabbbc"))[:brokers]
    world = World(brokers, rows, racks, balancer_load_window_ms=10_000)
    world.size = [dice.uniform(0, 5) for _ in rows].__getitem__
    world.load = [dice.expovariate(0.2) for _ in rows].__getitem__
    world.foreign = Counter({i: dice.randint(0, 60) for i in world.ids})
    world.absent = dice.choice(({}, {1: HOUR_MS}))
    world.run(50)
    count = len(world.moves)
    world.run(20)
    assert len(world.moves) == count
    assert [len(one.replicas) for one in world.partitions] == list(map(len, rows))


def test_a_broker_is_absent_only_if_no_broker_reaches_it():
    absences = Absences()
    absences.observe({1: True, 2: True, 3: False}, 0, HOUR_MS)
    own, older = (BrokerReport(0, 0, 0, absent_ms={3: ms}) for ms in (5, 900))
    assert absences.agree([own, BrokerReport(0, 0, 0)], 5) == {}
    assert absences.agree([own, older], 5) == {3: 900}
    absences.observe({1: True, 2: False, 3: False}, 10, HOUR_MS)  # broker 1 is isolated
    assert absences.durations(10) == {3: 905}
