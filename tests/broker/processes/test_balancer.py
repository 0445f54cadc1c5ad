"""The balancer heals and levels a cluster of real processes, while clients write and read."""

import contextlib
import itertools
import shutil
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from quorate_testkit.broker import processes
from quorate_testkit.broker.processes import eventually

pytestmark = pytest.mark.process

PARTITIONS = 12
STATUS = "/v1/cluster/partition_balancer/status"
SETTINGS = ("balancer.interval.ms=500", "balancer.disk.threshold.percent=100")


@contextlib.contextmanager
def load(cluster, **placement):
    """Write to all partitions evenly. The consumer must read each record once, without errors."""
    servers = {"bootstrap.servers": cluster.bootstrap}
    admin = AdminClient(servers)
    admin.create_topics([NewTopic("t", PARTITIONS, **placement)])["t"].result(60)
    # Each batch counts as load. Without a linger, a busier broker would get fewer batches.
    producer = confluent_kafka.Producer(servers | {"enable.idempotence": True, "linger.ms": 100})
    consumer = confluent_kafka.Consumer(servers | {"group.id": "g", "enable.auto.commit": False})
    consumer.assign([confluent_kafka.TopicPartition("t", i, 0) for i in range(PARTITIONS)])
    ended, results, read = threading.Event(), [], []

    def consume():
        for message in consumer.consume(1_000, 0):
            assert message.error() is None
            read.append(int(message.value()))
        return len(read)

    def work():
        numbers = itertools.count()
        while not ended.wait(0.02):
            for index in range(PARTITIONS):
                value = b"%1000d" % next(numbers)
                producer.produce("t", value, None, index, lambda error, _: results.append(error))
            producer.poll(0)
            consume()
        assert producer.flush(60) == 0

    with contextlib.closing(consumer), ThreadPoolExecutor(1) as pool:
        working = pool.submit(work)
        try:
            eventually(lambda: bool(read), "the first records")
            yield
        finally:
            ended.set()
        working.result()
        eventually(lambda: consume() >= len(results), "all records")
    assert not any(results)
    assert sorted(read) == list(range(len(results)))


def partitions(cluster):
    path = "/v1/partitions/kafka/t/"
    return [cluster.get(cluster.running[0], f"{path}{i}") or {} for i in range(PARTITIONS)]


def test_the_replicas_of_a_dead_cluster_leader_are_replaced(tmp_path):
    settings = (*SETTINGS, "balancer.broker.absence.ms=3000")
    with (
        processes.cluster(tmp_path, 4, settings=settings) as cluster,
        load(cluster, replication_factor=3),
    ):
        dead = cluster.wait_leader()
        cluster.kill(dead)

        def find_healed():
            in_sync = [sorted(one.get("in_sync_replicas", ())) for one in partitions(cluster)]
            status = cluster.get(cluster.running[0], STATUS) or {}
            is_healed = in_sync == [cluster.running] * PARTITIONS
            return is_healed and status.get("status") == "ready" and status

        status = eventually(find_healed, "three replicas of each partition", 120)
        assert status["violations"] == {"unavailable_nodes": [dead]}
        assert status["moves"][0]["reason"].startswith(f"Broker {dead} has been absent")


def test_busy_leaders_spread_over_the_brokers(tmp_path):
    settings = (*SETTINGS, "balancer.load.window.ms=2000", "balancer.load.min.bytes.per.second=9")
    settings += ("balancer.load.threshold.percent=10",)  # a fifth leader adds at most 25%
    with (
        processes.cluster(tmp_path, settings=settings) as cluster,
        load(cluster, replica_assignment=[[1, 2, 3]] * PARTITIONS),
    ):

        def is_level():
            busy = (cluster.get(2, "/v1/cluster/traffic") or {}).get("partitions", ())
            both = [one for one in busy if one["bytes_in_per_second"] * one["bytes_out_per_second"]]
            return Counter(one["leader"] for one in both) == {1: 4, 2: 4, 3: 4}

        eventually(is_level, "four busy leaders on each broker", 120)
        moves = eventually(lambda: cluster.get(3, STATUS)["moves"] or None, "the moves")
        assert {(one["goal"], one["bytes"]) for one in moves} == {("leader_load", 0)}


def test_the_disk_usage_is_that_of_df(tmp_path):
    with processes.cluster(tmp_path, 1, settings=SETTINGS) as cluster:

        def agrees():
            _, used, free = shutil.disk_usage(tmp_path)
            brokers = (cluster.get(1, STATUS) or {}).get("brokers", ())
            expected = pytest.approx([100 * used / (used + free)], abs=1)
            return [one["disk_used_percent"] for one in brokers] == expected

        eventually(agrees, "the disk usage without reserved blocks")


@pytest.mark.full
def test_internal_topics_work_after_shrinking_below_min_insync_replicas(tmp_path):
    def use(number):
        """Commit an offset, a transaction and a schema, and check those of the previous call."""
        servers = {"bootstrap.servers": cluster.bootstrap_of(1)}
        offsets = [confluent_kafka.TopicPartition("t", index, number) for index in range(2)]
        with contextlib.closing(confluent_kafka.Consumer(servers | {"group.id": "g"})) as consumer:
            before = [max(0, one.offset) for one in consumer.committed(offsets, 60)]
            assert before == [number - 1] * 2
            consumer.commit(offsets=offsets[:1], asynchronous=False)
            producer = confluent_kafka.Producer(servers | {"transactional.id": "x"})
            producer.init_transactions(60)
            producer.begin_transaction()
            producer.produce("t", b"value")
            group = consumer.consumer_group_metadata()
            producer.send_offsets_to_transaction(offsets[1:], group, 60)
            producer.commit_transaction(60)
            assert [one.offset for one in consumer.committed(offsets, 60)] == [number] * 2
        with SchemaRegistryClient({"url": cluster.registry_url(), "timeout": 60}) as registry:
            schema = Schema(f'{{"type": "fixed", "name": "f", "size": {number}}}', "AVRO")
            assert registry.register_schema(f"s{number}", schema) == number

    def decommission(node_id):
        path = f"/v1/brokers/{node_id}/decommission"
        eventually(lambda: cluster.post(1, path, "PUT") == 200, "the start of the decommission")
        eventually(lambda: (cluster.get(1, path) or {}).get("finished", False), "its end", 120)
        cluster.kill(node_id)

    settings = (*SETTINGS, "registry.enable=true", "min.insync.replicas=3")
    with processes.cluster(tmp_path, settings=settings) as cluster:
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap_of(1)})
        admin.create_topics([NewTopic("t", 2, 1)])["t"].result(60)
        use(1)
        assert len(admin.list_topics(timeout=60).topics["_schemas"].partitions[0].replicas) == 3
        for number, node_id in enumerate((3, 2), 2):
            decommission(node_id)
            use(number)
