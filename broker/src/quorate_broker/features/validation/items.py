"""Reads the keys and values to check from a batch, a chunk at a time. This module performs no I/O.

A compressed batch can hold far more than a broker should keep in memory.
"""

from __future__ import annotations

import uuid
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from quorate_broker.core.metadata.topics.schema_rules import Level, SchemaRules
from quorate_broker.core.partition import admission
from quorate_broker.core.wire import batch, record_stream
from quorate_broker.core.wire.records import SCHEMA_HEADERS, Record
from quorate_broker.features.registry.schemas import framing, model
from quorate_broker.features.validation.flaws import PARTS

LATEST = "latest"
Name = int | uuid.UUID | str
"""What names a schema: an id, a GUID, or `LATEST` for plain JSON."""
_HEADERS = (framing.KEY_HEADER.encode(), framing.VALUE_HEADER.encode())
_LEAST_LARGE_BYTES = model.MAX_RECORD_BYTES // 2
"""A smaller record exceeds the limit only with tens of thousands of headers. A batch can hold so
many of those that it must not be read again for each."""
_STEP_PIECES = 1_000


class Item(NamedTuple):
    """A key or a value that is not null."""

    position: int
    """The position of its record in the batch."""
    part: int
    name: Name | None
    """None if the data names no schema."""
    payload: bytes
    """Of a large record, it may be only the start, unless the payload is checked."""
    excess: str = ""
    """Why the data is too large to check, if it is."""


def read_chunks(admitted: admission.Admitted, rules: SchemaRules) -> Iterator[list[Item]]:
    """Yield each chunk after little work, so a chunk may be empty."""
    with batch.opened(admitted[0]) as (chunks, count):
        for step in record_stream.in_steps(chunks, count, model.MAX_RECORD_BYTES):
            if whole := [record for record in step if isinstance(record, Record)]:
                yield list(list_items(whole, rules))
            for record in step:
                if isinstance(record, record_stream.Outline):
                    yield from _read_large(admitted, record, rules)


def _read_large(
    admitted: admission.Admitted, outline: record_stream.Outline, rules: SchemaRules
) -> Iterator[list[Item]]:
    """Read the batch again, and keep only as much of the record as the rules look at."""
    position = outline.offset_delta
    if outline.size < _LEAST_LARGE_BYTES:
        yield [Item(position, 1, None, b"", outline.explain(model.MAX_RECORD_BYTES))]
        return
    excerpt = _Excerpt(rules)
    with batch.opened(admitted[0]) as (chunks, _):
        for number, piece in enumerate(record_stream.pieces(chunks, position), 1):
            is_many = isinstance(piece, record_stream.ShortHeaders)
            if piece is not None:
                excerpt.add(piece)
            if is_many or number % _STEP_PIECES == 0:
                yield []
    found = list_items([excerpt.take_record(position)], rules)
    yield [item._replace(excess=excerpt.excesses.get(item.part, "")) for item in found]


class _Excerpt:
    """Collects the start of a key and a value, all of one whose payload is checked, and the headers
    that name schemas."""

    def __init__(self, rules: SchemaRules) -> None:
        self.excesses: dict[int, str] = {}
        """For each part whose payload is too large to check, the reason."""
        self._rules = rules
        self._parts: tuple[list[bytes], list[bytes]] = ([], [])
        self._headers: dict[str, bytes | None] = {}
        self._header_name = b""

    def add(self, piece: record_stream.Piece | record_stream.ShortHeaders) -> None:
        if isinstance(piece, record_stream.ShortHeaders):
            self._headers.update(one for one in piece.headers if one[0] in SCHEMA_HEADERS)
        elif piece.field in PARTS:
            self._add_to_part(PARTS.index(piece.field), piece)
        elif piece.start == 0 and piece.field == "header name":
            self._header_name = piece.data
        elif piece.start == 0 and self._header_name in _HEADERS:
            self._headers[self._header_name.decode()] = piece.data

    def _add_to_part(self, part: int, piece: record_stream.Piece) -> None:
        is_whole = self._rules.parts[part].level in (Level.PAYLOAD, Level.JSON)
        if is_whole and piece.size > (limit := model.MAX_RECORD_BYTES):
            self.excesses[part] = f"it has {piece.size:,} bytes; the limit is {limit:,} bytes"
            is_whole = False
        if piece.size >= 0 and (is_whole or piece.start == 0):
            self._parts[part].append(piece.data)

    def take_record(self, position: int) -> Record:
        key, value = (b"".join(pieces) if pieces else None for pieces in self._parts)
        self._parts = ([], [])
        return Record(key, value, tuple(self._headers.items()), offset_delta=position)


def list_items(records: Iterable[Record], rules: SchemaRules) -> Iterator[Item]:
    for record in records:
        for part, data in enumerate((record.key, record.value)):
            level = rules.parts[part].level
            if data is None or level is Level.NONE:
                continue
            if level is Level.JSON:
                yield Item(record.offset_delta, part, LATEST, data)
            elif framed := framing.split(data, record.headers, is_key=part == 0):
                yield Item(record.offset_delta, part, framed.schema, framed.payload)
            else:
                yield Item(record.offset_delta, part, None, data)


def write_prefix(name: Name) -> bytes:
    """Return the name as the native extension knows it."""
    return b"" if isinstance(name, str) else framing.write_prefix(name)
