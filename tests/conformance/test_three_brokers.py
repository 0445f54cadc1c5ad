"""Kafka's tools, and reads from the nearest replica, on three real brokers in a rack each."""

from __future__ import annotations

import json
import pathlib
import re
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from quorate_testkit.broker.processes import Cluster, eventually

pytestmark = pytest.mark.process

TOOLS = "org.apache.kafka.tools."
TIMEOUT_S = 60
RATE = "leader.replication.throttled.rate"
REPLICAS = "leader.replication.throttled.replicas"
RACKS = {1: "zone-a", 2: "zone-b", 3: "zone-c"}
SELECTOR = "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector"
RECORDS = 200
RECORD = b"x" * 1_000


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    made = Cluster(tmp_path_factory.mktemp("racks"), settings=(SELECTOR,))
    made.own_settings = {node_id: (f"rack={rack}",) for node_id, rack in RACKS.items()}
    try:
        made.start()
        made.wait_ready()
        yield made
    finally:
        made.stop()


def create(three: Cluster, name: str, *replicas: list[int]) -> None:
    """A topic with a partition on each of these lists of brokers, the preferred leader first."""
    new = NewTopic(name, len(replicas), replica_assignment=list(replicas))
    client = AdminClient({"bootstrap.servers": three.bootstrap})
    client.create_topics([new])[name].result(TIMEOUT_S)


def setting(three: Cluster, kind: ConfigResource.Type, of: str, name: str) -> tuple[str, int]:
    """Value and source."""
    admin = AdminClient({"bootstrap.servers": three.bootstrap})
    (future,) = admin.describe_configs([ConfigResource(kind, of)]).values()
    found = future.result(TIMEOUT_S)[name]
    return found.value, found.source


def test_partitions_move_with_a_throttle_that_ends_with_the_move(
    three: Cluster, tmp_path: pathlib.Path, java: Callable[..., str]
) -> None:
    topic, broker = ConfigResource.Type.TOPIC, ConfigResource.Type.BROKER
    create(three, "moved", [1, 2], [2, 3])
    plan = tmp_path / "plan.json"
    moves = [{"topic": "moved", "partition": i, "replicas": [3, 1]} for i in (0, 1)]
    plan.write_text(json.dumps({"version": 1, "partitions": moves}))
    tool = f"{TOOLS}reassign.ReassignPartitionsCommand"
    common = ("--bootstrap-server", three.bootstrap, "--reassignment-json-file", str(plan))

    said = java(tool, *common, "--execute", "--throttle", "5000000")
    assert "Successfully started partition reassignments for moved-0,moved-1" in said
    eventually(lambda: setting(three, broker, "1", RATE) == ("5000000", 2), "throttled", TIMEOUT_S)
    assert setting(three, topic, "moved", REPLICAS)[1] == 1

    def is_done() -> bool:
        said = java(tool, *common, "--verify")
        return "in progress" not in said and "Clearing topic-level throttles" in said

    eventually(is_done, "moved, and the throttles are deleted", TIMEOUT_S)
    eventually(lambda: setting(three, broker, "1", RATE)[1] == 5, "not throttled", TIMEOUT_S)
    assert setting(three, topic, "moved", REPLICAS) == ("", 5)
    assert "is completed" in java(tool, *common, "--verify"), "also where none is set"


def test_the_preferred_replica_is_elected(three: Cluster, java: Callable[..., str]) -> None:
    create(three, "led", [2, 3])
    eventually(lambda: three.partition_leader("led") == 2, "led by the preferred replica")
    path = "/v1/partitions/kafka/led/0/transfer_leadership?target=3"
    eventually(lambda: three.post(2, path) == 200, "moved by hand")
    eventually(lambda: three.partition_leader("led") == 3, "led by the other one")
    tool = (f"{TOOLS}LeaderElectionCommand", "--bootstrap-server", three.bootstrap)
    elect = (*tool, "--election-type", "preferred", "--topic", "led", "--partition", "0")
    assert "Successfully completed leader election (PREFERRED)" in java(*elect)
    eventually(lambda: three.partition_leader("led") == 2, "led by the preferred replica again")
    assert "Valid replica already elected for partitions led-0" in java(*elect)


def test_an_unclean_election_is_refused_with_the_reason(three: Cluster, kafka_tools: Any) -> None:
    """A partition whose only replica is down stays without a leader."""
    create(three, "alone", [3], [1])
    eventually(lambda: three.partition_leader("alone") == 3, "led by its only replica")
    running = ",".join(three.bootstrap_of(node_id) for node_id in (1, 2))

    def elect(*partitions: str) -> tuple[int, str]:
        tool = (f"{TOOLS}LeaderElectionCommand", "--bootstrap-server", running)
        status, printed = kafka_tools.run(*tool, "--election-type", "unclean", *partitions)
        return status, printed

    one = ("--topic", "alone", "--partition", "0")
    assert elect(*one) == (0, "Valid replica already elected for partitions alone-0\n")
    three.kill(3)
    try:
        eventually(lambda: "already elected" not in elect(*one)[1], "without a leader", TIMEOUT_S)
        for partitions in (one, ("--all-topic-partitions",)):
            status, printed = elect(*partitions)
            assert status == 1
            refusal = (
                "Error completing leader election (UNCLEAN) for partition: alone-0: "
                "org.apache.kafka.common.errors.EligibleLeadersNotAvailableException: "
                "Only a replica that has every acknowledged record can lead."
            )
            assert refusal in printed
            assert "alone-1" not in printed
    finally:
        three.start(3)
        three.wait_ready(3)
    eventually(lambda: three.partition_leader("alone") == 3, "led by its only replica again")


