"""Handles errors of standard output, for all commands that print.

Writing can fail because `… | head` has closed the pipe, the disk is full, or the terminal supports
only ASCII. These failures are not bugs, so they must not cause a traceback.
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
"""The exit code that shells report for a program that was ended by SIGPIPE."""
EXIT_NOT_WRITTEN = 74
"""The exit code for an I/O error (EX_IOERR in sysexits.h)."""
_OUTPUT_ERRORS = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO, errno.EBADF)


@contextlib.contextmanager
def printing(program: str) -> Iterator[None]:
    """Exit with a specific code if writing to standard output fails."""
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
    """Make the standard streams safe to print to.

    Characters that the terminal's encoding lacks become question marks. Streams that the shell has
    closed (`>&-`) are opened on /dev/null, so that no other file gets their descriptors.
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
    """Discard the buffered output, which would fail again when the interpreter exits."""
    null = os.open(os.devnull, os.O_WRONLY)
    os.dup2(null, 1)
    os.close(null)
