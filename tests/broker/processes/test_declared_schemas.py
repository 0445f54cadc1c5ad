"""The operator registers a `BrokerTopic`'s schemas on a real broker, with its certificate."""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import json
import pathlib
from collections.abc import AsyncIterator, Iterator
from typing import Any
from urllib.parse import urlsplit

import httpx
import pytest
import yaml

from quorate_operator.clients.admin import HttpAdmin
from quorate_operator.clients.brokers import Brokers
from quorate_operator.facts import Credentials
from quorate_operator.manifests import security
from quorate_operator.model.cluster import BrokerClusterSpec
from quorate_operator.model.security import OPERATOR_USER
from quorate_operator.names import Names
from quorate_operator.plan.certificates import contents
from quorate_operator.runtime.topics_and_users.topics import TopicReconciler
from quorate_operator.schema_facts import Bundle, Import, Registry, RegistryFailure
from quorate_testbed import paths
from quorate_testkit.broker import processes
from quorate_testkit.broker.harnesses.registry import avro
from quorate_testkit.operator import certificates
from quorate_testkit.operator.declared_harness import LEADER, TopicHarness
from quorate_testkit.operator.scene import KEY, SPEC

pytestmark = pytest.mark.process

NAMES = Names(KEY)


@pytest.fixture(scope="module")
def files() -> dict[str, dict[str, str]]:
    now = datetime.datetime.now(datetime.UTC)
    random = certificates.seeded(1)
    authorities = certificates.create_authorities(KEY, now, random)
    inputs = contents.CertificateInputs(NAMES, (1, 2), {})
    return contents.find_contents(inputs, authorities, now, random)


@contextlib.contextmanager
def closed_broker(
    folder: pathlib.Path, files: dict[str, dict[str, str]], *more: str
) -> Iterator[processes.Cluster]:
    """A broker on which only the operator has permissions. Its registry's port has no TLS."""
    own = files[NAMES.broker_certificates]
    for name in ("tls.crt", "tls.key", "clients-ca.crt"):
        (folder / name).write_text(own[name])
    settings = [
        f"ssl.keystore.location={folder}/tls.crt",
        f"ssl.keystore.key.location={folder}/tls.key",
        f"ssl.truststore.location={folder}/clients-ca.crt",
        f"ssl.principal.mapping.rules={security.PRINCIPAL_RULES}",
        "admin.protocol=HTTP,HTTPS",
        "admin.ssl.client.auth=requested",
        f"authorizer.class.name={security.AUTHORIZER}",
        f"super.users=User:{OPERATOR_USER}",
        *more,
    ]
    with processes.cluster(folder / "cluster", 1, settings=settings) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def broker(
    tmp_path_factory: pytest.TempPathFactory, files: dict[str, dict[str, str]]
) -> Iterator[processes.Cluster]:
    settings = ("registry.enable=true", "registry.authentication.required=true")
    with closed_broker(tmp_path_factory.mktemp("declared"), files, *settings) as cluster:
        yield cluster


@contextlib.asynccontextmanager
async def operate(
    broker: processes.Cluster, files: dict[str, dict[str, str]]
) -> AsyncIterator[tuple[TopicHarness, HttpAdmin]]:
    secret = files[NAMES.operator_certificate]
    port = urlsplit(broker.url(1)).port
    assert port
    async with TopicHarness.connect() as world, Brokers(port=port) as brokers:
        admin = HttpAdmin(brokers)
        credentials = Credentials(secret["tls.crt"], secret["tls.key"], secret["ca.crt"])
        admin.sign_in(LEADER.partition(".")[2], credentials)
        brokers.addresses.add(LEADER, "127.0.0.1", uses_https=True)
        world.passes = TopicReconciler(world.kube, admin, (), world.clock)
        world.spec = BrokerClusterSpec.model_validate({**SPEC, "schemaRegistry": {"enabled": True}})
        yield world, admin


async def reconcile(world: TopicHarness, *topics: str) -> None:
    """Runs passes until these new topics have leaders, whose election waits for a disk."""
    async with asyncio.timeout(60):
        await world.run()
        while "Electing" in map(world.reason, topics):
            await world.run()


async def count_versions(admin: HttpAdmin, *subjects: str) -> list[int]:
    found = await admin.schemas(LEADER, subjects)
    assert isinstance(found, Registry), found
    return [len(found.versions.get(subject, ())) for subject in subjects]


