"""Mistakes with the store of a tiered topic. None of them may destroy a record (invariant O).

Each task makes one in a healthy cluster, lets it take effect, and then corrects it as the guide
says. Uploads must then continue, and the status must be free of errors. Next: `backup_tasks`.
"""

from __future__ import annotations

import asyncio
import functools
from typing import cast

from quorate_broker.core.metadata.membership.quorum_loss import Recoverability
from quorate_broker.core.partition.partition import Partition as Replica
from quorate_broker.interfaces.client.gateway import Partition
from quorate_broker.node.broker import Broker
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.harnesses.lying_store import DAMAGED_WRITE, LIES
from quorate_testkit.broker.simulation.administration.administrator import Administrator, Task
from quorate_testkit.broker.simulation.administration.ledger import TIERED
from quorate_testkit.broker.simulation.administration.site import (
    DAY_MS,
    PATIENCE_S,
    RESERVE_BYTES,
    Premises,
    Server,
    expect,
)
from quorate_testkit.broker.simulation.checkers import must

SWEEPS_S = 6
"""Enough time for a new leader to find and delete garbage."""
WATCH_S = 10
"""How long a relocated cluster watches the marker, with `run.QUICK_STORE`."""
TAKE_OWNERSHIP = "quorate store take-ownership"
PLACE = Partition(TIERED, 0)
ALL: list[Task] = []


def _mistake(make: Task) -> Task:
    @functools.wraps(make)
    async def task(admin: Administrator) -> None:
        await admin.prepare()
        await admin.site.configure(TIERED, remote_log_copy_disable="false")
        await _archive(admin)
        await make(admin)
        await admin.applications.check_partition(PLACE)
        await _archive(admin)
        await expect(lambda: not _list_errors(admin.site), "O: the status keeps an error")

    ALL.append(task)
    return task


def _find_leader(site: Premises) -> Replica:
    return max(site.replicas(TIERED).values(), key=lambda one: (one.is_leader, one.state.term))


def _pick_replica(admin: Administrator) -> Server:
    """The replicas are numbered from the leader on."""
    site = admin.site
    leader = site.leader(TIERED)
    ids = sorted(site.replicas(TIERED), key=lambda one: (one != leader, one))
    return site.servers[ids[admin.choices.pick("replica", range(len(ids)))]]


def _list_errors(site: Premises) -> str:
    node = next(one.node for one in site.members if one.node and one.is_serving)
    return "".join(one.tiered_storage_error for one in node._view.overview().members)


async def _expect_report(site: Premises, words: str) -> None:
    await expect(lambda: words in _list_errors(site), f"O: the status does not say {words!r}")


async def _append(admin: Administrator, topic: str = TIERED, count: int = 0) -> None:
    """Writes until enough records are acknowledged, since a write on an old connection fails."""
    await admin.site.visit(admin.site.wait_for(topic))
    wanted = admin.ledger.count + (count or admin.dice.randint(7, 13))
    for _ in range(PATIENCE_S):
        if admin.ledger.count < wanted:
            await admin.site.visit(admin.applications.write(topic, count=1))
    must(admin.ledger.count >= wanted, f"O: {topic} takes no writes")


async def _drain(site: Premises) -> None:
    await expect(
        lambda: (led := _find_leader(site)).state.local_start_offset >= led.log.active_offset,
        "O: records do not move to the store",
    )


async def _archive(admin: Administrator) -> None:
    """Writes records, and waits until the closed segments are only in the store."""
    await _append(admin)
    await _drain(admin.site)


async def _add_topic(admin: Administrator) -> tuple[str, set[str]]:
    """Creates another topic with remote records, and returns its name and its objects."""
    site, name = admin.site, f"tiered-{next(admin.ledger.numbers)}"
    await site.create(name, remote_storage_enable="true", segment_bytes=20_000, retention_ms=-1)
    await _append(admin, name, 3)
    await expect(
        lambda: any(one.state.remote.next_offset for one in site.replicas(name).values()),
        f"O: {name} is not uploaded",
    )
    return name, {key for key in site.store.stored if str(site.image.topics[name].id) in key}


def _check_objects(site: Premises, wanted: set[str]) -> None:
    must(wanted <= site.store.stored, "O: an object was deleted without a decision")


async def _take_store(site: Premises) -> None:
    await site.admin("POST", "/v1/object_store/owner", {})


async def _use_clone(clone: Administrator) -> None:
    async with (site := clone.site).running():
        await _append(clone)
        await site.visit(site.trim(TIERED, _find_leader(site).state.next_offset - 4))
        await asyncio.sleep(WATCH_S + SWEEPS_S)
        changes = [key for key in site.store.changes if "/owner-probe-" not in key]  # unread
        must(not changes, f"O: a copy has changed the store: {changes[:3]}")
        await _expect_report(site, TAKE_OWNERSHIP)


