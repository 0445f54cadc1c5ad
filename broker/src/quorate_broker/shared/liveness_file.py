"""Records in a file that the event loop is running. The liveness probe (`cli.alive`) reads it.

The file has one line: the process id, the monotonic time, and the CPU time of the process. It must
be on a file system in memory, because the event loop writes it.
"""

from __future__ import annotations

import asyncio
import logging
import os
import time

log = logging.getLogger("quorate_broker.node.liveness_file")

VARIABLE = "LIVENESS_FILE"
"""The variable with the file's path. It is not a setting, so it lacks the prefix QUORATE_."""
INTERVAL_S = 5


def keep_writing(loop: asyncio.AbstractEventLoop, path: str) -> None:
    """Write the file now, and again for as long as `loop` runs."""

    def write(descriptor: int) -> None:
        line = f"{os.getpid():10} {loop.time():15.1f} {time.process_time():15.1f}\n"
        os.pwrite(descriptor, line.encode(), 0)
        loop.call_later(INTERVAL_S, write, descriptor)

    try:
        # The file stays open and keeps its size, so later writes need no descriptor and no space.
        write(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600))
    except OSError as error:
        log.warning("The liveness probe is disabled, because %s cannot be written: %s", path, error)
