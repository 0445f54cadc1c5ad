"""A lasting failure of links keeps no revoked right alive, and hides no working leader."""

import dataclasses

import pytest

from quorate_broker.core.wire import batch
from quorate_testkit.broker.clients.kafka_client import KafkaClient, produce_request
from quorate_testkit.broker.simulation.batch import attempt, run_twice
from quorate_testkit.broker.simulation.layers import LINKS
from quorate_testkit.broker.simulation.links import failures, mutations
from quorate_testkit.broker.simulation.links.run import SECOND_US, LinksSimulation
from quorate_testkit.broker.simulation.whole.clients import TOPIC
from quorate_testkit.broker.simulation.whole.machine import KAFKA_PORT
from quorate_testkit.broker.simulation.whole.options import Options
from quorate_testkit.scenarios import SEED, catches, play

SEEDS = 48


def break_links(failure: failures.Failure) -> None:
    """The cluster has the fewest brokers that the failure allows."""
    simulation = LinksSimulation(SEED, failure=failure._replace(nodes=failure.nodes[:1]))
    simulation.is_audited = True
    play(simulation)


@catches({mutations.a_broker_knows_only_its_own_links: "right was revoked"})
def test_a_revoked_right_ends_on_a_broker_that_is_cut_from_the_leader() -> None:
    break_links(failures.FROM_LEADER)


@catches({mutations.nothing_is_relayed: "M: "}, pytest.mark.full)
def test_a_third_broker_bridges_a_cut_between_followers() -> None:
    break_links(failures.BETWEEN_FOLLOWERS)


@catches({mutations.no_broker_is_fenced: "right was revoked"}, pytest.mark.full)
def test_a_revoked_right_ends_at_the_far_end_of_a_chain() -> None:
    break_links(failures.CHAIN)


@catches(
    {
        mutations.heartbeats_prove_that_records_arrive: "L: a partition",
        mutations.a_handshake_fits_a_small_packet: "L: a partition",
    },
    pytest.mark.full,
)
def test_partitions_take_writes_although_a_broker_loses_its_large_packets() -> None:
    break_links(failures.LARGE_PACKETS)


class SlowLinks(LinksSimulation):
    """One record needs ten seconds to reach the followers, and no other record passes it."""

    def __init__(self, native: float) -> None:
        self._native = native
        super().__init__(0)

    def _adapt(self, options: Options) -> Options:
        return dataclasses.replace(super()._adapt(options), native=self._native)

    def _run(self) -> int:
        self._form()
        self.producers[0].is_stopped = True
        before = self._list_terms()
        self.cluster.fabric.limit([one.address for one in self.machines], 100_000)
        began_us, written = self.scheduler.now_us, self._client(self._write(bytes(1_000_000)))
        self._until(written.done, 60 * SECOND_US, "the record is not committed")
        assert written.result() == 0
        assert self.scheduler.now_us - began_us > 9 * SECOND_US
        assert self._list_terms() == before
        return 0

    def _list_terms(self) -> dict[str, int]:
        return {group: replicas[0].state.term for group, replicas in self._groups().items()}

    async def _write(self, value: bytes) -> int:
        request = produce_request(TOPIC, batch.build([batch.Record(None, value)], timestamp_ms=0))
        request.timeout_ms = 60_000
        leader = self.cluster.address_of(await self._reader.leader(TOPIC, 0))
        client = await KafkaClient.connect(KAFKA_PORT, leader)
        response = await client.ask(request, 7)
        client.writer.transport.abort()
        return int(response.responses[0].partition_responses[0].error_code)


@pytest.mark.parametrize("native", [1.0, 0.0], ids=["native", "python"])
def test_a_leader_on_a_slow_link_stays_however_long_a_commit_takes(native: float) -> None:
    assert attempt(0, SlowLinks(native)).error == ""


@pytest.mark.full
def test_a_seed_replays_exactly() -> None:
    assert run_twice(LINKS, 8).error == ""


@pytest.mark.full
@pytest.mark.timeout(1_800)
def test_many_seeds_keep_the_laws() -> None:
    LINKS.check(range(SEEDS))
