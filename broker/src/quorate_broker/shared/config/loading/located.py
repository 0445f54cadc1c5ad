"""Parses TOML and JSON with line numbers, and continues after an error.

The parsers of the standard library stop at the first error and do not return the line of each
value. The broker needs to report all errors of a configuration together, each with its line. This
module therefore parses the structure (keys, tables, lists) and leaves single values to `tomllib` or
`json`. Some unambiguous deviations from the standards are accepted: a trailing comma, a tab in a
string, and an inline table on several lines.
Read next: `load`, which looks up the names and validates the values.
"""

from __future__ import annotations

import bisect
import json
import re
import tomllib
from collections.abc import Iterator
from dataclasses import dataclass
from typing import NoReturn

MAX_DEPTH = 32
_BLANK = " \t\r\xa0\u202f\u200b\ufeff"
"""The whitespace characters, including the special spaces in text copied from a web page."""
_BARE_KEY = re.compile(r"[\w-]+")
_LONG_STRING = re.compile(r'"""(?:\\.|[^\\])*?"{3,5}|' + r"'''.*?'{3,5}", re.S)
_STRING = re.compile(r'"(?:\\.|[^"\\\n])*"|' + r"'[^'\n]*'")
_STATEMENT = re.compile(r"""[ \t]*(?:\[\[?[^\[\]\n{]+\]|(?:[\w.-]|"[^"\n]*"|'[^'\n]*')+[ \t]*=)""")
_SECRET = re.compile("password|passphrase|secret|jaas", re.IGNORECASE)
_WORD = re.compile(r"""[^\s:=,;"'{}\[\]]+""")
_TYPOGRAPHIC = re.compile("[“”„‟‘’‚‛«»]")


@dataclass(frozen=True, slots=True)
class Node:
    """A value and the line on which it begins. Lists and tables contain nodes."""

    value: object
    line: int

    def plain(self) -> object:
        """Return the value without line numbers, as `tomllib` or `json` would."""
        if isinstance(self.value, dict):
            return {key: node.plain() for key, node in self.value.items()}
        if isinstance(self.value, list):
            return [node.plain() for node in self.value]
        return self.value


@dataclass(frozen=True, slots=True)
class Fault:
    """A syntax error."""

    line: int
    text: str
    key: str = ""
    """The dotted name of the invalid value, if known."""
    bare: str = ""
    """The value, if it is an unquoted word."""


Table = dict[str, Node]


@dataclass(frozen=True, slots=True)
class Document:
    """The parsed values and the syntax errors."""

    table: Table
    faults: list[Fault]

    @property
    def is_yaml(self) -> bool:
        """Whether the text looks like YAML: it has no valid setting, and uses `:` instead of `=`.

        A YAML file gets one error message instead of one per line.
        """
        return not self.table and any("= is missing: found ':" in one.text for one in self.faults)

    def entries(self) -> Iterator[tuple[str, Node]]:
        """Yield every value with its dotted name, in the order of the text."""
        return flatten(self.table, "")


def read(text: str, *, is_json: bool) -> Document:
    """Parses a document. Syntax errors are not raised but listed in `faults`."""
    parser = _Json(text) if is_json else _Toml(text)
    table = parser.document()
    return Document(table, sorted(parser.faults, key=lambda fault: fault.line))


def flatten(table: Table, prefix: str) -> Iterator[tuple[str, Node]]:
    """Yield the values of a table with their dotted names."""
    for key, node in table.items():
        if isinstance(node.value, dict):
            yield from flatten(node.value, f"{prefix}{key}.")
        else:
            yield f"{prefix}{key}", node


class _Stop(Exception):
    """Makes the parser skip the rest of a statement.

    `inside` means that the error is in a list, an inline table or a multi-line string. The parser
    then also skips the lines up to the next statement.
    """

    def __init__(self, *, inside: bool) -> None:
        super().__init__()
        self.inside = inside


