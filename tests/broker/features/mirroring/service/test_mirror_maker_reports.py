"""Situations in which users have reported trouble with MirrorMaker and similar tools."""

from __future__ import annotations

from quorate_broker.core.metadata import commands
from quorate_broker.core.security.acls import Acl, AclFilter, PatternType, Permission
from quorate_broker.core.security.principal import Operation, ResourceType
from quorate_testkit.broker.harnesses.mirror_link import Link
from quorate_testkit.broker.harnesses.two_clusters import on_two_clusters
from quorate_testkit.broker.harnesses.virtual_site import Site, advance, until


@on_two_clusters(target=3)
async def test_a_large_record_needs_no_tuning(source: Site, target: Site):
    """strimzi/strimzi-kafka-operator#5933 and #11037."""
    await source.create("t", max_message_bytes=10 << 20)
    await source.write_once("t", bytes(9 << 20))
    await (await Link(source, target).create()).catch_up("t")


@on_two_clusters()
async def test_old_timestamps_are_not_validated_again(source: Site, target: Site):
    """aws-samples/mirrormaker2-msk-migration#26."""
    await source.create("t", message_timestamp_before_max_ms=1_000)
    await source.write("t", b"a")
    await advance(2)
    await (await Link(source, target).create()).catch_up("t")


@on_two_clusters()
async def test_a_group_on_an_emptied_partition_has_no_negative_lag(source: Site, target: Site):
    """KAFKA-12635."""
    await source.create("t")
    await source.write("t", b"a", b"b")
    await source.commit("g", "t", 2)
    await source.trim("t", 2)
    await (await Link(source, target).create()).promote("t", allow_writable_source=True)
    assert await target.committed("g", "t") == await target.write_once("t", b"c") == 2


@on_two_clusters()
async def test_records_that_expire_during_a_pause_are_reported(source: Site, target: Site):
    """apache/kafka#22248."""
    await source.create("t")
    await source.write("t", b"a")
    link = await Link(source, target).create()
    await link.catch_up("t")
    await advance(2)
    await link.act("pause")
    await source.write("t", b"b", b"c", b"d")
    await source.trim("t", 2)
    await link.act("resume")
    await link.reach("t", "failed", "records-missed")
    await link.act("resume", force=True)
    await until(lambda: target.replicas("t")[1].state.high_watermark == 4)


@on_two_clusters()
async def test_a_pattern_that_matches_nothing_is_reported(source: Site, target: Site):
    """strimzi/strimzi-kafka-operator#9243 and apache/kafka#2072."""
    await source.create("t")
    await source.create("topic-1")
    await source.commit("g", "t", 0)
    link = await Link(source, target).create(topics=["t", "topic-.*"], groups=[".*", "g,h"])
    await advance(2)
    warnings = (await link.status())["warnings"]
    assert sorted(one.split("'")[1] for one in warnings) == [".*", "g,h", "topic-.*"]
    await link.create(topics=["t", "topic-*"], groups=["g"])
    await advance(2)
    assert "selects no" not in str((await link.status())["warnings"])


@on_two_clusters()
async def test_a_topic_that_is_excluded_too_late_is_reported(source: Site, target: Site):
    """uber/uReplicator#142."""
    await source.create("t")
    link = await Link(source, target).create()
    await link.create(exclude_topics=["t"])
    await advance(2)
    assert "topic t is still copied" in str((await link.status())["warnings"])
    await target.delete("t")
    await advance(2)
    assert ("t" in target.image.topics, (await link.status())["warnings"]) == (False, [])


@on_two_clusters()
async def test_a_recreated_mirror_copies_from_the_start(source: Site, target: Site):
    """strimzi/strimzi-kafka-operator#3375."""
    await source.create("t")
    await source.write("t", b"a")
    link = await Link(source, target).create()
    await link.catch_up("t")
    await target.admin("DELETE", link.path)
    await target.delete("t")
    await (await link.create()).catch_up("t")


@on_two_clusters()
async def test_topics_that_only_look_internal_can_be_copied(source: Site, target: Site):
    """strimzi/strimzi-kafka-operator#3682."""
    names = ["__connect-offsets", "orders.internal"]
    for name in names:
        await source.create(name)
        await source.write(name, b"a")
    await source.commit("connect-sink", names[0], 1)
    link = await Link(source, target).create(topics=["*", "__*"])
    await link.promote(*names, allow_writable_source=True)
    assert [one["name"] for one in (await link.status())["topics"]] == names
    assert await target.committed("connect-sink", names[0]) == 1


@on_two_clusters(
    settings=[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ]
)
async def test_a_forbidden_topic_holds_up_no_other(source: Site, target: Site):
    """KAFKA-3950."""
    for name in ("secret", "t"):
        await source.create(name)
    link = await Link(source, target).create(acls=False)
    resource = ResourceType.TOPIC, PatternType.LITERAL, "secret"
    deny = commands.CreateAcls((Acl(*resource, "User:*", "*", Operation.ALL, Permission.DENY),))
    await source.call(lambda node: node.context.controller(deny))
    await link.reach("secret", "failed", "authorization-failed")
    await source.write("t", b"a")
    await link.catch_up("t")
    await source.call(lambda node: node.context.controller(commands.DeleteAcls((AclFilter(),))))
    await link.reach("secret", "mirroring")
