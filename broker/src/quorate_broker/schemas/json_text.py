"""Reads and writes the JSON of schemas and records, with a limit on its depth."""

from __future__ import annotations

import json
import math
from collections.abc import Callable
from typing import Any

from quorate_broker.schemas.model import MAX_DEPTH, InvalidSchemaError, shorten
from quorate_broker.schemas.parsed import RecordError

BYTE_ORDER_MARK = "\ufeff"
_TOO_DEEP = f"it is nested more than {MAX_DEPTH} levels deep"


def _finite(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise ValueError(f"{text} is not a finite number")
    return number


def read_schema(text: str) -> Any:
    try:
        return _read(text, _finite)
    except ValueError as error:
        raise InvalidSchemaError(f"cannot read the schema as JSON: {error}") from None


def read_record(data: bytes, parse_float: Callable[[str], object] = _finite) -> Any:
    try:
        return _read(data.decode(), parse_float)
    except (ValueError, ArithmeticError) as error:
        raise RecordError(f"cannot read the record as JSON: {error}") from None


def _read(text: str, parse_float: Callable[[str], object]) -> Any:
    text = text.removeprefix(BYTE_ORDER_MARK)
    try:
        value = json.loads(text, parse_float=parse_float, parse_constant=_finite)
    except RecursionError:
        raise ValueError(_TOO_DEEP) from None
    level = [value]
    for _ in range(MAX_DEPTH + 1):
        containers = [one for one in level if isinstance(one, dict | list)]
        if not containers:
            return value
        level = [x for one in containers for x in (one.values() if isinstance(one, dict) else one)]
    raise ValueError(_TOO_DEEP)


def write(value: object, *, sort_keys: bool = False) -> str:
    text = json.dumps(
        value, ensure_ascii=False, separators=(",", ":"), sort_keys=sort_keys, default=float
    )
    return text.encode(errors="backslashreplace").decode()  # keeps lone surrogates escaped


def quote(value: object) -> str:
    """Format a value for an error message."""
    return shorten(write(value), 80)
