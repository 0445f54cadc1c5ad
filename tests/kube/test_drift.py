"""Brokers that differ from the spec are reported in the status until they no longer do."""

import datetime
from collections.abc import Iterator

import pytest

from quorate_operator.certificates import issuing
from quorate_operator.manifests import secrets
from quorate_testbed.polling import eventually
from quorate_testbed.product import BrokerCluster, Json
from quorate_testkit.operator import certificates

STRAY, STRAY_ID = "stray-8", 9


def drift(three: BrokerCluster) -> Json | None:
    conditions = three.status()["conditions"]
    return next((one for one in conditions if one["type"] == "Drift"), None)


def has_no_drift(three: BrokerCluster) -> bool:
    return drift(three) is None


ALONE = """
import sys
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
bootstrap, node_id, name, value = sys.argv[1:]
do = AlterConfigOpType.SET if value else AlterConfigOpType.DELETE
entry = ConfigEntry(name, value or None, incremental_operation=do)
asked = ConfigResource(ConfigResource.Type.BROKER, node_id, incremental_configs=[entry])
admin = AdminClient({"bootstrap.servers": bootstrap})
for done in admin.incremental_alter_configs([asked]).values():
    done.result(30)
"""


def test_a_setting_changed_on_one_broker_alone_is_reported_as_drift_until_it_is_reverted(
    three: BrokerCluster,
) -> None:
    three.client.python(ALONE, three.bootstrap, "2", "max.connections", "500")
    reported = eventually(lambda: drift(three), what="reported")
    assert (reported["status"], reported["reason"]) == ("True", "ConfigSkew")
    assert three.pod_of(2) in reported["message"]
    assert "max.connections" in reported["message"]
    three.client.python(ALONE, three.bootstrap, "2", "max.connections", "")
    eventually(lambda: has_no_drift(three), what="no more drift")


def certify_stray(three: BrokerCluster) -> Json:
    """Returns the brokers' Secret with one more certificate, without which no broker can join."""
    files, ca = (
        secrets.read(three.kubectl.get("secret", f"{three.name}-{name}") or {}).files
        for name in ("broker-certificates", "brokers-ca")
    )
    uri = f"quorate://{three.name}.{three.kubectl.namespace}/brokers/{STRAY_ID}"
    subject = issuing.Subject(STRAY, uris=frozenset({uri}), is_server=True, is_client=True)
    authority, now = (
        issuing.KeyPair(ca["ca.crt"], ca["ca.key"]),
        datetime.datetime.now(datetime.UTC),
    )
    pair = issuing.issue(authority, subject, now, certificates.seeded())
    own = {f"broker-{STRAY_ID}.crt": pair.certificate, f"broker-{STRAY_ID}.key": pair.key}
    data = secrets.encode({**files, **own})
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": STRAY}, "data": data}


@pytest.fixture
def stray(three: BrokerCluster) -> Iterator[str]:
    """A pod that is in no spec, with the image and the settings of one of the three brokers."""
    pod = three.pod(1)
    spec = {
        key: pod["spec"][key]
        for key in ("containers", "volumes", "securityContext", "automountServiceAccountToken")
    }
    for volume in spec["volumes"]:
        if volume["name"] == "data":
            del volume["persistentVolumeClaim"]
            volume["emptyDir"] = {}
        elif volume["name"] == "tls":
            volume["secret"]["secretName"] = STRAY
    spec |= {"hostname": STRAY, "subdomain": f"{three.name}-brokers", "enableServiceLinks": False}
    labels = {"quorate.dev/cluster": three.name, "quorate.dev/role": "broker"}
    metadata = {"name": STRAY, "labels": labels}
    three.kubectl.apply(certify_stray(three))
    try:
        three.kubectl.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
        yield STRAY
    finally:
        three.kubectl("delete", "pod", STRAY, "--ignore-not-found", "--grace-period=1")


@pytest.mark.full
def test_a_broker_that_is_not_in_the_spec_is_reported_and_decommissioned(
    three: BrokerCluster, stray: str
) -> None:
    def notes() -> list[str]:
        return [one["note"] for one in three.events() if one["reason"] == "UnknownBroker"]

    assert f"broker {STRAY_ID} is a member" in eventually(notes, deadline_s=60, what="reported")[0]

    def refused() -> bool:
        return f"broker {STRAY_ID} was decommissioned" in three.kubectl("logs", stray).lower()

    def as_it_was() -> bool:
        members = three.admin(three.status()["leader"]["nodeId"], "/v1/brokers")
        assert [one["node_id"] for one in members or []] == three.broker_ids()
        return has_no_drift(three)

    eventually(refused, deadline_s=60, what="it comes in no more, and says why")
    eventually(as_it_was, what="no more drift")
