"""Validates a single value, and reports all of its errors.

`Setting.check` stops at the first error, but a list of seeds or listeners may have several.
Read next: `load`.
"""

from __future__ import annotations

import collections
import contextlib
import re
from collections.abc import Iterator

from quorate_broker.shared.config import listeners
from quorate_broker.shared.config.loading import syntax
from quorate_broker.shared.config.setting import MAX_INT64, Kind, Setting

LISTS = (Kind.STRINGS, Kind.SEEDS, Kind.LEVELS)
REPEATED = "appears twice; remove one of them"


def from_text(row: Setting, text: str) -> object:
    """Parse a text from the environment or from `--set`. Raises ValueError."""
    if row.kind in LISTS:
        return [part.strip() for part in text.split(",") if part.strip()]
    if row.kind is Kind.LISTENERS:
        return _parse_listeners(text)
    try:
        return row.parse(text)
    except ValueError as error:
        raise ValueError(with_limits(row, str(error))) from None


def _parse_listeners(text: str) -> object:
    """Parse a list of listeners in TOML or JSON notation."""
    with contextlib.suppress(syntax.InvalidSyntaxError):
        return syntax.parse(f'{{"listeners": {text}}}', is_json=True)["listeners"]
    try:
        return syntax.parse(f"listeners = {text}", is_json=False)["listeners"]
    except syntax.InvalidSyntaxError as error:
        raise ValueError(f"must be a TOML array of inline tables: {error.text}") from None


def text_of(value: object) -> str:
    """Format a value as it would be written in an environment variable."""
    if isinstance(value, list):
        return ",".join(map(text_of, value))
    return str(value).lower() if isinstance(value, bool) else str(value)


def find_wrong(row: Setting, value: object) -> list[str]:
    """Return all errors in a value, or an empty list if it is valid."""
    found: list[str] = []
    if isinstance(value, list):
        if row.kind in LISTS:
            found = _elements(row, value)
        elif row.kind is Kind.LISTENERS:
            found = [*_listeners(value), *_find_duplicates(value)]
    return found or _try(row, value)


def with_limits(row: Setting, text: str) -> str:
    """Append the allowed range to an error message that does not state it yet."""
    if row.kind not in (Kind.INTEGER, Kind.NUMBER) or "must be from" in text:
        return text
    if row.maximum in (None, MAX_INT64):
        allowed = f"{row.minimum} or more" if row.minimum is not None else ""
    else:
        allowed = f"{row.minimum} to {row.maximum}"
    unit = f" {row.unit}" if row.unit else ""
    return f"{text} (allowed: {allowed}{unit})" if allowed else text


def _try(row: Setting, value: object) -> list[str]:
    try:
        row.check(value)
    except ValueError as error:
        return [with_limits(row, str(error).replace(f"not {value!r}", f"not {_show(value)}"))]
    return []


def _show(value: object) -> str:
    """Format a value for an error message. Add a hint if it is a quoted integer or boolean."""
    if value is None:
        return "null"
    if isinstance(value, str) and re.fullmatch(r"-?\d+|true|false", value.strip()):
        return f"{value!r}; write it without quotes"
    return repr(value)


def _elements(row: Setting, elements: list[object]) -> list[str]:
    """Check each element of a list. In `seeds`, also check for conflicts with earlier elements."""
    found: list[str] = []
    right: list[object] = []
    for element in elements:
        wrong = _try(row, [element])
        if not wrong and row.kind is Kind.SEEDS:
            wrong = _try(row, [*right, element])
        found += wrong
        right += [] if wrong else [element]
    return found


def _find_duplicates(elements: list[object]) -> Iterator[str]:
    """Find the names and ports that two listeners share."""
    tables = [one for one in elements if isinstance(one, dict)]
    for field in ("name", "port"):
        counts = collections.Counter(str(one[field]) for one in tables if field in one)
        yield from (f"{field} {text} appears twice" for text, count in counts.items() if count > 1)


def _listeners(elements: list[object]) -> Iterator[str]:
    for index, element in enumerate(elements):
        if isinstance(element, dict):
            yield from (f"[{index}].{problem}" for problem in _listener(element))
        else:
            yield f"[{index}] must be a table with {', '.join(listeners.FIELDS)}"


def _listener(table: syntax.Table) -> Iterator[str]:
    names: set[str] = set()
    valid: dict[str, object] = {}
    for name, value in listeners.flatten(table, ""):
        if name in names:
            yield f"{name} {REPEATED}"
        elif name not in listeners.FIELDS:
            yield f"{name} {listeners.explain_unknown(name)}"
        elif not listeners.FIELDS[name].is_valid(value):
            yield f"{name} {listeners.FIELDS[name].rule}, not {_show(value)}"
        else:
            valid[name] = value
        names.add(name)
    yield from listeners.find_missing(frozenset(names))
    if len(valid) == len(names):
        yield from (f"{name} {message}" for name, message in listeners.find_conflicts(valid))
