"""Logs and webhooks through a real broker and a flanking node, read back by a Kafka client."""

from __future__ import annotations

import gzip
import os
import pathlib
import re
import subprocess
import sys
from collections.abc import Iterator

import httpx
import pytest

from quorate_testbed import pages
from quorate_testkit.broker import processes
from quorate_testkit.broker.clients.http_senders import create_topic, read_topic

pytestmark = pytest.mark.process

on_both_nodes = pytest.mark.parametrize("node_id", [1, 101], ids=["broker", "flanking"])


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[processes.Cluster]:
    settings = ["proxy.produce.timeout.ms=120000"]
    with processes.cluster(tmp_path_factory.mktemp("ingest"), 1, 1, settings) as made:
        yield made


@pytest.fixture
def http(cluster: processes.Cluster, node_id: int) -> Iterator[httpx.Client]:
    with httpx.Client(base_url=cluster.url(node_id, "proxy"), timeout=240, trust_env=False) as made:
        yield made


@on_both_nodes
def test_a_chunk_of_ten_megabytes_is_stored_in_order(
    cluster: processes.Cluster, http: httpx.Client, node_id: int
) -> None:
    create_topic(cluster, topic := f"large-{node_id}")
    lines = [b'{"n":%d,"message":"%b"}' % (number, b"x" * 500) for number in range(20_000)]
    answer = http.post(
        f"/topics/{topic}/records?key_field=n",
        content=gzip.compress(b"\n".join(lines), 1),
        headers={"Content-Type": "application/x-ndjson", "Content-Encoding": "gzip"},
    )
    assert answer.json() == {"stored": len(lines)}
    stored = [(int(one.key()), one.value()) for one in read_topic(cluster, topic)]
    assert stored == list(enumerate(lines))


@on_both_nodes
def test_headers_and_timestamps_reach_consumers(
    cluster: processes.Cluster, http: httpx.Client, node_id: int
) -> None:
    create_topic(cluster, topic := f"headers-{node_id}", {"retention.ms": "-1"})
    headers = [{"key": "é", "value": "/wA="}, {"key": "none"}]
    records = [{"value": 1, "timestamp": 9_000, "headers": headers}, {"value": 2, "timestamp": 5}]
    assert http.post(f"/topics/{topic}", json={"records": records}).status_code == 200
    stored = [(one.timestamp()[1], one.headers()) for one in read_topic(cluster, topic)]
    assert stored == [(9_000, [("é", b"\xff\0"), ("none", None)]), (5, None)]


@on_both_nodes
def test_only_a_record_above_the_topics_limit_is_too_large(
    cluster: processes.Cluster, http: httpx.Client, node_id: int
) -> None:
    create_topic(cluster, topic := f"small-{node_id}", {"max.message.bytes": "2000"})
    answer = http.post(f"/topics/{topic}/records", json=["x" * 500] * 10 + ["x" * 2_000])
    assert (answer.status_code, answer.json()["stored"]) == (413, 10)
    assert len(read_topic(cluster, topic)) == 10
    assert http.post(f"/topics/{topic}/records", json=[]).json() == {"stored": 0}
    assert http.post("/topics/absent/records", json=[]).status_code == 404


def test_the_commands_of_the_guide_work(cluster: processes.Cluster, tmp_path: pathlib.Path) -> None:
    script = "\n".join(pages.commands("logs-and-webhooks"))
    script = script.replace("http://127.0.0.1:8082", cluster.url(101, "proxy"))
    script = re.sub(r"(?m)^quorate .*", rf"\g<0> -b {cluster.bootstrap}", script)
    environment = {
        "PATH": f"{pathlib.Path(sys.executable).parent}:{os.environ['PATH']}",
        "HOME": str(tmp_path),
    }
    subprocess.run(["bash", "-ec", script], env=environment, check=True, timeout=240)
    assert [(one.key(), one.value()) for one in read_topic(cluster, "events")] == [
        (b"cart", b'{"service":"cart","level":"info"}'),
        (b"search", b'{"service":"search","level":"error"}'),
        (None, b"started"),
        (None, b"stopped"),
        (b"42", b'{"action": "opened"}'),
        (b"order-7", b'{"total": 19}'),
    ]