def test_the_metadata_quorum_has_a_leader_and_two_followers(
    three: Cluster, java: Callable[..., str]
) -> None:
    tool = (f"{TOOLS}MetadataQuorumCommand", "--bootstrap-server", three.bootstrap, "describe")

    def replicas() -> list[tuple[str, str, str]]:
        """Node id, lag and role."""
        table = java(*tool, "--replication")
        return re.findall(r"(?m)^(\d)\s+\S{22}\s+\d+\s+(\d+)\s+\d+\s+\d+\s+(\w+)", table)

    leader = str(three.wait_leader())
    roles = [(i, "0", "Leader" if i == leader else "Follower") for i in "123"]
    eventually(lambda: sorted(replicas()) == roles, "all replicas have the whole log")


def fetched_bytes(three: Cluster) -> dict[int, float]:
    """Bytes of records that each broker has given to consumers."""
    found = {}
    for node_id in three.brokers:
        with urllib.request.urlopen(three.url(node_id) + "/public_metrics") as response:
            text = response.read().decode()
        (value,) = re.findall(
            r'(?m)^redpanda_kafka_request_bytes_total\{redpanda_request="consume"\} (\S+)$', text
        )
        found[node_id] = float(value)
    return found


def read_by_librdkafka(three: Cluster, topic: str, rack: str) -> int:
    """The number of records read."""
    common = {"bootstrap.servers": three.bootstrap, "group.id": "near"}
    consumer = Consumer({**common, "client.rack": rack})
    consumer.assign([TopicPartition(topic, 0, 0)])
    try:
        return len(consumer.consume(RECORDS, TIMEOUT_S))
    finally:
        consumer.close()


@pytest.mark.parametrize("client", ["librdkafka", "java"])
def test_consumers_read_from_the_broker_in_their_rack(
    three: Cluster, java: Callable[..., str], client: str
) -> None:
    topic, rack = f"near-{client}", RACKS[3]
    create(three, topic, [1, 2, 3])
    producer = Producer({"bootstrap.servers": three.bootstrap})
    for _ in range(RECORDS):
        producer.produce(topic, RECORD)
    assert producer.flush(TIMEOUT_S) == 0
    before = fetched_bytes(three)
    if client == "librdkafka":
        assert read_by_librdkafka(three, topic, rack) == RECORDS
    else:
        printed = java(
            f"{TOOLS}consumer.ConsoleConsumer",
            *("--bootstrap-server", three.bootstrap, "--topic", topic, "--from-beginning"),
            *("--max-messages", str(RECORDS), "--timeout-ms", str(TIMEOUT_S * 1000)),
            *("--consumer-property", f"client.rack={rack}"),
        )
        assert f"Processed a total of {RECORDS} messages" in printed
    after = fetched_bytes(three)
    read = {node_id: after[node_id] - before[node_id] for node_id in after}
    assert read[3] >= RECORDS * len(RECORD)
    assert (read[1], read[2]) == (0, 0)


def test_a_share_group_processes_each_record_while_a_broker_is_killed(
    three: Cluster, java: Callable[..., str]
) -> None:
    """Java's members; none gets a record again whose acknowledgement was confirmed."""
    create(three, "jobs", [3, 1, 2], [1, 2, 3])
    producer = Producer({"bootstrap.servers": three.bootstrap})

    def write(first: int) -> None:
        for value in range(first, first + RECORDS):
            producer.produce("jobs", b"%d" % value, partition=value % 2)
        assert producer.flush(TIMEOUT_S) == 0

    write(0)
    with ThreadPoolExecutor(1) as threads:
        arguments = (three.bootstrap, "workers", "jobs", str(2 * RECORDS))
        processed = threads.submit(java, "Sharing.java", *arguments)
        # The wait includes compiling the program, which frequent checks would slow down.
        eventually(
            lambda: start_of(three, java, "workers") > 0,
            "the group is at work",
            3 * TIMEOUT_S,
            every_s=1,
        )
        three.kill(3)
        try:
            write(RECORDS)
            one, other = map(int, processed.result().split())
        finally:
            three.start(3)
            three.wait_ready(3)
    assert one + other == 2 * RECORDS
    assert min(one, other) > 0, "both members had work"


def start_of(three: Cluster, java: Callable[..., str], group: str) -> int:
    """The offset up to which a share group has processed partition 0 of its topic."""
    tool = f"{TOOLS}consumer.group.ShareGroupCommand"
    table = java(tool, "--bootstrap-server", three.bootstrap, "--describe", "--group", group)
    found = re.search(rf"(?m)^{group}\s+\S+\s+0\s+(\d+)", table)
    return int(found[1]) if found else 0
