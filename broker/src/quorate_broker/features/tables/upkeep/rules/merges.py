"""This module chooses the data files to merge.

Only files of a similar size are merged, so a row is rewritten about three times, and a table has at
most 21 small files. Read next: `rows`.
"""

from __future__ import annotations

import bisect
import itertools
from collections.abc import Callable, Iterable

TARGET_BYTES = 32 << 20
"""A merge builds its file in memory."""
CLASS_BYTES = (256 << 10, 2 << 20, TARGET_BYTES // 2)
"""The classes of small files end at these sizes. Each is `MIN_FILES` times the one before it."""
MIN_FILES = 8
"""Fewer files in a merge would rewrite each row more often, and more would slow queries down."""
MAX_FILES = 200
"""Each file costs requests to the store, and the other tables wait for their turn meanwhile."""


def choose[File](files: Iterable[File], size_of: Callable[[File], int]) -> list[File]:
    """The result is the next merge, if one is due. `files` are in the order of their rows."""
    classes: list[list[File]] = [[] for _ in CLASS_BYTES]
    for file in files:
        if (number := bisect.bisect_right(CLASS_BYTES, size_of(file))) < len(classes):
            classes[number].append(file)
    for alike in classes:
        totals = list(itertools.accumulate(map(size_of, alike[:MAX_FILES])))
        if len(alike) >= MIN_FILES or (totals and totals[-1] >= TARGET_BYTES):
            return alike[: bisect.bisect_right(totals, TARGET_BYTES)]
    return []
