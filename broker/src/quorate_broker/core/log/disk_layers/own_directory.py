"""Keeps a broker from using a data directory that is gone, or is no longer the one that it locked.

Open files outlive their names, so writes and syncs still succeed after the directory was deleted,
moved or hidden by a mount. The lock file tells: its name then leads to no file, or to another one.
This layer checks that before it opens or changes anything by name. After the first failed check,
it refuses all such calls. Read next: `runtime.maintenance.file_watch`, which checks an idle broker.
"""

from __future__ import annotations

import errno
from collections.abc import Callable

from quorate_broker.core.log.disk import Disk
from quorate_broker.core.log.disk_layers.layer import DiskLayer


class OwnDirectory(DiskLayer):
    """Wraps the disk of the data directory `root`. It checks only while the lock is held."""

    def __init__(self, inner: Disk, root: str, on_lost: Callable[[OSError], None]) -> None:
        """`on_lost` must stop the broker. It can be called from any thread."""
        super().__init__(inner)
        self._root = root
        self._groups = f"{root}/groups"
        self._on_lost = on_lost
        self._lock: tuple[int, str] | None = None
        """The handle and the path of the lock file."""
        self._loss = ""

    def check(self) -> None:
        """Raises OSError if the directory or its folder of logs is lost. Blocking."""
        self._check_lock()
        if self._lock is not None and not self.inner.exists(self._groups):
            self.inner.listdir(self._root)  # a disk that cannot be read has not lost the folder
            self._give_up(f"{self._groups} was deleted or moved")

    def _check_lock(self) -> None:
        lock = self._lock
        if self._loss or (lock is not None and not self.inner.is_same_file(*lock)):
            self._give_up(f"{self._root} was deleted, moved or replaced, or has lost its lock file")

    def _give_up(self, what: str) -> None:
        is_first = not self._loss
        self._loss = self._loss or (
            f"{what} while the broker was running. Restore the directory or its mount, and start "
            "the broker again"
        )
        error = OSError(errno.ESTALE, self._loss)
        if is_first:
            self._on_lost(error)
        raise error

    # -- Disk

    def lock(self, path: str) -> int | None:
        handle = self.inner.lock(path)
        if handle is not None:
            self._lock = handle, path
        return handle

    def close(self, handle: int) -> None:
        if self._lock is not None and self._lock[0] == handle:
            self._lock = None
        self.inner.close(handle)

    def open(self, path: str, create: bool = False) -> int:
        self._check_lock()
        return self.inner.open(path, create)

    def mkdirs(self, path: str) -> None:
        if path.startswith(f"{self._groups}/"):
            self.check()
        else:
            self._check_lock()
        self.inner.mkdirs(path)

    def rename(self, source: str, target: str) -> None:
        self._check_lock()
        self.inner.rename(source, target)

    def unlink(self, path: str) -> None:
        self._check_lock()
        self.inner.unlink(path)

    def rmtree(self, path: str) -> None:
        self._check_lock()
        self.inner.rmtree(path)
