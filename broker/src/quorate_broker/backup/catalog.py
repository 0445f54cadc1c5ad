"""Verifies and deletes the backups in a store. Neither needs a cluster.

Backups share objects, so a deletion removes the manifest, and then every data object that no other
backup needs. This also removes what failed backups and interrupted deletions have left behind.
All functions may raise StoreError and BackupError.
"""

from __future__ import annotations

import asyncio
import dataclasses
import random
import re
from collections.abc import Awaitable, Callable, Iterable
from typing import TypeVar

from quorate_broker.backup import formats, leases, reading
from quorate_broker.backup.formats import BackupError, DamagedObjectError, Extent, Manifest
from quorate_broker.object_store.store import ObjectStore, StoredObject, StoreError, walk

CONCURRENT_REQUESTS = 4
_DATA_KEY = re.compile(rf"{formats.DATA}[^/]+/[^/]+/(contents|[^/]+\.batches)")
"""Matches the keys that backups write. Objects with other keys are never deleted."""

_T = TypeVar("_T")


@dataclasses.dataclass(slots=True)
class Deletion:
    """The result of a deletion."""

    removed_objects: int = 0
    removed_bytes: int = 0
    warning: str = ""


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
    problems: dict[str, str] = {}
    checked = 0

    async def check(extent: Extent) -> None:
        nonlocal checked
        try:
            if extent.key not in problems:
                data = await reading.fetch_extent(store, extent)
                await asyncio.to_thread(formats.check_extent, extent, data)
        except DamagedObjectError as error:
            problems[error.key] = str(error)
        checked += extent.size
        report(checked)

    await _for_each(contents.extents(), check)
    return dict(sorted(problems.items()))


async def delete(store: ObjectStore, name: str, source: random.Random) -> Deletion:
    """Delete a backup if it exists. Raises StoreBusyError while a backup or a restore runs."""
    done = Deletion()
    async with leases.hold(store, leases.Kind.DELETION, source) as lease:
        lease.check()
        await store.delete(formats.manifest_key(name))
        try:
            needed = await _find_needed(store)
        except BackupError as error:
            return Deletion(warning=f"no space was freed, because {error}")

        async def remove(one: StoredObject) -> None:
            lease.check()
            await store.delete(one.key)
            done.removed_objects += 1
            done.removed_bytes += one.size

        unneeded = [one async for one in walk(store, formats.DATA) if one.key not in needed]
        await _for_each((one for one in unneeded if _DATA_KEY.fullmatch(one.key)), remove)
    return done


async def _find_needed(store: ObjectStore) -> set[str]:
    """Return the keys that the stored backups need. Raises BackupError if one is unreadable."""
    listing = await reading.list_manifests(store)
    for key, problem in listing.unreadable.items():
        raise BackupError(f"{problem}; repair or delete the backup {name_of(key)}")
    needed: set[str] = set()
    for manifest in listing.manifests:
        try:
            needed |= formats.needed_keys(manifest, await reading.read_contents(store, manifest))
        except DamagedObjectError as error:
            raise BackupError(f"{error}; repair or delete the backup {manifest.name}") from error
    return needed


async def _for_each(items: Iterable[_T], handle: Callable[[_T], Awaitable[None]]) -> None:
    """Handle a few items at a time, and raise the first error."""
    remaining = iter(items)

    async def work() -> None:
        for item in remaining:
            await handle(item)

    try:
        async with asyncio.TaskGroup() as group:
            for _ in range(CONCURRENT_REQUESTS):
                group.create_task(work())
    except* (StoreError, BackupError) as errors:
        raise errors.exceptions[0] from None
