"""Between two clusters: what a mirror leaves alone, what it cannot see, and what it costs."""

import collections

import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.mirrors import MirrorSpec, Source
from quorate_broker.core.security.acls import Acl, AclFilter, PatternType, Permission
from quorate_broker.core.security.principal import Operation, ResourceType
from quorate_broker.core.wire.apis import ApiKey
from quorate_broker.core.wire.messages import api_versions, list_groups, metadata, offset_fetch
from quorate_broker.features.mirroring.migration import permissions
from quorate_broker.features.mirroring.migration.check import Check
from quorate_broker.features.mirroring.source import connecting
from quorate_broker.interfaces.client.connection import KafkaConnection
from quorate_broker.interfaces.client.gateway import Gateway
from quorate_testkit.broker.harnesses.mirror_link import Link
from quorate_testkit.broker.harnesses.two_clusters import World, on_two_clusters
from quorate_testkit.broker.harnesses.virtual_site import Site, advance, until
from quorate_testkit.broker.simulation.careers.stage import AUTHORIZER, EAST, KAFKA
from quorate_testkit.broker.simulation.careers.virtual import VirtualStage

AUTHORIZED = [f"{name}={value}" for name, value in AUTHORIZER.items()]
USER = {"username": "copier", "password": "a-long-password"}
TOPIC, GROUP = ResourceType.TOPIC, ResourceType.GROUP


@pytest.fixture
def watchers(monkeypatch):
    """Each function in this list receives the responses of all Kafka clients."""
    found, ask = [], KafkaConnection.ask

    async def watched(*arguments):
        response = await ask(*arguments)
        for one in found:
            one(response)
        return response

    monkeypatch.setattr(KafkaConnection, "ask", watched)
    return found


def allow(user: str, kind: ResourceType, name: str, pattern=PatternType.LITERAL) -> Acl:
    return Acl(kind, pattern, name, f"User:{user}", "*", Operation.ALL, Permission.ALLOW)


async def run(site: Site, command) -> None:
    await site.call(lambda node: node.context.controller(command))


async def find_problems(source: Gateway, target: Site, **spec) -> list[str]:
    report = await Check(source, target.gateway, MirrorSpec(Source(""), **spec), {}).run()
    return [one.message for one in report.findings if one.is_problem]


@on_two_clusters(settings=AUTHORIZED)
async def test_a_narrowed_acl_stays_while_its_group_has_no_coordinator(source, target, watchers):
    def lose_the_coordinators(response) -> None:
        if isinstance(response, list_groups.ListGroupsResponse):
            response.groups = []
        if isinstance(response, metadata.MetadataResponse):
            for topic in response.topics:
                for partition in topic.partitions if topic.name == "__consumer_offsets" else ():
                    partition.leader_id = -1

    await run(source, commands.CreateAcls((allow("app", TOPIC, "t"), allow("app", GROUP, "*"))))
    await source.create("t")
    await source.commit("billing", "t", 0)
    link = await Link(source, target).create(groups=["bill*"])
    narrowed = allow("app", GROUP, "billing")
    await until(lambda: narrowed in target.image.acls)
    watchers.append(lose_the_coordinators)
    await advance(12)
    assert narrowed in target.image.acls
    assert "would be incomplete" in "".join((await link.status())["warnings"])


@on_two_clusters(settings=AUTHORIZED)
async def test_acls_stay_within_the_selection_and_with_a_moved_application(source, target):
    own = (allow("app", TOPIC, "orders"), allow("app", GROUP, "billing"))
    wide = allow("*", TOPIC, "pay", PatternType.PREFIXED), allow("ops", TOPIC, "*")
    await run(source, commands.CreateAcls((*own, *wide)))
    for name in ("orders", "clicks"):
        await source.create(name)
    await target.create("payroll")
    link = await Link(source, target).create(topics=["orders", "clicks"])
    await link.promote("orders", allow_writable_source=True)
    kept = {*own, allow("ops", TOPIC, "orders")}
    assert set(target.image.acls) == {*kept, allow("ops", TOPIC, "clicks")}
    assert str(wide[1]) in "".join((await link.status())["warnings"])
    await run(source, commands.DeleteAcls((AclFilter(),)))
    await until(lambda: set(target.image.acls) == kept)
    await advance(6)
    assert set(target.image.acls) == kept
    assert f"stays for a promoted topic: {own[1]}" in "".join((await link.status())["warnings"])


@on_two_clusters(settings=AUTHORIZED)
async def test_hidden_groups_fail_the_check_and_hold_up_the_promotion(source: Site, target: Site):
    await source.admin("POST", "/v1/security/users", USER)
    await source.create("t")
    await source.commit("billing", "t", 0)
    access = Source(source.sasl_bootstrap, **USER)
    gateway = Gateway(connecting.open_source(access, "", source.cluster.dice), source.gateway.clock)
    (topic,) = await find_problems(gateway, target, topics=("t",), groups=(), acls=False)
    assert "Read and DescribeConfigs" in topic
    await run(source, commands.CreateAcls((allow("copier", TOPIC, "*"),)))
    acls, groups = await find_problems(gateway, target)
    assert ("--acls no" in acls, "hides groups" in groups) == (True, True)

    spec = {"source": {"bootstrap_servers": source.sasl_bootstrap, **USER}, "acls": False}
    link = await Link(source, target).create(**spec)
    await link.act("promote", allow_writable_source=True)
    await advance(2)
    assert "hides groups" in (await link.reach("t", "promoting"))["message"]
    await run(source, commands.CreateAcls((allow("copier", GROUP, "*"),)))
    await link.reach("t", "promoted")
    assert await target.committed("billing", "t") == 0
    assert await find_problems(gateway, target, topics=("other",), acls=False) == []


