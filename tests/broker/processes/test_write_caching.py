"""Topics with `write.caching=true` on real brokers, with a real client."""

import contextlib

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from quorate_testkit.broker import processes, sabotage
from quorate_testkit.broker.clients.clients import AioKafka
from quorate_testkit.broker.processes import eventually

pytestmark = pytest.mark.process
TOPICS = {
    "cached": {"write.caching": "true"},
    "synced": {"flush.ms": "1000", "flush.bytes": "999999"},
}


class Writer:
    """Creates the topics, and writes numbers to them."""

    def __init__(self, cluster):
        self.admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        topics = [
            NewTopic(name, 1, len(cluster.brokers), config=own) for name, own in TOPICS.items()
        ]
        for created in self.admin.create_topics(topics).values():
            created.result(60)
        self.acked = {name: [] for name in TOPICS}
        self._sent = dict.fromkeys(TOPICS, 0)
        # One for each topic: responses of a connection come in order.
        settings = {"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True}
        self._producers = {name: confluent_kafka.Producer(settings) for name in TOPICS}

    def send(self, topic, count=1):
        for _ in range(count):
            self._producers[topic].produce(topic, b"%d" % self._sent[topic], on_delivery=self._note)
            self._sent[topic] += 1

    def flush(self, topic, seconds=60):
        """How many records are not acknowledged afterwards."""
        return self._producers[topic].flush(seconds)

    def close(self):
        """Or the clients would go on trying ports that later tests use."""
        while self._producers:
            _, producer = self._producers.popitem()
            producer.purge()
            producer.flush(10)
        del self.admin

    def _note(self, error, message):
        if error is None:
            self.acked[message.topic()].append(message.value())


@pytest.fixture
def make_writer():
    with contextlib.ExitStack() as stack:
        yield lambda cluster: stack.enter_context(contextlib.closing(Writer(cluster)))


def read(cluster, count):
    """Without a group, whose coordinator would need a disk."""
    return [one.value for one in AioKafka().read(cluster.bootstrap, "cached", count)]


def test_records_are_acknowledged_and_read_while_no_disk_syncs(tmp_path, make_cluster, make_writer):
    # An election needs the disks, so there must be none.
    steady = ["raft.election.timeout.ms=5000", "auto.leader.rebalance.enable=false"]
    cluster, trouble = make_cluster(settings=steady), tmp_path / "trouble.json"
    cluster.switches = {node_id: {sabotage.TROUBLE: str(trouble)} for node_id in cluster.nodes}
    try:
        cluster.start()
        cluster.wait_ready()
        writer = make_writer(cluster)

        def is_acknowledged(topic):
            writer.send(topic)
            return writer.flush(topic, 2) == 0

        for topic in TOPICS:
            writer.send(topic)
            assert writer.flush(topic) == 0
        sabotage.Trouble(sync_s=600).write(trouble)
        eventually(lambda: not is_acknowledged("synced"), "syncs that hang")
        for _ in range(5):
            writer.send("cached")
            assert writer.flush("cached") == 0
        assert read(cluster, 6) == writer.acked["cached"] == [b"%d" % n for n in range(6)]
        assert writer.flush("synced", 0) == 1
    finally:
        for node_id in cluster.running:
            cluster.kill(node_id)


def test_kill_9_of_the_leader_loses_no_record_that_a_follower_has_in_memory(three, make_writer):
    writer = make_writer(three)
    writer.send("cached")
    assert writer.flush("cached") == 0
    leader = three.partition_leader("cached")
    for number in range(1, 300):
        writer.send("cached")
        assert writer.flush("cached") == 0
        if number == 200:
            three.kill(leader)
    assert read(three, 300) == writer.acked["cached"] == [b"%d" % n for n in range(300)]


def test_a_clean_stop_loses_nothing_and_the_setting_is_listed_where_it_is_set(
    tmp_path, make_writer
):
    with processes.cluster(tmp_path, nodes=1) as cluster:
        writer = make_writer(cluster)
        described = writer.admin.describe_configs(
            [ConfigResource("topic", name) for name in TOPICS]
        )
        found = {topic.name: future.result(60) for topic, future in described.items()}
        assert found["cached"]["write.caching"].value == "true"
        assert "write.caching" not in found["synced"]
        writer.send("cached", 100)
        assert writer.flush("cached") == 0
        cluster.stop()
        cluster.start()
        cluster.wait_ready()
        assert read(cluster, 100) == [b"%d" % n for n in range(100)]
        assert "Data path: native" in cluster.nodes[1].log_file.read_text()