class _Parser:
    """The syntax that TOML and JSON share: lists, inline tables, strings."""

    separator = "="
    blank = re.compile(rf"(?:[{_BLANK}\n]|#[^\n]*)*")

    def __init__(self, text: str) -> None:
        self.text = text
        self.at = 0
        self.faults: list[Fault] = []
        self.path: list[str] = []
        self._ends = [found.start() for found in re.finditer("\n", text)]

    def document(self) -> Table:
        raise NotImplementedError

    def scalar(self, raw: str) -> object:
        """Parse one value with the standard library. Raises ValueError."""
        raise NotImplementedError

    # -- positions

    def line(self, at: int | None = None) -> int:
        return bisect.bisect_left(self._ends, self.at if at is None else at) + 1

    def fault(self, text: str, line: int = 0, bare: str = "") -> None:
        self.faults.append(Fault(line or self.line(), text, ".".join(self.path), bare))

    def skip(self) -> None:
        """Skip whitespace, line breaks and comments."""
        found = self.blank.match(self.text, self.at)
        self.at = found.end() if found else self.at

    def peek(self) -> str:
        return self.text[self.at : self.at + 1]

    def shown(self) -> str:
        """Return the text at the current position, for error messages.

        Words are masked if the line mentions a secret. Quorate's own settings contain no secrets,
        but users may copy settings with passwords from a Kafka configuration.
        """
        rest = self.text[self.at :].partition("\n")[0].strip()
        if _SECRET.search(self.text[: self.at].rpartition("\n")[2] + rest):
            rest = _WORD.sub("…", rest)
        return repr(rest[:30]) if rest else "the end of the line" if self.peek() else "the end"

    def stop(self, text: str, *, inside: bool = False) -> NoReturn:
        self.fault(text)
        raise _Stop(inside=inside or self.depth > 0)

    # -- values

    def value(self) -> Node:
        line = self.line()
        match self.peek():
            case "[":
                return Node(self.elements(), line)
            case "{":
                return Node(self.fields(), line)
            case '"' | "'":
                return Node(self.string(), line)
        return Node(self.bare(), line)

    def string(self) -> object:
        is_long = self.text[self.at : self.at + 3] in ('"""', "'''")
        found = (_LONG_STRING if is_long else _STRING).match(self.text, self.at)
        if found is None:
            unclosed = "the string is not closed: its last quote is missing"
            if is_long:
                self.stop(unclosed, inside=True)
            self.fault(unclosed)
            end = re.compile(r",?[ \t\r]*(?:\n|$)").search(self.text, self.at)
            self.at = end.start() if end else len(self.text)
            return None
        line = self.line()
        self.at = found.end()
        try:
            return self.scalar(found[0])
        except ValueError as error:
            self.fault(_explain_invalid_string(found[0], error), line)
            return None

    def bare(self) -> object:
        """Parse a number, a boolean or a date. An unquoted word is recorded as a fault."""
        inside = ",]}" if self.depth else ""
        found = re.compile(rf"[^\n#{re.escape(inside)}]*").match(self.text, self.at)
        raw = found[0].rstrip(_BLANK if self.depth else f"{_BLANK},") if found else ""
        if not raw:
            self.stop(f"a value is missing: found {self.shown()}")
        line = self.line()
        self.at += len(raw)
        try:
            return self.scalar(raw)
        except ValueError:
            quotes = '; “ ” and ‘ ’ are not valid quotes, use "' if _TYPOGRAPHIC.search(raw) else ""
            self.fault(f"cannot be read: {raw}{quotes}", line, "" if quotes else raw)
            return None

    depth = 0

    def elements(self) -> list[Node]:
        """Parse a list, starting at its `[`."""
        found: list[Node] = []
        with _NestingGuard(self):
            while self.next_part("]", first=not found):
                found.append(self.value())
        return found

    def fields(self, into: Table | None = None) -> Table:
        """Parse a table in braces, starting at its `{`."""
        found: Table = {} if into is None else into
        with _NestingGuard(self):
            first = True
            while self.next_part("}", first=first):
                self.field(found)
                first = False
        return found

    def field(self, table: Table) -> None:
        line = self.line()
        keys = self.keys()
        self.skip()
        self.path = [*self.path, *keys]
        if self.peek() != self.separator:
            self.stop(f"{self.separator} is missing: found {self.shown()}")
        self.at += 1
        self.skip()
        self.put(table, keys, self.value(), line)
        self.path = self.path[: -len(keys)]

    def next_part(self, closing: str, *, first: bool) -> bool:
        """Advance to the next element. At the closing bracket, consume it and return False."""
        before = self.at
        if first:
            self.at += 1
        self.skip()
        comma = self.peek() == ","
        if comma and not first:
            self.at += 1
            self.skip()
        if self.peek() == closing:
            self.at += 1
            return False
        if (
            not self.peek()
            or self.peek() in "]}"
            or self.runs_on(before, closing, more=first or comma)
        ):
            self.at = before + 1 if first else before
            self.fault(f"{closing} is missing", self.line(before))
            return False
        if not first and not comma:
            self.fault(f"a comma is missing before {self.shown()}", self.line(before))
        return True

    def runs_on(self, before: int, closing: str, *, more: bool) -> bool:
        """Whether the next statement begins here, although a list or table is still open.

        `more` means that an element is expected, after a comma or the opening bracket.
        """
        return False

    def keys(self) -> list[str]:
        """Parse a dotted name, and return its parts."""
        raise NotImplementedError

    def put(self, table: Table, keys: list[str], node: Node, line: int) -> None:
        """Store a value in the table or a nested table. A duplicate name is recorded as a fault."""
        for depth, key in enumerate(keys[:-1], 1):
            inner = table.setdefault(key, Node({}, line)).value
            if isinstance(inner, list) and inner and isinstance(inner[-1].value, dict):
                inner = inner[-1].value
            if not isinstance(inner, dict):
                outer = f"{'.'.join(keys[:depth])} has a value (line {table[key].line})"
                self.fault(_needs_quotes(keys, outer), line)
                return
            table = inner
        last = keys[-1]
        if last in table and not (isinstance(table[last].value, dict) and node.value == {}):
            self.fault(_find_conflict(keys, table[last], node), line)
            return
        table.setdefault(last, Node(node.value, line))


