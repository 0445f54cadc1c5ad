"""Real processes whose clients reach the broker only through a narrow link."""

import asyncio
import contextlib
import dataclasses

import httpx
import pytest

from quorate_testkit.broker import processes, usage
from quorate_testkit.broker.clients import kafka_client
from quorate_testkit.broker.clients.command_line import Quorate
from quorate_testkit.broker.clients.http_senders import create_topic
from quorate_testkit.broker.narrow_link import HOST, NarrowLink
from quorate_testkit.waiting import until

pytestmark = [pytest.mark.process, pytest.mark.full, pytest.mark.timeout(300)]

FLANKING = 101
VALUE = "x" * 900_000
BYTES_PER_S = len(VALUE) / 20
"""A record needs more time than any timeout of these tests allows."""


@contextlib.contextmanager
def behind_link(folder, flanking, *settings):
    link = NarrowLink(BYTES_PER_S, processes.free_port())

    class Cluster(processes.Cluster):
        def choose_options(self, nodes, flanking):
            options = super().choose_options(nodes, flanking)
            return dataclasses.replace(options, advertise=f"{HOST}:{link.port}")

    cluster = Cluster(folder, 1, flanking, settings)
    with link.in_thread(cluster.options.port):
        try:
            cluster.start()
            cluster.wait_ready()
            create_topic(cluster, "t")
            yield cluster, link
        finally:
            cluster.stop()


def test_a_flanking_node_writes_and_reads_a_record_with_one_attempt_each(tmp_path):
    with (
        behind_link(tmp_path, 1, "proxy.records.enable=true") as (cluster, link),
        httpx.Client(base_url=cluster.url(FLANKING, "proxy"), timeout=120, trust_env=False) as http,
    ):
        stored = http.post(
            "/topics/t/records", content=VALUE, headers={"Content-Type": "text/plain"}
        )
        assert stored.json() == {"stored": 1}
        assert VALUE in http.get("/topics/t/records?partition=0&offset=0").text
        assert link.carried < 2.1 * len(VALUE)


def test_the_command_writes_and_reads_a_record_with_one_attempt_each(tmp_path, monkeypatch, capsys):
    quorate = Quorate(tmp_path, monkeypatch, capsys)
    (tmp_path / "record").write_text(VALUE)
    with behind_link(tmp_path, 0) as (cluster, link):
        quorate.save_profile("narrow", cluster)
        quorate("--timeout 5 produce t record")
        assert VALUE in quorate("--timeout 5 consume t --until-end")
        assert link.carried < 2.1 * len(VALUE)


def test_the_native_data_path_keeps_a_client_that_writes_and_reads_slowly(tmp_path):
    write = kafka_client.produce_request("t", kafka_client.some_batch(VALUE.encode()))
    read = kafka_client.fetch_request("t", max_bytes=1 << 30)
    read.topics[0].partitions[0].partition_max_bytes = 1 << 30

    async def slowly(cluster, link, request, version, direction):
        """Repeats a request until the extension serves it, and then narrows the link."""
        link.bytes_per_s = 1e9
        client = await kafka_client.KafkaClient.connect(link.port)
        while not usage.native_bytes(cluster.url(1))[direction] > 8 * len(VALUE):
            await client.ask(request, version)
        link.bytes_per_s, before = BYTES_PER_S, link.carried
        client.send(request, version)
        await until(lambda: link.carried - before > len(VALUE) / 2, every_s=0.1)
        link.bytes_per_s = 1e9
        response = await client.receive()
        await client.close()
        return response

    with behind_link(tmp_path, 0, "connections.max.idle.ms=3000") as (cluster, link):
        written = asyncio.run(slowly(cluster, link, write, 9, 0))
        assert not written.responses[0].partition_responses[0].error_code
        fetched = asyncio.run(slowly(cluster, link, read, 12, 1))
        assert len(fetched.responses[0].partitions[0].records) > 8 * len(VALUE)
