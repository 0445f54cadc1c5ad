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
    producer = confluent_kafka.Producer(servers | {"enable.idempotence": True})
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
