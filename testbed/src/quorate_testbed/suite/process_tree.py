"""The CPU time of a process and its descendants, and their waits for a core, from /proc."""

import contextlib
import os
from collections.abc import Iterator

TICKS_PER_S = os.sysconf("SC_CLK_TCK")


def _read(pid: int, name: str) -> bytes:
    with open(f"/proc/{pid}/{name}", "rb", buffering=0) as file:
        return file.read()


def members(pid: int) -> Iterator[int]:
    """The process, and the descendants that were started by main threads."""
    yield pid
    with contextlib.suppress(OSError):  # the process has exited
        for child in _read(pid, f"task/{pid}/children").split():
            yield from members(int(child))


def cpu_s(root: int | None = None) -> float:
    """Returns the CPU time of `root` or this process, and of its running and reaped descendants."""
    ticks = 0
    for pid in members(root or os.getpid()):
        with contextlib.suppress(OSError):
            fields = _read(pid, "stat").rpartition(b")")[2].split()
            ticks += sum(map(int, fields[11:15]))  # utime, stime, cutime, cstime
    return ticks / TICKS_PER_S


def delays_s() -> dict[int, float]:
    """Returns, by process id, how long each main thread has been runnable without running."""
    found = {}
    for pid in members(os.getpid()):
        with contextlib.suppress(OSError, IndexError):
            found[pid] = int(_read(pid, "schedstat").split()[1]) / 1e9
    return found