class _NestingGuard:
    """Tracks the nesting depth. Inside brackets, a comma also ends an unquoted value."""

    def __init__(self, parser: _Parser) -> None:
        self._parser = parser

    def __enter__(self) -> None:
        self._parser.depth += 1
        if self._parser.depth > MAX_DEPTH:
            self._parser.stop(f"is nested more than {MAX_DEPTH} levels deep")

    def __exit__(self, *_: object) -> None:
        self._parser.depth -= 1


class _Json(_Parser):
    """Parses a JSON document that consists of one object."""

    separator = ":"
    blank = re.compile(rf"(?:[{_BLANK}\n]|//[^\n]*|/\*.*?\*/)*", re.S)

    def document(self) -> Table:
        self.skip()
        if self.peek() != "{":
            self.fault(f"JSON settings begin with {{: found {self.shown()}")
            return {}
        top: Table = {}
        again = self._next_name()
        while self.peek():
            try:
                self.fields(top)
                self.skip()
                if self.peek():
                    self.fault(f"nothing may follow the last }}: found {self.shown()}")
                break
            except _Stop:
                self.depth = 0
                self.path = []
                found = again.search(self.text, self.at)
                # `fields` treats the character at this position as the opening brace.
                self.at = found.start() if found else len(self.text)
        return top

    def _next_name(self) -> re.Pattern[str]:
        """Return a pattern that finds where parsing resumes after an error.

        Parsing resumes at the next key that has the same indentation as the document's first key.
        """
        first = re.compile(r'\{\s*?\n([ \t]*)"').match(self.text, self.at)
        return re.compile(rf'\n(?={first[1]}"[^"\n]*"[ \t]*:)' if first else r"(?!)")

    def keys(self) -> list[str]:
        if self.peek() != '"':
            self.stop(f'a name in "quotes" is missing: found {self.shown()}')
        name = self.string()
        if not isinstance(name, str):
            raise _Stop(inside=True)
        return [name]

    def scalar(self, raw: str) -> object:
        return json.loads(raw, strict=False)


