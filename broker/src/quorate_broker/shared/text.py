"""Formats text for logs, the command line and the dashboard, and names the encoding of input."""

from __future__ import annotations

import base64
import json
import uuid
from collections.abc import Callable


def escape(text: str, quote: Callable[[str], str] = repr) -> str:
    """Replace each unprintable character with the escape sequence that `quote` writes for it.

    Logs and tables contain names that clients chose. Such a name must not be able to start a new
    line, or to control the reader's terminal.
    """
    if text.isprintable():
        return text
    escapes = {ord(one): quote(one)[1:-1] for one in set(text) if not one.isprintable()}
    return text.translate(escapes)


def format_uuid(value: uuid.UUID) -> str:
    """Return an id as Kafka prints it. Dead letters store this form."""
    return base64.urlsafe_b64encode(value.bytes).decode().rstrip("=")


def counted(number: int, noun: str) -> str:
    return f"{number:,} {noun}{'' if number == 1 else 's'}"


def marked_encoding(data: bytes) -> str | None:
    """Return the codec for data that begins with a byte order mark. The codec removes the mark.

    The library also guesses from zero bytes, which is safe only for JSON.
    """
    encoding = json.detect_encoding(data)
    return encoding if encoding in ("utf-8-sig", "utf-16", "utf-32") else None
