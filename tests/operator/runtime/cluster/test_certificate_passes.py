"""Passes over a cluster with TLS: its Secrets exist before its pods, and stay valid."""

from __future__ import annotations

import asyncio
import base64
import datetime
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from quorate_operator.certificates import issuing
from quorate_operator.manifests import secrets
from quorate_operator.names import RENEW_ANNOTATION, Names
from quorate_operator.plan.certificates import issuance, report
from quorate_testkit.operator import certificates
from quorate_testkit.operator.reconcile_harness import BC, ReconcileHarness, running_reconciler
from quorate_testkit.operator.scene import KEY, NOW, SPEC, Scene

NAMES = Names(KEY)
SECRETS = issuance.secret_names(NAMES)


Story = Callable[[ReconcileHarness], Awaitable[None]]


def with_tls(story: Story) -> Callable[[Scene], None]:
    """A test that begins with a new cluster."""

    async def run(scene: Scene) -> None:
        async with running_reconciler(scene) as harness:
            harness.edit(tls={"enabled": True})
            await story(harness)

    return lambda scene: asyncio.run(run(scene))


def files(harness: ReconcileHarness, name: str) -> dict[str, str]:
    data = harness.fake.objects["secrets", KEY.namespace, name]["data"]
    return {file: base64.b64decode(text).decode() for file, text in data.items()}


def contents(harness: ReconcileHarness) -> dict[str, dict[str, str]]:
    return {name: files(harness, name) for name in SECRETS}


@with_tls
async def test_secrets_are_written_before_anything_that_mounts_them(harness: ReconcileHarness):
    await harness.run()
    writes = [one for one in harness.fake.writes if "status" not in one]
    assert writes[: len(SECRETS)] == [f"apply secrets/{name}" for name in SECRETS]
    assert "apply statefulsets/orders-broker" in writes
    trusted = harness.fake.objects["configmaps", "shop", "orders-ca"]["data"]["ca.crt"]
    assert trusted == files(harness, "orders-operator")["ca.crt"]
    assert harness.condition("CertificatesReady")["reason"] == "Issued"


@with_tls
async def test_a_settled_cluster_writes_nothing(
    harness: ReconcileHarness,
):
    await harness.converge()
    result = await harness.run()
    assert harness.fake.writes == []
    assert not result.again
    assert result.due_in_s is not None
    assert 240 < result.due_in_s / 86400 < 244


@with_tls
async def test_without_the_right_to_secrets_no_pod_is_made(
    harness: ReconcileHarness,
):
    refusal = (403, 'secrets "orders-cluster-ca" is forbidden: User "x" cannot patch secrets')
    harness.fake.refuse["apply secrets/orders-cluster-ca"] = refusal
    assert (await harness.run()).due_in_s == report.POLL_S
    found = harness.condition("CertificatesReady")
    assert (found["status"], found["reason"]) == ("False", "SecretsForbidden")
    assert found["message"] == secrets.FORBIDDEN.format("shop")
    assert harness.condition("Stalled")["message"] == found["message"]
    assert not any("statefulsets" in one for one in harness.fake.writes)
    harness.fake.refuse.clear()
    await harness.run()
    assert harness.condition("CertificatesReady")["status"] == "True"
    assert ("statefulsets", "shop", "orders-broker") in harness.fake.objects


@with_tls
async def test_a_full_quota_is_reported_as_such_and_tried_again(harness: ReconcileHarness):
    harness.fake.store.full.add(("secrets", "shop"))
    assert (await harness.run()).due_in_s < report.POLL_S
    found = harness.condition("CertificatesReady")
    assert (found["status"], found["reason"]) == ("False", "QuotaExceeded")
    assert harness.condition("Stalled")["message"] == found["message"]
    harness.fake.store.full.clear()
    await harness.run()
    assert harness.condition("CertificatesReady")["status"] == "True"


@with_tls
async def test_somebody_elses_secret_of_the_same_name_is_left_alone(harness: ReconcileHarness):
    metadata = {"name": "orders-operator", "namespace": "shop"}
    before = harness.fake.put("secrets", {"metadata": metadata, "data": {"a": "Yg=="}})
    await harness.run()
    assert harness.condition("CertificatesReady")["reason"] == "NameTaken"
    found = harness.fake.objects["secrets", "shop", "orders-operator"]
    assert found["data"] == before["data"] == {"a": "Yg=="}


@with_tls
async def test_certificates_are_renewed_by_age_and_on_request(
    harness: ReconcileHarness,
):
    await harness.converge()
    first = contents(harness)
    harness.clock.moment += datetime.timedelta(days=250)
    await harness.run()
    second = contents(harness)
    annotate(harness, {RENEW_ANNOTATION: "now"})
    await harness.run()
    third = contents(harness)
    for before, after in ((first, second), (second, third)):
        changed = {name for name in SECRETS if before[name] != after[name]}
        assert changed == set(SECRETS[2:])
        assert before["orders-operator"]["ca.crt"] == after["orders-operator"]["ca.crt"]
    harness.fake.writes.clear()
    await harness.run()
    assert harness.fake.writes == []


