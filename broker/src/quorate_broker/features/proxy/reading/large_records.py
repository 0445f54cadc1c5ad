"""Renders a record that is too large to hold in memory, one piece after the other.

The result is the JSON of `rendering`, except that a field of several pieces is always base64: its
start is sent before it is known whether the rest is text. This module does no I/O.
"""

from __future__ import annotations

import base64
import codecs
import functools
from collections.abc import Callable, Iterable, Iterator

import msgspec

from quorate_broker.core.wire.record_stream import Part, Piece, ShortHeaders
from quorate_broker.core.wire.records import Record
from quorate_broker.features.proxy import payload
from quorate_broker.features.proxy.reading import rendering
from quorate_broker.features.proxy.reading.rendering import Encoding

EMPTY = Record(None, None)
"""The stand-in that is rendered as usual, to get the text around the record's fields."""
_EMPTY_FIELDS = b'"key":null,"value":null'

RenderFields = Callable[[Iterable[Part]], Iterator[bytes]]
"""A function that renders the key, the value and the headers. Its results may be empty."""


def split(rendered: bytes) -> tuple[bytes, bytes]:
    """Return the text before and after the fields of the rendered stand-in."""
    before, found, after = rendered.partition(_EMPTY_FIELDS)
    assert found, "the stand-in has neither a key nor a value"
    return before, after


def plain(encoding: Encoding) -> RenderFields:
    """Return the counterpart of `rendering.plain`."""
    return functools.partial(_render, "json" if encoding == "schema" else encoding)


def v2(form: payload.Format) -> RenderFields | None:
    """Return the counterpart of `rendering.v2`, or None if the format does not allow base64."""
    return plain("base64") if form is payload.Format.BINARY else None


def _render(encoding: Encoding, pieces: Iterable[Part]) -> Iterator[bytes]:
    of_headers: Encoding = "text" if encoding == "json" else encoding
    key = _Data(b"key", encoding)
    value = _Data(b"value", encoding)
    header_value = _Data(b"value", of_headers)
    names = _Names()
    for piece in pieces:
        if piece is None:
            yield b""
        elif isinstance(piece, ShortHeaders):
            listed = msgspec.json.encode(rendering.convert_headers(piece.headers, of_headers))
            yield names.begin() + listed[1:-1]
        elif piece.field == "key":
            yield key.render(piece) + _close(piece, b",")
        elif piece.field == "value":
            yield value.render(piece)
        elif piece.field == "header name":
            yield names.render(piece)
        else:
            yield header_value.render(piece) + _close(piece, b"}")
    if names.have_begun:
        yield b"]"


def _close(piece: Piece, ending: bytes) -> bytes:
    """Return `ending` after the last piece of a field."""
    return ending if piece.is_last else b""


class _Data:
    """Renders a field of bytes as a member of an object, and names an encoding that differs."""

    def __init__(self, name: bytes, wanted: Encoding) -> None:
        self._name = name
        self._wanted = wanted
        self._left = b""
        """The bytes that wait for the next piece, because base64 encodes three at a time."""

    def render(self, piece: Piece) -> bytes:
        if piece.start == 0 and piece.is_last:
            shown, other = rendering.convert(None if piece.size < 0 else piece.data, self._wanted)
            return b'"%b":%b%b' % (self._name, msgspec.json.encode(shown), self._label(other))
        data = self._left + piece.data
        end = len(data) if piece.is_last else len(data) - len(data) % 3
        self._left = data[end:]
        head = b"" if piece.start else b'"%b":"' % self._name
        tail = b'"' + self._label("base64") if piece.is_last else b""
        return head + base64.b64encode(data[:end]) + tail

    def _label(self, used: Encoding | None) -> bytes:
        if used is None or used == self._wanted:
            return b""
        return b',"%b_encoding":"%b"' % (self._name, used.encode())


class _Names:
    """Renders the start of each header, up to its value."""

    def __init__(self) -> None:
        self.have_begun = False
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")

    def begin(self) -> bytes:
        """Return the text before the next header."""
        text = b"," if self.have_begun else b',"headers":['
        self.have_begun = True
        return text

    def render(self, piece: Piece) -> bytes:
        head = b"" if piece.start else self.begin() + b'{"key":"'
        text = msgspec.json.encode(self._decoder.decode(piece.data, piece.is_last))[1:-1]
        return head + text + _close(piece, b'",')
