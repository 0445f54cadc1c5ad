"""Traffic gives way to the rest of the process, and a lasting shortage is reported."""

import dataclasses
import random

import pytest

from quorate_broker.core.groups.group_memory import GroupMemory
from quorate_broker.core.metadata.conditions import Conditions
from quorate_broker.core.partition.producers import PRODUCER_BYTES
from quorate_broker.interfaces.kafka.fetch.fetch_sessions import FetchSessions
from quorate_broker.interfaces.kafka.response_memory import Holder, ResponseMemory
from quorate_broker.interfaces.net.clients.server import ClientMemory
from quorate_broker.runtime import memory_watch
from quorate_broker.runtime.producer_memory import ProducerMemory
from quorate_broker.runtime.storage.memory import MemoryBudget
from quorate_broker.shared.config import Settings
from quorate_broker.shared.errors import KafkaError

MIB = 1 << 20


class Broker:
    def __init__(self, limit_mib: int) -> None:
        budget = MemoryBudget(limit_mib * MIB)
        self.responses = ResponseMemory(budget.response_bytes())
        self.conditions = Conditions()
        self.uses = memory_watch.Uses(
            self.responses,
            ClientMemory(budget.request_bytes(), budget.connection_bytes(Settings())),
            GroupMemory(budget.group_bytes()),
            ProducerMemory((), budget.producers()),
            FetchSessions(random.Random(1)),
            lambda: 0,
        )
        self._watch = memory_watch.MemoryWatch(budget, self.uses, self.conditions)

    def look(self, resident_mib: int, times: int = 1) -> int:
        """Returns how often free memory was returned."""
        kinds = self.uses.divide(resident_mib * MIB)
        return sum(self._watch.look(kinds) for _ in range(times))


def test_requests_and_responses_get_parts_of_what_the_rest_of_the_process_leaves():
    broker = Broker(1_000)
    limits = []
    for resident_mib in (100, 800, 990, 100):
        broker.look(resident_mib)
        limits.append(broker.responses.limit_bytes // MIB)
        assert broker.uses.clients.requests.limit == broker.responses.limit_bytes
    assert limits == [162, 8, 8, 162]


@pytest.mark.parametrize(
    ("resident_mib", "expected_mib"),
    [(90, [60, 20, 20]), (139, [30, 15, 15]), (240, [30, 5, 5])],
)
def test_the_state_of_clients_gives_way_to_partitions_and_schemas(resident_mib, expected_mib):
    broker = Broker(256)
    broker.look(resident_mib)
    uses = broker.uses
    producer_bytes = uses.producers.most * PRODUCER_BYTES
    limits = uses.clients.connection_bytes, uses.groups.limit_bytes, producer_bytes
    assert [round(one / MIB) for one in limits] == expected_mib


def test_groups_that_have_used_up_their_share_are_reported_with_an_example():
    broker = Broker(256)
    account = broker.uses.groups.open_account()
    account.add("console-consumer-1", 20 * MIB)
    with pytest.raises(KafkaError):
        broker.uses.groups.check_new("console-consumer-2")
    broker.look(120, memory_watch.SHORT_MEASUREMENTS)
    (condition,) = broker.conditions.own
    expected = "groups take 20 MiB. New groups such as 'console-consumer-2' are refused"
    assert condition.reason == expected


def test_a_broker_without_a_limit_has_a_budget_for_responses():
    broker = Broker(0)
    broker.look(5_000, memory_watch.SHORT_MEASUREMENTS)
    assert (broker.responses.limit_bytes, broker.conditions.own) == (256 * MIB, ())


def test_a_lasting_shortage_names_the_kind_and_the_clients():
    broker = Broker(512)
    for number in range(40):
        broker.responses.hold(number, Holder(MIB, "ann", "frozen"))
    broker.look(150, memory_watch.SHORT_MEASUREMENTS - 1)
    assert broker.conditions.own == ()
    broker.look(150)
    (condition,) = broker.conditions.own
    assert condition.kind == "memory_short"
    assert condition.reason.startswith("responses take 40 MiB")
    assert 'client "frozen" of user "ann"' in condition.reason
    for number in range(20):
        broker.responses.release(number)
    broker.look(150)
    assert broker.conditions.own == ()


def test_free_memory_is_returned_once_after_the_readers_have_left():
    broker = Broker(512)
    assert broker.look(80, 30) == 0
    broker.responses.hold("reader", Holder(30 * MIB, "ann", "app"))
    assert broker.look(120, 30) == 0
    broker.responses.release("reader")
    assert broker.look(120, 30) == 1


def test_while_memory_is_scarce_a_small_growth_returns_free_memory_at_once():
    broker = Broker(256)
    assert [broker.look(mib, 3) for mib in (140, 145, 160, 162, 166)] == [0, 0, 1, 0, 1]


def test_the_limit_bounds_schemas_and_the_heaps_of_the_c_library():
    budgets = [MemoryBudget(mib * MIB) for mib in (128, 256, 1024)]
    assert [budget.heaps() for budget in budgets] == [1, 1, 7]
    assert [budget.registry_bytes(Settings()) // MIB for budget in budgets] == [8, 40, 128]
    chosen = dataclasses.replace(Settings(), registry_max_bytes=99 * MIB)
    assert budgets[0].registry_bytes(chosen) == 99 * MIB


def test_the_limit_bounds_requests_transactional_ids_and_native_buffers():
    small, unlimited = MemoryBudget(256 * MIB), MemoryBudget()
    assert [it.request_bytes() // MIB for it in (small, unlimited)] == [40, 256]
    assert [it.native_buffer_bytes(2) // MIB for it in (small, unlimited)] == [10, 96]
    assert [it.transactional_ids(100_000, 16) for it in (small, unlimited)] == [6_553, 100_000]
    assert [it.session_partitions() for it in (small, unlimited)] == [13_107, 200_000]
    assert [it.handshakes() for it in (small, unlimited)] == [227, 2_000]


def test_connections_have_a_share_unless_their_number_was_set():
    small = MemoryBudget(256 * MIB)
    assert small.connection_bytes(Settings()) == 60 * MIB
    assert small.connection_bytes(dataclasses.replace(Settings(), max_connections=9)) > 256 * MIB


def test_members_are_a_kind_of_their_own_and_are_reported_with_an_example():
    broker = Broker(256)
    account = broker.uses.groups.open_account()
    account.record_members("share", "workers-1", 20 * MIB)
    with pytest.raises(KafkaError):
        broker.uses.groups.check_member("workers-2")
    broker.look(120, memory_watch.SHORT_MEASUREMENTS)
    (condition,) = broker.conditions.own
    assert "members take 20 MiB. New members of groups such as 'workers-2'" in str(condition)