@with_tls
async def test_a_paused_cluster_keeps_its_certificates(harness: ReconcileHarness):
    await harness.converge()
    harness.edit(paused=True)
    harness.clock.moment += datetime.timedelta(days=250)
    await harness.run()
    assert not any("secrets" in one for one in harness.fake.writes)


def annotate(harness: ReconcileHarness, annotations: dict[str, Any]) -> None:
    harness.fake.objects[BC]["metadata"].setdefault("annotations", {}).update(annotations)
    harness.fake.store.touched(BC)


def bring(harness: ReconcileHarness, name: str, subject: str, **change: str) -> dict[str, str]:
    """A Secret as a user or cert-manager makes it, by a CA of their own."""
    random = certificates.seeded(len(subject))
    ca = issuing.create_authority("corporate", "it", NOW, random)
    hosts = frozenset({"*.example.com", "*.orders-brokers.shop.svc", "orders-bootstrap.shop.svc"})
    pair = issuing.issue(ca, issuing.Subject(subject, hosts, is_server=True), NOW, random)
    found = {"tls.crt": pair.certificate, "tls.key": pair.key} | change
    data = {file: base64.b64encode(text.encode()).decode() for file, text in found.items()}
    harness.fake.put("secrets", {"metadata": {"name": name, "namespace": "shop"}, "data": data})
    return found


def listener(**certificate: Any) -> dict[str, Any]:
    return {
        "name": "clients",
        "port": 9094,
        "tls": True,
        "authentication": {"type": "none"},
        "certificate": certificate,
    }


def in_use(harness: ReconcileHarness) -> dict[str, str]:
    found = files(harness, "orders-broker-certificates")
    return {f"tls.{end}": found[f"listener-clients.{end}"] for end in ("crt", "key")}


@with_tls
async def test_a_certificate_of_the_users_own_is_copied_when_it_changes(harness: ReconcileHarness):
    harness.edit(listeners=[*SPEC["listeners"], listener(secretName="mine")])
    await harness.run()
    issued, condition = in_use(harness), harness.condition("CertificatesReady")
    assert condition["reason"] == "CertificateUnusable"
    assert "Secret mine does not exist" in condition["message"]
    assert issued["tls.crt"]

    first = bring(harness, "mine", "first")
    await harness.run()
    assert in_use(harness) == first
    assert harness.condition("CertificatesReady")["status"] == "True"

    for spoilt, why in (
        ({"tls.key": issued["tls.key"]}, "does not match the certificate"),
        ({"tls.crt": "no"}, "has no valid PEM certificate"),
        ({"tls.key": "x" * 100_000}, "is longer than"),
    ):
        bring(harness, "mine", "second", **spoilt)
        annotate(harness, {RENEW_ANNOTATION: why})
        await harness.run()
        assert why in harness.condition("CertificatesReady")["message"]
        assert in_use(harness) == first

    second = bring(harness, "mine", "second")
    await harness.run()
    assert in_use(harness) == second


@with_tls
async def test_cert_manager_is_asked_for_the_names_of_the_listener(harness: ReconcileHarness):
    issuer = {"name": "letsencrypt", "kind": "ClusterIssuer"}
    wanted = listener(issuerRef=issuer) | {
        "type": "loadbalancer",
        "advertised": {"hostTemplate": "b{nodeId}.example.com"},
    }
    harness.edit(listeners=[*SPEC["listeners"], wanted])
    await harness.run()
    asked = harness.fake.objects["certificates", "shop", "orders-listener-clients"]
    assert asked["spec"]["dnsNames"] == ["b1.example.com", "b2.example.com", "b3.example.com"]
    assert asked["spec"]["issuerRef"] == issuer | {"group": "cert-manager.io"}
    assert "has not issued" in harness.condition("CertificatesReady")["message"]
    assert harness.condition("Stalled")["status"] == "False"

    issued = bring(harness, asked["spec"]["secretName"], "issued")
    await harness.run()
    assert in_use(harness) == issued
    await harness.converge()
    await harness.run()
    assert harness.fake.writes == []

    harness.edit(listeners=SPEC["listeners"])
    await harness.run()
    assert "delete certificates/orders-listener-clients" in harness.fake.writes


def test_no_key_reaches_a_log_the_status_or_an_event(
    scene: Scene, caplog: pytest.LogCaptureFixture
):
    @with_tls
    async def story(harness: ReconcileHarness) -> None:
        await harness.converge()
        annotate(harness, {RENEW_ANNOTATION: "now"})
        harness.fake.refuse_once["merge secrets/orders-operator"] = (500, "no")
        await harness.run()
        elsewhere = [one for key, one in harness.fake.objects.items() if key[0] != "secrets"]
        text = caplog.text + repr(elsewhere)
        assert "orders-operator" in text
        for found in contents(harness).values():
            for name, content in found.items():
                if name.endswith(".key"):
                    assert content.splitlines()[1] not in text
                    assert base64.b64encode(content.encode()).decode() not in text

    caplog.set_level("DEBUG")
    story(scene)
