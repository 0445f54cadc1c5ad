"""Measures how long syncs take, because a slow disk delays every acknowledgement.

Disk threads record their syncs here. `runtime.storage.slow_disk` logs the result of `take_slow`.
"""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from quorate_broker.core.log.disk import Disk, Unsynced
from quorate_broker.core.log.disk_layers.layer import DiskLayer

SLOW_MS = 1_000
"""A sync that takes this long is reported as slow. etcd uses the same threshold."""


@dataclass(frozen=True, slots=True)
class SlowSync:
    """The number of slow syncs, and the path and duration of the slowest one."""

    path: str
    ms: int
    count: int
    is_running: bool


class SyncTimer(DiskLayer):
    """A disk layer that times every sync."""

    def __init__(self, inner: Disk, now_ms: Callable[[], int]) -> None:
        super().__init__(inner)
        self._now_ms = now_ms
        self._paths: dict[int, str] = {}
        self._running: dict[int, tuple[int, str]] = {}
        """The start time and path of the sync that each thread is running."""
        self._slow: list[tuple[int, str]] = []
        self.other_syncs: list[Callable[[], list[tuple[int, int]]]] = []
        """Callbacks that report the native extension's running syncs, as (handle, elapsed ms)."""

    def open(self, path: str, create: bool = False) -> int:
        handle = self.inner.open(path, create)
        self._paths[handle] = path
        return handle

    def close(self, handle: int) -> None:
        self._paths.pop(handle, None)
        self.inner.close(handle)

    def sync(self, handle: int) -> None:
        with self._timed(self._paths.get(handle, "")):
            self.inner.sync(handle)

    def sync_dir(self, path: str) -> None:
        with self._timed(path):
            self.inner.sync_dir(path)

    def sync_all(self, unsynced: Sequence[Unsynced]) -> None:
        handles = [handle for each in unsynced for handle in each.handles]
        with self._timed(self._paths.get(handles[0], "") if handles else ""):
            self.inner.sync_all(unsynced)

    @contextlib.contextmanager
    def _timed(self, path: str) -> Iterator[None]:
        thread = threading.get_ident()
        begun_ms = self._now_ms()
        self._running[thread] = begun_ms, path
        try:
            yield
        finally:
            self._running.pop(thread, None)
            took_ms = self._now_ms() - begun_ms
            if took_ms >= SLOW_MS:
                self._slow.append((took_ms, path))

    def record_other_sync(self, handle: int, took_ms: int) -> None:
        """Record a finished sync of the native extension, which does not go through this layer."""
        if took_ms >= SLOW_MS:
            self._slow.append((took_ms, self._paths.get(handle, "")))

    def take_slow(self) -> SlowSync | None:
        """Returns the slow syncs that ended since the last call or are still running, or None."""
        now_ms = self._now_ms()
        running = [(now_ms - since_ms, path) for since_ms, path in [*self._running.values()]]
        for list_syncs in self.other_syncs:
            running += [(ms, self._paths.get(handle, "")) for handle, ms in list_syncs()]
        late = [each for each in running if each[0] >= SLOW_MS]
        if not self._slow and not late:
            return None
        ended = self._slow
        self._slow = []
        ms, path = max(ended + late)
        return SlowSync(path, ms, len(ended) + len(late), (ms, path) in late)
