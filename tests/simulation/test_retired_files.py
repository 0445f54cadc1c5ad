"""`quorate retired` leads to the records that a broker has set aside, and deletes on request."""

import errno
import functools
import json

import pytest

from quorate_broker.core.log import retired
from quorate_broker.core.log.batched_sync import replace_file
from quorate_broker.core.wire import batch
from quorate_broker.interfaces.client import producer
from quorate_broker.interfaces.client.gateway import Partition
from quorate_broker.runtime.replicas.group_names import METADATA_GROUP
from quorate_testkit.broker.harnesses.two_clusters import WITHOUT_FAULTS, World
from quorate_testkit.broker.harnesses.virtual_site import advance
from quorate_testkit.broker.harnesses.virtual_terminal import quorate
from quorate_testkit.broker.simulation.administration.site import LARGE, RETIRED, Premises
from quorate_testkit.waiting import holds

VALUES = [f"value-{number:03}" for number in range(30)]


def on_site(brokers):
    def decorate(test):
        def run():
            world = World(WITHOUT_FAULTS, 1, None)
            plain = world.add_site("site", brokers, ("balancer.mode=off",))
            site = world.sites[0] = Premises(plain, world._clock, (LARGE,) * brokers)
            world.run(functools.partial(test, site))

        return run

    return decorate


async def fill(site, *replicas):
    """Returns the folder of a partition that has three records in each batch."""
    await site.place("t", replicas)
    await site.wait_for("t")
    for first in range(0, len(VALUES), 3):
        records = [batch.Record(b"k", value.encode()) for value in VALUES[first : first + 3]]
        built = batch.build(records, timestamp_ms=site.gateway.clock.wall_ms())
        await producer.append(site.gateway, Partition("t", 0), built, 5_000)
    await advance(1)
    return f"/data/groups/{site.image.topics['t'].id}-0"


async def restart(site, node_id, meanwhile):
    server = site.servers[node_id]
    await site.switch_off(server)
    meanwhile(server.disk)
    for _ in range(8):
        if not server.is_up:
            server.start()
        await advance(1)


def damage(folder, disk):
    """Destroys the checkpoint, and the batch with the offsets 12 to 14."""
    disk.flip(f"{folder}/checkpoint", 20)
    for path in disk.list_paths(folder):
        if path.endswith(".log") and b"value-013" in disk.content(path):
            disk.flip(path, disk.content(path).index(b"value-013"))


async def set_aside(site, *replicas):
    """Returns the only item in retired/, which is on broker 2."""
    folder = await fill(site, *replicas)
    await restart(site, 2, functools.partial(damage, folder))
    (item,) = (await quorate(site, "retired", "list", "-o", "json")).json
    return item


async def read(site, *words):
    result = await quorate(site, "retired", "read", *words)
    assert result.code == 0, result.err
    rows = map(json.loads, result.out.splitlines())
    return {row["offset"]: row["value"] for row in rows}


def list_names(site, node_id=2):
    return retired.list_names(site.servers[node_id].disk, "/data")


@on_site(3)
async def test_any_broker_lists_and_reads_a_damaged_log(site):
    assert (await quorate(site, "retired")).out == "No broker has set files aside.\n"
    item = await set_aside(site, 1, 2, 3)
    assert (item["node_id"], item["reason"], item["partitions"]) == (2, "damaged", ["t/0"])
    assert item["size_bytes"] == site.servers[2].retired_bytes
    (log,) = (await quorate(site, "retired", "describe", 2, item["name"], "-o", "json")).json
    assert (log["topic"], log["start_offset"], log["end_offset"]) == ("t", 0, len(VALUES))
    intact = {offset: value for offset, value in enumerate(VALUES) if offset not in (12, 13, 14)}
    assert await read(site, 2, item["name"]) == intact
    assert list(await read(site, 2, item["name"], "--only", "t/0", "--from", 28)) == [28, 29]
    assert (
        "has no log of u"
        in (await quorate(site, "retired", "read", 2, item["name"], "--only", "u")).err
    )
    assert "has no 'groups'" in (await quorate(site, "retired", "read", 2, "groups")).err
    await site.switch_off(site.servers[2])
    result = await quorate(site, "retired", "list")
    assert (result.code, result.out) == (1, "")
    assert "broker 2 does not answer" in result.err


@on_site(3)
async def test_an_item_is_deleted_only_as_the_administrator_has_seen_it(site):
    item = await set_aside(site, 1, 2, 3)
    name = item["name"]
    assert "Nothing was changed" in (await quorate(site, "retired", "delete", 2)).err
    assert "has no other" in (await quorate(site, "retired", "delete", 2, name, "other", "-y")).err
    assert "no broker 9" in (await quorate(site, "retired", "delete", 9, "-y")).err
    replace_file(site.servers[2].disk, f"{RETIRED}/{name}", "later", b"more")
    path = f"/v1/brokers/2/retired/{name}?version={item['version']}"
    assert "has changed" in (await site.request("DELETE", path)).text
    await site.skip(30 * 86_400_000)
    assert list_names(site) == (name,)
    replace_file(site.servers[2].disk, RETIRED, "state.log.corrupt.1", b"votes")
    assert (await quorate(site, "retired", "delete", 2, "--yes")).code == 0
    assert await holds(lambda: not list_names(site), 3)
    assert (await site.request("DELETE", path)).is_success


