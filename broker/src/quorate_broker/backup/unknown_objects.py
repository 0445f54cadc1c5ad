"""Remembers since when data objects have belonged to no backup.

Such an object is usually left from an interrupted backup or deletion. But its manifest may also
have been moved by mistake, or be missing from a listing. Its waiting time therefore starts when a
deletion first notices it, and not when it was written. If the list is lost or cannot be written,
the objects wait longer. Read next: `catalog`.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping

import msgspec

from quorate_broker.object_store.store import ObjectNotFoundError, ObjectStore, StoreError

KEY = "unknown-backup-objects.json"


async def load(store: ObjectStore) -> dict[str, int]:
    """Return the time at which each object was first noticed, by key. Raises StoreError."""
    try:
        return msgspec.json.decode(await store.get(KEY), type=dict[str, int])
    except (ObjectNotFoundError, msgspec.MsgspecError, UnicodeDecodeError):
        return {}


async def save(store: ObjectStore, noticed_ms: Mapping[str, int]) -> None:
    with contextlib.suppress(StoreError):  # the store may be full
        await (store.put(KEY, msgspec.json.encode(noticed_ms)) if noticed_ms else store.delete(KEY))
