"""Parses a regular expression in RE2J's syntax.

The expression is matched only against names, such as topic names, whose characters come from a
fixed set (the alphabet). The grammar is:

    choice   = sequence { "|" sequence }
    sequence = { item [ "*" | "+" | "?" | "{n}" | "{n,}" | "{n,m}" ] [ "?" ] }
    item     = character | "." | "[...]" | "\\d" ... | "^" | "$" | "(" choice ")" | "(?flags:...)"

A character class is stored as the set of the alphabet's characters that it matches. For example,
`\\p{Greek}` is valid, but matches nothing because topic names contain no Greek letters. Next:
`topic_regex`, which matches names.
"""

from __future__ import annotations

import enum
import string
import unicodedata
from collections.abc import Callable
from dataclasses import dataclass

WORD = frozenset(string.ascii_letters + string.digits + "_")
ALPHABET = WORD | frozenset(".-")
"""The characters of topic names."""
MAX_REPEAT = 1_000
"""The maximum repetition count, as in RE2J. The counts of nested repetitions are multiplied."""
MAX_DEPTH = 100
"""The maximum nesting depth of groups. RE2J allows 1,000."""

Chars = frozenset[str]


class Assertion(enum.Enum):
    """A zero-width assertion, which matches a position instead of a character."""

    START = enum.auto()
    END = enum.auto()
    BOUNDARY = enum.auto()
    NO_BOUNDARY = enum.auto()


@dataclass(frozen=True, slots=True)
class Sequence:
    parts: tuple[Node, ...]


@dataclass(frozen=True, slots=True)
class Choice:
    options: tuple[Node, ...]


@dataclass(frozen=True, slots=True)
class Repeat:
    inner: Node
    least: int
    most: int | None


Node = Chars | Assertion | Sequence | Choice | Repeat


class SyntaxProblem(Exception):
    """A syntax error in an expression."""


_ASCII = frozenset(map(chr, range(128)))
_GRAPH = WORD | frozenset(string.punctuation)
_CLASSES = {
    "d": frozenset(string.digits),
    "s": frozenset("\t\n\f\r "),
    "w": WORD,
}
_POSIX = {
    "alnum": WORD - {"_"},
    "alpha": frozenset(string.ascii_letters),
    "ascii": _ASCII,
    "blank": frozenset("\t "),
    "cntrl": _ASCII - _GRAPH - {" "},
    "digit": frozenset(string.digits),
    "graph": _GRAPH,
    "lower": frozenset(string.ascii_lowercase),
    "print": _GRAPH | {" "},
    "punct": frozenset(string.punctuation),
    "space": frozenset("\t\n\v\f\r "),
    "upper": frozenset(string.ascii_uppercase),
    "word": WORD,
    "xdigit": frozenset(string.hexdigits),
}
_ASSERTIONS = {
    "A": Assertion.START,
    "z": Assertion.END,
    "b": Assertion.BOUNDARY,
    "B": Assertion.NO_BOUNDARY,
}
_CONTROLS = {"a": "\a", "f": "\f", "t": "\t", "n": "\n", "r": "\r", "v": "\v"}
_CATEGORIES = {"C": "cfos", "L": "lmotu", "M": "cen", "N": "dlo", "P": "cdefios", "S": "ckmo"}
_CATEGORIES["Z"] = "lps"
"""Unicode's general categories. Maps the first letter of a category to its valid second letters."""
_SCRIPTS = frozenset(
    {
        "Arabic",
        "Armenian",
        "Common",
        "Cyrillic",
        "Devanagari",
        "Georgian",
        "Greek",
        "Han",
        "Hangul",
        "Hebrew",
        "Hiragana",
        "Katakana",
        "Latin",
        "Thai",
    }
)
"""The common Unicode scripts. Expressions that name other scripts are rejected."""
_FOLDED = {"s": "\u017f", "k": "\u212a"}
"""The non-ASCII characters that Unicode case folding treats as equal to an ASCII letter."""


def parse(text: str, alphabet: Chars = ALPHABET) -> Node:
    """Parse an expression for names with the characters in `alphabet`. Raises SyntaxProblem."""
    parser = _Parser(text, alphabet)
    node = parser.choice(0)
    if parser.at < len(text):
        raise SyntaxProblem("unexpected )")
    _check_repeats(node, MAX_REPEAT)
    return node


