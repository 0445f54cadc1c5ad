"""Compares a setting's value in the spec with the normalized value that the brokers store.

Brokers store " 2" as "2", "TRUE" as "true" and "compact, delete" as "compact,delete".

This module does no I/O.
"""

from __future__ import annotations

import contextlib


def are_equal(one: str, other: str) -> bool:
    return one == other or _normalize(one) == _normalize(other)


def _normalize(text: str) -> list[str | int | float]:
    return [_normalize_part(part.strip()) for part in text.split(",") if part.strip()]


def _normalize_part(text: str) -> str | int | float:
    for kind in (int, float):
        with contextlib.suppress(ValueError):
            return kind(text)
    return text.lower() if text.lower() in ("true", "false") else text
