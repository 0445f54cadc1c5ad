"""A job that waits for its retry outlives an upgrade from version 0.5.0, and a rollback to
the previous release."""

import asyncio
import signal

import httpx
import pytest

from quorate_broker.core.groups.share.deliveries import Type
from quorate_broker.interfaces.client import offsets
from quorate_broker.interfaces.client.gateway import Partition
from quorate_testkit.broker import repository
from quorate_testkit.broker.clients.share_member import ShareMember
from quorate_testkit.broker.clients.topic_client import TopicClient, open_gateway
from quorate_testkit.broker.processes import eventually, feature_of

pytestmark = [pytest.mark.process, pytest.mark.full, pytest.mark.timeout(900)]
JOBS = Partition("jobs", 0)


def test_waiting_jobs_outlive_an_upgrade_and_a_rollback(make_cluster, source_of):
    oldest, previous = map(source_of, (repository.RELEASES["0.5.0"], repository.PREVIOUS_RELEASE))
    cluster = make_cluster(settings=["feature.level.raise=asked", "offsets.topic.num.partitions=1"])
    cluster.sources = dict.fromkeys(cluster.brokers, oldest)

    def roll(source):
        for node_id in cluster.brokers:
            cluster.signal(node_id, signal.SIGTERM)
            assert cluster.wait_ended(node_id) == 0
            cluster.sources.pop(node_id, None)
            cluster.sources |= {node_id: source} if source else {}
            cluster.start(node_id)
            cluster.wait_ready(node_id)

    def activate(feature):
        path, body = f"/v1/features/{feature}", {"state": "active"}
        eventually(
            lambda: httpx.put(cluster.url(1) + path, json=body, timeout=60).is_success,
            feature,
            retried=(httpx.TransportError,),
        )

    def work(kind, *values, **settings):
        """Writes these jobs, and acknowledges what arrives until the last of them. Returns the
        delivery counts."""

        async def run():
            client, got = TopicClient(open_gateway(cluster.bootstrap), 3), {}
            member = ShareMember(client.gateway, "g", JOBS)
            if settings:
                await client.create(JOBS.topic)
            await member.join(share_auto_offset_reset="earliest", **settings)
            await client.write(JOBS.topic, *values)
            last = (await client.bounds(JOBS.topic))[-1]
            while last not in got:
                await member.acknowledge(dict.fromkeys(some := await member.fetch(), kind))
                got |= some
            assert await offsets.share_starts(client.gateway, "g") == {JOBS: 0}
            client.gateway.close()
            return got

        return asyncio.run(run())

    try:
        cluster.start()
        cluster.wait_ready()
        activate("user_groups")
        assert work(Type.RELEASE, b"old", share_retry_backoff_ms=3_600_000) == {0: 1}
        cluster.stop()
        cluster.sources = {}
        cluster.start()
        activate(feature_of(repository.PREVIOUS_RELEASE.feature_level))
        cluster.wait_ready()
        assert work(Type.RELEASE, b"new") == {1: 1}
        roll(previous)
        assert work(Type.RELEASE, b"old") == {2: 1}
        roll(None)
        assert work(Type.ACCEPT, b"done") == {3: 1}
        assert cluster.get(1, "/v1/groups/g")["jobs"]["waiting"] == 3
    finally:
        cluster.stop()
