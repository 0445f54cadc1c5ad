"""Parses a Java properties file, and the value of `sasl.jaas.config`. This module does no I/O.

Source: the documentation of java.util.Properties.load, and KIP-85.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence

from quorate_broker.features.mirroring.migration.client_config import ConfigError

_BLANK = " \t\f\ufeff\xa0"
_ENTRY = re.compile(r"([^=:\s]*)\s*[=:]?\s*(.*)", re.DOTALL)
_ESCAPE = re.compile(r"\\(u[0-9a-fA-F]{4}|.)", re.DOTALL)
_CONTROLS = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}
_LOGIN = re.compile(r"\s*[\w.$]+\s+(?:required|requisite|sufficient|optional)\b", re.IGNORECASE)
_OPTION = re.compile(
    r"""\s*([\w.]+)\s*=\s*(?:"((?:\\.|[^"\\])*)"|'((?:\\.|[^'\\])*)'|([\w.$-]+)(?![^\s;]))"""
)


def parse(data: bytes) -> dict[str, str]:
    """Return the settings, whose values still contain their escapes. The last of two equal names
    counts. Like Kafka, this function ignores spaces around a value. Raises ConfigError."""
    text = data.decode(json.detect_encoding(data), "replace")  # comments may have any bytes
    entries = filter(None, map(_ENTRY.match, _join_lines(text)))
    settings = {one[1]: one[2].strip(_BLANK) for one in entries}
    for name, value in settings.items():
        if "\N{REPLACEMENT CHARACTER}" in name:  # it may be a password on a line of its own
            raise ConfigError("a name has bytes that are not UTF-8: save the file as UTF-8")
        if "\N{REPLACEMENT CHARACTER}" in value:
            raise ConfigError(f"{name[:80]!r} has bytes that are not UTF-8: save the file as UTF-8")
    return settings


def _join_lines(text: str) -> Iterator[str]:
    parts: list[str] = []
    for raw in [*re.split(r"\r*\n|\r", text.rstrip("\x1a")), ""]:
        line = raw.strip(_BLANK)
        if not parts and line[:1] in "#!":
            continue
        if (len(line) - len(line.rstrip("\\"))) % 2:
            parts.append(line[:-1])
        else:
            yield "".join([*parts, line])
            parts = []


def unescape(value: str) -> str:
    def replace(found: re.Match[str]) -> str:
        code = found[1]
        return chr(int(code[1:], 16)) if len(code) > 1 else _CONTROLS.get(code, code)

    # Java writes a character beyond U+FFFF as two escapes.
    return _ESCAPE.sub(replace, value).encode("utf-16", "surrogatepass").decode("utf-16", "replace")


def parse_jaas(value: str, needed: Sequence[str]) -> dict[str, str]:
    """Return the options of a login module. Raises ConfigError."""
    login = _LOGIN.match(value)
    options = {}
    at = login.end() if login else 0
    while found := _OPTION.match(value, at):
        options[found[1]] = unescape(found[2] or found[3] or found[4] or "")
        at = found.end()
    if not login or value[at:].strip() not in ("", ";") or {*needed} - {*options}:
        form = " ".join(f'{name}="…"' for name in needed or ["NAME"])
        raise ConfigError(
            f"sasl.jaas.config must have the form MODULE required {form}; with "
            "straight quotes. If it has several lines, end all but the last with a backslash"
        )
    return options
