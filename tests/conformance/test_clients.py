"""Clients of every language against three real brokers: one table of scenarios, the same for all.

`tests/broker/processes/test_clients.py` has more about those in Python.
"""

from __future__ import annotations

import asyncio
import pathlib
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from quorate_broker.core.wire import batch
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker import processes
from quorate_testkit.broker.clients import kafka_client, libraries
from quorate_testkit.broker.clients.clients import Member, Refused
from quorate_testkit.broker.clients.libraries import CLIENTS
from quorate_testkit.broker.clients.scenario_clients import ScenarioClient
from quorate_testkit.broker.processes import eventually

pytestmark = [
    pytest.mark.process,
    # kafka-python can leak the socket of a failed connection to a killed broker.
    pytest.mark.filterwarnings("ignore:unclosed <socket.socket:ResourceWarning"),
]

REBALANCE_ERRORS = (
    ErrorCode.ILLEGAL_GENERATION,
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.REBALANCE_IN_PROGRESS,
)
PATIENCE_S = 60.0


@pytest.fixture(scope="module")
def brokers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[processes.Cluster]:
    settings = ["auto.create.topics.enable=false", "group.initial.rebalance.delay.ms=0"]
    with processes.cluster(tmp_path_factory.mktemp("clients"), settings=settings) as made:
        yield made


@pytest.fixture(scope="module")
def clients(brokers: processes.Cluster, jars: pathlib.Path) -> Iterator[dict[str, ScenarioClient]]:
    with libraries.running(CLIENTS, jars, brokers.bootstrap) as made:
        yield made


@pytest.fixture(params=CLIENTS)
def client(request: pytest.FixtureRequest, clients: dict[str, ScenarioClient]) -> ScenarioClient:
    return clients[request.param]


@pytest.fixture
def topic(request: pytest.FixtureRequest) -> str:
    return "".join(sign if sign.isalnum() else "-" for sign in request.node.name)


class Group:
    """Members that are polled in turn."""

    def __init__(self, client: ScenarioClient, topic: str, size: int, name: str = "") -> None:
        name = name or f"{topic}-readers"
        self.members: list[Member] = [client.join(name, topic) for _ in range(size)]
        self.read: list[int] = []

    def poll(self) -> None:
        for member in self.members:
            self.read += [int(value or b"") for value in member.poll()]

    def until_shared(self) -> None:
        """Until each member has one partition."""

        def is_shared() -> bool:
            self.poll()
            parts = [member.assignment() for member in self.members]
            return sorted(map(sorted, parts)) == [[index] for index in range(len(parts))]

        eventually(is_shared, "each member has one partition", PATIENCE_S)

    def until_read(self, count: int) -> None:
        def is_read() -> bool:
            self.poll()
            return len(set(self.read)) >= count  # a rebalance may repeat uncommitted records

        eventually(is_read, f"{count} records read", PATIENCE_S)

    def commit_and_close_after_failover(self) -> None:
        """KafkaJS rejoins in the background whenever the coordinator moves, which it does again
        when the killed broker returns. A commit during that rebalance has to be repeated."""

        def is_closed() -> bool:
            try:
                self.commit_and_close()
            except Refused as refused:
                if refused.code not in REBALANCE_ERRORS:
                    raise
                self.poll()
                return False
            return True

        eventually(is_closed, "a commit after the failover", PATIENCE_S)

    def commit_and_close(self) -> None:
        for member in self.members:
            member.commit()
        for member in self.members:
            member.close()


def stored_codecs(brokers: processes.Cluster, topic: str) -> list[str]:
    """Of the batches of partition 0."""
    port = int(brokers.bootstrap_of(brokers.partition_leader(topic)).rpartition(":")[2])

    async def fetch() -> list[str]:
        client = await kafka_client.KafkaClient.connect(port)
        try:
            answer = await client.ask(kafka_client.fetch_request(topic), 10)
            (one,) = answer.responses[0].partitions
            headers = batch.headers(one.records, partial_ok=True)
            return [batch.Codec(header.codec).name.lower() for _, header in headers]
        finally:
            await client.close()

    return asyncio.run(fetch())


