"""Verifies and deletes the backups in a store. Neither needs a cluster.

Backups share objects. A deletion removes the manifest, and then those objects of the backup that no
other backup needs. The `contents` objects show what other backups need, even if the store omits
their manifests. Objects that belong to no backup are reported, and removed only after a waiting
time (`tiering.store.unknown_objects`). Anything unreadable stops the deletion.

A deletion first notes which `contents` object it is about to release, and removes that object last.
So the next deletion finishes an interrupted one.

All functions may raise StoreError and BackupError.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass

from quorate_broker.features.backups.rules import formats
from quorate_broker.features.backups.rules.formats import (
    BackupError,
    DamagedObjectError,
    Extent,
    Manifest,
)
from quorate_broker.features.backups.store import concurrently, leases, reading
from quorate_broker.features.tiering.store import unknown_objects
from quorate_broker.shared.object_store.store import (
    ObjectNotFoundError,
    ObjectStore,
    StoredObject,
    StoreError,
    walk,
)

CONCURRENT_REQUESTS = 4
_DELETED_MS = 0
"""In the note of unknown objects, this time marks the `contents` of a backup whose deletion has
begun."""


@dataclass(slots=True)
class Deletion:
    """The result of a deletion."""

    removed_objects: int = 0
    removed_bytes: int = 0
    warning: str = ""
    unknown_objects: int = 0
    """The objects that belong to no backup, and are still kept."""
    unknown_bytes: int = 0


def name_of(manifest_key: str) -> str:
    return manifest_key.removeprefix(formats.MANIFESTS).removesuffix(".json")


async def verify(
    store: ObjectStore, manifest: Manifest, report: Callable[[int], None]
) -> dict[str, str]:
    """Read a whole backup, and return the problem of each missing or damaged object, by key.
    `report` receives the number of bytes that have been checked so far."""
    try:
        contents = await reading.read_contents(store, manifest)
    except DamagedObjectError as error:
        return {error.key: str(error)}
    return await verify_extents(store, contents.extents(), report, CONCURRENT_REQUESTS)


async def verify_extents(
    store: ObjectStore,
    extents: Iterable[Extent],
    report: Callable[[int], object],
    concurrency: int,
    in_thread: Callable[[Callable[[], None]], Awaitable[None]] = asyncio.to_thread,
) -> dict[str, str]:
    """Like `verify`, for these extents."""
    problems: dict[str, str] = {}
    checked = 0

    async def check(extent: Extent) -> None:
        nonlocal checked
        try:
            if extent.key not in problems:
                data = await reading.fetch_extent(store, extent)
                await in_thread(lambda: formats.check_extent(extent, data))
        except DamagedObjectError as error:
            problems[error.key] = str(error)
        checked += extent.size
        report(checked)

    await concurrently.for_each(extents, check, concurrency)
    return dict(sorted(problems.items()))


async def delete(
    store: ObjectStore,
    name: str,
    source: random.Random,
    wall_ms: Callable[[], int],
    keep_unknown_ms: int,
) -> Deletion:
    """Delete a backup if it exists. Raises StoreBusyError while a backup or a restore runs."""
    async with leases.hold(store, leases.Kind.DELETION, source, wall_ms) as lease:
        sweep = _Sweep(store, lease, name, keep_unknown_ms)
        is_readable = await sweep.load()
        try:
            await sweep.find_needed()
        except (BackupError, ObjectNotFoundError) as error:
            if is_readable:  # otherwise, two unreadable backups could never be deleted
                raise BackupError(f"the backup {name} is kept, because {error}") from error
        await sweep.announce()
        lease.check()
        await store.delete(formats.manifest_key(name))
        try:
            if not lease.is_written:
                # A backup that starts after this check cannot find the deleted manifest, so it
                # reuses only the objects of the remaining backups.
                await leases.check_no_conflict(store, leases.Kind.DELETION, lease.began_ms)
            await sweep.find_needed()
        except (BackupError, ObjectNotFoundError) as error:
            return Deletion(warning=f"no space was freed, because {error}")
        return await sweep.remove()


async def find_deleted(store: ObjectStore) -> list[str]:
    """Return the keys of the `contents` objects whose backups' deletions have begun."""
    return _list_deleted(await unknown_objects.load(store, formats.UNKNOWN_OBJECTS) or {})


def _list_deleted(noticed_ms: dict[str, int]) -> list[str]:
    return [key for key, at_ms in noticed_ms.items() if at_ms == _DELETED_MS]


