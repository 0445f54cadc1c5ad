"""Which brokers take over the leaderships of a broker that stops or cannot serve."""

import asyncio
import itertools
from types import SimpleNamespace

import pytest

from quorate_broker.runtime.replicas.fitness import Ranking
from quorate_broker.runtime.replicas.hand_over import HandOver
from quorate_broker.runtime.replicas.leaders import LeaderClaim, Leaders
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.restart_limits import RESTARTS
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.fakes.scheduler import ImmediateScheduler

ME = 1
REASONS = ["stopping", "maintenance", "hung", "short"]
NEVER_MS = 999_999


class Partition:
    """Broker 1 leads until `steps_down_ms`."""

    def __init__(self, broker, group, replicas):
        self.state = self
        self.group, self.in_sync, self.catching_up = group, frozenset(replicas), set()
        self.members = SimpleNamespace(voters=replicas)
        self.steps_down_ms = NEVER_MS
        self.targets, self.asked_ms, self.unresponsive = [], [], set()
        self.is_internal = False
        self._broker = broker

    def transfer_leadership(self, target):
        self.targets.append(target)
        self.asked_ms.append(self._broker.monotonic_ms())
        if target in self.unresponsive:
            raise KafkaError(ErrorCode.REPLICA_NOT_AVAILABLE, "no follower can take over now")

    @property
    def is_leader(self):
        return self._broker.monotonic_ms() < self.steps_down_ms


class Broker(list):
    """The partitions of broker 1. Each keyword names the brokers that are in that condition."""

    def __init__(self, partitions=2, replicas=(1, 2, 3, 4), **conditions):
        super().__init__(Partition(self, str(number), replicas) for number in range(partitions))
        self.now_ms, self._loop = 0, None
        self.scheduler = ImmediateScheduler()
        leaders, dead, unresolved = Leaders(), set(), set()
        self.leaders = leaders
        image = SimpleNamespace(maintenance=set(), draining=set())
        self.sets = vars(leaders) | vars(image) | {"dead": dead, "unresolved": unresolved}
        for condition, brokers in conditions.items():
            self.sets[condition].update(brokers)
        ranking = Ranking(
            image, leaders, lambda one: one not in dead, lambda one: one not in unresolved
        )
        self.hand_over = HandOver(ME, self, ranking, self)

    def is_internal(self, partition):
        return partition.is_internal

    def monotonic_ms(self):
        if self._loop is not None:
            self.now_ms = round((self._loop.time() - self._began_s) * 1000)
        return self.now_ms

    def review(self, reason):
        """Returns the targets of all transfers so far."""
        self.sets[reason].add(ME)
        self.hand_over.review()
        return [target for partition in self for target in partition.targets]

    def stop(self, timeout_ms=10_000, other_leads_ms=NEVER_MS):
        async def finish():
            self._loop = asyncio.get_running_loop()
            claim = LeaderClaim("0", 1, 2, (2,))
            self._loop.call_later(other_leads_ms / 1000, self.leaders.update_from_leader, claim)
            self._began_s = self._loop.time()
            return await self.hand_over.finish(timeout_ms)

        self.sets["stopping"].add(ME)
        return virtual_time.run(finish())


@pytest.mark.parametrize("reason", ["starting", "unresolved", "draining"])
def test_a_broker_that_can_serve_keeps_its_leaderships(reason):
    assert Broker().review(reason) == []


@pytest.mark.parametrize("reason", REASONS)
@pytest.mark.parametrize("condition", [*REASONS, "dead", "draining", "starting", "unresolved"])
def test_leaderships_are_spread_over_the_fittest_followers(reason, condition):
    assert Broker(4, (1, 2, 3, 4, 5), **{condition: {3}}).review(reason) == [4, 5, 2, 4]


@pytest.mark.parametrize("reason", REASONS)
@pytest.mark.parametrize("condition", ["dead", "hung", "stopping"])
def test_a_broker_that_is_unable_to_lead_is_not_even_the_last_choice(reason, condition):
    assert Broker(**{condition: {2, 3, 4}}).review(reason) == []


@pytest.mark.parametrize(("one", "other"), list(itertools.product(REASONS, repeat=2)))
def test_no_two_brokers_pass_a_leadership_back_and_forth(one, other):
    there = Broker(**{other: {2, 3, 4}}).review(one)
    back = Broker(**{one: {2, 3, 4}}).review(other)
    assert not (there and back)


def test_a_follower_that_accepts_records_goes_before_one_whose_disk_is_full():
    assert Broker(unresolved={2}, short={3, 4}).review("stopping") == [2, 2]
    assert Broker(maintenance={2}, short={3, 4}).review("short") == [2, 2]
    assert Broker(hung={2}, short={3, 4}).review("stopping") == [4, 3]


@pytest.mark.parametrize("reason", REASONS)
def test_followers_that_are_catching_up_or_out_of_sync_are_avoided(reason):
    broker = Broker(1, (1, 2, 3, 4, 5))
    broker[0].catching_up, broker[0].in_sync = {2, 3}, frozenset({1, 2, 3, 4})
    assert broker.review(reason) == [4]


@pytest.mark.parametrize("reason", REASONS)
def test_only_a_broker_with_low_disk_space_keeps_the_internal_partitions(reason):
    broker = Broker(1)
    broker[0].is_internal = True
    assert broker.review(reason) == ([] if reason == "short" else [3])


def test_a_broker_whose_disk_hangs_keeps_a_partition_whose_election_needs_its_vote():
    assert Broker(1, (1, 2, 3), dead={3}).review("hung") == []
    assert Broker(1, (1, 2, 3), dead={3}).review("maintenance") == [2]


def test_an_unresponsive_target_is_replaced_by_the_next_fittest_at_once():
    broker = Broker(1, hung={2}, unresolved={4})
    broker[0].unresponsive = {3}
    assert broker.review("stopping") == [3, 4]


def test_a_transfer_without_effect_is_repeated_later_with_another_target():
    broker, found = Broker(1, hung={2}, unresolved={4}), []
    for broker.now_ms in (0, 500, RESTARTS.transfer_retry_ms - 1, RESTARTS.transfer_retry_ms):
        found.append(broker.review("maintenance"))
    assert found == [[3], [3], [3], [3, 4]]


def test_a_stopping_broker_asks_once_and_waits_until_the_other_broker_leads():
    broker = Broker(1)
    broker[0].steps_down_ms = 400
    assert broker.stop(other_leads_ms=900) == 1
    assert len(broker[0].targets) == 1
    assert 900 <= broker.now_ms < 905


def test_the_transfers_end_at_their_timeout_with_a_warning(caplog):
    broker = Broker(1)
    assert broker.stop(1_000) == 0
    assert broker.now_ms < 1_200
    assert "hand-over of leaderships did not finish in 1 s" in caplog.text


def test_brokers_that_stop_at_the_same_time_do_not_wait_for_each_other():
    broker = Broker(1, stopping={2, 3, 4})
    broker.stop()
    assert (broker[0].targets, broker.now_ms) == ([], 0)
