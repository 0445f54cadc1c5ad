"""The guide "Replace Redpanda": its tables, and its settings on brokers with one CA for all."""

import re
import ssl
import tomllib

import httpx
import pytest

from quorate_broker.cli.grammar import index
from quorate_broker.shared import config
from quorate_testbed import pages
from quorate_testkit.broker.certificates import Authority
from quorate_testkit.broker.processes import cluster, eventually

PAGE = (pages.FOLDER / "replace-redpanda.md").read_text()


def rows(start: str) -> list[list[list[str]]]:
    """The names in each cell of the tables between `start` and the next heading."""
    lines = PAGE.partition(start)[2].partition("\n## ")[0].splitlines()
    found = [line.split("|")[1:] for line in lines if line.startswith("| `")]
    assert found
    return [[re.findall(r"`([^`]+)`", cell) for cell in cells] for cells in found]


def test_the_settings_and_commands_of_the_tables_exist() -> None:
    assert {one for row in rows("## Translate the settings") for one in row[1]} <= {
        *config.SETTINGS
    }
    for theirs, ours, _ in rows("accepts both names"):
        assert [config.SETTINGS[name].alias for name in ours] == theirs
    assert set(re.findall(r"`quorate ([a-z ]+)`", PAGE)) <= {*index.COMMANDS}


@pytest.mark.process
def test_brokers_without_uris_form_a_cluster_and_show_only_its_health(tmp_path) -> None:
    authority = Authority(tmp_path / "ca")
    broker = authority.issue("broker", "/O=Shop/CN=cluster.example.com")
    client = authority.issue("client", "/O=Shop/CN=api.infra.example.com")
    lines = (
        block.text.strip().partition(" = ") for block in pages.blocks("replace-redpanda", "toml")
    )
    settings = {name: tomllib.loads(f"value = {text}")["value"] for name, _, text in lines} | {
        "rpc.ssl.mode": "require",
        "admin.protocol": "HTTP,HTTPS",
        "admin.ssl.client.auth": "requested",
        "admin.authentication.required": True,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:infra",
    }
    for prefix in ("ssl", "rpc.ssl"):
        settings[f"{prefix}.keystore.location"] = broker.certificate
        settings[f"{prefix}.keystore.key.location"] = broker.key
        settings[f"{prefix}.truststore.location"] = authority.certificate
    context = ssl.create_default_context(cafile=authority.certificate)
    context.load_cert_chain(client.certificate, client.key)
    with (
        cluster(tmp_path, 2, 0, [f"{name}={value}" for name, value in settings.items()]) as made,
        httpx.Client(verify=context, trust_env=False, timeout=60) as http,
    ):
        address = f"127.0.0.1:{made.nodes[1].admin_port}/v1"
        health = f"http://{address}/cluster/health_overview"
        eventually(lambda: http.get(health).json()["is_healthy"], "a healthy cluster")
        assert http.get(health).json()["all_nodes"] == [1, 2]
        assert http.post(health).status_code == 401
        for route in (name for row in rows("## Check your calls")[:4] for name in row[0]):
            is_open = http.get(f"http://{address}/{route}").status_code != 401
            assert is_open == health.endswith(route)
            assert http.get(f"https://{address}/{route}").status_code == 200, route
