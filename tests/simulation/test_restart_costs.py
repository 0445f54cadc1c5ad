"""What a restart or a pause costs each partition, counted on whole brokers in virtual time.

The counts cover all three brokers. A cost that grows with the number of partitions, or with the
duration of an outage, exceeds these limits.
"""

import asyncio
import collections
import contextlib
import dataclasses

import pytest

from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.raft import election
from quorate_broker.core.raft.lending import RaftLoan
from quorate_broker.core.raft.state import Role
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.messages import fetch
from quorate_broker.interfaces.net.clients.server import Server
from quorate_broker.interfaces.net.peers.mesh import Mesh
from quorate_broker.node.listeners import Listeners
from quorate_broker.runtime.data_path import client_lending
from quorate_broker.runtime.data_path.data_path import DataPath
from quorate_broker.runtime.maintenance.replica_reconciler import ReplicaReconciler
from quorate_broker.runtime.replicas import election_gate
from quorate_broker.runtime.replicas.partition_health import HealthScan
from quorate_broker.shared.restart_limits import RESTARTS
from quorate_testkit.broker.simulation.whole import options
from quorate_testkit.broker.simulation.whole.clients import TOPIC, Client
from quorate_testkit.broker.simulation.whole.machine import Machine
from quorate_testkit.broker.simulation.whole.run import WholeSimulation

SECOND = 1_000_000
COUNTED = {
    "messages": (Mesh, "send"),
    "passes": (Partition, "_drive"),
    "recalls": (RaftLoan, "end"),
    "offers": (DataPath, "lend"),
    "pre-votes": (election, "start_pre_vote"),
    "pre-vote replies": (election, "_answer_pre_vote"),
    "sources": (client_lending, "_make_source"),
}


