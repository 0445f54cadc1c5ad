"""The CPU time of a process and its descendants, and their waits for a core, from /proc."""

import contextlib
import os
from collections.abc import Callable, Iterator, Mapping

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
    """Returns, by thread id, how long each thread has been runnable without running."""
    found = {}
    for pid in members(os.getpid()):
        with contextlib.suppress(OSError, IndexError):
            for thread in map(int, os.listdir(f"/proc/{pid}/task")):
                found[thread] = int(_read(pid, f"task/{thread}/schedstat").split()[1]) / 1e9
    return found


class WaitForCore:
    """Adds up how long this process and its descendants have waited for a core.

    Linux forgets the waits of a thread that has exited, so only frequent updates count them.
    """

    def __init__(self, read_delays_s: Callable[[], Mapping[int, float]] = delays_s) -> None:
        self._read_delays_s = read_delays_s
        self._delays_s = read_delays_s()
        self._total_s = 0.0

    def update_s(self) -> float:
        """Returns the total. Threads wait at the same time, so it adds only the longest wait."""
        before, self._delays_s = self._delays_s, self._read_delays_s()
        waits_s = (delay_s - before.get(thread, 0) for thread, delay_s in self._delays_s.items())
        self._total_s += max(waits_s, default=0)
        return self._total_s
