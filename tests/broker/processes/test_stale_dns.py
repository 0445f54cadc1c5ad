"""A rolling restart in which the DNS record of the restarted broker is not up to date yet."""

import signal

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from quorate_testkit.broker.processes import Cluster, eventually, free_port

pytestmark = [pytest.mark.process, pytest.mark.full]

RESOLVER = """
import pathlib, socket

original = socket.getaddrinfo

def resolve(host, port, *arguments, **options):
    if host == "broker-3.test":
        host, port = "127.0.0.1", pathlib.Path(__file__).with_name("record").read_text()
        if not port:
            raise socket.gaierror("Name or service not known")
    return original(host, port, *arguments, **options)

socket.getaddrinfo = resolve
"""
"""Resolves the name of broker 3 from a file. A port takes the place of the pod's IP address."""


@pytest.fixture
def brokers(tmp_path):
    cluster = Cluster(tmp_path)
    (tmp_path / "sitecustomize.py").write_text(RESOLVER)
    (tmp_path / "record").write_text(str(cluster.nodes[3].ports["rpc-port"]))
    for node_id, node in cluster.nodes.items():
        cluster.environments[node_id] = {"PYTHONPATH": str(tmp_path)}
        config = node.config_file.read_text().replace("3@127.0.0.1", "3@broker-3.test")
        node.config_file.write_text(config)
    try:
        cluster.start()
        cluster.wait_ready()
        yield cluster
    finally:
        cluster.stop()


def stop(brokers, node_id):
    brokers.signal(node_id, signal.SIGTERM)
    assert brokers.wait_ended(node_id) == 0


@pytest.mark.parametrize("fault", ["missing", "old address"])
def test_a_restarted_broker_leads_nothing_until_its_record_is_updated(brokers, tmp_path, fault):
    admin = AdminClient({"bootstrap.servers": brokers.bootstrap_of(2), "log_level": 0})
    admin.create_topics([NewTopic("t", 24, 3)])["t"].result(60)

    def find_leaders(in_sync):
        partitions = admin.list_topics(timeout=60).topics["t"].partitions.values()
        is_settled = all(set(one.isrs) == in_sync and one.leader in in_sync for one in partitions)
        return {one.leader for one in partitions} if is_settled else None

    eventually(lambda: find_leaders({1, 2, 3}), "all replicas are in sync")
    stop(brokers, 3)
    record = tmp_path / "record"
    current = record.read_text()
    record.write_text("" if fault == "missing" else str(free_port()))
    eventually(lambda: find_leaders({1, 2}), "broker 3 is out of sync")
    brokers.start(3)
    brokers.wait_ready(3)
    eventually(lambda: find_leaders({1, 2, 3}), "broker 3 has caught up")
    assert brokers.get(2, "/v1/cluster/health_overview")["nodes_awaiting_dns"] == [3]

    stop(brokers, 1)
    assert eventually(lambda: find_leaders({2, 3}), "new leaders") == {2}

    record.write_text(current)
    eventually(lambda: find_leaders({2, 3}) == {2, 3}, "broker 3 leads its partitions again")
    assert brokers.get(2, "/v1/cluster/health_overview")["nodes_awaiting_dns"] == []
