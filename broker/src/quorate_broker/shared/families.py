"""Tells applications apart by the names that they choose, when one of them has to give way.

Names that are equal up to their first digit form a *family*, such as `flink-sink-3-17` and
`flink-sink-4-1`. A family usually belongs to one application.
"""

from __future__ import annotations

import re
import zlib
from collections import Counter

_FAMILIES = 1_024
"""Families are told apart by a hash, so that random names cannot create one for each name."""
LARGE_PARTS = 16
"""A family is large if it takes this part of a limit."""
_STEM = re.compile(r"\D*")


def find_family(name: str) -> int:
    stem = _STEM.match(name)
    assert stem is not None, "the pattern also matches an empty stem"
    return zlib.crc32(stem.group().encode(errors="replace")) % _FAMILIES


def find_oversized(uses: Counter[int], own: int) -> int | None:
    """Returns the family with the highest use, if that is over twice the use of the family `own`.
    The margin keeps two families from displacing each other in turn."""
    largest = max(uses, key=uses.__getitem__, default=own)
    return largest if uses[largest] > 2 * uses[own] else None


def gives_way(own: int, used: int, limit: int, *, has_begun: bool = False) -> bool:
    """Whether a family with the use `own` may not grow. Large families stop at the limit, and all
    at one and a half times the limit. Work that `has_begun` gets a quarter more, so that it can
    finish after new work has filled the limit."""
    if has_begun:
        limit += limit // 4
    return used >= limit and (own >= limit // LARGE_PARTS or used >= limit * 3 // 2)
