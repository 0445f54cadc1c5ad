"""The notation of `ssl.principal.mapping.rules`: `RULE:pattern/replacement/[LU]` and DEFAULT.

Commas separate the rules, but may also appear in a pattern. A slash in a pattern or a replacement
is written `\\/`. Patterns and replacements use Java's syntax (`java_regex`). Source: KIP-371.
Read next: `security.principal_rules`, which applies the rules.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorate_broker.shared.config.compatibility.java_regex import JavaPattern

DEFAULT = "DEFAULT"
_RULE = re.compile(
    r"DEFAULT|RULE:(?P<pattern>(?:\\.|[^\\/])*)/(?P<replacement>(?:\\.|[^\\/])*)/(?P<case>[LU]?)"
)
_SEPARATOR = re.compile(r"[\s,]*")
_END = re.compile(r"\s*(,|$)")
_PART = re.compile(
    r"\\(?P<literal>.)|\$(?P<group>[0-9]+)|\$\{(?P<name>\w+)\}|(?P<text>[^\\$]+|.)", re.DOTALL
)


@dataclass(frozen=True, slots=True)
class MappingRule:
    """One mapping rule. `pattern` is None for DEFAULT, which leaves the name unchanged."""

    pattern: JavaPattern | None = None
    replacement: tuple[str | int, ...] = ()
    """The parts of the replacement: literal strings and group numbers."""
    case: str = ""
    """"L" converts the result to lower case, and "U" to upper case."""


def parse(text: str) -> tuple[MappingRule, ...]:
    """Parse the rules in order, and ignore empty rules. Raises ValueError."""
    rules = []
    at = _skip(text, 0)
    while at < len(text):
        found = _RULE.match(text, at)
        if found is None or _END.match(text, found.end()) is None:
            raise ValueError(f"must be DEFAULT or RULE:pattern/replacement/[LU], not {text[at:]!r}")
        rules.append(_read(found))
        at = _skip(text, found.end())
    return tuple(rules)


def _skip(text: str, at: int) -> int:
    found = _SEPARATOR.match(text, at)
    return found.end() if found else at


def _read(found: re.Match[str]) -> MappingRule:
    if found[0] == DEFAULT:
        return MappingRule()
    from quorate_broker.shared.config.compatibility import java_regex

    try:
        pattern = java_regex.compile_pattern(found["pattern"])
    except ValueError as error:
        raise ValueError(
            f"{found['pattern']!r} is not a valid regular expression: {error}"
        ) from None
    return MappingRule(pattern, _read_replacement(found["replacement"], pattern), found["case"])


def _read_replacement(text: str, pattern: JavaPattern) -> tuple[str | int, ...]:
    """Parses a rule's replacement.

    A reference to a capture group that does not exist is interpreted as in Kafka. In a pattern with
    three groups, for example, `$12` means group 1 followed by the digit 2, and `$4` is literal
    text.
    """
    parts: list[str | int] = []
    for part in _PART.finditer(text):
        if part["name"] in pattern.names:
            parts.append(pattern.names[part["name"]])
            continue
        lacks_group = part["group"] and not pattern.groups and part["group"] != "0"
        if part["text"] == "$" or part["name"] or lacks_group:
            raise ValueError(
                f"{part[0]} in {text!r} is not a group of the pattern; write \\$ for a $"
            )
        if part["group"] is None:
            parts.append(part["literal"] or part["text"])
            continue
        digits = part["group"]
        known = [size for size in range(len(digits), 0, -1) if int(digits[:size]) <= pattern.groups]
        if known:
            parts += [int(digits[: known[0]]), digits[known[0] :]]
        else:
            parts.append(part[0])
    return tuple(parts)