@_mistake
async def clone_of_stopped_cluster(admin: Administrator) -> None:
    await admin.site.halt()
    clone = admin.clone(is_snapshot=False)
    await _use_clone(clone)
    await _use_clone(clone)  # a restart does not make it the owner
    await admin.site.resume()


@_mistake
async def clone_from_old_snapshots(admin: Administrator) -> None:
    clone = admin.clone(is_snapshot=True)
    await _archive(admin)
    await asyncio.sleep(20)
    await _use_clone(clone)


@_mistake
async def clone_from_fresh_snapshots(admin: Administrator) -> None:
    subnet = admin.choices.pick("subnet", ("10.9.0", "", ""))
    await _use_clone(admin.clone(is_snapshot=True, subnet=subnet))


@_mistake
async def snapshots_of_stopped_cluster(admin: Administrator) -> None:
    """The copy is the same as a restart on other machines, so it becomes the owner."""
    await (site := admin.site).halt()
    clone, stored = admin.clone(is_snapshot=True), site.store.stored
    async with clone.site.running():
        await _archive(clone)
        await asyncio.sleep(2 * SWEEPS_S)
        await site.resume()
        await _expect_report(site, TAKE_OWNERSHIP)
        await admin.applications.check_partition(PLACE)
        await clone.site.visit(clone.applications.check_partition(PLACE))
    _check_objects(site, stored)
    await _take_store(site)
    await _append(admin, count=15)  # beyond the copy's objects


@_mistake
async def clone_takes_ownership(admin: Administrator) -> None:
    site, clone = admin.site, admin.clone(is_snapshot=False).site
    await _archive(admin)
    await _add_topic(admin)
    await asyncio.sleep(SWEEPS_S)
    stored = site.store.stored
    async with clone.running():
        await _expect_report(clone, TAKE_OWNERSHIP)
        await _take_store(clone)
        await asyncio.sleep(2 * SWEEPS_S)
        _check_objects(site, stored)
        await _expect_report(site, TAKE_OWNERSHIP)
    await _take_store(site)


async def _write_to_wrong_store(admin: Administrator, words: str) -> None:
    """The brokers keep the new records on their disks, and report the store."""
    first = (await admin.site.bounds(TIERED)).stop
    await _append(admin)
    await asyncio.sleep(SWEEPS_S)
    starts = [one.state.local_start_offset for one in admin.site.replicas(TIERED).values()]
    must(max(starts) <= first, "O: a broker without the cluster's store has deleted segments")
    await _expect_report(admin.site, words)
    for server in admin.site.servers.values():
        server.store = admin.site.store


@_mistake
async def missing_store(admin: Administrator) -> None:
    site, settings = admin.site, admin.site.cluster.settings
    await site.halt()
    site.cluster.settings += ("object.store.url=",)
    await site.resume()
    await _write_to_wrong_store(admin, "has no object store")
    await site.halt()
    site.cluster.settings = settings
    await site.resume()


@_mistake
async def changed_store(admin: Administrator) -> None:
    await admin.site.halt()
    other = admin.site.unmount(*admin.site.members)
    await admin.site.resume()
    await _append(admin)
    await asyncio.sleep(SWEEPS_S)
    must(not other.objects, "O: the cluster has written to another store")
    await _write_to_wrong_store(admin, "lacks the cluster's marker")


@_mistake
async def incomplete_copy_of_store(admin: Administrator) -> None:
    await (site := admin.site).halt()
    missing = {key: site.store.objects.pop(key) for key in sorted(site.store.stored)}
    await site.resume()
    await _write_to_wrong_store(admin, "does not exist")
    site.store.objects |= missing


@_mistake
async def unshared_store(admin: Administrator) -> None:
    await admin.site.halt(server := _pick_replica(admin))
    admin.site.unmount(server)
    await admin.site.resume()
    await _write_to_wrong_store(admin, "lacks the cluster's marker")


@_mistake
async def unmounted_store(admin: Administrator) -> None:
    admin.site.unmount(admin.site.servers[admin.site.leader(TIERED)])
    await _write_to_wrong_store(admin, "lacks the cluster's marker")


@_mistake
async def return_without_store(admin: Administrator) -> None:
    """The others delete segments while a broker is down. It then needs an entry or a snapshot."""
    if len((site := admin.site).replicas(TIERED)) < 3:
        return
    await site.configure(TIERED, local_retention_bytes=1 << 30)
    await _append(admin)
    await admin.applications.check_partition(PLACE)
    server = _pick_replica(admin)
    start = site.replicas(TIERED)[server.node_id].state.local_start_offset
    await site.halt(server)
    await site.configure(TIERED, local_retention_bytes=1)
    await (_drain(site) if admin.choices.chance("needs_only_entry", 0.5) else _archive(admin))
    site.unmount(server)
    await site.resume()
    await asyncio.sleep(SWEEPS_S)
    state = site.replicas(TIERED)[server.node_id].state
    must(state.local_start_offset <= start, "O: a returning broker has deleted segments")
    server.store = site.store
    await expect(lambda: state.local_start_offset > start, "O: uploaded segments stay")


