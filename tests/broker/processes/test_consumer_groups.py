"""Groups with `group.protocol=consumer`: librdkafka against real brokers, which are killed."""

from __future__ import annotations

import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from typing import Any

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from quorate_broker.core.metadata import records
from quorate_testkit.broker import processes
from quorate_testkit.broker.clients import clients

pytestmark = pytest.mark.process

PARTITIONS = 6
INTERVALS = (
    "group.consumer.min.heartbeat.interval.ms=1000",
    "group.consumer.heartbeat.interval.ms=1000",
)
"""librdkafka also takes the heartbeat interval as the timeout of a heartbeat."""
SETTINGS = (
    *INTERVALS,
    "group.consumer.min.session.timeout.ms=10000",
    "group.consumer.session.timeout.ms=10000",
)
JOIN_AND_STAY = """
import sys, confluent_kafka
bootstrap, group, topic = sys.argv[1:]
consumer = confluent_kafka.Consumer(
    {"bootstrap.servers": bootstrap, "group.id": group, "group.protocol": "consumer"}
)
consumer.subscribe([topic])
while True:
    consumer.poll(0.1)
    print(len(consumer.assignment()), flush=True)
"""


class Reader:
    """A consumer in a thread of its own, which commits each record that it has read."""

    def __init__(self, bootstrap: str, group: str, topic: str) -> None:
        self.read: list[int] = []
        self.uncommitted: set[int] = set()
        """Read, but the commit failed: another member may read these again."""
        self.assignment: set[tuple[str, int]] = set()
        self._ends = threading.Event()
        settings = {
            "bootstrap.servers": bootstrap,
            "group.id": group,
            "group.protocol": "consumer",
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
        }
        self._consumer = confluent_kafka.Consumer(settings)
        self._consumer.subscribe([topic])
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self) -> None:
        while not self._ends.is_set():
            message = self._consumer.poll(0.1)
            if message is not None and message.error() is None:
                self._take(message)
            self.assignment = {(one.topic, one.partition) for one in self._consumer.assignment()}
        self._consumer.close()

    def _take(self, message: Any) -> None:
        value = int(message.value())
        self.read.append(value)
        try:
            self._consumer.commit(message, asynchronous=False)
        except confluent_kafka.KafkaException:
            self.uncommitted.add(value)

    def close(self) -> None:
        self._ends.set()
        self._thread.join()


class Readers:
    """The members of one group; those that are still there leave at the end of the test."""

    def __init__(self, cluster: processes.Cluster, group: str, topic: str) -> None:
        self.cluster, self.group, self.topic = cluster, group, topic
        self.members: list[Reader] = []

    def join(self) -> Reader:
        self.members.append(Reader(self.cluster.bootstrap, self.group, self.topic))
        return self.members[-1]

    def write(self, values: range) -> None:
        producer = confluent_kafka.Producer({"bootstrap.servers": self.cluster.bootstrap})
        for value in values:
            producer.produce(self.topic, b"%d" % value, partition=value % PARTITIONS)
        assert producer.flush(60) == 0

    def wait_shares(self, *sizes: int) -> None:
        """Wait until the members have so many partitions, and each partition has one owner."""

        def shared() -> bool:
            owned = [one for member in self.members for one in member.assignment]
            found = [len(member.assignment) for member in self.members]
            return found == list(sizes) and len(owned) == len(set(owned))

        processes.eventually(shared, f"shares of {sizes}")

    def wait_read(self, count: int) -> None:
        """Wait until the values below `count` are read, each once if its commit succeeded."""
        wanted = set(range(count))
        processes.eventually(
            lambda: wanted <= {value for one in self.members for value in one.read}, "all are read"
        )
        read = sorted(value for one in self.members for value in one.read)
        unsure = set().union(*(one.uncommitted for one in self.members))
        assert sorted({*read}) == sorted(wanted)
        assert {value for value in wanted if read.count(value) > 1} <= unsure

    def list_targets(self) -> list[int]:
        """The number of partitions in each member's target assignment."""
        return [len(one.target_assignment.topic_partitions) for one in self.describe().members]

    def describe(self) -> Any:
        """librdkafka does not ask again if the coordinator moves during the request."""
        client = AdminClient({"bootstrap.servers": self.cluster.bootstrap})
        return processes.eventually(
            lambda: client.describe_consumer_groups([self.group])[self.group].result(30),
            "the coordinator describes the group",
            retried=(confluent_kafka.KafkaException,),
        )


def type_name(value: object) -> str:
    return type(value).__name__


def create(cluster: processes.Cluster, topic: str) -> None:
    client = AdminClient({"bootstrap.servers": cluster.bootstrap})
    client.create_topics([NewTopic(topic, PARTITIONS)])[topic].result(30)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[processes.Cluster]:
    with processes.cluster(tmp_path_factory.mktemp("nodes"), settings=SETTINGS) as made:
        processes.eventually(
            lambda: (
                (made.get(1, "/v1/features") or {}).get("cluster_version") == records.FEATURE_LEVEL
            ),
            "the feature level of these groups",
        )
        yield made


