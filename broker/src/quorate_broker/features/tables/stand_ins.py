"""A *stand-in* takes the place of a record that does not fit into memory, and becomes an error row.

    the record                             its stand-in keeps
    has too many headers                   its key, its value and the headers that name schemas
    has too many bytes                     its key, and the header that names the key's schema
    has a key that cannot be read          nothing

A stand-in never has content without its key, so an erasure finds all that its row holds.
This module does no I/O. Read next: `log_reader`.
"""

from __future__ import annotations

from collections.abc import Iterator

from quorate_broker.core.wire import record_stream, records
from quorate_broker.core.wire.record_stream import LargeRecords, Outline, Piece, ShortHeaders
from quorate_broker.core.wire.records import Record


class KeptHeaders(tuple[tuple[str, bytes | None], ...]):
    """The type of its headers marks a stand-in."""

    __slots__ = ()
    reason = "the record has too many headers, so its row has only those that name schemas"


class WithoutValue(KeptHeaders):
    __slots__ = ()
    reason = "the record is too large, so its row has its key, but not its value"


class Unread(KeptHeaders):
    """Nobody knows which record replaces this one, so its row stays in a compacted table."""

    __slots__ = ()
    reason = "the record's key or Snappy block is too large, so its row has neither key nor value"
    """This text is a stored format: compaction recognises the rows of earlier releases by it."""


def make_unread(offset_delta: int, timestamp_delta: int = 0) -> Record:
    """Its value is empty, because a null would make it a tombstone."""
    return Record(None, b"", Unread(), timestamp_delta, offset_delta)


def shorten(outline: Outline, large: LargeRecords, max_bytes: int) -> Record:
    deltas = outline.timestamp_delta, outline.offset_delta
    parts = filter(None, large.pieces(outline.offset_delta))
    key, has_key = _join(next(parts), parts, max_bytes)
    if not has_key:
        return make_unread(outline.offset_delta, outline.timestamp_delta)
    if outline.size <= max_bytes:
        value, _ = _join(next(parts), parts, max_bytes)
        named = _select_headers(parts, records.SCHEMA_HEADERS)
        return Record(key, value, KeptHeaders(named), *deltas)
    _join(next(parts), parts, 0)
    named = _select_headers(parts, (records.KEY_SCHEMA_HEADER,))
    return Record(key, b"" if outline.has_value else None, WithoutValue(named), *deltas)


type _Part = Piece | ShortHeaders


def _select_headers(parts: Iterator[_Part], names: tuple[str, ...]) -> records.Headers:
    """Return the last header with each of these names. No schema has a name of several pieces."""
    kept: dict[str, bytes | None] = {}
    for part in parts:
        if isinstance(part, ShortHeaders):
            headers = dict(part.headers)
        else:
            name, _ = _join(part, parts, record_stream.KEY_BYTES)
            value, _ = _join(next(parts), parts, record_stream.KEY_BYTES)
            headers = {(name or b"").decode(errors="replace"): value}
        kept |= {name: headers[name] for name in names if name in headers}
    return tuple(sorted(kept.items()))


def _join(first: _Part, rest: Iterator[_Part], max_bytes: int) -> tuple[bytes | None, bool]:
    """Pass over one field. Return it and True, or None and False if it is longer than allowed."""
    assert isinstance(first, Piece), "short headers never interrupt a field"
    fits = first.size <= max_bytes
    taken = []
    piece: _Part = first
    while isinstance(piece, Piece):
        if fits:
            taken.append(piece.data)
        if piece.is_last:
            break
        piece = next(rest)
    return b"".join(taken) if fits and first.size >= 0 else None, fits
