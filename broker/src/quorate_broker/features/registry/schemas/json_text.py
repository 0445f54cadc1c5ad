"""Reads and writes the JSON of schemas and records, with a limit on its depth."""

from __future__ import annotations

import collections
import functools
import json
import math
import re
import sys
from collections.abc import Callable
from decimal import Decimal
from typing import Any

import msgspec

from quorate_broker.features.registry.schemas.model import MAX_DEPTH, InvalidSchemaError, shorten
from quorate_broker.features.registry.schemas.parsed import RecordError

BYTE_ORDER_MARK = "\ufeff"
_ENCODER = msgspec.json.Encoder(decimal_format="number")
_STRING_OR_SPACE = re.compile(rb'("(?:[^"\\]++|\\.)*+")|\s++')
_TOO_DEEP = f"it is nested more than {MAX_DEPTH} levels deep"
_FLOAT_DIGITS = sys.float_info.dig
"""A float prints any number with this many digits again, unless an exponent makes it extreme."""


def _finite(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise ValueError(f"{text} is not a finite number")
    return number


def _unique(pairs: list[tuple[str, object]]) -> dict[str, object]:
    found = dict(pairs)
    if len(found) < len(pairs):
        ((key, _),) = collections.Counter(key for key, _ in pairs).most_common(1)
        raise ValueError(f"an object has the key {quote(key)} twice")
    return found


def read_schema(text: str, parse_float: Callable[[str], object] = _finite) -> Any:
    try:
        return _read(text, parse_float, is_input=False)
    except (ValueError, ArithmeticError) as error:
        raise InvalidSchemaError(f"cannot read the schema as JSON: {error}") from None


def read_record(data: bytes, parse_float: Callable[[str], object], *, is_input: bool = True) -> Any:
    """Parse a record. Input may not repeat a key, because one of the values would be lost."""
    try:
        return _read(data.decode(), parse_float, is_input)
    except (ValueError, ArithmeticError) as error:
        raise RecordError(f"cannot read the record as JSON: {error}") from None


def _exact(text: str) -> float | Decimal:
    number = float(text)
    is_short = len(text) <= _FLOAT_DIGITS and "e" not in text and "E" not in text
    if is_short or repr(number) == text:
        return number
    digits = Decimal(text)
    return number if Decimal(repr(number)) == digits else digits


def read_double(text: str) -> float:
    """Raises ValueError if a float would print other digits."""
    if isinstance(number := _exact(text), Decimal):
        raise ValueError(text)
    return number


_VALUE_DECODER = msgspec.json.Decoder(float_hook=_exact)


def read_value(data: bytes) -> Any:
    """Parse a stored record. A number is a Decimal only if a float would print other digits."""
    try:
        value = _VALUE_DECODER.decode(data)
        # Unlike `count`, `replace` searches with `memchr`, which is several times faster.
        brackets = len(data) - len(data.replace(b"{", b"").replace(b"[", b""))
        return value if brackets <= MAX_DEPTH else _check_depth(value)
    except ValueError, ArithmeticError, RecursionError:
        # The library refuses a byte order mark, and the escape of a lone surrogate.
        return read_record(data, _exact, is_input=False)


@functools.lru_cache(maxsize=16)
def _make_decoder(parse_float: Callable[[str], object], is_input: bool) -> json.JSONDecoder:
    hook = _unique if is_input else None
    return json.JSONDecoder(parse_float=parse_float, parse_constant=_finite, object_pairs_hook=hook)


def _read(text: str, parse_float: Callable[[str], object], is_input: bool) -> Any:
    try:
        value = _make_decoder(parse_float, is_input).decode(text.removeprefix(BYTE_ORDER_MARK))
    except RecursionError:
        raise ValueError(_TOO_DEEP) from None
    return value if text.count("{") + text.count("[") <= MAX_DEPTH else _check_depth(value)


def _check_depth(value: Any) -> Any:
    level = [value]
    for _ in range(MAX_DEPTH + 1):
        containers = [one for one in level if isinstance(one, dict | list)]
        if not containers:
            return value
        level = [x for one in containers for x in (one.values() if isinstance(one, dict) else one)]
    raise ValueError(_TOO_DEEP)


def compact(document: bytes) -> bytes:
    """Remove the white space from valid JSON, and keep everything else as it is written."""
    document = document.removeprefix(BYTE_ORDER_MARK.encode())
    try:
        return msgspec.json.format(document, indent=-1)
    except msgspec.DecodeError:  # the library refuses the escape of a lone surrogate
        return _STRING_OR_SPACE.sub(rb"\1", document)


def write_record(value: object) -> bytes:
    """Return the JSON of a record. A Decimal becomes a number with all of its digits."""
    try:
        return _ENCODER.encode(value)
    except UnicodeEncodeError:  # a string has a lone surrogate
        return write_exact(value).encode()


def write(value: object) -> str:
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    return text.encode(errors="backslashreplace").decode()  # keeps lone surrogates escaped


def write_exact(
    value: object, *, sort_keys: bool = False, number: Callable[[object], str] = str
) -> str:
    """Like `write`, but slower, and keep all digits of a Decimal or a `numbers.Exact`."""

    def text_of(value: object) -> str:
        if isinstance(value, dict):
            keys = sorted(value) if sort_keys else value
            return "{" + ",".join([f"{write(key)}:{text_of(value[key])}" for key in keys]) + "}"
        if isinstance(value, list):
            return "[" + ",".join([text_of(item) for item in value]) + "]"
        return number(value) if isinstance(value, float | Decimal) else write(value)

    return text_of(value)


def identity(value: object) -> str:
    """Return a text that depends neither on the order of keys nor on the spelling of numbers."""
    return write_exact(value, sort_keys=True, number=_plain_number)


def _plain_number(number: object) -> str:
    text = f"{Decimal(str(number)):f}"
    return text.rstrip("0").removesuffix(".") if "." in text else text


def quote(value: object) -> str:
    """Format a value for an error message."""
    return shorten(write_exact(value), 80)
