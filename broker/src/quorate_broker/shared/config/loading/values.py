"""Validates a single value, and reports each error with a line number.

`Setting.check` stops at the first error; a list of seeds or listeners may have several errors, on
different lines. Read next: `load`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass

from quorate_broker.shared.config import listeners
from quorate_broker.shared.config.loading import located
from quorate_broker.shared.config.loading.located import Fault, Node, Table
from quorate_broker.shared.config.setting import MAX_INT64, Kind, Setting

LISTS = (Kind.STRINGS, Kind.SEEDS, Kind.LEVELS)


@dataclass(frozen=True, slots=True)
class InvalidValue:
    """An error in a value, with its line."""

    line: int
    text: str


def from_text(row: Setting, text: str) -> Node:
    """Parse a text from the environment or from `--set`. Raises ValueError."""
    if row.kind in LISTS:
        return Node([Node(part.strip(), 0) for part in text.split(",") if part.strip()], 0)
    if row.kind is Kind.LISTENERS:
        return _tables(text)
    try:
        return Node(row.parse(text), 0)
    except ValueError as error:
        raise ValueError(with_limits(row, str(error))) from None


def _tables(text: str) -> Node:
    """Parse a list of listeners in TOML or JSON notation."""
    documents = [
        located.read(f"value = {text}", is_json=False),
        located.read(f'{{"value": {text}}}', is_json=True),
    ]
    for document in documents:
        if not document.faults:
            return document.table["value"]
    first = documents[0].faults[0].text
    raise ValueError(f"must be a TOML array of inline tables ({first})")


def text_of(node: Node) -> str:
    """Format a value as it would be written in an environment variable."""
    value = node.value
    if isinstance(value, list):
        return ",".join(map(text_of, value))
    return str(value).lower() if isinstance(value, bool) else str(value)


def find_wrong(row: Setting, node: Node) -> list[InvalidValue]:
    """Returns all errors in a value, or an empty list if it is valid."""
    found: list[InvalidValue] = []
    if isinstance(node.value, list):
        if row.kind in LISTS:
            found = _elements(row, node.value)
        elif row.kind is Kind.LISTENERS:
            found = [*_listeners(node.value), *_find_duplicates(node.value)]
    return found or _try(row, node.plain(), node.line)


def explain(row: Setting, fault: Fault) -> str:
    """The error message for an unquoted word."""
    if not fault.bare:
        return fault.text
    if row.kind is Kind.LISTENERS:
        return f"must be an array of tables, [[listeners]], not {fault.bare}"
    try:
        value = row.parse(fault.bare)
    except ValueError as error:
        return with_limits(row, str(error))
    if row.kind in (Kind.BOOLEAN, Kind.INTEGER, Kind.NUMBER):
        return f"must be written {str(value).lower()}, not {fault.bare}"
    return f'a string needs quotes: "{fault.bare}"'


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


def _try(row: Setting, value: object, line: int) -> list[InvalidValue]:
    if isinstance(value, list):
        value = [one.plain() if isinstance(one, Node) else one for one in value]
    try:
        row.check(value)
    except ValueError as error:
        text = str(error).replace(f"not {value!r}", f"not {_show(value)}")
        return [InvalidValue(line, with_limits(row, text))]
    return []


def _show(value: object) -> str:
    """Format a value for an error message. Add a hint if it is a quoted integer or boolean."""
    if value is None:
        return "null"
    if isinstance(value, str) and re.fullmatch(r"-?\d+|true|false", value.strip()):
        return f"{value!r}; write it without quotes"
    return repr(value)


def _elements(row: Setting, elements: list[Node]) -> list[InvalidValue]:
    """Check each element of a list. In `seeds`, also check for conflicts with earlier elements."""
    found: list[InvalidValue] = []
    right: list[Node] = []
    for element in elements:
        wrong = _try(row, [element], element.line)
        if not wrong and row.kind is Kind.SEEDS:
            wrong = _try(row, [*right, element], element.line)
        found += wrong
        right += [] if wrong else [element]
    return found


def _find_duplicates(elements: list[Node]) -> Iterator[InvalidValue]:
    """Find the names and ports that two listeners share."""
    for field in ("name", "port"):
        seen: dict[str, int] = {}
        for node in elements:
            item = node.value.get(field) if isinstance(node.value, dict) else None
            if item is None:
                continue
            text = str(item.plain())
            if text in seen:
                first = f" (first on line {seen[text]})" if seen[text] else ""
                yield InvalidValue(item.line, f"{field} {text} appears twice{first}")
            seen.setdefault(text, item.line)


def _listeners(elements: list[Node]) -> Iterator[InvalidValue]:
    for index, node in enumerate(elements):
        if isinstance(node.value, dict):
            yield from _listener(f"[{index}]", node.value, node.line)
        else:
            yield InvalidValue(
                node.line, f"[{index}] must be a table with {', '.join(listeners.FIELDS)}"
            )


def _listener(where: str, table: Table, line: int) -> Iterator[InvalidValue]:
    fields = dict(located.flatten(table, ""))
    valid: dict[str, object] = {}
    for name, node in fields.items():
        value = node.plain()
        if name not in listeners.FIELDS:
            yield InvalidValue(node.line, f"{where}.{name} {listeners.explain_unknown(name)}")
        elif not listeners.FIELDS[name].is_valid(value):
            rule = listeners.FIELDS[name].rule
            yield InvalidValue(node.line, f"{where}.{name} {rule}, not {_show(value)}")
        else:
            valid[name] = value
    for missing in listeners.find_missing(frozenset(fields)):
        yield InvalidValue(line, f"{where}.{missing}")
    if len(valid) == len(fields):
        for name, message in listeners.find_conflicts(valid):
            yield InvalidValue(
                fields[name].line if name in fields else line, f"{where}.{name} {message}"
            )