@on_two_clusters()
async def test_a_source_without_topic_ids_is_refused(source: Site, target: Site, watchers):
    def offer_less(response) -> None:
        if isinstance(response, api_versions.ApiVersionsResponse):
            for one in response.api_keys:
                one.max_version = 8 if one.api_key == ApiKey.METADATA else one.max_version

    watchers.append(offer_less)
    (problem,) = await find_problems(source.new_gateway(), target)
    assert "lacks topic ids" in problem
    body = {"source": {"bootstrap_servers": source.bootstrap}}
    refusal = await target.request("PUT", "/v1/mirrors/old", body)
    assert (refusal.status_code, "lacks topic ids" in refusal.text) == (400, True)


@on_two_clusters()
async def test_silent_bootstrap_brokers_do_not_block_the_creation(source: Site, target: Site):
    source.cluster.fabric.unpowered |= {"10.9.0.1", "10.9.0.2"}
    await source.create("t")
    servers = f"10.9.0.1:9092,10.9.0.2:9092,{source.bootstrap}"
    await target.admin("PUT", "/v1/mirrors/source", {"source": {"bootstrap_servers": servers}})
    await Link(source, target).catch_up("t")


@on_two_clusters()
async def test_an_idle_mirror_reads_no_offsets_and_no_other_topics(source, target, watchers):
    read = collections.Counter()

    def count(response) -> None:
        if isinstance(response, offset_fetch.OffsetFetchResponse):
            read["groups"] += len(response.groups)
        if isinstance(response, metadata.MetadataResponse):
            read.update(one.name for one in response.topics)

    for name in ("t", "other"):
        await source.create(name)
    for number in range(60):
        await source.commit(f"g{number}", "t", 0)
    await source.write("t", b"a")
    await Link(source, target).create(topics=["t"])
    await advance(4)
    watchers.append(count)
    await advance(10)
    assert (read["groups"], read["other"]) == (0, 0)
    await source.commit("g59", "t", 1)
    await advance(1.1)
    assert await target.committed("g59", "t") == 1


def test_a_mirrored_topic_is_marked_and_a_write_fails_at_once(tmp_path):
    world, records = World(), tmp_path / "records"
    stage = VirtualStage(world)
    records.write_text("one\n")
    with stage.entered():
        for name in (KAFKA, EAST):
            stage.start(name)
        stage.wait(stage.client(KAFKA).create("t"))
        assert not stage.command(EAST, f"mirror create old --source {stage.address(KAFKA)}").code
        assert "read-only" in stage.command(EAST, "topics describe t").text
        code, text = stage.command(EAST, f"produce t {records}", interrupt_s=0.2)
        assert (code, "belongs to the mirror old" in text, "may have" in text) == (1, True, False)
        assert not stage.command(EAST, "mirror promote old --yes").code
        for name in (KAFKA, EAST):
            assert "read-only" not in stage.command(name, "topics describe t").text
        assert not stage.command(EAST, f"produce t {records}").code


@on_two_clusters(settings=AUTHORIZED)
async def test_a_former_primary_follows_the_acls_after_a_new_copy(source: Site, target: Site):
    revoked = allow("ann", TOPIC, "t")
    await source.create("t")
    await run(source, commands.CreateAcls((revoked,)))
    link, back = await Link(source, target).create(), await Link(target, source).create()
    await until(lambda: revoked in target.image.acls)
    await link.promote("t", force=True)
    await source.write("t", b"lost")
    await run(target, commands.DeleteAcls((AclFilter(),)))
    await back.act("reverse", force=True)
    await back.reach("t", "failed", "diverged")
    await source.delete("t")
    await until(lambda: revoked not in source.image.acls)


@on_two_clusters(settings=AUTHORIZED)
async def test_a_comparison_names_the_acls_that_only_one_side_has(source: Site, target: Site):
    revoked, granted = allow("ann", TOPIC, "t"), allow("ops", GROUP, "new")
    unrelated = allow("bob", TOPIC, "other"), allow("bob", GROUP, "other")
    await run(source, commands.CreateAcls((revoked, allow("ops", TOPIC, "*"), *unrelated)))
    await run(target, commands.CreateAcls((granted, allow("ops", TOPIC, "t"))))
    spec = MirrorSpec(Source(""))
    assert await permissions.compare_acls(source.gateway, target.gateway, spec, ["t"]) == [
        f"Only the source has this ACL: {revoked}",
        f"Only this cluster has this ACL: {granted}",
    ]
