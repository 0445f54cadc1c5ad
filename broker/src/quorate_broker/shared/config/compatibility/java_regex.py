"""Compiles regular expressions in the syntax of `java.util.regex.Pattern`.

Python's engines interpret parts of that syntax differently (`&&`, nested classes, `.`, `$`, flags),
so this module translates each construct to an equivalent construct in the package `regex`.
Constructs without an equivalent are rejected. For `\\b`, only ASCII letters count as letters, as in
Java 19 and later.
Read next: `java_classes`, the named character classes; `mapping_rules`, which uses this module.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

import regex

from quorate_broker.shared.config.compatibility import java_classes
from quorate_broker.shared.config.compatibility.java_classes import ANY, negate

MAX_DEPTH = 30
"""The maximum nesting depth of groups and classes."""
MAX_REQUIRED_REPEATS = 1_000

_QUOTED = re.compile(r"\\Q(?P<text>.*?)(?:\\E|\Z)|\\.", re.DOTALL)
_IGNORED = r"(?:[ \t\n\x0b\f\r]|#[^\n\r]*)*"
_QUANTIFIER = r"[*+?]|\{(?P<least>[0-9]+)(?:,(?P<most>[0-9]*))?\}"
_NAME = r"(?P<name>[A-Za-z][A-Za-z0-9_]*)"
_CONTROLS = {"t": "\t", "n": "\n", "r": "\r", "f": "\f", "a": "\a", "e": "\x1b"}
_TERMINATOR = r"[\n\r\x85\u2028\u2029]"
_NOT_INSIDE_CRLF = r"(?!(?<=\r)\n)"
_DOTTED_AND_DOTLESS_I = "iI\u0130\u0131"


@dataclass(frozen=True, slots=True)
class JavaPattern:
    """A compiled expression."""

    compiled: regex.Pattern[str]
    names: Mapping[str, int]
    """The numbers of the named groups."""

    @property
    def groups(self) -> int:
        return self.compiled.groups

    def matches(self, text: str) -> bool:
        """Whether the pattern matches the whole text."""
        return self.compiled.fullmatch(text) is not None

    def find_all(self, text: str) -> Iterator[regex.Match[str]]:
        """Yield the matches that Java's `replaceAll` replaces.

        After an empty match, the search continues one character later.
        """
        at = 0
        while at <= len(text) and (found := self.compiled.search(text, at)):
            yield found
            at = found.end()
            if found.start() == at:
                at += 1


def compile_pattern(text: str) -> JavaPattern:
    """Compile a Java regular expression. Raises ValueError."""
    translator = _Translator(_QUOTED.sub(_unquote, text))
    try:
        return JavaPattern(regex.compile(translator.translate(), regex.V0), translator.names)
    except regex.error as error:
        # Omit the position, because it refers to the translated pattern.
        raise ValueError(str(error).partition(" at position")[0]) from None


def _unquote(found: re.Match[str]) -> str:
    if found["text"] is None:
        return found[0]
    return "".join(f"\\x{{{ord(one):x}}}" for one in found["text"])


def _escape(character: str) -> str:
    return f"\\U{ord(character):08x}"


class _Translator:
    """A recursive descent parser; each method returns the translation of what it has read."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._at = 0
        self._flags = frozenset[str]()
        self._groups = 0
        self.names: dict[str, int] = {}

    def translate(self) -> str:
        translated = self._read_alternatives(0)
        if self._at < len(self._text):
            raise ValueError("unmatched closing parenthesis")
        return translated

    def _take(self, pattern: str) -> re.Match[str] | None:
        """Read what the pattern matches at the current position."""
        found = re.compile(pattern, re.DOTALL).match(self._text, self._at)
        if found is not None:
            self._at = found.end()
        return found

    def _next(self, pattern: str) -> re.Match[str] | None:
        """Matches `pattern` after skipping the spaces and comments that the flag x allows."""
        if "x" in self._flags:
            self._take(_IGNORED)
        return self._take(pattern)

    def _read_alternatives(self, depth: int) -> str:
        parts = []
        while not self._next(r"(?=\)|\Z)"):
            if self._next(r"\|"):
                parts.append("|")
            elif flags := self._next(r"\(\?([idmsuxU]*)(?:-([idmsuxU]*))?\)"):
                self._set_flags(flags)
            else:
                parts.append(f"(?:{self._read_atom(depth)}){self._read_quantifier()}")
        return "".join(parts)

    def _set_flags(self, found: re.Match[str]) -> None:
        added, removed = ((letters or "").replace("U", "Uu") for letters in found.groups())
        self._flags = (self._flags | {*added}) - {*removed}

    def _read_quantifier(self) -> str:
        found = self._next(_QUANTIFIER)
        if found is None:
            return ""
        if int(found["least"] or 0) > MAX_REQUIRED_REPEATS:
            raise ValueError(f"{found[0]} requires more than {MAX_REQUIRED_REPEATS} repetitions")
        kind = self._next(r"[?+]")
        return found[0] + (kind[0] if kind else "")

    def _read_atom(self, depth: int) -> str:
        if self._take(r"\("):
            return self._read_group(depth + 1)
        if self._take(r"\["):
            return self._read_class(depth + 1)
        if found := self._take(r"[*+?{]"):
            raise ValueError(
                f"{found[0]} has nothing to repeat; write \\{found[0]} to match it literally"
            )
        if found := self._take(r"[.^$]|\\[AzZR]|\\[bB](?!\{g)"):
            return self._translate_special(found[0])
        if found := self._take(rf"\\k<{_NAME}>"):
            if found["name"] not in self.names:
                raise ValueError(f"there is no group named {found['name']}")
            return self._refer_to(self.names[found["name"]])
        if found := self._take(r"\\([1-9])"):
            digits = found[1]
            while (more := self._take("(?=([0-9]))")) and int(digits + more[1]) <= self._groups:
                digits += more[1]
                self._at += 1
            return self._refer_to(int(digits))
        if named := self._read_named_class():
            return named
        character = self._read_character()
        return self._translate_range(character, character)

    def _refer_to(self, group: int) -> str:
        flags = "" if "i" not in self._flags else "i" if "u" in self._flags else "ai"
        return f"(?{flags}:\\g<{group}>)"

    def _read_group(self, depth: int) -> str:
        _check_depth(depth)
        outer = self._flags
        if found := self._take(r"\?(?:[=!>]|<[=!])"):
            opening = found[0]
        elif found := self._take(r"\?([idmsuxU]*)(?:-([idmsuxU]*))?:"):
            opening = "?:"
            self._set_flags(found)
        else:
            opening = ""
            self._groups += 1
            if found := self._take(rf"\?P?<{_NAME}>"):  # also accepts Python's (?P<name>
                if self.names.setdefault(found["name"], self._groups) != self._groups:
                    raise ValueError(f"two groups are named {found['name']}")
            elif found := self._take(r"\?.?"):
                raise ValueError(f"unknown group type ({found[0]}")
        inner = self._read_alternatives(depth)
        if not self._take(r"\)"):
            raise ValueError("missing closing parenthesis")
        self._flags = outer
        return f"({opening}{inner})"

    def _translate_special(self, text: str) -> str:
        if "d" in self._flags:
            terminator = r"\n"
            line_break = r"\n"
            between = ""
        else:
            terminator = _TERMINATOR
            line_break = rf"\r\n|{_TERMINATOR}"
            between = _NOT_INSIDE_CRLF
        last_line_end = rf"{between}(?=(?:{line_break})?\Z)"
        word = java_classes.find_predefined("w", self._flags)
        boundary = f"(?<={word})(?!{word})|(?<!{word})(?={word})"
        is_multiline = "m" in self._flags
        return {
            ".": ANY if "s" in self._flags else negate(terminator),
            "^": rf"(?:\A|(?<={terminator}){between})(?!\Z)" if is_multiline else r"\A",
            "$": rf"{between}(?={terminator}|\Z)" if is_multiline else last_line_end,
            r"\A": r"\A",
            r"\z": r"\Z",
            r"\Z": last_line_end,
            r"\R": rf"\r\n|{java_classes.find_predefined('v', self._flags)}",
            r"\b": boundary,
            r"\B": f"(?!{boundary})",
        }[text]

    def _read_class(self, depth: int) -> str:
        """Read a character class. A leading `^` negates the whole class."""
        is_negated = self._take(r"\^")
        members = self._read_members(depth)
        self._take(r"\]")
        return negate(members) if is_negated else members

    def _read_members(self, depth: int) -> str:
        """Read the members of a class up to its `]`. With `&&`, a character must match the members
        on both sides of the operator."""
        _check_depth(depth)
        operands: list[list[str]] = [[]]
        while operands == [[]] or not self._next(r"(?=\])"):  # at the start, ] is a member
            if self._next(r"\Z"):
                raise ValueError("missing closing bracket of a character class")
            if self._next("&&"):
                operands.append([])
            elif self._next(r"\["):
                operands[-1].append(self._read_class(depth + 1))
            elif len(operands) == 1:
                operands[-1].append(self._read_named_class() or self._read_range())
            elif self._next("&"):
                raise ValueError("a & after && is ambiguous; write \\& to match it literally")
            else:  # Java reads [a&&[b]c&&d] as [a&&[b][c&&d]]
                operands[-1].append(self._read_members(depth + 1))
        if not all(operands):
            raise ValueError("&& needs characters on both sides; write \\& to match it literally")
        *others, last = (f"(?>{'|'.join(members)})" for members in operands)
        return "".join(f"(?={other})" for other in others) + last

    def _read_range(self) -> str:
        first = last = self._read_character()
        if self._next(r"-(?![\[\]])"):
            self._next("")
            last = self._read_character()
            if last < first:
                raise ValueError(f"the range {first}-{last} is in the wrong order")
        return self._translate_range(first, last)

    def _translate_range(self, first: str, last: str) -> str:
        members = f"{_escape(first)}-{_escape(last)}"
        if "i" not in self._flags:
            return f"[{members}]"
        if "u" not in self._flags:
            letters = (chr(code) for code in range(128) if first <= chr(code) <= last)
            return f"[{members}{''.join(one.swapcase() for one in letters if one.isalpha())}]"
        if first <= "i" <= last or (first == last and first in _DOTTED_AND_DOTLESS_I):
            # Java treats i, I and their two Turkish variants as the same letter.
            members += _DOTTED_AND_DOTLESS_I
        return f"(?i:[{members}])"

    def _read_named_class(self) -> str:
        """Reads a named character class; returns "" if there is none at the current position."""
        if found := self._take(r"\\([dDsSwWhHvV])"):
            translated = java_classes.find_predefined(found[1].lower(), self._flags)
        elif found := self._take(r"\\([pP])(?:\{([^}]*)\}|([A-Za-z]))"):
            translated = java_classes.find_property(found[2] or found[3] or "", self._flags)
        else:
            return ""
        return negate(translated) if found[1].isupper() else translated

    def _read_character(self) -> str:
        if found := self._take(r"\\u([dD][89abAB]\w\w)\\u([dD][c-fC-F]\w\w)"):
            return bytes.fromhex(found[1] + found[2]).decode("utf-16-be")
        if found := self._take(
            r"\\(?:x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|x\{([0-9a-fA-F]{1,6})\})"
        ):
            return chr(int(found[1] or found[2] or found[3], 16))
        if found := self._take(r"\\0([0-3][0-7]{2}|[0-7]{1,2})"):
            return chr(int(found[1], 8))
        if found := self._take(r"\\c(.)"):
            return chr(ord(found[1]) ^ 64)
        if found := self._take(r"\\N\{([^}]*)\}"):
            return _look_up(found[1])
        if found := self._take(r"\\([tnrfae])"):
            return _CONTROLS[found[1]]
        if found := self._take(r"\\([^A-Za-z0-9])|([^\\])"):
            return found[1] or found[2]
        rest = self._text[self._at : self._at + 2]
        raise ValueError(f"{rest} is not supported here" if rest else "the pattern ends too early")


def _look_up(name: str) -> str:
    try:
        return unicodedata.lookup(name)
    except KeyError:
        raise ValueError(f"there is no character named {name}") from None


def _check_depth(depth: int) -> None:
    if depth > MAX_DEPTH:
        raise ValueError(f"groups and classes are nested more than {MAX_DEPTH} deep")
