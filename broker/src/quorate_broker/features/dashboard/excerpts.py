"""Searches a record that is too large for memory, and keeps the start that a page shows of it."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

import msgspec

from quorate_broker.core.wire.record_stream import Field, Outline, Part, Piece, ShortHeaders
from quorate_broker.core.wire.records import Record
from quorate_broker.features.search.matcher import Matcher
from quorate_broker.features.search.terms import MAX_FORMATTED_BYTES, Term
from quorate_broker.shared.pacing import paced

MAX_HEADERS = 32
"""The headers that a page shows of any record."""
_OVERLAP_BYTES = 16 << 10
"""The longest text of a search. So much of one piece is searched again with the next."""


class Excerpt(NamedTuple):
    shown: Record
    """The start of each field, and the first headers."""
    searched: Record
    """The part of each field, and the header, that has the search's text, if there is one."""
    key_size: int
    value_size: int
    header_count: int
    size: int

    @property
    def has_whole_value(self) -> bool:
        return self.value_size <= len(self.shown.value or b"")


class _Field:
    """Follows the pieces of a field, until it has found the text."""

    def __init__(self, first: Piece, term: Term) -> None:
        self.size = first.size
        self.start = self.window = None if first.size < 0 else first.data
        self._term = term
        self.has_text = self._search()

    def add(self, piece: Piece) -> None:
        if not self.has_text:
            self.window = (self.window or b"")[-_OVERLAP_BYTES:] + piece.data
            self.has_text = self._search()

    def _search(self) -> bool:
        """A piece is small enough to be formatted, but the size of the whole field decides."""
        if self.window is not None and self.size > MAX_FORMATTED_BYTES:
            return self._term.stored in self.window
        return self._term.is_in(self.window)


async def read(pieces: Iterable[Part], outline: Outline, wanted: Matcher) -> Excerpt:
    """Raises the errors of `pieces`."""
    fields: dict[Field, _Field] = {}
    shown: list[tuple[str, bytes | None]] = []
    found: list[tuple[str, bytes | None]] = []
    count = 0
    async for piece in paced(pieces):
        if piece is None:
            continue
        if isinstance(piece, ShortHeaders):
            count += len(piece.headers)
            shown += piece.headers[: MAX_HEADERS - len(shown)]
            found = found or wanted.find_header(piece.headers)
            continue
        if piece.start == 0:
            fields[piece.field] = _Field(piece, wanted.terms[piece.field])
        else:
            fields[piece.field].add(piece)
        if piece.field == "header value" and piece.is_last:
            name = fields["header name"]
            value = fields["header value"]
            count += 1
            if count <= MAX_HEADERS:
                shown.append((_to_name(name.start), value.start))
            if not found and name.has_text and value.has_text:
                found.append((_to_name(name.window), value.window))
    key = fields["key"]
    value = fields["value"]
    deltas = outline.timestamp_delta, outline.offset_delta
    start = Record(key.start, value.start, tuple(shown), *deltas)
    searched = msgspec.structs.replace(
        start, key=key.window, value=value.window, headers=tuple(found)
    )
    return Excerpt(start, searched, key.size, value.size, count, outline.size)


def _to_name(data: bytes | None) -> str:
    return (data or b"").decode(errors="surrogateescape")
