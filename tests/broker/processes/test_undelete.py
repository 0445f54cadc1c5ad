"""A topic is deleted by mistake, clients go on with a new one of its name, and it comes back."""

from __future__ import annotations

import pathlib
import subprocess

import confluent_kafka
import httpx
import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from quorate_testkit.broker import processes
from quorate_testkit.broker.clients.producing import produce

pytestmark = pytest.mark.process

TOPIC = "orders"
GROUP = "billing"
PATIENCE_S = 60.0
COUNT = 100

Records = dict[int, list[tuple[int, bytes]]]
"""By partition: offsets and values."""


def create(admin: AdminClient, **config: str) -> None:
    admin.create_topics([NewTopic(TOPIC, 2, 3, config=config)])[TOPIC].result(PATIENCE_S)


def write(brokers: processes.Cluster, word: str, topic: str = TOPIC) -> None:
    values = [f"{word} {number}" for number in range(COUNT)]
    for index in (0, 1):
        produce(brokers.bootstrap, topic, values[index::2], partition=index)


def read(brokers: processes.Cluster, topic: str, count: int = COUNT) -> Records:
    consumer = confluent_kafka.Consumer(
        {"bootstrap.servers": brokers.bootstrap, "group.id": "reader", "enable.auto.commit": False}
    )
    consumer.assign([TopicPartition(topic, index, 0) for index in (0, 1)])
    messages = consumer.consume(count, timeout=PATIENCE_S)
    consumer.close()
    found: Records = {0: [], 1: []}
    for one in messages:
        assert one.error() is None
        found[one.partition()].append((one.offset(), one.value()))
    return found


def commit(brokers: processes.Cluster, *offsets: int) -> None:
    consumer = confluent_kafka.Consumer(
        {"bootstrap.servers": brokers.bootstrap, "group.id": GROUP, "enable.auto.commit": False}
    )
    where = [TopicPartition(TOPIC, index, offset) for index, offset in enumerate(offsets)]
    consumer.commit(offsets=where, asynchronous=False)
    consumer.close()


def positions(admin: AdminClient) -> dict[tuple[str, int], int]:
    asked = [ConsumerGroupTopicPartitions(GROUP)]
    found = admin.list_consumer_group_offsets(asked)[GROUP].result(PATIENCE_S)
    return {(one.topic, one.partition): one.offset for one in found.topic_partitions}


def retention_ms(admin: AdminClient, topic: str) -> str:
    resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
    found = admin.describe_configs([resource])[resource].result(PATIENCE_S)
    return str(found["retention.ms"].value)


def restart(brokers: processes.Cluster, *node_ids: int) -> None:
    for node_id in node_ids:
        if node_id in brokers.running:
            brokers.kill(node_id)
    brokers.start(*node_ids)
    brokers.wait_ready(*node_ids)


def undelete(brokers: processes.Cluster) -> str:
    command = [processes.broker_python(), "-m", "quorate_broker", "topics", "undelete", TOPIC]
    command += ["--admin", brokers.url(1)]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def test_a_topic_comes_back_after_restarts_and_with_a_broker_that_was_down(
    three: processes.Cluster,
) -> None:
    admin = AdminClient({"bootstrap.servers": three.bootstrap})
    create(admin, **{"retention.ms": "123456789"})
    write(three, "old")
    commit(three, 10, 20)
    before = read(three, TOPIC)
    assert [len(some) for some in before.values()] == [COUNT // 2, COUNT // 2]
    three.kill(3)
    admin.delete_topics([TOPIC])[TOPIC].result(PATIENCE_S)
    create(admin)
    write(three, "new")
    commit(three, 1, 2)
    restart(three, 3)
    restart(three, 1, 2, 3)

    restored = f"{TOPIC}-restored"
    assert undelete(three) == f"topic {TOPIC} is restored as {restored}\n"
    processes.eventually(
        lambda: restored in admin.list_topics(timeout=PATIENCE_S).topics, "the topic is listed"
    )
    assert read(three, restored) == before
    assert retention_ms(admin, restored) == "123456789"
    new = [value for some in read(three, TOPIC).values() for _, value in some]
    assert len(new) == COUNT
    assert all(value.startswith(b"new") for value in new)
    assert positions(admin) == {
        (TOPIC, 0): 1,
        (TOPIC, 1): 2,
        (restored, 0): 10,
        (restored, 1): 20,
    }
    write(three, "more", restored)
    for index in (0, 1):
        path = f"/v1/partitions/kafka/{restored}/{index}"
        processes.eventually(
            lambda path=path: len((three.get(1, path) or {}).get("in_sync_replicas", ())) == 3,
            "all replicas are in sync again",
        )


class RunningProducer:
    """One idempotent producer, which sends each value in a batch of its own to partition 0."""

    def __init__(self, brokers: processes.Cluster) -> None:
        self._producer = confluent_kafka.Producer(
            {
                "bootstrap.servers": brokers.bootstrap,
                "enable.idempotence": True,
            }
        )

    def write(self, topic: str, values: list[bytes]) -> None:
        errors: list[object] = []
        for value in values:
            self._producer.produce(
                topic, value, partition=0, on_delivery=lambda error, _: errors.append(error)
            )
            self._producer.flush(PATIENCE_S)
        assert errors == [None] * len(values)


@pytest.mark.parametrize(
    ("before", "between", "name"),
    [
        pytest.param(2, 0, "other", id="the first batches under a new name look like duplicates"),
        pytest.param(7, 0, "other", id="the first batch under a new name looks too old"),
        pytest.param(2, 2, TOPIC, id="the batches in a topic of the same name leave a gap"),
    ],
)
def test_a_running_producer_writes_to_a_restored_topic(
    tmp_path: pathlib.Path, before: int, between: int, name: str
) -> None:
    old = [b"old %d" % number for number in range(before)]
    new = [b"new %d" % number for number in range(3)]
    with processes.cluster(tmp_path, nodes=1) as brokers:
        admin = AdminClient({"bootstrap.servers": brokers.bootstrap})
        producer = RunningProducer(brokers)

        def live_briefly(values: list[bytes]) -> None:
            admin.create_topics([NewTopic(TOPIC, 2, 1)])[TOPIC].result(PATIENCE_S)
            producer.write(TOPIC, values)
            admin.delete_topics([TOPIC])[TOPIC].result(PATIENCE_S)

        live_briefly(old)
        (first,) = brokers.get(1, "/v1/deleted_topics")
        if between:
            live_briefly([b"between"] * between)
        restore = f"{brokers.url(1)}/v1/deleted_topics/{first['id']}/restore?name={name}"
        httpx.post(restore, timeout=PATIENCE_S).raise_for_status()
        producer.write(name, new)
        assert read(brokers, name, before + len(new))[0] == list(enumerate(old + new))
