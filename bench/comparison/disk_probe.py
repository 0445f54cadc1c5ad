"""Writes and syncs files beside the brokers' data, to show what the disk does without a broker."""

from __future__ import annotations

import contextlib
import errno
import fcntl
import math
import mmap
import os
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

INTERVAL_S = 0.02
BLOCK = bytes(4096)
HUGE_PAGE_BYTES = 2 << 20


@contextlib.contextmanager
def probing() -> Iterator[list[float]]:
    """Yields a list that gets the duration of each sync in milliseconds. The syncs overwrite one
    block, so they tell a stall of the disk from a stall of a broker."""
    syncs_ms: list[float] = []
    ended = threading.Event()

    def sync(handle: int) -> float:
        began_s = time.perf_counter()
        os.pwrite(handle, BLOCK, 0)
        os.fdatasync(handle)
        return 1_000 * (time.perf_counter() - began_s)

    def probe(handle: int) -> None:
        while not ended.wait(INTERVAL_S):
            syncs_ms.append(sync(handle))

    with tempfile.TemporaryFile() as file:
        sync(file.fileno())
        thread = threading.Thread(target=probe, args=(file.fileno(),))
        thread.start()
        try:
            yield syncs_ms
        finally:
            ended.set()
            thread.join()


def synced_rate(step_bytes: int, total_bytes: int, files: int) -> float:
    """Returns the MB/s at which the disk fills preallocated files side by side, with a sync after
    each step."""
    steps = max(1, total_bytes // files // step_bytes)
    with contextlib.ExitStack() as stack:
        aligned = _allocate(step_bytes)
        aligned[:] = os.urandom(step_bytes)
        handles = [stack.enter_context(_preallocated(steps * step_bytes)) for _ in range(files)]
        os.sync()

        def fill(handle: int) -> None:
            for _ in range(steps):
                written = os.write(handle, aligned)
                assert written == step_bytes, f"the disk took only {written} of {step_bytes} bytes"
                os.fdatasync(handle)

        began_s = time.perf_counter()
        with ThreadPoolExecutor(files) as threads:
            list(threads.map(fill, handles))
        return files * steps * step_bytes / (time.perf_counter() - began_s) / 1e6


def _allocate(size: int) -> memoryview:
    """Returns memory in huge pages, from which a disk takes direct writes fastest."""
    pages = math.ceil(size / HUGE_PAGE_BYTES)
    memory = mmap.mmap(-1, pages * HUGE_PAGE_BYTES, mmap.MAP_PRIVATE)
    with contextlib.suppress(OSError):  # the kernel has no huge pages
        memory.madvise(mmap.MADV_HUGEPAGE)
    return memoryview(memory)[:size]


@contextlib.contextmanager
def _preallocated(size: int) -> Iterator[int]:
    """Yields a new file, which bypasses the page cache if its file system allows that."""
    with tempfile.TemporaryFile() as file:
        os.posix_fallocate(file.fileno(), 0, size)
        try:
            fcntl.fcntl(file, fcntl.F_SETFL, os.O_DIRECT)
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
        yield file.fileno()