class _Sweep:
    """Finds and removes the data objects that one deletion releases."""

    def __init__(
        self, store: ObjectStore, lease: leases.Lease, name: str, keep_unknown_ms: int
    ) -> None:
        self._store = store
        self._lease = lease
        self._name = name
        self._keep_unknown_ms = keep_unknown_ms
        self._manifests: dict[StoredObject, Manifest] = {}
        self._sizes: dict[str, int] = {}
        self._noticed_ms: dict[str, int] = {}
        self._contents_key = ""
        self._run_keys: dict[str, set[str]] = defaultdict(set)
        """The keys of the data objects, by the folder of the backup that has uploaded them."""
        self._released: set[str] = set()
        self._needed: set[str] = set()
        self._doubtful: set[str] = set()
        """The objects of backups whose `contents` exist, but whose manifests were not found."""

    async def load(self) -> bool:
        """List the data objects, and return whether the backup to delete is readable."""
        store = self._store
        listed = walk(store, formats.DATA)
        self._sizes = {
            one.key: one.size async for one in listed if formats.DATA_KEY.fullmatch(one.key)
        }
        self._noticed_ms = await unknown_objects.load(store, formats.UNKNOWN_OBJECTS) or {}
        for key in self._sizes:
            self._run_keys[formats.run_folder(key)].add(key)
        for key in _list_deleted(self._noticed_ms):
            with contextlib.suppress(DamagedObjectError, ObjectNotFoundError):
                self._release(key, formats.parse_contents(key, await store.get(key)))
        with contextlib.suppress(BackupError):
            if manifest := await reading.read_manifest(store, self._name):
                self._release(manifest.contents_key, await reading.read_contents(store, manifest))
                self._contents_key = manifest.contents_key
        return bool(self._contents_key)

    def _release(self, contents_key: str, contents: formats.Contents) -> None:
        self._released |= {contents_key, *(extent.key for extent in contents.extents())}
        self._release_unlisted(contents_key, contents)

    def _release_unlisted(self, contents_key: str, contents: formats.Contents) -> None:
        """Release what the failed attempts of a complete backup have left. A later backup reuses
        only listed objects, so no backup can need these."""
        listed = {contents_key, *(extent.key for extent in contents.extents())}
        self._released |= self._run_keys[formats.run_folder(contents_key)] - listed

    async def announce(self) -> None:
        """Let the next deletion finish this one, if it is interrupted."""
        if self._contents_key and self._lease.is_written:
            await self._save_note(self._noticed_ms | {self._contents_key: _DELETED_MS})

    async def _save_note(self, noticed_ms: dict[str, int]) -> None:
        with contextlib.suppress(StoreError):  # in a full store, the objects only wait longer
            key = formats.UNKNOWN_OBJECTS
            await unknown_objects.save(self._store, key, noticed_ms, self._lease.began_ms)
        self._noticed_ms = noticed_ms

    async def find_needed(self) -> None:
        """Read the other backups that have not been read yet. Raises if one is unreadable."""
        listing = await reading.list_manifests(self._store, self._manifests)
        for key, problem in listing.unreadable.items():
            if name_of(key) != self._name:
                raise BackupError(f"{problem}; repair or delete the backup {name_of(key)}")
        for manifest in listing.manifests:
            if manifest.name != self._name and manifest.contents_key not in self._needed:
                await self._read_needed(manifest)
        for key in sorted(self._sizes.keys() - self._needed - self._released - self._doubtful):
            if formats.is_contents_key(key) and not self._has_expired(key):
                await self._read_doubtful(key)

    async def _read_needed(self, manifest: Manifest) -> None:
        try:
            contents = await reading.read_contents(self._store, manifest)
        except DamagedObjectError as error:
            raise BackupError(f"{error}; repair or delete the backup {manifest.name}") from error
        self._needed |= formats.needed_keys(manifest, contents)
        self._release_unlisted(manifest.contents_key, contents)

    async def _read_doubtful(self, key: str) -> None:
        with contextlib.suppress(DamagedObjectError):  # nothing can be restored from it
            contents = formats.parse_contents(key, await self._store.get(key))
            self._doubtful |= {key, *(extent.key for extent in contents.extents())}

    def _has_expired(self, key: str) -> bool:
        now_ms = self._lease.began_ms
        return max(0, now_ms - self._noticed_ms.get(key, now_ms)) >= self._keep_unknown_ms

    async def remove(self) -> Deletion:
        async def remove_one(key: str) -> None:
            self._lease.check()
            await self._store.delete(key)

        unneeded = self._sizes.keys() - self._needed
        due = {
            key
            for key in unneeded - self._doubtful
            if key in self._released or self._has_expired(key)
        }
        lists = {key for key in due if formats.is_contents_key(key)}
        await concurrently.for_each(sorted(due - lists), remove_one, CONCURRENT_REQUESTS)
        await concurrently.for_each(sorted(lists), remove_one, CONCURRENT_REQUESTS)
        kept = {
            key: self._noticed_ms.get(key, self._lease.began_ms) for key in sorted(unneeded - due)
        }
        if kept != self._noticed_ms:
            await self._save_note(kept)
        return Deletion(
            removed_objects=len(due),
            removed_bytes=sum(self._sizes[key] for key in due),
            unknown_objects=len(kept),
            unknown_bytes=sum(self._sizes[key] for key in kept),
        )
