"""Reads files with one `name:password` per line: `bootstrap.users.location` and `--credentials`.

A line such as `group payments = ann, bob` puts users of the file into a group.

Blank lines, comment lines, and spaces around a name or password are ignored. Error messages give
the line number, but never show the line's content. Read next: `text_file`, which handles encodings.
"""

from __future__ import annotations

import dataclasses
import pathlib
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from quorate_broker.shared.config.loading import text_file

MAX_CHARACTERS = 64 * 1024
_COMMENT_MARKS = ("#", ";", "//")
_TRAILING_COMMENT = re.compile(r"\s#\s|(\s\s|\t)#")
_GROUP = re.compile(r"group\s([^=]+)=(.*)", re.IGNORECASE)
_HEADING = re.compile(r"(user ?)?name:password", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Entry:
    """A user in a users file."""

    line: int
    name: str
    password: str = dataclasses.field(repr=False)
    groups: tuple[str, ...] = ()


def read_all(path: pathlib.Path) -> list[Entry]:
    """Return all users of the file. Raises ValueError if any line is invalid or ambiguous."""
    found: dict[str, Entry] = {}
    lines = [*_read_lines(path)]
    for entry in _parse_entries(lines):
        if _TRAILING_COMMENT.search(entry.password):
            raise ValueError(
                f"line {entry.line} has a # after a space, which could be a comment or a part of "
                "the password: move the comment to a line of its own, or choose another password"
            )
        if _HEADING.fullmatch(f"{entry.name}:{entry.password}"):
            raise ValueError(f"line {entry.line} is a heading, not a user: begin it with #")
        first = found.setdefault(entry.name, entry)
        if first.password != entry.password:
            raise ValueError(
                f"lines {first.line} and {entry.line} have the same user with different passwords: "
                "remove one of them"
            )
    if not found:
        raise ValueError("the file has no users")
    groups = _parse_groups(lines, found)
    return [
        dataclasses.replace(one, groups=tuple(sorted(groups[name]))) for name, one in found.items()
    ]


def _parse_groups(lines: Iterable[tuple[int, str]], users: Iterable[str]) -> dict[str, set[str]]:
    """Return the groups of each user."""
    groups: dict[str, set[str]] = {name: set() for name in users}
    for number, line in lines:
        if (match := _GROUP.fullmatch(line)) is None:
            continue
        if ":" in line:
            raise ValueError(f"line {number} could be a group or a user: remove its colon")
        for member in filter(None, map(str.strip, match[2].split(","))):
            if member not in groups:
                raise ValueError(f"line {number} has a member who is not a user in this file")
            groups[member].add(match[1].strip())
    return groups


def read_first(path: pathlib.Path) -> Entry:
    """Return the first user in the file. A client authenticates as this user. Raises ValueError."""
    first = next(_parse_entries(_read_lines(path)), None)
    if first is None:
        raise ValueError("the file has no line with name:password")
    return first


def _read_lines(path: pathlib.Path) -> Iterator[tuple[int, str]]:
    try:
        text = text_file.read(path)
    except text_file.UnreadableError as error:
        raise ValueError(f"line {error.line}: {error.text}" if error.line else error.text) from None
    if len(text) > MAX_CHARACTERS:
        raise ValueError(f"the file has more than {MAX_CHARACTERS} characters")
    for number, whole in enumerate(text.split("\n"), 1):
        line = whole.lstrip("\ufeff").strip()  # concatenated files have several byte-order marks
        if line and not line.startswith(_COMMENT_MARKS):
            yield number, line


def _parse_entries(lines: Iterable[tuple[int, str]]) -> Iterator[Entry]:
    for number, line in lines:
        if _GROUP.fullmatch(line):
            continue
        name, _, password = (part.strip() for part in line.partition(":"))
        if not (name and password):
            raise ValueError(f"line {number} is not name:password")
        yield Entry(number, name, password)