def test_a_topic_is_created_once_and_a_wrong_name_is_refused(
    client: ScenarioClient, topic: str
) -> None:
    client.create(topic, 2)
    with pytest.raises(Refused) as refused:
        client.create(topic, 2)
    assert refused.value.code == ErrorCode.TOPIC_ALREADY_EXISTS
    with pytest.raises(Refused) as refused:
        client.create("no/topic", 2)
    assert refused.value.code == ErrorCode.INVALID_TOPIC_EXCEPTION


def test_records_of_every_codec_are_stored_with_it_and_read(
    brokers: processes.Cluster, client: ScenarioClient, topic: str
) -> None:
    client.create(topic, 1)
    for index, codec in enumerate(client.codecs):
        client.write(topic, range(100 * index, 100 * (index + 1)), codec)
    assert list(dict.fromkeys(stored_codecs(brokers, topic))) == list(client.codecs)
    readers = Group(client, topic, 1)
    readers.until_read(100 * len(client.codecs))
    readers.commit_and_close()
    assert readers.read == list(range(100 * len(client.codecs)))


def test_two_members_share_a_topic_and_the_next_goes_on_where_they_committed(
    clients: dict[str, ScenarioClient], client: ScenarioClient, topic: str
) -> None:
    client.create(topic, 2)
    readers = Group(client, topic, 2)
    readers.until_shared()
    clients["java"].write(topic, range(200))  # to both partitions
    readers.until_read(200)
    readers.commit_and_close()
    assert sorted(readers.read) == list(range(200))
    clients["java"].write(topic, range(200, 250))
    next_reader = Group(client, topic, 1)
    next_reader.until_read(50)
    next_reader.commit_and_close()
    assert sorted(next_reader.read) == list(range(200, 250))


def test_only_committed_transactions_are_read(client: ScenarioClient, topic: str) -> None:
    client.create(topic, 1)
    client.transact(topic, topic, range(10), "commit")
    client.transact(topic, topic, range(10, 20), "abort")
    client.transact(topic, topic, range(20, 30), "commit")
    readers = Group(client, topic, 1)
    readers.until_read(20)
    readers.commit_and_close()
    assert readers.read == [*range(10), *range(20, 30)]


@dataclass(frozen=True, slots=True)
class Outcome:
    """Of one client, when the leader of its topic and the coordinator of its group were killed."""

    written: Future[None]
    readers: Group


def group_of(admin: AdminClient, coordinator: int, name: str) -> str:
    """The name of a group that this broker coordinates."""

    def is_there(group: str) -> bool:
        found = admin.describe_consumer_groups([group])[group].result(PATIENCE_S)
        return bool(found.coordinator.id == coordinator)

    return next(filter(is_there, (f"{name}-{number}" for number in range(1000))))


@pytest.fixture(scope="module")
def outcomes(brokers: processes.Cluster, clients: dict[str, ScenarioClient]) -> dict[str, Outcome]:
    """All clients write and read at the same time, each its own topic: one failover for all."""
    killed = 2
    admin = AdminClient({"bootstrap.servers": brokers.bootstrap})
    replicas = [[killed, 1, 3]]
    topics = [NewTopic(f"killed-{name}", 1, replica_assignment=replicas) for name in clients]
    for made in admin.create_topics(topics).values():
        made.result(PATIENCE_S)
    readers = {}
    for name, client in clients.items():
        client.write(f"killed-{name}", range(100))
        readers[name] = Group(client, f"killed-{name}", 1, group_of(admin, killed, name))
        readers[name].until_read(100)
    brokers.kill(killed)
    with ThreadPoolExecutor(len(clients)) as threads:
        found = {
            name: Outcome(
                threads.submit(client.write, f"killed-{name}", range(100, 200)), readers[name]
            )
            for name, client in clients.items()
        }
    brokers.start(killed)
    brokers.wait_ready(killed)
    return found


@pytest.mark.parametrize("name", CLIENTS)
def test_records_are_stored_once_and_read_when_leader_and_coordinator_are_killed(
    clients: dict[str, ScenarioClient], outcomes: dict[str, Outcome], name: str
) -> None:
    outcomes[name].written.result()
    outcomes[name].readers.until_read(200)
    if name == "kafkajs":
        outcomes[name].readers.commit_and_close_after_failover()
    else:
        outcomes[name].readers.commit_and_close()
    assert set(outcomes[name].readers.read) == set(range(200))
    fresh = Group(clients[name], f"killed-{name}", 1)
    fresh.until_read(200)
    fresh.commit_and_close()
    assert fresh.read == list(range(200))
