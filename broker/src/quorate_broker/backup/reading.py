"""Reads the manifests and contents of backups from a store, and verifies them.

All functions may raise StoreError. Read next: `leases`.
"""

from __future__ import annotations

from typing import NamedTuple

from quorate_broker.backup import formats
from quorate_broker.backup.formats import (
    BackupError,
    Contents,
    DamagedObjectError,
    Extent,
    Manifest,
)
from quorate_broker.object_store.store import ObjectNotFoundError, ObjectStore, StoredObject, walk

MAX_BACKUPS = 10_000


class Listing(NamedTuple):
    manifests: list[Manifest]
    """The readable manifests, oldest first."""
    unreadable: dict[str, BackupError]
    """The errors of the other manifests, by key."""


async def read_manifest(store: ObjectStore, name: str) -> Manifest | None:
    """Read the manifest of a backup, or return None if there is none. Raises BackupError."""
    return await _read_manifest(store, formats.manifest_key(name))


async def _read_manifest(store: ObjectStore, key: str) -> Manifest | None:
    try:
        data = await store.get_range(key, 0, formats.MAX_MANIFEST_BYTES)
    except ObjectNotFoundError:
        return None
    return formats.decode_manifest(key, bytes(data))


async def list_manifests(
    store: ObjectStore, cache: dict[StoredObject, Manifest] | None = None
) -> Listing:
    """Read the manifests of all clusters. Raises BackupError if there are too many.

    A caller that lists repeatedly passes the same `cache`, so that each manifest is read once."""
    found = Listing([], {})
    cache = {} if cache is None else cache
    deleted = set(cache)
    async for one in walk(store, formats.MANIFESTS):
        if len(found.manifests) + len(found.unreadable) >= MAX_BACKUPS:
            raise BackupError(
                f"the store has more than {MAX_BACKUPS} backups: delete the objects of old backups "
                f"below {formats.MANIFESTS}"
            )
        try:
            if (manifest := cache.get(one) or await _read_manifest(store, one.key)) is not None:
                cache[one] = manifest
                deleted.discard(one)
                found.manifests.append(manifest)
        except BackupError as error:
            found.unreadable[one.key] = error
    for one in deleted:
        del cache[one]
    found.manifests.sort(key=lambda one: (one.cut_ms, one.name))
    return found


async def read_contents(store: ObjectStore, manifest: Manifest) -> Contents:
    """Read and verify the contents of a backup. Raises DamagedObjectError."""
    try:
        return formats.decode_contents(manifest, await store.get(manifest.contents_key))
    except ObjectNotFoundError as error:
        raise DamagedObjectError(error.key, "is missing") from error


async def fetch_extent(store: ObjectStore, extent: Extent) -> bytes:
    """Download an extent without verifying it. Raises DamagedObjectError.

    The caller must verify the bytes with `formats.check_extent`. That check is slow, so it should
    run in a thread.
    """
    try:
        return bytes(await store.get_range(extent.key, extent.position, extent.size))
    except ObjectNotFoundError as error:
        raise DamagedObjectError(error.key, "is missing") from error


async def choose(store: ObjectStore, name: str, before_ms: int | None, cluster_id: str) -> Manifest:
    """Return the named backup, or else the newest one that matches. Raises BackupError."""
    if name:
        named = await read_manifest(store, name)
        if named is None:
            raise BackupError(f"the store has no backup {name}: correct restore.backup")
        return named
    listing = await list_manifests(store)
    if listing.unreadable:
        raise BackupError(
            f"the newest backup is unknown, because {next(iter(listing.unreadable.values()))}. "
            "Choose a backup with restore.backup"
        )
    found = formats.newest(listing.manifests, before_ms, cluster_id)
    if found is None:
        raise BackupError(
            "no backup in the store matches restore.before and restore.cluster.id"
            if listing.manifests
            else "the store has no backups: check restore.store.url"
        )
    return found
