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


def noting_imports(run_forever: Callable[[object], None], file: str) -> Callable[[object], None]:
    """Writes the CPU seconds that the process has used before its event loop starts."""

    def run(loop: object) -> None:
        with open(file, "w") as opened:
            opened.write(str(time.process_time()))
        run_forever(loop)

    return run


_loop = asyncio.BaseEventLoop
if _file := os.environ.get("IMPORT_SECONDS_FILE"):
    _loop.run_forever = noting_imports(_loop.run_forever, _file)  # type: ignore[arg-type, assignment, method-assign]
_loop._run_once = measured(_loop._run_once, os.environ["LONGEST_PASS_FILE"])  # type: ignore[attr-defined]
