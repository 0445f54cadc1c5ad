"""Worker threads for disk I/O and other work that would block the event loop.

Work goes to one of these queues, which never wait for each other:

    LOGS        several threads for the logs
    READS       several threads that read and verify old batches
    RANGES      one thread that verifies the ranges of batches that followers and mirrors receive
    VOTES       one thread, so that no election waits for log writes on a slow disk
    RECORDS     one thread that validates large batches
    PASSWORDS   one thread that checks passwords
    SLOW        one thread for long work that is not urgent (scrubbing, compaction of
                internal topics)
    COMPACTION  one thread that compacts the other topics, which can take hours
    UPLOADS     one thread that reads and verifies the batches for an object store

The simulator has its own `Workers`, which run the work as events. Read next: `disks`.
"""

from __future__ import annotations

import enum
import logging
import os
import queue
import threading
from collections.abc import Callable
from typing import Protocol

log = logging.getLogger("quorate_broker.node.workers")

EXIT_BROKEN = 70
READERS = 4

Work = Callable[[], None]


class WorkQueue(enum.Enum):
    """The queue for each kind of work."""

    LOGS = "logs"
    READS = "reads"
    RANGES = "ranges"
    VOTES = "votes"
    RECORDS = "records"
    PASSWORDS = "passwords"
    SLOW = "slow"
    COMPACTION = "compaction"
    UPLOADS = "uploads"


class Workers(Protocol):
    def submit(self, way: WorkQueue, work: Work) -> None:
        """Run `work` asynchronously. A queue with one thread runs its work sequentially.

        `work` reports its own completion (`loop.call_soon_threadsafe`) and must not raise.
        """
        ...

    def resize(self, logs: int) -> None:
        """Sets the number of threads for the queue LOGS."""
        ...

    def close(self) -> None:
        """Finish all submitted work. Blocking."""
        ...


class ThreadWorkers:
    """Runs work in real threads. `logs` is the number of threads for the queue LOGS."""

    def __init__(self, logs: int) -> None:
        self._logs = logs
        counts = dict.fromkeys(WorkQueue, 1) | {WorkQueue.LOGS: logs, WorkQueue.READS: READERS}
        self._queues: dict[WorkQueue, queue.SimpleQueue[Work | None]] = {
            way: queue.SimpleQueue() for way in counts
        }
        self._threads = {
            way: [self._start_thread(way, number) for number in range(count)]
            for way, count in counts.items()
        }

    def submit(self, way: WorkQueue, work: Work) -> None:
        self._queues[way].put(work)

    def resize(self, logs: int) -> None:
        threads = self._threads[WorkQueue.LOGS]
        for number in range(self._logs, logs):
            threads.append(self._start_thread(WorkQueue.LOGS, number))
        for _ in range(logs, self._logs):  # each None makes one thread exit
            self._queues[WorkQueue.LOGS].put(None)
        self._logs = logs

    def close(self) -> None:
        for way, threads in self._threads.items():
            for _ in threads:
                self._queues[way].put(None)
        for threads in self._threads.values():
            for thread in threads:
                thread.join()

    def _start_thread(self, way: WorkQueue, number: int) -> threading.Thread:
        name = f"{way.value}-{number}"
        thread = threading.Thread(
            target=_run_worker, args=(self._queues[way],), name=name, daemon=True
        )
        thread.start()
        return thread


def _run_worker(queued: queue.SimpleQueue[Work | None]) -> None:
    """Run queued work until None arrives.

    If the work raises an exception, the process exits. Such an exception is a bug, and the caller
    would otherwise wait forever for the result.
    """
    while (work := queued.get()) is not None:
        try:
            work()
        except BaseException:
            log.critical("Unexpected error in a disk job, the broker exits", exc_info=True)
            os._exit(EXIT_BROKEN)
        del work  # an idle thread would otherwise keep the batches of its last job in memory
