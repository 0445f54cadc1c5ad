"""Turns an I/O error that ends `kubectl quorate` or `quorate-operator --help` into an exit code."""

from __future__ import annotations

import contextlib
import io
import os
import signal
import sys
from collections.abc import Iterator


@contextlib.contextmanager
def reporting_io_errors(program: str) -> Iterator[None]:
    """Exits like a Unix tool if the output cannot be written: silently if the reader of a pipe has
    left, and otherwise with one sentence."""
    output = sys.stdout = sys.stdout or io.StringIO()  # the shell may have closed it
    if isinstance(output, io.TextIOWrapper):
        output.reconfigure(errors="replace")
    try:
        with contextlib.ExitStack() as stack:
            stack.callback(output.flush)
            yield
    except OSError as error:
        with contextlib.suppress(OSError):
            output.close()  # otherwise the interpreter tries to write the rest at its exit
        if isinstance(error, BrokenPipeError):
            sys.exit(128 + signal.SIGPIPE)
        subject = error.filename or "the output is incomplete"
        sys.stderr.write(f"{program}: {subject}: {error.strerror or error}\n")
        sys.exit(os.EX_IOERR)
