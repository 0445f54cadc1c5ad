"""Decides what each row and record means for the verdict. This module does no I/O."""

from __future__ import annotations

import collections
import enum
import hashlib
from collections.abc import Iterable
from typing import NamedTuple

from quorate_broker.features.tables.stand_ins import Unread
from quorate_broker.interfaces.client.reader import Fetched

MAX_EXAMPLES = 20
"""All differences are counted, but only this many are shown with their offsets."""
_PAGE_OFFSETS = 1 << 12
"""Offsets are noted in bitmaps of this length, so that a gap in the log takes no memory."""


class Difference(enum.StrEnum):
    MISSING = "missing"
    """A committed record before the table's position has no row."""
    REPEATED = "repeated"
    EXTRA = "extra"
    """A row has no committed record, or is not before the table's position."""
    CHANGED = "changed"
    OUTDATED = "outdated"
    """The table of a compacted topic has a row that is not the current value of a key."""


class Omission(enum.StrEnum):
    """Why something was not compared."""

    AFTER_TABLE = "offsets_after_table"
    BEFORE_LOG = "rows_before_log"
    COMPACTED = "rows_compacted_since"
    SKIPPED = "offsets_skipped"


class Example(NamedTuple):
    difference: Difference
    partition: int
    offset: int
    column: str = ""


class Verdict:
    def __init__(self) -> None:
        self.compared = 0
        """The number of rows that were compared with their records."""
        self.differences: collections.Counter[Difference] = collections.Counter()
        self.omitted: collections.Counter[Omission] = collections.Counter()
        self.examples: list[Example] = []

    def add(self, example: Example) -> None:
        self.differences[example.difference] += 1
        if len(self.examples) < MAX_EXAMPLES:
            self.examples.append(example)


class PartitionTally:
    """Finds the missing, repeated, extra and outdated rows of one partition.

    Its owner first adds all rows, then adds the records in their order, and then calls `finish`.
    """

    def __init__(
        self, number: int, position: int, is_compacted: bool, verdict: Verdict, compacted: int = 0
    ) -> None:
        """The topic was compacted when the table got the records before the offset `compacted`."""
        self._compacted = compacted
        self._number = number
        self._position = position
        self._is_compacted = is_compacted
        self._verdict = verdict
        self._pages: dict[int, int] = collections.defaultdict(int)
        """One bit for each offset that has a row."""
        self._unmatched: list[tuple[int, bytes | None]] = []
        self._newest: dict[bytes | None, int] = {}
        """The offset of each key's value, as of the table's position."""
        self._changed_since: set[bytes | None] = set()

    def add_row(self, offset: int) -> bool:
        """Return whether the row must be compared with its record."""
        if self._has_row(offset):
            self._differ(Difference.REPEATED, offset)
            return False
        page, bit = divmod(offset, _PAGE_OFFSETS)
        self._pages[page] |= 1 << bit
        if not 0 <= offset < self._position:
            self._differ(Difference.EXTRA, offset)
        return 0 <= offset < self._position

    def add_unmatched(self, offset: int, key: bytes | None, start: int) -> None:
        """Note a row whose record the log lacks. `start` is the log's start after that read."""
        if offset < start:
            self._verdict.omitted[Omission.BEFORE_LOG] += 1
        elif self._is_compacted:
            self._unmatched.append((offset, _digest(key)))
        else:
            self._differ(Difference.EXTRA, offset)

    def add_records(self, records: Iterable[Fetched]) -> None:
        for record in records:
            is_keyed = self._is_compacted or record.offset < self._compacted
            if is_keyed and not isinstance(record.headers, Unread):
                self._add_keyed(record)
            elif record.offset < self._position:
                self._require_row(record.offset)

    def finish(self) -> None:
        for offset in self._newest.values():
            self._require_row(offset)
        for offset, key in self._unmatched:
            if key in self._changed_since:
                self._verdict.omitted[Omission.COMPACTED] += 1
            else:
                self._differ(Difference.EXTRA, offset)
        self._newest = {}
        self._changed_since = set()

    def _add_keyed(self, record: Fetched) -> None:
        key = _digest(record.key)
        if record.offset >= self._position:
            self._changed_since.add(key)
            return
        if (replaced := self._newest.pop(key, None)) is not None:
            self._refuse_row(replaced)
        if key is None or record.value is None:
            self._refuse_row(record.offset)
        else:
            self._newest[key] = record.offset

    def _require_row(self, offset: int) -> None:
        if not self._has_row(offset):
            self._differ(Difference.MISSING, offset)

    def _refuse_row(self, offset: int) -> None:
        if self._has_row(offset):
            self._differ(Difference.OUTDATED, offset)

    def _has_row(self, offset: int) -> bool:
        page, bit = divmod(offset, _PAGE_OFFSETS)
        return bool(self._pages.get(page, 0) >> bit & 1)

    def _differ(self, difference: Difference, offset: int) -> None:
        self._verdict.add(Example(difference, self._number, offset))


def _digest(key: bytes | None) -> bytes | None:
    return None if key is None else hashlib.blake2b(key, digest_size=16).digest()
