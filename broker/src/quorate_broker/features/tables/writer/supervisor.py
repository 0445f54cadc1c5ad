"""Keeps the writer running until SIGTERM or SIGINT, and restarts it when its credentials change.

It never exits because of an error: on Kubernetes, that would take the pod's HTTP Proxy out of
service. While it is suspended, it imports neither pyiceberg nor pyarrow. Read next: `service`.
"""

from __future__ import annotations

import asyncio
import logging
import os
import random
import signal
from concurrent.futures import ThreadPoolExecutor

from quorate_broker.features.processors import watched_files
from quorate_broker.features.tables.writer import access
from quorate_broker.features.tables.writer.options import MISSING_EXTRA, Options, has_libraries
from quorate_broker.shared import garbage_collector, portability, waiting
from quorate_broker.shared.clock import Clock

log = logging.getLogger("quorate_broker.tables.writer")

CHECK_INTERVAL_S = 0.5
"""How often the files of the credentials are checked for a change."""
FINISH_TIMEOUT_S = 5.0
"""The time for the last commits. Records that miss it are read again after the next start."""
HEAPS = 2
"""By default, glibc gives each thread a heap, whose free memory no other thread can use."""
KEPT_BYTES = 32 << 20
"""A heap keeps this much free memory. Each row group would otherwise fault its pages in again."""
MAX_THREADS = 64
"""Tables that wait for a silent registry must leave threads for the others."""


async def run(options: Options, clock: Clock, source: random.Random) -> None:
    """Write tables as the only work of this process."""
    portability.limit_free_memory(HEAPS, KEPT_BYTES)
    # Arrow's own allocator would keep a second stock of free memory, beyond that limit.
    os.environ.setdefault("ARROW_DEFAULT_MEMORY_POOL", "system")
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    loop.set_default_executor(ThreadPoolExecutor(MAX_THREADS))
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)
    while not stop.is_set():
        files = _read_files(options)
        finish = asyncio.Event()
        async with asyncio.TaskGroup() as tasks:
            working = tasks.create_task(_work(options, clock, source, finish))
            while not stop.is_set() and _read_files(options) == files:
                await waiting.at_most(CHECK_INTERVAL_S, stop.wait())
            finish.set()
            await asyncio.wait([working], timeout=FINISH_TIMEOUT_S)
            working.cancel()


def _read_files(options: Options) -> watched_files.Fingerprint | None:
    """Return the fingerprint of the credentials, or None while the writer is suspended."""
    if watched_files.is_suspended(options):
        return None
    return watched_files.take_fingerprint(access.list_files(options))


async def _work(
    options: Options, clock: Clock, source: random.Random, finish: asyncio.Event
) -> None:
    if watched_files.is_suspended(options):
        log.info("Suspended by %s", options.suspend_file)
    elif not has_libraries():
        log.error("%s", MISSING_EXTRA)
    else:
        with garbage_collector.importing():
            from quorate_broker.features.tables.writer import service

        await service.run(options, clock, source, finish)
