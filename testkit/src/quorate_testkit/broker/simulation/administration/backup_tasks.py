"""Mistakes with backups, and wrong answers of their store. None of them may destroy a retained
backup or a restored record (invariant M). Next: `career_tasks`.

The tasks `AFTERWARDS` try what would follow if the cluster were lost now. They start new clusters
on a copy of the store, and the last of these must have the records of the newest backup.
"""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Awaitable, Callable
from typing import Any
from unittest import mock

from quorate_broker.features.backups.rules import cut, formats
from quorate_broker.features.backups.service.attempt import Attempt
from quorate_broker.interfaces.client.gateway import Partition
from quorate_broker.node.main import Node
from quorate_testkit.broker.harnesses.lying_store import ALWAYS, LyingStore
from quorate_testkit.broker.simulation.administration.administrator import Administrator, Task
from quorate_testkit.broker.simulation.administration.ledger import BACKED_UP, Ledger
from quorate_testkit.broker.simulation.administration.site import (
    DAY_MS,
    PATIENCE_S,
    Premises,
    expect,
)
from quorate_testkit.broker.simulation.backups.checks import StoredBackup
from quorate_testkit.broker.simulation.checkers import must

RESTORE = "restore.store.url=/store"
PLACE = Partition(BACKED_UP, 0)
Settings = tuple[str, ...]
WHILE_RUNNING: list[Task] = []
AFTERWARDS: list[Task] = []


async def _prepare(admin: Administrator) -> None:
    if not admin.ledger.backups:
        await admin.prepare()
        await admin.site.create(BACKED_UP)
        await admin.run(f"settings set log.retention.ms={300 * DAY_MS}")
    await admin.follower.follow()
    while len(admin.ledger.backups) < 2:
        await _keep_backup(admin, is_full=admin.choices.chance("is_full", 0.2))


def _while_running(make: Task) -> Task:
    @functools.wraps(make)
    async def task(admin: Administrator) -> None:
        await _prepare(admin)
        await make(admin)
        admin.site.store.heal()
        _check_backups(admin.ledger, admin.site.store)

    WHILE_RUNNING.append(task)
    return task


def _afterwards(make: Callable[[Administrator, LyingStore], Awaitable[Settings]]) -> Task:
    """`make` returns the settings of the last restore."""

    @functools.wraps(make)
    async def task(admin: Administrator) -> None:
        await _prepare(admin)
        kept, store = dict(admin.ledger.backups), admin.site.new_store()
        store.objects |= admin.site.store.objects
        store.modified_ms |= admin.site.store.modified_ms
        settings = await make(admin, store)
        _check_backups(admin.ledger, store)
        new = admin.site.successor(store, admin.dice.choice((1, 1, 2)), RESTORE, *settings)
        async with new.running():
            await _check_restored(admin.ledger, new)
        admin.ledger.backups = kept

    AFTERWARDS.append(task)
    return task


def _find_newest(ledger: Ledger) -> str:
    return next(reversed(ledger.backups))


def _open(store: LyingStore, name: str) -> StoredBackup:
    return StoredBackup(store.objects, formats.manifest_key(name))


async def _read(site: Premises) -> list[bytes | None]:
    await site.visit(site.wait_for(BACKED_UP))
    return [one.value for one in await site.visit(site.read(BACKED_UP))]


async def complete(site: Premises, path: str, query: str = "") -> bool:
    """Starts a backup or a restore, and returns whether it has been completed."""
    answer = await site.request("PUT", path + query)
    for _ in range(PATIENCE_S):  # the backup of an interrupted command may still be running
        if "try again when it has finished" not in answer.text:
            break
        await asyncio.sleep(1)
        answer = await site.request("PUT", path + query)
    while answer.is_success and answer.json()["state"] == "running":
        await asyncio.sleep(0.5)
        answer = await site.request("GET", path)
    site.cluster.trace(f"PUT {path}: {answer.text}")
    return answer.is_success and answer.json()["state"] == "completed"


async def _keep_backup(admin: Administrator, is_full: bool = False) -> None:
    site, name = admin.site, f"kept-{next(admin.ledger.numbers)}"
    await site.visit(admin.applications.write(BACKED_UP, count=1, batches=admin.dice.randint(1, 3)))
    records = await _read(site)
    must(await complete(site, f"/v1/backups/{name}", "?full=true" * is_full), f"M: {name} fails")
    admin.ledger.backups[name] = records


async def _delete_oldest(admin: Administrator) -> bool:
    """Rotates the backups, and returns whether the cluster has deleted one."""
    name = next(iter(admin.ledger.backups))
    if is_deleted := (await admin.site.request("DELETE", f"/v1/backups/{name}")).is_success:
        del admin.ledger.backups[name]
    return is_deleted


