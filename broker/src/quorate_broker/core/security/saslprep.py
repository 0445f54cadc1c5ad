"""SASLprep (RFC 4013): normalizes names and passwords that can be written in several ways.

Clients differ in whether they apply SASLprep. Java, librdkafka and the Python clients send names
and passwords as they were typed, while some Go clients apply SASLprep first. The broker therefore
stores only values that SASLprep does not change (`is_stable`), and looks users up by the normalized
("prepared") name. This works for every client. Next: `verifiers`.
"""

from __future__ import annotations

import stringprep
import unicodedata

_PROHIBITED = (
    stringprep.in_table_c12,
    stringprep.in_table_c21_c22,
    stringprep.in_table_c3,
    stringprep.in_table_c4,
    stringprep.in_table_c5,
    stringprep.in_table_c6,
    stringprep.in_table_c7,
    stringprep.in_table_c8,
    stringprep.in_table_c9,
)


def prepare(text: str) -> str:
    """Normalize `text` with SASLprep. Raises ValueError if it has a prohibited character, or
    only characters that SASLprep removes.

    Code points that are unassigned in Unicode 3.2 are allowed, as RFC 3454, section 7, permits for
    queries.
    """
    if text.isascii() and text.isprintable():
        return text
    mapped = "".join(
        " " if stringprep.in_table_c12(char) else char
        for char in text
        if not stringprep.in_table_b1(char)
    )
    if not mapped:
        raise ValueError("all characters are invisible")
    prepared = unicodedata.normalize("NFKC", mapped)
    for char in prepared:
        if any(prohibits(char) for prohibits in _PROHIBITED):
            raise ValueError(f"U+{ord(char):04X} is not allowed")
    _check_direction(prepared)
    return prepared


def is_stable(text: str) -> bool:
    """Whether all clients send `text` as the same bytes, whether or not they apply SASLprep."""
    try:
        return prepare(text) == text
    except ValueError:
        return False


def _check_direction(text: str) -> None:
    """Check that right-to-left text is not mixed with left-to-right text (RFC 3454, section 6)."""
    if text.isascii() or not any(map(stringprep.in_table_d1, text)):
        return
    ends = stringprep.in_table_d1(text[0]) and stringprep.in_table_d1(text[-1])
    if any(map(stringprep.in_table_d2, text)) or not ends:
        raise ValueError("right-to-left text is mixed with left-to-right text")
