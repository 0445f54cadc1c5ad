"""Counts the disk syncs of one broker, and can slow them down.

`disk.c` does the work inside the broker's process; this module shares a small file with it.
"""

from __future__ import annotations

import mmap
import pathlib
import subprocess

SOURCE = pathlib.Path(__file__).with_name("disk.c")
SYNCS, DURATION_NS, INTERVAL_NS, IS_HUNG = range(4)
"""The positions of the 64-bit words in the shared file."""
CLOUD_SYNC_NS = 1_000_000
CLOUD_SYNCS_PER_S = 3_000


def compile_library(folder: pathlib.Path) -> pathlib.Path:
    library = folder / "disk.so"
    command = ["cc", "-O2", "-Wall", "-shared", "-fPIC", "-o", str(library), str(SOURCE)]
    subprocess.run(command, check=True)
    return library


class Disk:
    """Controls the processes that are started with `environment`."""

    def __init__(self, library: pathlib.Path, file: pathlib.Path) -> None:
        self.environment = {"LD_PRELOAD": str(library), "BENCH_DISK": str(file)}
        file.write_bytes(bytes(mmap.PAGESIZE))
        with file.open("r+b") as opened:
            self._words = memoryview(mmap.mmap(opened.fileno(), 0)).cast("Q")

    @property
    def syncs(self) -> int:
        """The number of completed calls of fsync, fdatasync and syncfs."""
        return self._words[SYNCS]

    def slow_down(self, sync_ns: int = CLOUD_SYNC_NS) -> None:
        """Makes syncs slow, by default as slow as on a cloud provider's default volume type."""
        self._words[INTERVAL_NS] = 1_000_000_000 // CLOUD_SYNCS_PER_S
        self._words[DURATION_NS] = sync_ns

    def hang(self) -> None:
        """Makes every sync wait until `release` or `restore` is called."""
        self._words[IS_HUNG] = 1

    def release(self) -> None:
        self._words[IS_HUNG] = 0

    def restore(self) -> None:
        """Ends both the slowness and the hang."""
        self._words[DURATION_NS] = 0
        self.release()
