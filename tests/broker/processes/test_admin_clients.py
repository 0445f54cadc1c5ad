"""Admin clients that connect while the cluster elects its leader."""

from __future__ import annotations

import asyncio

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from quorate_testkit.broker.harnesses import real_node

pytestmark = pytest.mark.process

TIMEOUT_S = 30


async def test_librdkafka_creates_a_topic_although_its_metadata_had_no_cluster_leader(
    tmp_path, monkeypatch
) -> None:
    """librdkafka does not ask for the controller again, so the election's end would not help."""
    async with real_node.running(tmp_path) as broker:
        monkeypatch.setattr(type(broker.node.context), "controller_id", -1)
        admin = AdminClient({"bootstrap.servers": f"127.0.0.1:{broker.port}"})
        created = admin.create_topics([NewTopic("orders", 1, 1)])["orders"]
        await asyncio.to_thread(created.result, TIMEOUT_S)
        assert "orders" in broker.node.context.image.topics
