"""Handles errors that occur when a command writes its output.

The broker has a copy of this module, because the broker and the operator are installed separately.

`… | head` closes the pipe after ten lines, a disk may be full, and a terminal may support only
ASCII. These situations are not bugs in the program, so the command prints no traceback.
"""

from __future__ import annotations

import contextlib
import errno
import io
import os
import signal
import sys
from collections.abc import Iterator

EXIT_READER_LEFT = 128 + signal.SIGPIPE
"""The exit code that a shell reports for a program whose output pipe was closed."""
EXIT_NOT_WRITTEN = 74
"""The exit code for an I/O error (EX_IOERR in sysexits.h)."""
_OUTPUT_ERRORS = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO, errno.EBADF)


@contextlib.contextmanager
def printing(program: str) -> Iterator[None]:
    """Exits with a specific code if standard output can no longer be written."""
    try:
        try:
            yield
        finally:
            sys.stdout.flush()
    except BrokenPipeError:
        _drop_output()
        sys.exit(EXIT_READER_LEFT)
    except OSError as error:
        if error.errno not in _OUTPUT_ERRORS or error.filename is not None:
            raise
        _drop_output()
        with contextlib.suppress(OSError):
            sys.stderr.write(f"{program}: the output is incomplete: {error.strerror}\n")
        sys.exit(EXIT_NOT_WRITTEN)


def prepare_output() -> None:
    """Replaces characters that the terminal cannot encode with question marks.

    A standard stream that the shell closed (`>&-`) is redirected to the null device, so that no
    file or socket gets its file descriptor.
    """
    number = 0
    while number <= 2:
        number = os.open(os.devnull, os.O_RDWR)
    os.close(number)
    for name in ("stdout", "stderr"):
        if getattr(sys, name) is None:
            # Keep this file open until the process exits.
            setattr(sys, name, open(os.devnull, "w", encoding="utf-8"))  # noqa: SIM115
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="replace")


def _drop_output() -> None:
    """Discards buffered output, which would otherwise fail again when the interpreter exits."""
    nowhere = os.open(os.devnull, os.O_WRONLY)
    os.dup2(nowhere, 1)
    os.close(nowhere)
