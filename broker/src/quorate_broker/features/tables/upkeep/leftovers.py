"""The writer removes the old versions of objects, and the uploads of writers that were killed.

Both may hold an erased value. Read next: `key_search`, which reads them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NamedTuple

from quorate_broker.features.tables.iceberg.files import Files
from quorate_broker.features.tables.rules.policy import Times
from quorate_broker.features.tables.shapes import MAX_MESSAGE_CHARACTERS
from quorate_broker.features.tables.upkeep.rules import history
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.object_store import directory
from quorate_broker.shared.object_store.store import (
    NoVersionListError,
    OldVersion,
    StoreError,
    StoreUnavailableError,
    walk_versions,
)

MAX_VERSIONS = 100_000
"""A listing keeps only this many versions, which take tens of megabytes of memory."""
UPLOAD_S = 15 * 60
"""An upload takes seconds, so one that has made no progress for this long has lost its writer."""


class Problem(NamedTuple):
    message: str = ""
    keeps_data: bool = False
    """This is true if an old version that may have values is known to stay."""


class _Listing(NamedTuple):
    versions: set[OldVersion]
    doubt: str = ""
    """This says why the store may have further versions, if it may."""
    is_lasting: bool = False
    """This is true if neither a permission nor another attempt can remove that doubt."""


def find_directory(files: Files) -> str | None:
    return files.url.removeprefix("file://") if files.url.startswith("file://") else None


class Leftovers:
    """All tables of a writer share one instance, because a store lists its old versions only as a
    whole. The methods raise StoreUnavailableError."""

    def __init__(self, files: Files, clock: Clock) -> None:
        self._files = files
        self._clock = clock
        self._listing = _Listing(set())
        self._listed_ms: int | None = None

    async def remove(self, prefix: str, is_needed: Callable[[str], bool], times: Times) -> Problem:
        """Delete the old versions below `prefix`. One whose key `is_needed` stays, because it may
        be the only good copy of a file that somebody has deleted or overwritten by mistake."""
        now_ms = self._clock.monotonic_ms()
        if self._listed_ms is None or now_ms - self._listed_ms >= times.sweep_ms:
            self._listing = await self._list(prefix.partition("/")[0] + "/")
            self._listed_ms = now_ms
        listing = self._listing
        own = (old for old in listing.versions if old.key.startswith(prefix))
        return await self._delete_all(listing, (old for old in own if not is_needed(old.key)))

    async def remove_all(self, prefix: str) -> str:
        """Delete all old versions below `prefix`. Return why values may stay there, if another
        attempt could end that. A search for a key meets a lasting doubt itself, and reports it."""
        listing = await self._list(prefix)
        problem = await self._delete_all(listing, listing.versions)
        if problem.keeps_data:
            return problem.message
        return "" if listing.is_lasting else listing.doubt

    async def _list(self, prefix: str) -> _Listing:
        await self._remove_uploads()
        versions: set[OldVersion] = set()
        try:
            async for old in walk_versions(self._files.store):
                if not old.key.startswith(prefix):
                    continue
                if len(versions) == MAX_VERSIONS:
                    doubt = f"the store has over {MAX_VERSIONS:,} old versions of deleted files"
                    return _Listing(versions, doubt)
                versions.add(old)
        except StoreUnavailableError:
            raise
        except StoreError as error:
            doubt = f"the writer cannot remove old versions of deleted files: {error}"
            return _Listing(versions, doubt, isinstance(error, NoVersionListError))
        return _Listing(versions)

    async def _remove_uploads(self) -> None:
        if (root := find_directory(self._files)) is not None:
            limit_s = self._clock.wall_ms() / 1000 - UPLOAD_S
            await asyncio.to_thread(directory.remove_uploads, Path(root), limit_s)

    async def _delete_all(self, listing: _Listing, chosen: Iterable[OldVersion]) -> Problem:
        problem = Problem(listing.doubt)
        for old in list(chosen):
            if not (reason := old.hold or await self._delete(old)):
                listing.versions.discard(old)
            elif not problem.keeps_data:
                message = f"the store keeps an old version of {old.key}: {reason}"
                problem = Problem(message, history.may_have_values(old.key))
        return problem._replace(message=problem.message[:MAX_MESSAGE_CHARACTERS])

    async def _delete(self, old: OldVersion) -> str:
        """Return why the store refuses, if it does."""
        try:
            await self._files.store.delete_version(old)
        except StoreUnavailableError:
            raise
        except StoreError as error:
            return str(error)
        return ""