async def test_the_example_is_registered_checked_evolved_and_refused(broker, files) -> None:
    example = paths.REPOSITORY / "examples/topic-with-schema.yaml"
    config_map, topic = yaml.safe_load_all(example.read_text())
    config_map["metadata"]["namespace"] = KEY.namespace
    subjects = ("payments-key", "payments-value", "shop/money.proto")
    async with operate(broker, files) as (world, admin):

        async def change(key: str, old: str, new: str) -> dict[str, Any]:
            data = config_map["data"]
            config_map["data"] = data | {key: data[key].replace(old, new)}
            world.fake.put("configmaps", json.loads(json.dumps(config_map)))
            await reconcile(world, "payments")
            return world.ready("payments")

        del topic["spec"]["clusterRef"]
        world.declare("payments", **topic["spec"])
        assert (await change("money.proto", "", ""))["reason"] == "UpToDate"
        config = (await admin.topics(LEADER))["payments"].config
        assert config["value.schema.validation"] == "payload"
        assert await count_versions(admin, *subjects) == [1, 1, 1]

        # A changed import makes a new version of its importer.
        assert (await change("money.proto", "= 2;", "= 2; bool x = 3;"))["reason"] == "UpToDate"
        assert await count_versions(admin, *subjects) == [1, 2, 2]

        for key, old, new, reason, words in (
            ("payment.proto", "string order", "double order", "SchemaIncompatible", "order"),
            ("payment.proto", "double order", "strong order", "SchemaRefused", "strong"),
            ("money.proto", "int64 cents", "double cents", "SchemaIncompatible", "shop/money"),
        ):
            ready = await change(key, old, new)
            assert (ready["reason"], words in ready["message"]) == (reason, True), ready
        assert await count_versions(admin, *subjects) == [1, 2, 2]


async def test_a_reference_waits_for_a_version_that_another_resource_declares(broker, files):
    box = {"type": "avro", "text": avro("Box", item="Item")}
    box["references"] = [{"name": "Item", "subject": "items-value", "version": 1}]
    async with operate(broker, files) as (world, _):
        world.declare("boxes", schemas=[box])
        await world.run()
        assert world.reason("boxes") == "ReferenceNotFound"
        world.declare("items", schemas=[{"type": "avro", "text": avro("Item", n="int")}])
        await world.run()
        await reconcile(world, "items", "boxes")
        assert (world.reason("items"), world.reason("boxes")) == ("UpToDate", "UpToDate")


async def test_a_look_up_registers_nothing_and_cycles_are_named(broker, files) -> None:
    inner = Import("Inner", "inner", avro("Inner", n="int"), None)
    outer = avro("Outer", inner="Inner")
    async with operate(broker, files) as (_, admin):
        found = await admin.register_schema(LEADER, Bundle("outer", "AVRO", outer, (inner,), True))
        assert isinstance(found, RegistryFailure)
        assert (found.kind, await count_versions(admin, "outer", "inner")) == ("missing", [0, 0])
        added = await admin.register_schema(LEADER, Bundle("outer", "AVRO", outer, (inner,)))
        again = await admin.register_schema(LEADER, Bundle("outer", "AVRO", outer, (inner,), True))
        assert (again, await count_versions(admin, "outer", "inner")) == (added, [1, 1])
        many = [f"{'é' * 200}{number}" for number in range(50)]
        assert await count_versions(admin, *many, "outer") == [0] * 50 + [1]

        cycle = tuple(Import(a, a, avro(a, x=b), None) for a, b in ("AB", "BA"))
        found = await admin.register_schema(LEADER, Bundle("c", "AVRO", avro("C", x="A"), cycle))
        assert isinstance(found, RegistryFailure)
        assert found.kind == "refused"
        assert "A -> B -> A" in found.message or "B -> A -> B" in found.message


def test_a_client_without_the_certificate_may_neither_list_nor_register(broker) -> None:
    url = f"{broker.url(1)}/v1/schemas"
    body = {"subject": "s", "type": "AVRO", "schema": '"int"'}
    assert httpx.get(url, params={"subject": "s"}).status_code == 403
    assert httpx.post(url, json=body).status_code == 403


async def test_a_broker_that_has_not_restarted_with_its_registry_is_waited_for(tmp_path, files):
    with closed_broker(tmp_path, files) as broker:
        async with operate(broker, files) as (world, _):
            world.declare("a", schemas=[{"type": "avro", "text": '"int"'}])
            assert (await world.run()).failed
            assert world.reason("a") == "RegistryUnavailable"
