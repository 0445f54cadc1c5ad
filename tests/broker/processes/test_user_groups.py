"""The guide on groups, and their ACLs on every interface of three brokers and a flanking node."""

import base64

import httpx
import pytest

from quorate_testbed import pages
from quorate_testkit.broker import sample_shop
from quorate_testkit.broker.clients.command_line import Quorate
from quorate_testkit.broker.processes import Cluster, eventually
from quorate_testkit.broker.signing_key import SigningKey

pytestmark = [pytest.mark.process, pytest.mark.full]
KEY, FLANKING = SigningKey(), 101


@pytest.fixture
def cluster(tmp_path):
    (tmp_path / "users").write_text(pages.blocks("user-groups", "text")[0].text)
    made = Cluster(tmp_path, 3, 1, ("registry.enable=true",))
    mechanisms = {"sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER"}
    listener = made.add_listener("users", protocol="SASL_PLAINTEXT", **mechanisms)
    for node in made.brokers:
        made.own_settings[node] = (
            *KEY.settings(tmp_path),
            *sample_shop.UNLOCKED,
            "proxy.records.enable=true",
            f"bootstrap.users.location={tmp_path}/users",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS",
        )
    made.own_settings[FLANKING] = (
        f"bootstrap.servers={listener}",
        "client.security.protocol=SASL_PLAINTEXT",
    )
    try:
        made.start()
        made.wait_ready()
        yield made
    finally:
        made.stop()


def try_everything(cluster, credentials):
    """Two of the brokers forward each request, and the flanking node uses the Kafka API."""
    records = "/topics/pay-out/records"
    requests = [
        ("POST", "proxy", records, {"id": 1}),
        ("GET", "proxy", records, None),
        ("POST", "registry", "/subjects/pay-out-value/versions", {"schema": '"string"'}),
        ("GET", "admin", "/ui/api/views/records?name=pay-out", None),
        ("GET", "admin", "/v1/brokers", None),
    ]
    with httpx.Client(headers={"authorization": credentials}, timeout=60, trust_env=False) as http:
        return {
            http.request(method, cluster.url(node, service) + path, json=body).status_code
            for method, service, path, body in requests
            for node in (cluster.brokers if service == "admin" else cluster.nodes)
        }


def test_a_group_allows_and_denies_on_every_interface(cluster, tmp_path, monkeypatch, capsys):
    def expect(credentials, status):
        eventually(lambda: try_everything(cluster, credentials) == {status}, f"only {status}")

    quorate = Quorate(tmp_path, monkeypatch, capsys)
    quorate.save_profile("prod", cluster)
    for line in pages.commands("user-groups"):
        printed = quorate(line.removeprefix("quorate "))
    assert printed.split() == pages.blocks("user-groups", "text")[-1].text.split()
    assert {"group": "payments", "user": "ann"} in quorate.json("--profile prod users groups")
    quorate("--profile prod topics create pay-out --partitions 1")
    for who in ("Group:payments", "Group:interns --deny"):
        quorate(f"--profile prod acls create --principal {who} --operation describe --on-cluster")

    ann = "Basic " + base64.b64encode(b"ann:a long password").decode()
    expect(ann, 200)
    quorate("--profile prod users set-groups ann --none")
    expect(ann, 403)
    expect(f"Bearer {KEY.sign(groups=['payments'])}", 200)
    expect(f"Bearer {KEY.sign()}", 403)
    expect(f"Bearer {KEY.sign(groups=['payments', 'interns'])}", 403)
    assert any(
        "groups of user 'ann': none" in one.log_file.read_text() for one in cluster.nodes.values()
    )
