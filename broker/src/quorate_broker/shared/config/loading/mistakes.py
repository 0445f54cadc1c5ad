"""Describes a configuration error: its location, the affected setting, and the message."""

from __future__ import annotations

import enum
from dataclasses import dataclass


class Source(enum.IntEnum):
    """Where settings come from, in the order in which they are read and reported."""

    FILE = 0
    ENVIRONMENT = 1
    COMMAND_LINE = 2
    NOWHERE = 3
    """Used for errors about a missing setting, which appears in none of the sources."""


@dataclass(frozen=True, slots=True, order=True)
class Origin:
    """Where a setting was set: a file, the name of an environment variable, or `--set`.

    Only errors of syntax and of encoding have a line.
    """

    source: Source = Source.NOWHERE
    line: int = 0
    name: str = ""

    def __str__(self) -> str:
        return f"{self.name}:{self.line}" if self.line else self.name


@dataclass(frozen=True, slots=True)
class Mistake:
    """One configuration error, which prints as `PLACE: SETTING: message`."""

    place: Origin
    setting: str
    text: str
    is_unreadable: bool = False
    """Whether the error is that the file cannot be read or is not text."""

    def __str__(self) -> str:
        return ": ".join(part for part in (str(self.place), self.setting, self.text) if part)
