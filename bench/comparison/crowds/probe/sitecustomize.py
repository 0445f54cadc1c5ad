"""Records the longest pass of a broker's event loop, in CPU seconds, in a file that it shares with
the benchmark. Python imports this module at startup if its folder is in `PYTHONPATH`."""

import asyncio
import mmap
import os
import time
from collections.abc import Callable


def measured(run_once: Callable[[object], None], file: str) -> Callable[[object], None]:
    with open(file, "r+b") as opened:
        longest = memoryview(mmap.mmap(opened.fileno(), 0)).cast("d")

    def run(loop: object) -> None:
        began_s = time.thread_time()
        run_once(loop)
        longest[0] = max(time.thread_time() - began_s, longest[0])

    return run


_loop = asyncio.BaseEventLoop
_loop._run_once = measured(_loop._run_once, os.environ["LONGEST_PASS_FILE"])  # type: ignore[attr-defined]