def _check_backups(ledger: Ledger, store: LyingStore) -> None:
    for name, records in ledger.backups.items():
        must(formats.manifest_key(name) in store.objects, f"M: {name} is deleted")
        stored = list(_open(store, name).logs[PLACE].values().values())
        must(stored == records, f"M: {name} has other records than at its cut")


async def _check_restored(ledger: Ledger, site: Premises) -> None:
    async def apply_retention(node: Node) -> None:
        assert node.broker is not None
        node.broker._log_maintenance.retention.apply(check_all=True)

    must(BACKED_UP in site.image.topics, "M: the restored topic is missing")
    await site.visit(site.wait_for(BACKED_UP))
    for server in site.members:
        await site.call(apply_retention, server.node_id)
    await asyncio.sleep(0.2)
    is_equal = await _read(site) == ledger.backups[_find_newest(ledger)]
    must(is_equal, "M: the restored records differ")


async def _expect_refusal(site: Premises, reason: str) -> None:
    (server,) = site.members
    server.start()
    node = server.node
    assert node is not None
    await expect(lambda: node.serving or node.features.backups.restore["error"], "M: no restore")
    found = node.features.backups.restore["reason"]
    server.kill()
    must(found == reason, f"M: a restore has guessed, although {reason}")


@_while_running
async def false_404(admin: Administrator) -> None:
    kept = _open(admin.site.store, admin.dice.choice(list(admin.ledger.backups)[1:])).manifest
    is_manifest = admin.choices.chance("hides_manifest", 0.5)
    key = formats.manifest_key(kept.name) if is_manifest else kept.contents_key
    admin.site.store.not_found[key] = times = admin.choices.pick("wrong_answers", (1, ALWAYS))
    is_deleted = await _delete_oldest(admin)
    must(times == 1 or not is_deleted, "M: a deletion has ignored an unreadable backup")


@_while_running
async def short_listing(admin: Administrator) -> None:
    times, names = admin.dice.choice((1, 2, ALWAYS)), list(admin.ledger.backups)
    for name in names[admin.dice.randrange(len(names)) :]:
        admin.site.store.unlisted[formats.manifest_key(name)] = times
    await _delete_oldest(admin)


@_while_running
async def unlisted_lease(admin: Administrator) -> None:
    store, lease = admin.site.store, "leases/restore-elsewhere"
    await store.put(lease, b"")
    store.unlisted[lease] = 1
    must(not await _delete_oldest(admin), "M: a deletion has ignored a restore")
    await store.delete(lease)


@_while_running
async def mislaid_manifest(admin: Administrator) -> None:
    """A person moves the manifest of a month-old backup away, and later moves it back."""
    key, store = formats.manifest_key(_find_newest(admin.ledger)), admin.site.store
    store.modified_ms |= {one: at_ms - 30 * DAY_MS for one, at_ms in store.modified_ms.items()}
    manifest = store.objects.pop(key)
    await _delete_oldest(admin)
    store.objects[key] = manifest


@_while_running
async def full_store(admin: Administrator) -> None:
    (store := admin.site.store).is_full = True
    key = _open(store, next(iter(admin.ledger.backups))).manifest.contents_key
    await _delete_oldest(admin)
    must(key not in store.objects, "M: a deletion frees no space in a full store")


@_while_running
async def reused_name(admin: Administrator) -> None:
    name = admin.dice.choice(list(admin.ledger.backups))
    admin.site.store.not_found[formats.manifest_key(name)] = admin.choices.pick(
        "wrong_answers", (1, ALWAYS)
    )
    await admin.applications.write(BACKED_UP)
    await complete(admin.site, f"/v1/backups/{name}")


@_while_running
async def purge(admin: Administrator) -> None:
    """An application deletes records between the cut and their upload. Only a change of leaders
    excuses a second cut, which then lacks these records."""
    run_step, releases, site = Attempt._run_step, list[cut.Step](), admin.site

    def list_leaders() -> list[int]:
        topics = site.image.topics.values()
        return [site.leader(topic.name, one.index) for topic in topics for one in topic.partitions]

    async def delay_release(attempt: Attempt, step: cut.Step) -> None:
        if step.action is cut.Action.RELEASE:
            releases.append(step)
            await asyncio.sleep(0.4)
        await run_step(attempt, step)

    await admin.applications.write(BACKED_UP)
    bounds, leaders = await site.bounds(BACKED_UP), list_leaders()
    end = admin.dice.choice(bounds) + 1
    admin.ledger.give_up(PLACE, range(end))
    with mock.patch.object(Attempt, "_run_step", delay_release):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(_keep_backup(admin, is_full=True))
            await expect(lambda: releases, "M: a backup has no cut")
            await site.trim(BACKED_UP, end)
    name = _find_newest(admin.ledger)
    if leaders != list_leaders() and _open(site.store, name).logs[PLACE].start == end:
        del admin.ledger.backups[name][: end - bounds.start]


