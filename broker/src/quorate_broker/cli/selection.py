"""Chooses the topics or groups of a command by their names, or by patterns. It does no I/O.

A name is never taken for a pattern, because the name of a group may contain a `*`.
"""

from __future__ import annotations

import fnmatch
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from quorate_broker.cli.output import CommandError, Json

MAX_NAMES = 10_000


class Selection(NamedTuple):
    """The names that a command acts on, each of them once."""

    names: list[str]
    is_single: bool
    """Whether the user has given one name. A pattern gives a list even if only one name matches."""

    def describe(self, noun: str) -> str:
        """Return the subject of a question that follows a preview."""
        if len(self.names) == 1:
            return f"{noun} {self.names[0]}"
        return f"these {len(self.names):,} {noun}s"

    def shape(self, results: list[Json]) -> Json | list[Json]:
        """Return the JSON result of the command, from one result for each name."""
        return results[0] if self.is_single else results


def matches(name: str, patterns: Sequence[str]) -> bool:
    """Without patterns, every name matches."""
    return not patterns or any(fnmatch.fnmatchcase(name, pattern) for pattern in patterns)


def explain_no_match(noun: str, patterns: Sequence[str]) -> str:
    return (
        f"{noun} matches {' or '.join(map(repr, patterns))}. "
        "A pattern is not a regular expression: * stands for any text, ? for one character, "
        "and [abc] for one of these characters"
    )


def of_names(names: Sequence[str]) -> Selection:
    return Selection(_limit(names), len(names) == 1)


def choose(
    noun: str, names: Sequence[str], patterns: Sequence[str], list_all: Callable[[], Iterable[str]]
) -> Selection:
    """Return the given names, or else those of `list_all` that match. Raises CommandError."""
    if not patterns:
        return of_names(names)
    found = sorted(name for name in list_all() if matches(name, patterns))
    if not found:
        raise CommandError(f"no {explain_no_match(noun, patterns)}")
    return Selection(_limit(found), False)


def _limit(names: Sequence[str]) -> list[str]:
    distinct = list(dict.fromkeys(names))
    if len(distinct) > MAX_NAMES:
        raise CommandError(
            f"{len(distinct):,} names are too many for one command: choose at most {MAX_NAMES:,}"
        )
    return distinct