@pytest.fixture
def readers(cluster: processes.Cluster, request: pytest.FixtureRequest) -> Iterator[Readers]:
    name = request.node.name.translate({ord("["): "-", ord("]"): None})
    create(cluster, name)
    made = Readers(cluster, name, name)
    yield made
    for member in made.members:
        member.close()


def test_members_share_the_partitions_and_read_every_record_once(readers: Readers) -> None:
    readers.write(range(60))
    first = readers.join()
    readers.wait_shares(6)
    readers.join()
    readers.wait_shares(3, 3)
    readers.write(range(60, 120))
    readers.wait_read(120)
    found = readers.describe()
    assert (found.state.name, found.type.name, len(found.members)) == ("STABLE", "CONSUMER", 2)
    assert {len(one.assignment.topic_partitions) for one in found.members} == {3}
    first.close()
    first.assignment = set()
    readers.wait_shares(0, 6)


def test_the_partitions_of_a_killed_member_go_to_another(readers: Readers) -> None:
    readers.write(range(60))
    arguments = (readers.cluster.bootstrap, readers.group, readers.topic)
    with subprocess.Popen(
        [sys.executable, "-c", JOIN_AND_STAY, *arguments], stdout=subprocess.PIPE, text=True
    ) as killed:
        assert killed.stdout is not None
        while next(killed.stdout) != "6\n":
            pass
        readers.join()
        while next(killed.stdout) != "3\n":
            pass
        readers.wait_shares(3)
        killed.kill()
    readers.wait_shares(6)
    readers.wait_read(60)


def test_a_member_learns_of_a_revocation_although_its_heartbeat_timed_out(tmp_path) -> None:
    """librdkafka waits one interval for a response, and then repeats the same short request."""
    with processes.cluster(tmp_path, nodes=1, settings=INTERVALS) as cluster:
        create(cluster, "late")
        readers = Readers(cluster, "late", "late")
        command = [sys.executable, "-c", JOIN_AND_STAY, cluster.bootstrap, "late", "late"]
        pipe = subprocess.PIPE
        with subprocess.Popen(command, stdout=pipe, stderr=pipe, text=True) as first:
            try:
                assert "6\n" in first.stdout
                first.send_signal(signal.SIGSTOP)
                readers.join()
                processes.eventually(lambda: readers.list_targets() == [3, 3], "new targets")
                cluster.signal(1, signal.SIGSTOP)
                first.send_signal(signal.SIGCONT)
                assert any("Timed out ConsumerGroupHeartbeat" in line for line in first.stderr)
                cluster.signal(1, signal.SIGCONT)
                readers.wait_shares(3)
            finally:
                first.kill()
                for member in readers.members:
                    member.close()


def test_a_regular_expression_finds_topics_that_are_made_later(
    cluster: processes.Cluster,
) -> None:
    create(cluster, "log-a")
    group = Readers(cluster, "patterns", "^log-.*")
    group.join()
    try:
        group.wait_shares(6)
        create(cluster, "log-b")
        create(cluster, "other")
        group.wait_shares(12)
    finally:
        group.members[0].close()


@pytest.mark.parametrize("client", [clients.Confluent(), clients.AioKafka()], ids=type_name)
def test_older_clients_share_the_partitions_with_a_newer_one(
    readers: Readers, client: clients.Joining, request: pytest.FixtureRequest
) -> None:
    """The group goes over to the newer protocol, and back when the newer client has left."""
    old = client.join(readers.cluster.bootstrap, readers.group, readers.topic)
    request.addfinalizer(old.close)
    read: list[int] = []

    def poll() -> int:
        read.extend(int(value or b"") for value in old.poll())
        return len(old.assignment())

    processes.eventually(lambda: poll() == 6, "the older client has all partitions")
    assert readers.describe().type.name == "CLASSIC"
    new = readers.join()
    processes.eventually(lambda: poll() == len(new.assignment) == 3, "it shares them")
    assert readers.describe().type.name == "CONSUMER"
    readers.write(range(60))
    processes.eventually(lambda: poll() and len(new.read) + len(read) >= 60, "all are read")
    assert sorted(new.read + read) == list(range(60))
    assert len(read) == 30
    old.commit()
    new.close()
    readers.members.clear()
    processes.eventually(lambda: poll() == 6, "it has all partitions again")
    assert readers.describe().type.name == "CLASSIC"


def test_a_group_goes_on_with_another_coordinator(readers: Readers) -> None:
    readers.write(range(60))
    readers.join()
    readers.join()
    readers.wait_shares(3, 3)
    coordinator = readers.describe().coordinator.id
    readers.cluster.kill(coordinator)
    readers.write(range(60, 120))
    readers.wait_read(120)
    readers.cluster.start(coordinator)
    readers.cluster.wait_ready(coordinator)
    readers.join()
    readers.wait_shares(2, 2, 2)
    assert readers.describe().coordinator.id > 0
