"""Reads and writes the store's marker without ever overwriting an object.

A bucket with a retention policy refuses to replace an object, and some stores limit the versions of
a key. Each renewal therefore writes a new object with the next *number*, and the highest number
counts. Old objects are deleted in order, as far as the store allows. So if an object exists after
its successor was found missing, it is the newest, and reading needs no listing.

A store may also have one *plain* marker, at a fixed key. It counts if there is no numbered
marker, or if it has changed since the newest one was written. A cluster that writes numbered
markers also *retires* the plain one, so that an old copy of the cluster does not recognize it.
Read next: `core.metadata.topics.store_claim`.
"""

from __future__ import annotations

import contextlib
import re

import msgspec

from quorate_broker.core.metadata.topics.store_claim import Marker
from quorate_broker.features.tiering.rules import keys
from quorate_broker.features.tiering.store import notes
from quorate_broker.shared.object_store.store import PAGE_SIZE, ObjectStore, StoreError

RETIRED = "retired"
"""A token that no cluster has in its claim."""
KEPT_MARKERS = 3
DELETIONS_PER_RENEWAL = 16
_LAST_NUMBER = 10**12 - 1
_NAME = re.compile(r"[0-9]{12}")


class _Numbered(msgspec.Struct, frozen=True):
    marker: Marker
    plain_token: str
    """The token that the plain marker had when this marker was written."""


class Markers:
    """The markers of one cluster in one store. All methods raise StoreError."""

    def __init__(self, store: ObjectStore, cluster_id: str) -> None:
        self._store = store
        self._plain_key = keys.marker(cluster_id)
        self._folder = keys.marker_folder(cluster_id)
        self._number = 0
        """The highest number that was found last."""
        self._oldest = 0
        """The lowest number that may exist, or 0 until a listing has reached its end."""
        self._listed_key = ""

    def _key(self, number: int) -> str:
        """The names count down, so that a listing begins with the newest marker."""
        return f"{self._folder}{_LAST_NUMBER - number:012d}"

    def _number_of(self, key: str) -> int:
        name = key.removeprefix(self._folder)
        return _LAST_NUMBER - int(name) if _NAME.fullmatch(name) else 0

    async def read(self) -> Marker | None:
        """Return the marker that counts, or None if the store has none."""
        plain = await notes.read(self._store, self._plain_key, Marker)
        newest = await self._read_newest()
        if plain is not None and plain.token == RETIRED:
            plain = None
        if newest is None or (plain is not None and plain.token != newest.plain_token):
            return plain
        return newest.marker

    async def _read_newest(self) -> _Numbered | None:
        number = self._number
        is_last = number and not await self._read_numbered(number + 1)
        if is_last and (found := await self._read_numbered(number)):
            return found
        if not (number := await self._list_newest()):
            return None
        if (found := await self._read_numbered(number)) is None:
            raise StoreError(f"the store lists the object {self._key(number)}, but lacks it")
        while newer := await self._read_numbered(number + 1):  # a listing may omit an object
            found = newer
            number = number + 1
        self._number = number
        return found

    async def _read_numbered(self, number: int) -> _Numbered | None:
        return await notes.read(self._store, self._key(number), _Numbered)

    async def _list_newest(self) -> int:
        page = await self._store.list(self._folder)
        self._number = max((self._number_of(one.key) for one in page), default=0)
        return self._number

    async def write_plain(self, marker: Marker) -> None:
        """Write the plain marker, at its fixed key."""
        await notes.write(self._store, self._plain_key, marker)

    async def write(self, marker: Marker, replaces_damage: bool = False) -> None:
        """Write the successor of the marker that was read last."""
        if replaces_damage:
            self._number = max(self._number, await self._list_newest())
        try:
            plain = await notes.read(self._store, self._plain_key, Marker)
        except notes.DamagedNoteError:
            if not replaces_damage:
                raise
            await self.write_plain(plain := Marker(marker.store_id, RETIRED))
        number = self._number + 1
        plain_token = plain.token if plain else ""
        await notes.write(self._store, self._key(number), _Numbered(marker, plain_token))
        self._number = max(self._number, number)
        # A store that refuses these requests keeps more objects. The next renewal tries again.
        with contextlib.suppress(StoreError):
            if plain_token != RETIRED:
                await self.write_plain(Marker(marker.store_id, RETIRED))
        with contextlib.suppress(StoreError):
            await self._delete_oldest()

    async def _delete_oldest(self) -> None:
        if not 0 < self._oldest <= self._number:
            # A long listing is read one page at a time, so that no renewal is late.
            page = await self._store.list(self._folder, self._listed_key)
            if len(page) == PAGE_SIZE:
                self._listed_key = page[-2].key
                return
            numbers = filter(None, (self._number_of(one.key) for one in page))
            self._oldest = min(numbers, default=0)
            self._listed_key = ""
        last = min(self._number - KEPT_MARKERS, self._oldest + DELETIONS_PER_RENEWAL - 1)
        for number in range(self._oldest, last + 1) if self._oldest else ():
            await self._store.delete(self._key(number))
            self._oldest = number + 1

    async def probe(self, name: str) -> None:
        """Raise StoreError unless the store accepts a new object, as a renewal needs."""
        key = f"{self._plain_key}-probe-{name}"
        await notes.write(self._store, key, name)
        with contextlib.suppress(StoreError):
            await self._store.delete(key)
