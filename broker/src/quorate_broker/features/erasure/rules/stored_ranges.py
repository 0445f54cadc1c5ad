"""Tracks which bytes of the backups' data objects any backup lists, and parses the keys of objects.

Read next: `holdings`.
"""

from __future__ import annotations

import re
from collections import defaultdict
from typing import NamedTuple

from quorate_broker.features.backups.rules.formats import Contents
from quorate_broker.features.tiering.rules import keys

_TIERED_DATA = re.compile(
    rf"{keys.ROOT}([^/]+)/([0-9a-f]{{8}}(?:-[0-9a-f]{{4}}){{3}}-[0-9a-f]{{12}})/([0-9]+)/"
    rf"({keys.NAME.pattern})"
)


class TieredKey(NamedTuple):
    cluster_id: str
    topic_id: str
    partition: int
    name: str


def parse_tiered(key: str) -> TieredKey | None:
    """Return None unless this is the key of a data object or a list object of tiered storage."""
    found = _TIERED_DATA.fullmatch(key)
    return None if found is None else TieredKey(found[1], found[2], int(found[3]), found[4])


class ListedRanges:
    """The byte ranges that backups list, by key."""

    def __init__(self) -> None:
        self._ranges: dict[str, set[tuple[int, int]]] = defaultdict(set)

    def __contains__(self, key: str) -> bool:
        return key in self._ranges

    def add(self, contents_key: str, contents: Contents) -> None:
        self._ranges[contents_key] = set()
        for extent in contents.extents():
            self._ranges[extent.key].add((extent.position, extent.position + extent.size))

    def find_unlisted(self, key: str, size: int) -> list[range]:
        """Return the bytes of a data object that no backup lists. If several partitions share the
        object, these may be some of its bytes."""
        listed = sorted(self._ranges.get(key, ()))
        starts = [0, *(stop for _, stop in listed)]
        stops = [*(start for start, _ in listed), size]
        return [range(*ends) for ends in zip(starts, stops, strict=True) if ends[0] < ends[1]]