class _Toml(_Parser):
    """Parses TOML statements. A statement takes one line, unless it has a multi-line list or
    string."""

    def document(self) -> Table:
        root: Table = {}
        table = root
        prefix = list[str]()
        self.skip()
        while self.peek():
            self.path = []
            self.depth = 0
            try:
                if self.peek() == "[":
                    # if the header is invalid, its table is unknown
                    table = {}
                    prefix = []
                    prefix = self.header(root)
                    table = root
                else:
                    self.pair(table, prefix)
                self.end_line()
            except _Stop as stop:
                self.resume(inside=stop.inside)
            self.skip()
        return root

    def header(self, root: Table) -> list[str]:
        """Parse a header such as `[table]` or `[[listeners]]`, and return its name's parts."""
        line = self.line()
        size = 2 if self.text.startswith("[[", self.at) else 1
        self.at += size
        keys = self.keys()
        self.path = keys
        if not self.text.startswith("]" * size, self.at):
            self.path = []
            self.fault(f"{']' * size} is missing after {'.'.join(keys)}: found {self.shown()}")
        while self.peek() == "]":
            self.at += 1
        if size == 1:
            self.put(root, keys, Node({}, line), line)
            return keys
        table = self.within(root, keys[:-1], line)
        tables = table.setdefault(keys[-1], Node([], line)).value
        if isinstance(tables, list):
            tables.append(Node({}, line))
        else:
            self.fault(f"has a value already (line {table[keys[-1]].line})", line)
        return keys

    def within(self, table: Table, keys: list[str], line: int) -> Table:
        """Return the nested table at `keys`, or an empty table if the value there is not a
        table."""
        for key in keys:
            inner = table.setdefault(key, Node({}, line)).value
            if isinstance(inner, list) and inner:
                inner = inner[-1].value
            table = inner if isinstance(inner, dict) else {}
        return table

    def pair(self, root: Table, prefix: list[str]) -> None:
        line = self.line()
        keys = self.keys()
        self.path = [*prefix, *keys]
        if self.peek() != "=":
            self.stop(f"= is missing: found {self.shown()}")
        self.at += 1
        self.skip_blanks()
        node = self.value()
        self.put(self.within(root, prefix, line), keys, node, line)

    def keys(self) -> list[str]:
        found = []
        while True:
            self.skip_blanks()
            found.append(self.key())
            self.skip_blanks()
            if self.peek() != ".":
                return found
            self.at += 1

    def key(self) -> str:
        if self.peek() in ("'", '"'):
            name = self.string()
            if isinstance(name, str):
                return name
            raise _Stop(inside=self.depth > 0)
        bare = _BARE_KEY.match(self.text, self.at)
        if bare is None:
            self.stop(f"a name is missing: found {self.shown()}")
        self.at = bare.end()
        return bare[0]

    def scalar(self, raw: str) -> object:
        return tomllib.loads(f"value = {raw}")["value"]

    def skip_blanks(self) -> None:
        while self.peek() and self.peek() in _BLANK:
            self.at += 1

    def end_line(self) -> None:
        self.skip_blanks()
        self.path = []
        if self.peek() == ",":
            self.stop("TOML does not allow a comma at the end of a line")
        if self.peek() not in ("", "\n", "\r", "#"):
            self.stop(f"nothing may follow on this line: found {self.shown()}")

    def runs_on(self, before: int, closing: str, *, more: bool) -> bool:
        begins = self.text.rfind("\n", 0, self.at) + 1
        if begins <= before or self.text[begins : self.at].strip():
            return False
        if more and (closing == "}" or self.peek() == "["):
            return False
        return _STATEMENT.match(self.text, begins) is not None

    def resume(self, *, inside: bool) -> None:
        """Resume parsing after an error, at the next line or at the next statement."""
        following = re.compile(rf"\n(?={_STATEMENT.pattern})" if inside else "\n")
        found = following.search(self.text, self.at)
        self.at = found.end() if found else len(self.text)


def _find_conflict(keys: list[str], first: Node, second: Node) -> str:
    """Return the message for a name that is already defined, as a value or as a table."""
    if isinstance(first.value, dict) and not isinstance(second.value, dict):
        return _needs_quotes(keys, f"a name on line {first.line} begins with this name")
    if second.value == {} and not isinstance(first.value, dict):
        return (
            f"has a value (line {first.line}), so it cannot be a table: write its keys as full "
            "names in quotes, before the first table"
        )
    return f"appears twice (first on line {first.line})"


def _needs_quotes(keys: list[str], reason: str) -> str:
    """Return the error message for a name that must be quoted because it overlaps with another
    name. For example, `max.connections.per.ip` begins with `max.connections`."""
    return f'needs quotes, since {reason}: write "{".".join(keys)}" = VALUE'


def _explain_invalid_string(raw: str, error: ValueError) -> str:
    if "\\" in raw and raw[0] == '"':
        return f"cannot be read: {raw[:60]}; write \\ as \\\\, or put the string in 'single quotes'"
    return f"cannot be read: {raw[:60]} ({error})"