@on_site(3)
async def test_an_item_is_found_by_its_path_and_among_foreign_or_unreadable_files(site):
    name = (await set_aside(site, 1, 2, 3))["name"]
    disk = site.servers[2].disk
    for foreign in "groups", "caf\udce9":
        replace_file(disk, RETIRED, foreign, b"from another program")
    for folder in "lost+found", "discarded.1":
        disk.mkdirs(f"{RETIRED}/{folder}")
    denied = ("listdir", f"{RETIRED}/lost+found"), ("listdir", f"{RETIRED}/discarded.1")
    disk.fault = lambda *call: errno.EACCES if call in denied else None
    items = (await quorate(site, "retired", "list", "-o", "json")).json
    assert [item["name"] for item in items if item["refusal"]] == ["lost+found"]
    assert await read(site, 2, f"{RETIRED}/{name}", "--from", 2**40) == {}
    names = f"{RETIRED}/{name}/", "groups", "caf\\xe9"
    result = await quorate(site, "retired", "delete", 2, *names, "--yes")
    assert f"{name} may have records that the cluster lacks" in result.err
    assert await holds(lambda: list_names(site) == ("discarded.1", "lost+found"), 40)


@on_site(1)
async def test_a_topic_that_the_spare_metadata_lacks_is_reported_and_not_deleted_silently(site):
    await advance(2)
    old = site.servers[1].disk.content("/data/raft/metadata")
    name = (await fill(site, 1)).rpartition("/")[2] + ".unlisted.1"

    def destroy(disk):
        replace_file(disk, "/data/raft", "metadata", old)
        disk.lose(f"/data/groups/{METADATA_GROUP}/{0:020}.log")

    await restart(site, 1, destroy)
    assert (await quorate(site, "recover", "--yes")).code == 0
    await advance(5)
    assert name in (await quorate(site, "explain", "cluster")).out
    assert await read(site, 1, name) == dict(enumerate(VALUES))
    result = await quorate(site, "retired", "delete", 1, "--yes")
    assert f"{name} has the last copy of records" in result.err


@on_site(3)
async def test_the_last_copy_of_a_partition_is_not_deleted(site):
    item = await set_aside(site, 1, 2)
    await site.switch_off(site.servers[1])
    await advance(8)
    result = await quorate(site, "retired", "delete", 2, "--yes")
    assert "t/0 has no leader" in result.err
    path = f"/v1/brokers/2/retired/{item['name']}?version={item['version']}"
    assert "t/0 has no leader" in (await site.request("DELETE", path)).text
    assert list_names(site) == (item["name"],)


@on_site(3)
async def test_an_interrupted_deletion_leaves_no_partial_log_and_ends_after_a_restart(site):
    await set_aside(site, 1, 2, 3)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(retired, "remove_discarded", lambda *_: None)
        assert (await quorate(site, "retired", "delete", 2, "--yes")).code == 0
        assert (await quorate(site, "retired", "list", "-o", "json")).json == []
        site.servers[2].power_cut()
    assert list_names(site) == ("discarded.1",)
    site.servers[2].start()
    assert await holds(lambda: not list_names(site), 10)


@on_site(3)
async def test_a_replaced_disk_shows_its_topics_but_not_the_metadata(site):
    await fill(site, 1, 2, 3)
    server = site.servers[2]
    former = server.disk
    await restart(site, 2, lambda _: server.insert())
    await restart(site, 2, lambda _: server.insert(former))
    (item,) = (await quorate(site, "retired", "list", "-o", "json")).json
    assert (item["reason"], item["partitions"]) == ("replaced_disk", ["t/0"])
    assert await read(site, 2, item["name"]) == dict(enumerate(VALUES))
    asked = {"topic": METADATA_GROUP.removesuffix("-0"), "partition": 0}
    answer = await site.request("POST", f"/v1/brokers/2/retired/{item['name']}/reads", asked)
    assert answer.status_code == 404


@on_site(1)
async def test_the_topics_of_a_broker_without_any_metadata_can_be_read_but_not_deleted(site):
    await fill(site, 1)

    def destroy(disk):
        disk.lose("/data/raft/metadata")
        for path in disk.list_paths(f"/data/groups/{METADATA_GROUP}"):
            if path.endswith(".log"):
                disk.lose(path)

    await restart(site, 1, destroy)
    assert ".log is gone" in (await quorate(site, "explain", "cluster")).out
    assert await read(site, 1, "groups") == dict(enumerate(VALUES))
    assert "stays" in (await quorate(site, "retired", "delete", 1, "--yes")).err


@on_site(1)
async def test_a_single_broker_names_its_damaged_metadata_and_recovers_by_command(site):
    await fill(site, 1)
    await advance(1)
    cluster_id = site.image.cluster_id
    segment = f"/data/groups/{METADATA_GROUP}/{0:020}.log"

    def flip(disk):
        disk.flip(segment, disk.content(segment).index(cluster_id.encode()))

    await restart(site, 1, flip)
    assert segment.rpartition("/")[2] in (await quorate(site, "explain", "cluster")).out
    # `kubectl quorate recover` chooses its pod by this request.
    assert cluster_id in (await site.request("GET", "/v1/cluster/uuid")).text
    assert (await quorate(site, "recover", "--yes")).code == 0
    assert await holds(lambda: site.servers[1].is_serving, 10)
    await advance(1)
    assert [record.value.decode() for record in await site.read("t", 0)] == VALUES
