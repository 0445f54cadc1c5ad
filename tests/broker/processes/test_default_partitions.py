"""A topic that is only named: one partition in new clusters, four in those that began with four.
And lists that are appended to while brokers are of two versions."""

from __future__ import annotations

import asyncio
import pathlib
from collections.abc import Callable

import pytest
from confluent_kafka.admin import AdminClient, ConfigResource

from quorate_broker.core.wire.messages import incremental_alter_configs as messages
from quorate_testkit.broker import repository
from quorate_testkit.broker.clients.kafka_client import KafkaClient
from quorate_testkit.broker.clients.producing import produce
from quorate_testkit.broker.processes import Cluster, eventually

pytestmark = pytest.mark.process

FIRST_RELEASE = repository.RELEASES["0.1.0"]
"""It formed clusters with topics of four partitions, and did not store that in the metadata."""
TIMEOUT_S = 60
TOPIC, APPEND = 2, 2


def partitions_of_a_new_topic(cluster: Cluster, name: str) -> int:
    """Create the topic by its first record; the number of its partitions."""
    produce(cluster.bootstrap, name, [b"v"])
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    return len(admin.list_topics(name, timeout=TIMEOUT_S).topics[name].partitions)


def append_to_policy(cluster: Cluster, node_id: int, topic: str) -> int:
    """Send the change to this broker, even if another one leads the metadata; the error code."""
    change = messages.IncrementalAlterableConfig(
        name="cleanup.policy", config_operation=APPEND, value="compact"
    )
    resource = messages.IncrementalAlterConfigsResource(
        resource_type=TOPIC, resource_name=topic, configs=[change]
    )

    async def ask() -> int:
        port = int(cluster.bootstrap_of(node_id).rpartition(":")[2])
        client = await KafkaClient.connect(port)
        answer = await client.ask(
            messages.IncrementalAlterConfigsRequest(resources=[resource]), version=1
        )
        await client.close()
        return int(answer.responses[0].error_code)

    return asyncio.run(ask())


def policy(cluster: Cluster, topic: str) -> str:
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
    found = admin.describe_configs([resource])[resource].result(TIMEOUT_S)
    return str(found["cleanup.policy"].value)


def test_a_new_cluster_gives_one_partition_also_after_a_restart(
    make_cluster: Callable[..., Cluster],
) -> None:
    cluster = make_cluster(nodes=1)
    try:
        for name in ("before", "after"):
            cluster.start()
            cluster.wait_ready()
            assert partitions_of_a_new_topic(cluster, name) == 1
            cluster.stop()
    finally:
        cluster.stop()


def test_a_cluster_of_the_released_version_keeps_four_after_its_upgrade(
    make_cluster: Callable[..., Cluster], tmp_path: pathlib.Path
) -> None:
    cluster = make_cluster()
    source = repository.source_of(FIRST_RELEASE.commit, tmp_path / "released")
    cluster.sources = dict.fromkeys(cluster.brokers, source)
    try:
        cluster.start()
        cluster.wait_ready()
        assert partitions_of_a_new_topic(cluster, "released") == 4
        cluster.stop()
        cluster.sources = {}
        cluster.start()
        cluster.wait_ready()
        for node_id in cluster.brokers:
            topic = f"upgraded-{node_id}"
            assert partitions_of_a_new_topic(cluster, topic) == 4
            for asked in cluster.brokers:
                assert append_to_policy(cluster, asked, topic) == 0
            eventually(
                lambda topic=topic: policy(cluster, topic) == "delete,compact",
                "the list has both, once",
                TIMEOUT_S,
            )
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        resource = ConfigResource(ConfigResource.Type.BROKER, "1")
        found = admin.describe_configs([resource])[resource].result(TIMEOUT_S)["num.partitions"]
        assert (found.value, found.is_default) == ("4", True)
        cluster.stop()
        cluster.start()
        cluster.wait_ready()
        eventually(lambda: cluster.controller(1) > 0, "a leader", TIMEOUT_S)
        assert partitions_of_a_new_topic(cluster, "restarted") == 4
    finally:
        cluster.stop()
