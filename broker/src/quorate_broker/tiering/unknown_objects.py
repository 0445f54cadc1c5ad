"""Remembers since when objects have been *unknown*: neither needed, nor released by a decision.

The times are in a note in the objects' folder, so they survive elections and restarts. An object's
own age says nothing, because an old object becomes unknown when a cluster returns to an earlier
state. If the note is lost, the waiting time only begins again. Read next: `node.tiering.cleaner`.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate_broker.object_store.store import ObjectStore
from quorate_broker.tiering import notes

NOTE = "unknown"


async def record(
    store: ObjectStore, folder: str, names: Iterable[str], wall_ms: int
) -> dict[str, int]:
    """Notes the folder's unknown names, and returns when each of them was first noted."""
    before: dict[str, int] | None
    try:
        before = await notes.read(store, folder + NOTE, dict[str, int]) or {}
    except notes.DamagedNoteError:
        before = None
    since_ms = {name: (before or {}).get(name, wall_ms) for name in names}
    if since_ms and since_ms != before:
        await notes.write(store, folder + NOTE, since_ms)
    elif since_ms != before:
        await store.delete(folder + NOTE)
    return since_ms


def is_expired(since_ms: int, retention_ms: int, wall_ms: int) -> bool:
    return 0 <= retention_ms <= wall_ms - since_ms
