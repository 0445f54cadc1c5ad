"""Measures the items in retired/, and finds their logs. All functions block, and change nothing.

The files may be damaged in any way, so no log is opened. Read next: `recovery.intact_batches`.
"""

from __future__ import annotations

import contextlib
import hashlib
import itertools
import re
from collections.abc import Iterator
from typing import NamedTuple

from quorate_broker.core.log import checkpoint, retired
from quorate_broker.core.log.disk import Disk
from quorate_broker.core.log.errors import CorruptLogError, UnreadableError
from quorate_broker.core.log.recovery.intact_batches import (
    NO_LIMIT,
    Bookmark,
    IntactBatches,
    list_segments,
)
from quorate_broker.core.log.segments.files import opened
from quorate_broker.core.log.segments.layout import segment_name

LIVE_LOGS = "groups"
"""The folder of the replicas. It counts as an item while the metadata is lost."""
_GROUP = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}-[0-9]+")
_REASONS = {
    retired.CORRUPT: "damaged",
    retired.DAMAGED: "replaced_by_salvage",
    retired.OUTDATED: "outdated",
    retired.DIVERGED: "diverged",
    retired.CUT: "cut",
    retired.UNLISTED: "not_in_metadata",
}
LACKED_REASONS = frozenset({_REASONS[retired.DIVERGED], _REASONS[retired.UNLISTED]})
"""An item with such a reason certainly has committed records that the cluster lacks."""


class Item(NamedTuple):
    name: str
    path: str
    is_live: bool = False
    """Whether the item is `LIVE_LOGS`, and so lies outside retired/."""

    @property
    def reason(self) -> str:
        if self.is_live:
            return "metadata_lost"
        if self.name.startswith(retired.REPLACED):
            return "replaced_disk"
        return next((_REASONS[word] for word in self.name.split(".") if word in _REASONS), "other")


class Size(NamedTuple):
    size_bytes: int
    modified_ms: int
    version: str


def list_items(disk: Disk, root: str) -> list[Item]:
    names = itertools.filterfalse(retired.is_discarded, retired.list_names(disk, root))
    return [Item(_to_text(name), f"{root}/{retired.FOLDER}/{name}") for name in names]


def _to_text(name: str) -> str:
    """Another program may have left a file whose name is not UTF-8."""
    return name.encode(errors="surrogateescape").decode(errors="backslashreplace")


def measure(disk: Disk, item: Item) -> Size:
    files = [
        (path, disk.size_of(path), disk.modified_ms(path))
        for path in retired.list_files(disk, item.path)
    ]
    version = hashlib.blake2b(repr(files).encode(), digest_size=8).hexdigest()
    newest_ms = max((modified_ms for _, _, modified_ms in files), default=0)
    return Size(sum(size for _, size, _ in files), newest_ms, version)


def find_logs(disk: Disk, item: Item) -> dict[str, str]:
    """Returns the folder of each Raft group that the item has."""
    if item.is_live:
        parent = item.path
    elif item.name.startswith(retired.REPLACED):
        parent = f"{item.path}/{LIVE_LOGS}"
    else:
        group = item.name.partition(".")[0]
        return {group: item.path} if _GROUP.fullmatch(group) else {}
    names = disk.listdir(parent) if disk.exists(parent) else ()
    return {group: f"{parent}/{group}" for group in filter(_GROUP.fullmatch, names)}


def find_offsets(disk: Disk, folder: str) -> range:
    """Reads only what follows the checkpoint, or else the last segment that has records."""
    bases = list_segments(disk, folder)
    start = end = min(bases, default=0)
    known = None
    with contextlib.suppress(CorruptLogError, UnreadableError):
        known = checkpoint.read(disk, folder)
    places = [Bookmark(base, 0, base) for base in bases]
    if known is not None and known.segments:
        last = known.segments[-1]
        start = max(start, known.start_offset)
        end = known.next_offset
        places = [place for place in places if place.base_offset > last.base_offset]
        if last.base_offset in bases:
            places.insert(0, Bookmark(last.base_offset, last.size, end))
    ends = (max(_list_ends(disk, folder, place), default=None) for place in reversed(places))
    return range(start, max(start, next(filter(None, ends), end)))


def _list_ends(disk: Disk, folder: str, place: Bookmark) -> Iterator[int]:
    with opened(disk, f"{folder}/{segment_name(place.base_offset)}") as handle:
        reader = IntactBatches(disk, handle)
        for found in reader.find(range(place.offset, NO_LIMIT), place.position):
            yield found.run.next_offset