class Brokers(WholeSimulation):
    """Brokers without faults. `story` replaces the run of the seed."""

    def __init__(self, partitions, native, story, size=3):
        self.count, self.native, self.story, self.size = partitions, native, story, size
        super().__init__(0)

    def _adapt(self, drawn):
        fields = dataclasses.fields(drawn)
        calm = options.Options(
            **{one.name: 0 for one in fields if one.default is dataclasses.MISSING}
        )
        times = {
            "delay_low_us": 200,
            "delay_high_us": 400,
            "work_low_us": 1_000,
            "work_high_us": 3_000,
        }
        sizes = {"segment_bytes": 1 << 20, "journal_bytes": 1 << 20, "scrub_ms": 86_400_000}
        return dataclasses.replace(calm, nodes=self.size, native=self.native, **times, **sizes)

    def _run(self):
        self.start(*self.machines)
        made = self._client(self._admin.make(TOPIC, self.count, self.size))
        self._until(made.done, 30 * SECOND, "no topic")
        self.wait(15)
        self.write()
        self.story(self)
        return 0

    def start(self, *machines):
        for machine in machines:
            machine.has_faults = False
            machine.start()

    def wait(self, seconds):
        self._pass(seconds * SECOND)

    def replicas(self, *machines):
        managers = [one.parts.replica_manager for one in machines or self.machines if one.parts]
        return [one for manager in managers for one in manager if not manager.is_internal(one)]

    def leaders(self, *machines):
        return [one for one in self.replicas(*machines) if one.is_leader]

    def write(self):
        written = []
        for machine in filter(lambda one: one.is_up, self.machines):
            data = batch.build([batch.Record(None, b"v")], timestamp_ms=machine.clock.wall_ms())
            with machine.loop.entered():
                for one in self.leaders(machine):
                    own = memoryview(bytearray(data))
                    written.append(one.append(own, batch.parse_header(own), -1, 5_000))
        self.wait(1)
        assert len([one.result() for one in written]) == self.count

    def check_normal(self):
        assert [len(self.leaders(one)) for one in self.machines] == [self.count // 3] * 3
        assert {one.state.in_sync for one in self.leaders()} == {frozenset({1, 2, 3})}
        if self.native:
            assert {len(one.state.loan.links) for one in self.leaders()} == {2}


@pytest.fixture
def counts(monkeypatch):
    found = collections.Counter()

    def count(name, method):
        def counted(*arguments):
            found[name] += 1
            return method(*arguments)

        return counted

    for name, (owner, method) in COUNTED.items():
        monkeypatch.setattr(owner, method, count(name, getattr(owner, method)))
    monkeypatch.setattr(Machine, "_look", lambda _: None)  # it scans all replicas in each iteration
    return found


@pytest.mark.needs("extension")
@pytest.mark.parametrize(
    ("partitions", "native"),
    [
        pytest.param(150, 1, marks=pytest.mark.quick),
        (150, 0),
        pytest.param(3_000, 1, marks=pytest.mark.full),
    ],
)
def test_each_event_costs_a_partition_only_a_few_messages_passes_and_recalls(
    partitions, native, counts
):
    def check(event, **limits):
        found = {name: round(counts[name] / partitions, 1) for name in limits}
        assert all(found[name] <= limit for name, limit in limits.items()), (event, found)
        counts.clear()

    def story(brokers):
        first = brokers.machines[0]
        for end in (first.stop, first.kill):
            loans = {one: one.state.loan for one in brokers.leaders(*brokers.machines[1:])}
            counts.clear()
            end()
            brokers.wait(15)
            check("departure", messages=9, passes=17, recalls=2.5)
            brokers.write()
            counts.clear()
            brokers.start(first)
            brokers.wait(15)
            check("return", messages=20, passes=32, recalls=1.5)
            brokers.check_normal()
            assert all(one.state.loan is loan for one, loan in loans.items())

        terms = [one.state.term for one in brokers.replicas()]
        for machine in brokers.machines:
            machine.paused_until_us = brokers.scheduler.now_us + (
                30 * SECOND + machine.node_id * 99_000
            )
        brokers.wait(35)
        check("pause", messages=1.5, passes=5, recalls=0.1)
        assert [one.state.term for one in brokers.replicas()] == terms

        for machine in brokers.machines:
            machine.kill()
        counts.clear()
        brokers.start(*brokers.machines)
        brokers.wait(15)
        check("restart of all", messages=27, passes=42, recalls=1)
        brokers.check_normal()
        if native:
            assert 0 < brokers.seen["small writes together"] < partitions * 3

    Brokers(partitions, native, story).run()


def test_one_follower_replaces_a_killed_leader_without_waiting_for_a_timer(counts, monkeypatch):
    monkeypatch.setitem(vars(RESTARTS), "many_elections", 4)
    monkeypatch.setattr(election_gate.ElectionGate, "review", lambda *_: None)

    def story(brokers):
        brokers.wait(4)
        first, *others = brokers.machines
        lost = sum(one.is_leader for one in first.parts.replica_manager)
        counts.clear()
        first.kill()
        brokers._pass(30_000)
        assert len(brokers.leaders()) == brokers.count
        assert counts["pre-votes"] <= lost + 1  # both followers of the metadata group may ask
        assert counts["offers"] <= 2 * lost
        for machine in others:
            assert len(brokers.leaders(machine)) > brokers.count // 3
            assert not machine.parts.replica_manager.scheduler.election_gate.is_closed

    Brokers(45, 1, story).run()


@pytest.mark.usefixtures("counts")
@pytest.mark.parametrize("native", [0, 1])
def test_a_follower_that_notices_a_crash_late_answers_the_pre_vote_again(native, monkeypatch):
    def story(brokers):
        first, second, third = brokers.machines
        late = second.parts.replica_manager.scheduler
        notice = late.peer_lost
        monkeypatch.setattr(
            late, "peer_lost", lambda one: second.loop.call_later(0.02, notice, one)
        )
        first.kill()
        brokers._pass(60_000)
        assert len(brokers.leaders()) == brokers.count
        assert len(brokers.leaders(third)) > brokers.count // 3

    Brokers(45, native, story).run()


@pytest.mark.usefixtures("counts")
def test_the_follower_with_the_longer_log_does_not_wait_for_the_other(monkeypatch):
    def story(brokers):
        first, second, third = brokers.machines
        manager = third.parts.replica_manager
        receive = manager.receive
        monkeypatch.setattr(
            manager, "receive", lambda peer, *rest: peer.node_id == 1 or receive(peer, *rest)
        )
        brokers.write()
        first.kill()
        brokers._pass(60_000)
        assert len(brokers.leaders(second)) == 2 * brokers.count // 3

    Brokers(45, 0, story).run()


@pytest.mark.usefixtures("counts")
@pytest.mark.parametrize("gap_us", [900, 3_000])
def test_five_replicas_replace_a_crashed_candidate_before_the_election_timeout(gap_us):
    def story(brokers):
        for machine in brokers.machines[:2]:
            machine.kill()
            brokers._pass(gap_us)
        brokers._pass(500_000)
        assert len(brokers.leaders()) == brokers.count

    Brokers(60, 0, story, size=5).run()


@pytest.mark.usefixtures("counts")
def test_elections_and_transfers_wait_for_their_turn(monkeypatch):
    monkeypatch.setitem(vars(RESTARTS), "max_elections", 2)
    monkeypatch.setitem(vars(RESTARTS), "min_wave", 2)

    def find_most(brokers, count):
        return max(brokers._pass(2_000) or count() for _ in range(500))

    def story(brokers):
        def count_candidates(machine):
            return sum(one.state.role is Role.CANDIDATE for one in brokers.replicas(machine))

        first, *others = brokers.machines
        first.stop()
        assert (
            find_most(
                brokers, lambda: sum(one.state.is_transferring for one in brokers.replicas(first))
            )
            == 2
        )
        brokers.wait(5)
        brokers.start(first)
        brokers.wait(15)
        first.kill()
        assert 0 < find_most(brokers, lambda: max(map(count_candidates, others))) <= 2
        assert len(brokers.leaders()) == brokers.count

    Brokers(45, 0, story).run()


@pytest.mark.usefixtures("counts")
@pytest.mark.parametrize("sync_s", [0.8, 3])
def test_slow_disks_elect_a_leader_in_one_term(sync_s):
    def story(brokers):
        first, *others = brokers.machines
        for machine in others:
            machine.draw_work_us = lambda: int(sync_s * SECOND)
        first.kill()
        brokers._pass(int(8 * sync_s * SECOND))
        assert sorted(one.state.term for one in brokers.leaders()) == [1] * 8 + [2] * 4

    Brokers(12, 0, story).run()


@pytest.mark.usefixtures("counts")
def test_an_overload_does_not_delay_the_first_elections_after_a_restart():
    def story(brokers):
        for machine in brokers.machines:
            machine.kill()
        brokers.start(*brokers.machines[1:])
        for _ in range(400):
            for machine in filter(lambda one: one.parts, brokers.machines):
                machine.parts.replica_manager.health.require_factor(8, machine.clock.monotonic_ms())
            brokers._pass(10_000)
        assert len(brokers.leaders()) == brokers.count

    Brokers(12, 0, story).run()


@pytest.mark.usefixtures("counts")
def test_no_turn_is_wasted_on_a_follower_and_new_leaders_are_lent_at_once(monkeypatch):
    monkeypatch.setitem(vars(RESTARTS), "max_elections", 2)

    def story(brokers):
        brokers.wait(4)
        brokers.machines[0].kill()
        gate = brokers.machines[1].parts.replica_manager.scheduler.election_gate
        closed = [brokers._pass(10_000) or gate.is_closed for _ in range(90)]
        assert len(brokers.leaders()) == brokers.count
        assert all(one.state.loan for one in brokers.leaders())
        assert (any(closed), closed[-1]) == (True, False)

    monkeypatch.setitem(vars(RESTARTS), "many_elections", 4)
    Brokers(150, 1, story).run()


@pytest.mark.usefixtures("counts")
@pytest.mark.parametrize("killed", [1, 2])
def test_the_gate_closes_before_the_first_election_and_opens_even_without_a_majority(
    killed, monkeypatch
):
    monkeypatch.setitem(vars(RESTARTS), "many_elections", 4)

    def story(brokers):
        survivor = brokers.machines[-1].parts.replica_manager.scheduler
        for machine in brokers.machines[:killed]:
            machine.kill()
        brokers._pass(2_000)
        assert survivor.election_gate.is_closed
        assert len(survivor.elections) < 4
        brokers._pass(700_000)
        assert not survivor.election_gate.is_closed

    Brokers(12, 0, story).run()


@pytest.mark.usefixtures("counts")
def test_the_others_elect_leaders_while_a_stopping_broker_closes_its_logs(monkeypatch):
    monkeypatch.setitem(vars(RESTARTS), "max_hand_over_ms", 0)

    def story(brokers):
        first, *others = brokers.machines
        first.draw_work_us = lambda: 3 * SECOND
        first.stop()
        brokers._pass(SECOND // 2)
        assert first.is_up
        assert len(brokers.leaders(*others)) == brokers.count

    Brokers(12, 1, story).run()


def test_a_crash_does_not_answer_the_pre_votes_of_an_earlier_restart(counts):
    def story(brokers):
        first, second, third = brokers.machines
        with second.loop.entered():
            for one in brokers.replicas(second):
                one.campaign()  # as after its restart
        brokers.wait(5)
        counts.clear()
        first.kill()
        brokers._pass(60_000)
        assert len(brokers.leaders(second, third)) == brokers.count
        assert counts["pre-vote replies"] <= counts["pre-votes"] + 1

    Brokers(45, 0, story).run()


@pytest.mark.usefixtures("counts")
def test_the_gate_opens_only_when_clients_can_find_every_new_leader(monkeypatch):
    monkeypatch.setitem(vars(RESTARTS), "many_elections", 1)

    def story(brokers):
        first, second, third = brokers.machines
        third.draw_work_us = lambda: 20_000
        first.kill()
        brokers._pass(2_000)
        gate = second.parts.replica_manager.scheduler.election_gate
        brokers._until(lambda: not gate.is_closed, SECOND, "the gate stays closed")
        found = {second.parts.leaders.get(one.group).leader_id for one in brokers.replicas(second)}
        assert found == {2, 3}

    Brokers(45, 0, story).run()


@pytest.mark.usefixtures("counts")
def test_after_a_restart_of_all_the_gate_also_waits_for_the_elections_of_others(monkeypatch):
    monkeypatch.setitem(vars(RESTARTS), "many_elections", 20)

    def story(brokers):
        for machine in brokers.machines:
            machine.kill()
        brokers._pass(10_000)
        monkeypatch.setattr(Partition, "take_turn", lambda *_: None)
        monkeypatch.setattr(election_gate.ElectionGate, "election_queued", lambda *_: None)
        brokers.start(*brokers.machines)
        first = brokers.machines[0]
        brokers._until(lambda: first.parts and first.node.serving, 5 * SECOND, "no start")
        gate = first.parts.replica_manager.scheduler.election_gate
        assert gate.is_closed
        brokers._until(lambda: not gate.is_closed, SECOND, "stalled elections keep it closed")

    Brokers(45, 0, story).run()


@pytest.mark.usefixtures("counts")
@pytest.mark.parametrize("gap_ms", [0, 30, 300])
def test_after_a_restart_of_all_the_metadata_needs_no_election_timeout(gap_ms):
    def story(brokers):
        first, second, _ = brokers.machines
        timeout_ms = first.parts.settings.raft_election_timeout_ms
        for machine in brokers.machines:
            machine.kill()
        brokers._pass(10_000)
        brokers.start(first)
        brokers._pass(gap_ms * 1_000)
        brokers.start(second)

        def is_led():
            return all(one.parts and one.parts.controller.caught_up for one in (first, second))

        brokers._until(is_led, timeout_ms * 1_000 // 2, "the brokers wait for a timeout")

    Brokers(3, 0, story).run()


@pytest.mark.usefixtures("counts")
def test_a_restarted_follower_of_the_metadata_leaves_its_leader_in_place():
    def story(brokers):
        groups = {one: one.parts.controller.partition for one in brokers.machines}
        leader = next(group for group in groups.values() if group.is_leader)
        term = leader.state.term
        for machine in [one for one in groups if groups[one] is not leader]:
            machine.kill()
            brokers._pass(10_000)
            brokers.start(machine)
            brokers.wait(3)
            assert (leader.is_leader, leader.state.term) == (True, term)

    Brokers(3, 0, story).run()


@pytest.mark.usefixtures("counts")
def test_only_a_broker_that_leads_lets_clients_connect_before_it_serves(monkeypatch):
    bound = set()

    async def record(server):
        bound.add(server.context.me)

    def restart(brokers, *machines):
        for machine in machines:
            machine.kill()
        brokers.wait(3)
        bound.clear()
        brokers.start(*machines)
        brokers.wait(2)
        for machine in machines:
            with machine.loop.entered():  # simulated nodes have no `Listeners` of their own
                Listeners(contextlib.AsyncExitStack(), machine.loop, machine.node.broker)
        brokers.wait(1)
        assert not any(one.node.serving for one in machines)

    def story(brokers):
        monkeypatch.setattr(Server, "bind", record)
        monkeypatch.setattr(ReplicaReconciler, "wait_until_open", lambda _: asyncio.Event().wait())
        restart(brokers, brokers.machines[0])
        assert not bound
        restart(brokers, *brokers.machines)
        assert bound == {1, 2, 3}

    Brokers(12, 0, story).run()


def measure_health(parts):
    image = parts.controller.image
    scan = HealthScan(image, parts.leaders, parts.peers, parts.clock, parts.dynamic_config)
    return scan.measure()


@pytest.mark.usefixtures("counts")
def test_a_hand_over_leaves_the_health_unchanged(monkeypatch):
    monkeypatch.setitem(vars(RESTARTS), "min_wave", 1)
    monkeypatch.setitem(vars(RESTARTS), "waves", 100)

    def story(brokers):
        first, second, _ = brokers.machines
        for machine in brokers.machines:
            machine.draw_work_us = lambda: 100_000
        first.stop()
        brokers._pass(300_000)
        for _ in range(104):
            brokers._pass(50_000)
            assert not measure_health(second.parts).leaderless
        assert 0 < len(brokers.leaders(first)) < brokers.count // 3
        brokers.wait(15)

    Brokers(60, 0, story).run()


@pytest.mark.usefixtures("counts")
def test_a_transfer_that_takes_long_counts_as_leaderless():
    def story(brokers):
        first, second, third = brokers.machines
        first.draw_work_us = third.draw_work_us = lambda: 3 * SECOND
        with first.loop.entered():
            brokers.leaders(first)[0].transfer_leadership(2)
        found = [brokers._pass(600_000) or measure_health(second.parts) for _ in range(2)]
        assert [(len(one.leaderless), one.has_transfers) for one in found] == [(0, 1), (1, 0)]

    Brokers(3, 0, story).run()


@pytest.mark.usefixtures("counts")
def test_a_stopping_broker_stays_connected_while_its_clients_move():
    def story(brokers):
        first, second, _ = brokers.machines
        first.stop()
        assert any(brokers._pass(5_000) or not brokers.leaders(first) for _ in range(1_000))
        contacts = second.parts.replica_manager.scheduler.contacts
        assert [brokers._pass(us) or 1 in contacts.reachable for us in (40_000, 90_000)] == [
            True,
            False,
        ]

    Brokers(150, 0, story).run()


def test_the_other_follower_waits_longer_on_a_broker_with_many_replicas(counts, monkeypatch):
    monkeypatch.setitem(vars(RESTARTS), "replicas_per_ms", 0.05)

    def story(brokers):
        first, second, third = brokers.machines
        second.paused_until_us = brokers.scheduler.now_us + SECOND
        first.kill()
        found = [brokers._pass(us) or counts.pop("pre-votes", 0) for us in (250_000, 220_000)]
        assert found[1] == 0
        assert any(one.state.role is Role.PRE_CANDIDATE for one in brokers.replicas(third))

    Brokers(45, 0, story).run()


@pytest.mark.usefixtures("counts")
def test_a_stopping_broker_follows_its_successors_on_the_native_path():
    def story(brokers):
        first = brokers.machines[0]
        led = brokers.leaders(first)
        first.stop()
        assert any(brokers._pass(5_000) or not brokers.leaders(first) for _ in range(1_000))
        brokers._pass(30_000)
        assert all(one.state.loan for one in led)
        brokers.wait(5)

    Brokers(150, 1, story).run()


@pytest.mark.usefixtures("counts")
def test_the_other_followers_replace_a_candidate_that_hangs():
    def story(brokers):
        first, second, *others = brokers.machines
        groups = {one.group for one in brokers.leaders(first)}
        second.paused_until_us = brokers.scheduler.now_us + 10 * SECOND
        first.kill()
        brokers._pass(600_000)
        assert groups <= {one.group for one in brokers.leaders(*others)}

    Brokers(60, 0, story, size=5).run()


class Consumer:
    """A consumer of all partitions that the first broker leads, without a fetch session."""

    def __init__(self, brokers):
        self.brokers, self.client = brokers, Client(brokers._admin.cluster, None, 3, "consumer")
        self.led = {
            int(one.group.rpartition("-")[2]): one for one in brokers.leaders(brokers.machines[0])
        }

    def fetch(self, wait_ms):
        """Returns the leader that the response names for each partition with an error."""
        wanted = [
            fetch.FetchPartition(partition=index, fetch_offset=1, partition_max_bytes=1_000)
            for index in self.led
        ]
        topic_id = self.brokers.machines[0].parts.controller.image.topics[TOPIC].id
        topics = [fetch.FetchTopic(topic_id=topic_id, partitions=wanted)]
        request = fetch.FetchRequest(max_wait_ms=wait_ms, min_bytes=1, topics=topics)
        asked = self.brokers._client(self.client.ask(1, request, 16))
        self.brokers._until(asked.done, SECOND, "no response")
        found = asked.result().responses[0].partitions
        return {
            one.partition_index: one.current_leader.leader_id for one in found if one.error_code
        }


def test_a_consumer_stays_on_the_native_path_until_the_new_leader_is_known(counts):
    def story(brokers):
        first = brokers.machines[0]
        consumer, clients = Consumer(brokers), first.parts.replica_manager.lending.clients
        assert consumer.fetch(10) == {}
        counts.clear()
        clients.python_requests.clear()
        index, leaving = next(iter(consumer.led.items()))
        for machine in brokers.machines:
            machine.draw_work_us = lambda: 100_000
        with first.loop.entered():
            leaving.transfer_leadership(2)
        assert consumer.fetch(150) == {}
        assert (leaving.is_leader, clients.python_requests) == (False, {})
        assert consumer.fetch(5_000) == {index: 2}
        del consumer.led[index]
        assert consumer.fetch(10) == {}
        assert (clients.python_requests.total(), counts["sources"]) == (1, 0)
        consumer.client._hang_up(1)

    Brokers(45, 1, story).run()
