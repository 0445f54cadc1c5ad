"""Remembers since when objects have been *unknown*: neither needed, nor released by a decision.

Tiered storage and backups keep these times in notes in the store, so that they survive elections
and restarts. An object's own age says nothing, because an old object becomes unknown when a cluster
returns to an earlier state, or when a manifest is moved. If a note is lost or damaged, the waiting
time only begins again.

Some stores refuse to overwrite an object, so each note has a new name in the folder `KEY-notes/`.
The names count down, and the first one is the newest. A single note in the object `KEY`
counts while the folder is empty. Read next: `tiering.service.cleaner` and `backups.store.catalog`.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Mapping

from quorate_broker.features.tiering.store import notes
from quorate_broker.shared.object_store.store import ObjectStore, StoreError

NOTE = "unknown"
NOTE_NAME = rf"{NOTE}(-notes/[0-9]{{16}})?"
_FOLDER = "-notes/"
_LAST_NUMBER = 10**16 - 1


async def _list_notes(store: ObjectStore, key: str) -> list[str]:
    """Returns the keys of the numbered notes, the newest first."""
    listed = (one.key for one in await store.list(key + _FOLDER))
    return [one for one in listed if re.fullmatch("[0-9]{16}", one.removeprefix(key + _FOLDER))]


async def load(store: ObjectStore, key: str) -> dict[str, int] | None:
    """Returns when each name was first noted, or None if the note is damaged."""
    newest = next(iter(await _list_notes(store, key)), key)
    try:
        return await notes.read(store, newest, dict[str, int]) or {}
    except notes.DamagedNoteError:
        return None


async def save(store: ObjectStore, key: str, since_ms: Mapping[str, int], wall_ms: int) -> None:
    """Writes a new note, and deletes the older ones as far as the store allows."""
    older = await _list_notes(store, key)
    countdown = min([_LAST_NUMBER - wall_ms, *(int(one[-16:]) - 1 for one in older[:1])])
    newest = f"{key}{_FOLDER}{countdown:016d}"
    await notes.write(store, newest, since_ms)
    # An empty note goes last, because it must hide the older notes for as long as they exist.
    empty_notes = [] if since_ms else [newest]
    with contextlib.suppress(StoreError):
        for outdated in (key, *reversed(older), *empty_notes):
            await store.delete(outdated)


async def record(
    store: ObjectStore, folder: str, names: Iterable[str], wall_ms: int
) -> dict[str, int]:
    """Notes the folder's unknown names, and returns when each of them was first noted."""
    before = await load(store, folder + NOTE)
    since_ms = {name: (before or {}).get(name, wall_ms) for name in names}
    if since_ms != before:
        await save(store, folder + NOTE, since_ms, wall_ms)
    return since_ms


def is_expired(since_ms: int, retention_ms: int, wall_ms: int) -> bool:
    return 0 <= retention_ms <= wall_ms - since_ms