def _check_repeats(node: Node, room: int) -> None:
    match node:
        case Sequence(parts) | Choice(parts):
            for part in parts:
                _check_repeats(part, room)
        case Repeat(inner, least, most):
            times = least if most is None else most
            if times > 1 and times > room:
                raise SyntaxProblem(f"more than {MAX_REPEAT} repetitions")
            _check_repeats(inner, room // max(times, 1))


class _Parser:
    """The parser's state: a position in the text, and the flag (?i)."""

    def __init__(self, text: str, alphabet: Chars) -> None:
        self._text = text
        self._alphabet = alphabet
        self.at = 0
        self._ignore_case = False
        self._names: set[str] = set()

    # --- text

    def _peek(self) -> str:
        return self._text[self.at : self.at + 1]

    def _take(self, expected: str) -> bool:
        found = self._text.startswith(expected, self.at)
        if found:
            self.at += len(expected)
        return found

    def _next(self, missing: str) -> str:
        char = self._peek()
        if not char:
            raise SyntaxProblem(missing)
        self.at += 1
        return char

    def _until(self, end: str, missing: str) -> str:
        stop = self._text.find(end, self.at)
        if stop < 0:
            raise SyntaxProblem(missing)
        found = self._text[self.at : stop]
        self.at = stop + len(end)
        return found

    # --- structure

    def choice(self, depth: int) -> Node:
        if depth > MAX_DEPTH:
            raise SyntaxProblem(f"more than {MAX_DEPTH} nested groups")
        options = [self._sequence(depth)]
        while self._take("|"):
            options.append(self._sequence(depth))
        return options[0] if len(options) == 1 else Choice(tuple(options))

    def _sequence(self, depth: int) -> Node:
        parts: list[Node] = []
        can_repeat = False
        while (char := self._peek()) and char not in "|)":
            if self._take("\\Q"):
                quoted = self._quoted()
                parts += [self._literal(one) for one in quoted]
                can_repeat = bool(parts)
                continue
            times = self._repetition()
            if times is None:
                item = self._item(depth)
                can_repeat = item is not None
                parts += [] if item is None else [item]
            elif not can_repeat:
                raise SyntaxProblem("*, +, ? or {n} must follow a character, class or group")
            else:
                self._take("?")  # a lazy quantifier matches the same names as a greedy one
                parts[-1] = Repeat(parts[-1], *times)
                can_repeat = False
        return Sequence(tuple(parts))

    def _quoted(self) -> str:
        stop = self._text.find("\\E", self.at)
        if stop < 0:
            stop = len(self._text)
        found = self._text[self.at : stop]
        self.at = stop + 2 if stop < len(self._text) else stop
        return found

    def _repetition(self) -> tuple[int, int | None] | None:
        for sign, times in (("*", (0, None)), ("+", (1, None)), ("?", (0, 1))):
            if self._take(sign):
                return times
        if self._peek() != "{":
            return None
        stop = self._text.find("}", self.at)
        least, comma, most = self._text[self.at + 1 : max(stop, 0)].partition(",")
        if not _is_number(least) or not (most == "" or _is_number(most)):
            return None  # this is not a repetition, so the brace is a literal character
        self.at = stop + 1
        first = int(least[:9])
        last = int(most[:9]) if most else None if comma else first
        if max(first, last or 0) > MAX_REPEAT or (last is not None and last < first):
            raise SyntaxProblem(f"invalid repetition; at most {MAX_REPEAT} are allowed")
        return first, last

    def _item(self, depth: int) -> Node | None:
        """Parse one item. Returns None for flags, which match no characters."""
        char = self._next("")
        match char:
            case "(":
                return self._group(depth)
            case "[":
                return self._char_class()
            case ".":
                return self._alphabet
            case "^":
                return Assertion.START
            case "$":
                return Assertion.END
            case "\\":
                assertion = _ASSERTIONS.get(self._peek())
                if assertion is not None:
                    self.at += 1
                    return assertion
                found = self._escape()
                return self._literal(found) if isinstance(found, str) else found
            case _:
                return self._literal(char)

    def _group(self, depth: int) -> Node | None:
        ignored_case = self._ignore_case
        if self._take("?P<") or (
            self._text.startswith("?<", self.at)
            and self._text[self.at + 2 : self.at + 3] not in ("=", "!")
            and self._take("?<")
        ):
            name = self._until(">", "missing > after a group name")
            if not name or not set(name) <= WORD or name in self._names:
                raise SyntaxProblem(f"invalid or repeated name of a group: {name!r}")
            self._names.add(name)
        elif self._take("?") and self._flags():
            return None  # the flags apply until the end of the enclosing group
        inner = self.choice(depth + 1)
        if not self._take(")"):
            raise SyntaxProblem("missing )")
        self._ignore_case = ignored_case
        return inner

    def _flags(self) -> bool:
        """Parse flags such as `i-s:` or `i)`. Returns True if the group ends after the flags."""
        on = True
        seen = False
        while True:
            char = self._next("missing )")
            if char == "-" and on:
                on = False
                seen = False
            elif char in "imsU":
                seen = True
                if char == "i":
                    self._ignore_case = on
            elif char in ":)" and (on or seen):
                return char == ")"
            else:
                raise SyntaxProblem(
                    "look-around and other extensions (?...) cannot be matched in linear time"
                )

    # --- characters

    def _literal(self, char: str) -> Chars:
        return self._select(lambda character: character == char)

    def _select(self, matches: Callable[[str], bool]) -> Chars:
        """Return the alphabet's characters that `matches` accepts, ignoring case under `(?i)`."""
        if not self._ignore_case:
            return frozenset(filter(matches, self._alphabet))
        return frozenset(
            character
            for character in self._alphabet
            if any(
                map(
                    matches,
                    {
                        character,
                        character.lower(),
                        character.upper(),
                        _FOLDED.get(character.lower(), character),
                    },
                )
            )
        )

    def _escape(self) -> str | Chars:
        """Parse the character or class that follows a backslash."""
        char = self._next("a backslash at the end")
        if char in _CONTROLS:
            return _CONTROLS[char]
        if char.lower() in _CLASSES:
            return self._class(_CLASSES[char.lower()], negated=char.isupper())
        if char in "pP":
            return self._property(negated=char == "P")
        if char == "x":
            return self._hexadecimal()
        if char in "01234567":
            return self._octal(char)
        if ord(char) < 128 and not char.isalnum():
            return char
        raise SyntaxProblem(f"invalid escape \\{char}")

    def _hexadecimal(self) -> str:
        if self._take("{"):
            digits = self._until("}", "invalid escape \\x")
        else:
            digits = self._text[self.at : self.at + 2]
            self.at += 2
            digits = digits if len(digits) == 2 else ""
        if not digits or not set(digits) <= set(string.hexdigits) or int(digits, 16) > 0x10FFFF:
            raise SyntaxProblem("invalid escape \\x")
        return chr(int(digits, 16))

    def _octal(self, first: str) -> str:
        digits = first
        while len(digits) < 3 and self._peek() and self._peek() in "01234567":
            digits += self._next("")
        if first != "0" and len(digits) == 1:
            raise SyntaxProblem(f"the back reference \\{first} cannot be matched in linear time")
        return chr(int(digits, 8))

    def _property(self, *, negated: bool) -> Chars:
        name = self._next("invalid class \\p")
        if name == "{":
            name = self._until("}", "invalid class \\p")
        if name.startswith("^"):
            name = name[1:]
            negated = not negated
        if name == "Any":
            found = self._alphabet
        elif name[1:] in ("", *_CATEGORIES.get(name[:1], ())) and name[:1] in _CATEGORIES:
            found = self._select(lambda character: unicodedata.category(character).startswith(name))
        elif name in _SCRIPTS:
            found = frozenset(one for one in self._alphabet if _script(one) == name)
        else:
            raise SyntaxProblem(f"unknown class \\p{{{name}}}")
        return self._class(found, negated=negated)

    def _class(self, found: Chars, *, negated: bool) -> Chars:
        return self._alphabet - found if negated else self._alphabet & found

    def _char_class(self) -> Chars:
        negated = self._take("^")
        chars: Chars = frozenset()
        is_first = True
        while is_first or self._peek() != "]":
            is_first = False
            if ":]" in self._text[self.at :] and self._take("[:"):
                chars |= self._posix()
                continue
            low = self._class_item()
            if isinstance(low, frozenset):
                chars |= low
                continue
            high: str | Chars = low
            if self._peek() == "-" and self._text[self.at + 1 : self.at + 2] not in ("]", ""):
                self.at += 1
                high = self._class_item()
            if isinstance(high, frozenset) or high < low:
                raise SyntaxProblem("invalid range in a class")
            chars |= self._select(lambda character, low=low, high=high: low <= character <= high)  # type: ignore[misc]
        self.at += 1
        return self._class(chars, negated=negated)

    def _class_item(self) -> str | Chars:
        char = self._next("missing ]")
        return self._escape() if char == "\\" else char

    def _posix(self) -> Chars:
        name = self._until(":]", "missing :]")
        found = _POSIX.get(name.removeprefix("^"))
        if found is None:
            raise SyntaxProblem(f"unknown class [:{name}:]")
        return self._class(self._select(found.__contains__), negated=name.startswith("^"))


def _script(char: str) -> str:
    """The script of a character. For letters, it is the first word of the Unicode name."""
    word = unicodedata.name(char, "").partition(" ")[0].title()
    script = {"Cjk": "Han"}.get(word, word)
    return script if script in _SCRIPTS else "Common"


def _is_number(text: str) -> bool:
    """Whether the text is a repetition count. RE2J accepts no leading zero."""
    return text.isascii() and text.isdigit() and (text == "0" or text[0] != "0")
