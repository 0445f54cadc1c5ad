"""The interface of an object store, and its errors.

Backups and tiered storage need only operations that all stores implement in the same way, and no
conditional write. Only erasures ask for old versions. Stores are strongly consistent: after `put`
has returned, `get` and `list` see the object. Read next: `opening`.
"""

from __future__ import annotations

import contextlib
import itertools
import re
from collections.abc import AsyncIterator, Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from crc32c import crc32c

MAX_OBJECT_BYTES = 256 << 20
"""The maximum size of an object. Each object is written with one request, and may be read into
memory as a whole."""
MAX_KEY_LENGTH = 512
PAGE_SIZE = 1000
SMALL_PIECE_BYTES = 512 << 10
CONFIRMED_ATTEMPTS = 2
READ_BACK_BYTES = 4 << 20
"""A new object is read back in ranges of this size, so that it is not in memory twice."""

Piece = bytes | bytearray | memoryview

_KEY_PART = re.compile(r"[A-Za-z0-9_=-][A-Za-z0-9_.=-]{0,199}")


class StoreError(Exception):
    """An operation has failed. A failed `put` or `delete` may still take effect."""


class StoreUnavailableError(StoreError):
    """The store did not respond, or reported an error that may be temporary."""


class StoreThrottledError(StoreUnavailableError):
    """The store has asked for fewer requests."""


class StoreFullError(StoreUnavailableError):
    """The store has no space or quota for a write. It still serves reads and deletions."""


class NoVersionListError(StoreError):
    """The store cannot say what else it keeps of deleted objects, and no permission would help."""


class ObjectNotFoundError(StoreError):
    """The store has no object with this key."""

    def __init__(self, key: str) -> None:
        super().__init__(f"the object {key} does not exist")
        self.key = key


@dataclass(frozen=True, slots=True)
class StoredObject:
    """An entry of a listing. `modified_ms` is the time of the write on the store's clock."""

    key: str
    size: int
    modified_ms: int


@dataclass(frozen=True, slots=True)
class OldVersion:
    """What a store keeps of an object that was deleted or replaced."""

    key: str
    version: str
    size: int
    hold: str = ""
    """Why the version can be neither read nor deleted, or empty if it can."""


class VersionPage(NamedTuple):
    versions: tuple[OldVersion, ...]
    after: str = ""
    """Asks for the next page. It is empty on the last one."""


class ObjectStore(Protocol):
    """A set of objects. Keys are relative to the store's URL. All methods raise `StoreError`."""

    async def put(self, key: str, *pieces: Piece) -> None:
        """Write an object atomically and durably, replacing any object with this key.

        The content is the concatenation of the pieces, which must never change. See `join_small`.
        """
        ...

    async def get(self, key: str) -> bytes:
        """Read a whole object. Raises `ObjectNotFoundError`."""
        ...

    async def get_range(self, key: str, start: int, length: int) -> bytes | memoryview:
        """Read `length` bytes, or fewer if the object ends. Raises `ObjectNotFoundError`."""
        ...

    async def list(self, prefix: str, after: str = "") -> tuple[StoredObject, ...]:
        """Return the first `PAGE_SIZE` objects below `prefix` whose keys sort after `after`, in the
        order of their keys. `prefix` is empty or ends with a slash."""
        ...

    async def folders(self, prefix: str) -> tuple[str, ...]:
        """Return the sorted names, without slashes, of the folders directly below `prefix`."""
        ...

    async def delete(self, key: str) -> None:
        """Delete an object. It is no error if the object does not exist."""
        ...

    async def list_versions(self, after: str = "") -> VersionPage:
        """Return some old versions. Raises `StoreError` unless the store says what it keeps."""
        ...

    async def get_version(self, old: OldVersion) -> bytes:
        """Read a whole version. Raises `ObjectNotFoundError`."""
        ...

    async def delete_version(self, old: OldVersion) -> None:
        """Delete a version. It is no error if the version does not exist."""
        ...


async def walk(store: ObjectStore, prefix: str) -> AsyncIterator[StoredObject]:
    """Yield all objects below `prefix`, in the order of their keys."""
    after = ""
    while True:
        page = await store.list(prefix, after)
        for found in page:
            yield found
        if len(page) < PAGE_SIZE:
            return
        after = page[-1].key


async def walk_versions(store: ObjectStore) -> AsyncIterator[OldVersion]:
    """Yield all old versions."""
    after = ""
    while True:
        page = await store.list_versions(after)
        for old in page.versions:
            yield old
        if not page.after:
            return
        if page.after == after:
            raise StoreError("its list of old versions does not advance")
        after = page.after


async def put_confirmed(store: ObjectStore, key: str, *pieces: Piece) -> None:
    """Write an object that is not empty, and read it back. A store, or a gateway in front of it,
    may acknowledge a write that it has lost, truncated or changed."""
    size, expected = _measure(pieces)
    for _ in range(CONFIRMED_ATTEMPTS):
        await store.put(key, *pieces)
        with contextlib.suppress(ObjectNotFoundError):
            if await _read_checksum(store, key, size) == expected:
                return
    raise StoreError(
        f"the store has acknowledged the object {key}, but does not return the {size} bytes that "
        "were written: check the store, and any proxy in front of it"
    )


async def put_again(store: ObjectStore, key: str, *pieces: Piece) -> None:
    """Like `put_confirmed`, for an object that an earlier attempt may have written. A bucket with a
    retention policy refuses to replace it, even with the same content."""
    try:
        await put_confirmed(store, key, *pieces)
    except StoreUnavailableError:
        raise
    except StoreError:
        size, expected = _measure(pieces)
        with contextlib.suppress(StoreError):
            if await _read_checksum(store, key, size) == expected:
                return
        raise


def _measure(pieces: Sequence[Piece]) -> tuple[int, int]:
    """Return the size and the checksum of an object."""
    checksum = 0
    for piece in pieces:
        checksum = crc32c(piece, checksum)
    return sum(map(len, pieces)), checksum


async def _read_checksum(store: ObjectStore, key: str, size: int) -> int:
    found = 0
    for start in range(0, size, READ_BACK_BYTES):
        found = crc32c(await store.get_range(key, start, min(READ_BACK_BYTES, size - start)), found)
    return found


def join_small(pieces: Iterable[Piece]) -> list[Piece]:
    """Join consecutive small pieces for `put`. A cloud client sends a piece without copying it,
    but has to wait for the interpreter's lock for each piece."""
    joined: list[Piece] = []
    for is_small, group in itertools.groupby(pieces, lambda piece: len(piece) < SMALL_PIECE_BYTES):
        some = list(group)
        # `join` releases the interpreter's lock only if all its arguments are `bytes`.
        joined += [b"".join([bytes(one) for one in some])] if is_small else some
    return joined


def is_key(key: str) -> bool:
    """Whether `key` is valid in every kind of store, and cannot point outside a directory store."""
    return len(key) <= MAX_KEY_LENGTH and all(map(_KEY_PART.fullmatch, key.split("/")))


def check_key(key: str) -> str:
    """Return `key`, or raise `StoreError`. Keys also come from manifests, which may be damaged."""
    if not is_key(key):
        raise StoreError(f"{key[:MAX_KEY_LENGTH]!r} is not a valid key of an object")
    return key


def check_size(key: str, size: int) -> None:
    """Raise `StoreError` if `size` exceeds the limit for one object."""
    if size > MAX_OBJECT_BYTES:
        raise StoreError(f"the object {key} has {size} bytes, but the limit is {MAX_OBJECT_BYTES}")
