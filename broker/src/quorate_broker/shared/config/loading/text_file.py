"""Reads a configuration file in any encoding that common editors and shells write.

PowerShell's `>` writes UTF-16, Notepad adds a byte-order mark, and Windows ends lines with CRLF.
Read next: `syntax`.
"""

from __future__ import annotations

import json
import os
import pathlib
import stat
import sys

MAX_BYTES = 1 << 20
STANDARD_INPUT = pathlib.Path("-")


class UnreadableError(Exception):
    """The file cannot be read. The exception's text is printed after the file's name."""

    def __init__(self, text: str, line: int = 0) -> None:
        super().__init__(text)
        self.text = text
        self.line = line


def name(path: pathlib.Path) -> str:
    return "standard input" if path == STANDARD_INPUT else str(path)


def read(path: pathlib.Path) -> str:
    """Return the text of a file, or of standard input for `-`. Raises UnreadableError."""
    try:
        if path == STANDARD_INPUT:
            data = sys.stdin.buffer.read(MAX_BYTES + 1)
        else:
            with path.open("rb") as file:
                data = file.read(MAX_BYTES + 1)
    except IsADirectoryError:
        raise UnreadableError("is a directory; give the path of the file instead") from None
    except PermissionError as error:
        raise UnreadableError(f"{error.strerror}{_describe_owner(path)}") from None
    except OSError as error:
        raise UnreadableError(error.strerror or str(error)) from None
    if len(data) > MAX_BYTES:
        raise UnreadableError(
            f"is longer than {MAX_BYTES} bytes, the limit for a configuration file"
        )
    return decode(data)


def decode(data: bytes) -> str:
    """Decode the bytes, and convert all line endings to \\n. Raises UnreadableError."""
    try:
        text = data.decode(json.detect_encoding(data))
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1 if error.encoding == "utf-8" else 0
        problem = f"byte 0x{error.object[error.start]:02x} is not {error.encoding}"
        raise UnreadableError(f"{problem}; save it as UTF-8", line) from None
    return text.replace("\r\n", "\n").replace("\r", "\n")


def _describe_owner(path: pathlib.Path) -> str:
    """The mode and owner of the file, and the user of this process."""
    try:
        found = path.stat()
    except OSError:
        return ""
    mode = stat.filemode(found.st_mode)
    return (
        f" (the file has mode {mode} and belongs to user {found.st_uid};"
        f" this process runs as user {os.geteuid()})"
    )
