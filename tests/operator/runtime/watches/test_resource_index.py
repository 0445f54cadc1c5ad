"""Passes work from the index of the watches, and an index that is behind does no harm."""

import asyncio
import contextlib

import pytest

from quorate_operator import model
from quorate_operator.clients import kube
from quorate_operator.clients.kube import KubeError
from quorate_operator.names import Key
from quorate_operator.runtime.watches import metadata_watch
from quorate_operator.runtime.watches.resource_index import ResourceIndex
from quorate_testkit.operator.declared_harness import LEADER, TopicHarness, UserHarness
from quorate_testkit.operator.fake_kubernetes import FakeKubernetes
from quorate_testkit.operator.objects import copied
from quorate_testkit.operator.reconcile_harness import run_inside
from quorate_testkit.operator.scene import KEY
from quorate_testkit.operator.simulation import loop


def resource(name, version=1, cluster=KEY.name, **spec):
    metadata = {"name": name, "namespace": "shop", "uid": name, "resourceVersion": str(version)}
    return {"metadata": metadata, "spec": {"clusterRef": {"name": cluster}, **spec}}


def versions(index):
    found = index.find(KEY, None)
    return found and {one["metadata"]["name"]: one["metadata"]["resourceVersion"] for one in found}


def test_the_newest_news_wins_whichever_source_is_late():
    index = ResourceIndex()
    for name in ("changed", "missed", "deleted"):
        index.put(resource(name, 9))
    assert versions(index) is None, "only a list proves that nothing is missing"
    with index.listing(None) as put_listed:
        index.put(resource("changed", 10))
        index.put(resource("created", 11))
        index.remove(KEY, "deleted")
        for late in (
            resource("changed", 9),
            resource("deleted", 9),
            resource("x", cluster="other"),
        ):
            put_listed(late)
    assert versions(index) == {"changed": "10", "created": "11"}
    assert [*index.find(Key("shop", "none"), None)] == []
    with pytest.raises(KubeError), index.listing(None):
        raise KubeError(0, "the API server is too slow")
    assert versions(index) == {"changed": "10", "created": "11"}, "or each pass would list them"
    with pytest.raises(KubeError), index.listing(None):
        raise KubeError(500, "the list has failed")
    assert versions(index) is None


def test_the_index_follows_an_etcd_that_was_restored_from_a_backup():
    index = ResourceIndex()
    index.put(resource("edited", 90))
    index.remove(KEY, "deleted")
    with index.listing(None) as put_listed:
        for name in ("edited", "deleted"):
            put_listed(resource(name, 5))
    index.put(resource("edited", 6))
    assert versions(index) == {"edited": "6", "deleted": "5"}


def fill(index, fake, plural):
    with index.listing(None) as put_listed:
        for one in fake.store.some(plural, "", ""):
            put_listed(copied(one))