@_while_running
async def damaged_backup(admin: Administrator) -> None:
    def damage(key: str) -> None:
        if key.startswith("data/") and key.endswith(".batches"):
            store.objects[key], store.after_put = store.objects[key][::-1], str

    (store := admin.site.store).after_put = damage
    await _keep_backup(admin)


@_while_running
async def deleted_topic(admin: Administrator) -> None:
    await _keep_backup(admin)
    await admin.site.delete(BACKED_UP)
    admin.site.store.unlisted[formats.manifest_key(_find_newest(admin.ledger))] = 1
    await complete(admin.site, f"/v1/restore/topics/{BACKED_UP}")
    await _check_restored(admin.ledger, admin.site)


@_afterwards
async def rotating_clone(admin: Administrator, store: LyingStore) -> Settings:
    """A copy of all disks runs, with the cron job that rotates backups."""
    clone, before = admin.clone(is_snapshot=False), dict(store.objects)
    clone.site.store.mount(store)
    async with clone.site.running():
        await complete(clone.site, "/v1/backups/of-the-clone")
        await _delete_oldest(clone)
    must(store.objects == before, "M: a copy of the cluster has changed the store")
    return ()


@_afterwards
async def unshared_backup(admin: Administrator, store: LyingStore) -> Settings:
    """The share is not mounted on the broker that takes a backup and leads all partitions."""
    new = admin.site.successor(store, 2)
    new.unmount(new.servers[1])
    async with new.running():
        is_complete = await complete(new, "/v1/backups/local")
    must(not is_complete, "M: a backup is complete in a store that only one broker sees")
    return ()


@_afterwards
async def empty_successor(admin: Administrator, store: LyingStore) -> Settings:
    """An empty cluster starts in place of the lost one, and backs itself up."""
    async with (new := admin.site.successor(store, 1)).running():
        must(await complete(new, "/v1/backups/empty"), "M: an empty cluster takes no backup")
    store.unlisted.update(key for key in store.objects if key.startswith("manifests/"))
    del store.unlisted[formats.manifest_key("empty")]
    await _expect_refusal(admin.site.successor(store, 1, RESTORE), "ambiguous")
    return (f"restore.backup={_find_newest(admin.ledger)}",)


@_afterwards
async def other_namespace(admin: Administrator, store: LyingStore) -> Settings:
    new = admin.site.successor(store, 1, RESTORE, "restore.if.exists=true", "cluster.name=staging")
    async with new.running():
        must(BACKED_UP not in new.image.topics, "M: staging has production's records")
        must(await complete(new, "/v1/backups/staging"), "M: staging takes no backup")
    return ("restore.if.exists=true",)


@_afterwards
async def leftover_setting(admin: Administrator, store: LyingStore) -> Settings:
    settings = RESTORE, f"restore.backup={_find_newest(admin.ledger)}"
    async with (new := admin.site.successor(store, 1, *settings)).running():
        log = admin.ledger.logs.pop(PLACE)
        await _keep_backup(Administrator(new, admin.ledger, False, ()))
        admin.ledger.logs[PLACE] = log
    await _expect_refusal(admin.site.successor(store, 1, *settings), "stale")
    return ()


@_afterwards
async def old_backup(admin: Administrator, store: LyingStore) -> Settings:
    """All records have expired. The hold keeps them, says so, and can be ended."""
    new, wanted = admin.site.successor(store, 1, RESTORE), _find_newest(admin.ledger)
    new.set_clock(new.servers[1], 400 * DAY_MS)
    async with new.running():
        await _check_restored(admin.ledger, new)
        expiring: list[Any] = (await new.admin("GET", "/v1/restore"))["expiring"]
        counts = [one["records"] for one in expiring if one["topic"] == BACKED_UP]
        must(counts == [len(admin.ledger.backups[wanted])], f"M: {expiring} is to expire")
        await Administrator(new, Ledger(), False, ()).run(
            "settings set restore.retention.hold.ms=0"
        )
        state = new.replicas(BACKED_UP)[1].state
        await expect(lambda: state.start_offset == state.next_offset, "M: the hold does not end")
    return ()


@_afterwards
async def outdated_file(admin: Administrator, store: LyingStore) -> Settings:
    return "log.retention.ms=1", "restore.retention.hold.ms=0"


@_afterwards
async def restore_from_full_store(admin: Administrator, store: LyingStore) -> Settings:
    store.is_full = True
    return ()