async def _recover(admin: Administrator, uploaded: int) -> None:
    """Only the uploaded records can come back. One wrong answer of the store stops no recovery."""
    site, begin_empty = admin.site, admin.choices.pick("begin_empty", ((), (TIERED,)))
    admin.ledger.give_up(PLACE, range(uploaded, 1 << 62))
    admin.seen["step: recover"] += 1
    site.store.lie(
        admin.choices.pick("lie", LIES), admin.choices.pick("truths", (0, 0, 2, 3, 5, 8))
    )
    for _ in range(PATIENCE_S):
        await asyncio.sleep(1)
        if not any(one.node and one.node.broker for one in site.members):
            continue
        try:
            found = await site.call(
                lambda node: cast(Broker, node.broker).recovery.quorum.recover((), begin_empty)
            )
        except KafkaError as error:
            is_final = error.code is ErrorCode.INVALID_REQUEST and "not answer" not in str(error)
            must(not is_final, f"O: the recovery is refused: {error}")
        else:
            if not (found.is_needed or found.of(Recoverability.LOST)):
                break
    else:
        must(False, "O: the recovery does not end")
    await site.resume()
    await asyncio.sleep(SWEEPS_S)
    if TAKE_OWNERSHIP in _list_errors(site):
        await _take_store(site)
    await admin.follower.follow()


@_mistake
async def recovery_without_replicas(admin: Administrator) -> None:
    site, led = admin.site, _find_leader(admin.site)
    path, replicas = f"{led.log.path}/checkpoint", list(site.replicas(TIERED))
    await site.halt()
    for node_id in replicas:
        site.servers[node_id].disk.flip(path, 70)
    if admin.choices.chance("hides_newest_object", 0.2):
        site.store.not_found[max(one for one in site.store.stored if one.endswith(".batches"))] = 1
    await site.resume()
    await _recover(admin, led.state.remote.next_offset)


@_mistake
async def recovery_from_stale_replica(admin: Administrator) -> None:
    """The only disk that is left has missed some uploads, but has all other records."""
    site, members, survivor = admin.site, admin.site.members, _pick_replica(admin)
    placed = [info.replicas for one in site.image.topics.values() for info in one.partitions]
    if not all(survivor.node_id in one and len(one) >= 3 for one in placed):
        return
    await site.halt(survivor)
    await _archive(admin)
    await asyncio.sleep(admin.choices.pick("pause_s", (0, 10)))
    uploaded = _find_leader(site).state.remote.next_offset
    await site.halt()
    for server in members:
        server.insert(server.disk if server is survivor else None)
        server.is_enabled = True
    await _recover(admin, uploaded)


@_mistake
async def full_disk_in_outage(admin: Administrator) -> None:
    """Another program takes all space that `drop-oldest` frees, which costs the other topics."""
    site, (name, stored) = admin.site, await _add_topic(admin)
    await site.delete(name)
    admin.ledger.forget(name)
    site.store.is_down = True
    await _append(admin, count=15)
    server = _pick_replica(admin)
    for one in admin.applications.list_partitions() if admin.drops_oldest else ():
        if one != PLACE:
            admin.ledger.excuse_oldest(one)
    for _ in range(80):
        server.disk.fill(RESERVE_BYTES * 3 // 2)
        await asyncio.sleep(0.3)
    server.make_room()
    site.store.heal()
    await asyncio.sleep(SWEEPS_S)
    _check_objects(site, stored)


@_mistake
async def wrong_answers_during_deletion(admin: Administrator) -> None:
    admin.site.store.lie(admin.dice.choice(LIES), admin.dice.randrange(3))
    start = (await admin.site.bounds(TIERED)).start + admin.dice.randint(1, 6)
    admin.ledger.give_up(PLACE, range(start))
    await admin.site.trim(TIERED, start)
    await asyncio.sleep(SWEEPS_S)


@_mistake
async def damaged_upload(admin: Administrator) -> None:
    admin.site.store.lie(DAMAGED_WRITE)
    await _archive(admin)


@_mistake
async def clock_far_ahead(admin: Administrator) -> None:
    await (site := admin.site).configure(TIERED, retention_ms=300 * DAY_MS)
    site.set_clock(leader := site.servers[site.leader(TIERED)], 365 * DAY_MS)
    await asyncio.sleep(2 * SWEEPS_S)
    site.set_clock(leader)


NEED_THREE_BROKERS = frozenset(
    {recovery_from_stale_replica, unshared_store, return_without_store, clock_far_ahead}
)