class Topics(TopicHarness):
    """A reconciler whose index is updated only by `fill`, and that counts its reads."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.reads, self.has_selectors = [], True
        respond = self.fake.respond

        def count(request):
            selector = request.query.get("fieldSelector", "all")
            self.reads += [selector] * (request.method == "GET")
            if selector.startswith("spec.") and not self.has_selectors:
                return 400, {"message": "field label not supported"}
            return respond(request)

        self.fake.respond = count

    def declare(self, name, **spec):
        return self.fake.put("brokertopics", resource(name, **spec))

    async def run(self, *, is_current=True):
        if is_current:
            fill(self.passes.index, self.fake, "brokertopics")
        self.reads.clear()
        await super().run()
        return await self.admin.topics(LEADER)


with_topics = run_inside(Topics.connect)


@with_topics
async def test_an_edit_reads_only_the_edited_resource(topics):
    edited, *_ = (topics.declare(f"t{n}", cluster=(KEY.name, "other")[n % 2]) for n in range(6))
    assert {*await topics.run()} == {"t0", "t2", "t4"}
    await topics.run(is_current=False)
    assert topics.reads == [], "the index has the operator's own writes"
    edited["spec"]["partitions"] = 7
    topics.fake.store.touched(("brokertopics", "shop", "t0"))
    assert (await topics.run())["t0"].partitions == 7
    assert topics.reads == ["metadata.name=t0"]


@with_topics
async def test_an_outdated_or_deleted_resource_changes_no_topic(topics):
    corrected, _ = topics.declare("corrected", partitions=900), topics.declare("withdrawn")
    fill(topics.passes.index, topics.fake, "brokertopics")
    corrected["spec"]["partitions"] = 9
    topics.fake.store.touched(("brokertopics", "shop", "corrected"))
    topics.fake.store.delete(("brokertopics", "shop", "withdrawn"))
    assert not await topics.run(is_current=False)
    found = await topics.run(is_current=False)
    assert {name: one.partitions for name, one in found.items()} == {"corrected": 9}


async def delete_among_many(topics, successor=None):
    """Deletes the resource of the topic `orders`. The index lacks its successor, if any."""
    for number in range(8):
        topics.declare(f"other-{number}", cluster="other", topicName="orders")
    topics.declare("old", topicName="orders", whenDeleted="Delete")
    assert [*await topics.run()] == ["orders"]
    topics.fake.store.delete(("brokertopics", "shop", "old"))
    fill(topics.passes.index, topics.fake, "brokertopics")
    if successor:
        topics.declare(**successor)
    found = await topics.run(is_current=False)
    assert ("brokertopics", "shop", "old") not in topics.fake.objects
    return [*found]


def test_a_deletion_reads_only_the_resources_of_that_topic(monkeypatch):
    async def story(topics):
        assert await delete_among_many(topics) == []
        assert {*topics.reads} == {
            *("metadata.name=old", "metadata.name=orders", "spec.topicName=orders")
        }

    monkeypatch.setattr(kube, "PAGE", 2)
    with_topics(story)()


@pytest.mark.parametrize("successor", [{"name": "orders"}, {"name": "new", "topicName": "orders"}])
@pytest.mark.parametrize(("page", "has_selectors"), [(2, True), (2, False), (500, True)])
def test_a_topic_is_kept_for_a_successor_that_the_index_lacks(
    monkeypatch, successor, page, has_selectors
):
    async def story(topics):
        topics.has_selectors = has_selectors
        assert await delete_among_many(topics, successor) == ["orders"]
        assert ("all" not in topics.reads) == (page == 2 and has_selectors)

    monkeypatch.setattr(kube, "PAGE", page)
    with_topics(story)()


@pytest.mark.parametrize("named", [{"userName": "CN=ann,O=shop"}, {"groupName": "shop floor"}])
def test_acls_are_kept_for_a_successor_that_the_index_lacks(monkeypatch, named):
    acls = [{"resource": {"type": "topic", "name": "t"}, "operations": ["Read"]}]

    async def story():
        async with UserHarness.connect() as world:
            for number in range(4):
                world.fake.put("brokerusers", resource(f"other-{number}", cluster="other"))
            world.fake.put("brokerusers", resource("old", acls=acls, **named))
            await world.settle()
            before = {name: one.acls for name, one in world.store.users().items()}
            world.fake.store.delete(("brokerusers", "shop", "old"))
            fill(world.passes.index, world.fake, "brokerusers")
            world.fake.put("brokerusers", resource("new", acls=acls, **named))
            monkeypatch.setattr(world.kube, "each", None)  # nothing is listed
            await world.run()
            assert ("brokerusers", "shop", "old") not in world.fake.objects
            assert any(before.values())
            assert {name: one.acls for name, one in world.store.users().items()} == before

    monkeypatch.setattr(kube, "PAGE", 2)
    asyncio.run(story())


@pytest.mark.parametrize("list_fails", [False, True])
def test_a_user_is_kept_if_only_the_index_lacks_its_resource(list_fails):
    async def story():
        async with UserHarness.connect() as world:
            world.declare("ann")
            await world.settle()
            with world.passes.index.listing(None):
                pass
            if list_fails:
                world.fake.refuse_list["brokerusers"] = (500, "later")
            assert (await world.run()).failed == list_fails
            assert [*world.store.users()] == ["ann"]

    asyncio.run(story())


def test_a_watch_continues_from_its_last_version_until_that_has_expired(caplog):
    def event(what, version):
        return {"type": what, "object": resource("t", version)}

    watches = [
        [event("ADDED", 7), event("ADDED", 3)],
        [event("MODIFIED", 8), event("BOOKMARK", 9)],
        [],
        [{"type": "ERROR", "object": {"code": 410}}],
        [{"type": "ERROR", "object": {"code": 500, "message": "storage is disabled"}}],
    ]
    asked, received = [], []

    class Watcher:
        async def watch_resources(self, kind, namespace, version):
            asked.append(version)
            for one in watches.pop(0):
                yield one

    async def story():
        with contextlib.suppress(IndexError):
            await metadata_watch.follow_resources(
                Watcher(), model.TOPIC_KIND, None, lambda what, _: received.append(what)
            )

    loop.run(story())
    assert asked == ["", "7", "9", "9", "", ""]
    assert received == ["ADDED"] * 2 + ["MODIFIED"]
    assert caplog.messages == ["cannot watch BrokerTopics in all namespaces: storage is disabled"]


def test_a_watch_delivers_a_resource_of_any_size_that_kubernetes_stores():
    async def story():
        fake = FakeKubernetes()
        large = fake.put("brokerusers", resource("ann", note="x" * (1 << 20)))
        async with fake.connect(over_http=True) as client:
            async for one in client.watch_resources(model.USER_KIND, None, ""):
                assert one["object"]["spec"] == large["spec"]
                return
        pytest.fail("no event")

    asyncio.run(story())
