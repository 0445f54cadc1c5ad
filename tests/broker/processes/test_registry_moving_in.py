"""Another registry's topic is taken over by real brokers, on the native data path."""

import json
import pathlib

import confluent_kafka
import httpx
import pytest
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from quorate_testkit.broker import processes
from quorate_testkit.broker.harnesses.registry import avro

pytestmark = pytest.mark.process

COPIED = 3_000


def copy_topic(bootstrap: str) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap})
    topic = NewTopic("_schemas", 1, 3, config={"cleanup.policy": "compact"})
    admin.create_topics([topic])["_schemas"].result()
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "batch.num.messages": 50})
    for number in range(1, COPIED + 1):
        place = {"subject": f"shop/{number}", "version": 1}
        value = {**place, "id": number, "schema": avro(f"R{number}"), "deleted": False}
        key = {"keytype": "SCHEMA", **place, "magic": 1}
        producer.produce("_schemas", json.dumps(value), json.dumps(key))
    assert producer.flush(120) == 0


def test_copied_ids_continue_on_every_node_while_brokers_are_killed(tmp_path: pathlib.Path) -> None:
    with (
        processes.cluster(tmp_path, 3, 1, ["registry.enable=true"]) as cluster,
        httpx.Client(timeout=120, trust_env=False) as http,
    ):

        def ask(node_id: int, path: str, schema: str = "") -> httpx.Response:
            def answered() -> httpx.Response | None:
                url = cluster.registry_url(node_id) + path
                found = http.post(url, json={"schema": schema}) if schema else http.get(url)
                return None if found.is_server_error else found

            return processes.eventually(answered, path, 120)

        copy_topic(cluster.bootstrap)
        assert ask(101, "/subjects/shop%2F7", avro("R7")).json()["id"] == 7
        for victim in cluster.brokers:
            cluster.kill(victim)
            schema = avro(f"New{victim}")
            new_id = ask(101, f"/subjects/new{victim}/versions", schema).json()["id"]
            assert new_id == COPIED + victim
            cluster.start(victim)
            cluster.wait_ready(victim)
            for node_id in cluster.nodes:
                assert ask(node_id, f"/schemas/ids/{new_id}").json()["schema"] == schema
        assert ask(101, "/status/ready").json() == {"status": "ready"}
