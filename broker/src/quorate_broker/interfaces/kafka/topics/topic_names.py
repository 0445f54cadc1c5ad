"""Validates topic names, and defines the names of the internal topics."""

from __future__ import annotations

import re

from quorate_broker.core.groups import placement
from quorate_broker.core.transactions import records
from quorate_broker.core.wire import schema

MAX_NAME = 249
_LEGAL = re.compile(r"[a-zA-Z0-9._-]+", re.ASCII)

NO_ID = schema.ZERO_UUID
"""Kafka's value for "no topic id"."""

INTERNAL_TOPICS = frozenset({placement.TOPIC, records.TOPIC})


def find_name_problem(name: str) -> str | None:
    """Kafka's error message for an invalid topic name; None for a valid one."""
    if not name:
        return "Topic name is invalid: the empty string is not allowed"
    if name in (".", "..", schema.METADATA_LOG):
        return f"Topic name is invalid: '{name}' is not allowed"
    if len(name) > MAX_NAME:
        return (
            f"Topic name is invalid: the length of '{name}' is longer than the max allowed "
            f"length {MAX_NAME}"
        )
    if _LEGAL.fullmatch(name) is None:
        return (
            f"Topic name is invalid: '{name}' contains one or more characters other than "
            "ASCII alphanumerics, '.', '_' and '-'"
        )
    return None
