"""Measures the passes (iterations) of the event loop, and names the work that held a long one.

The loop's selector reads the thread's CPU time once in each pass. CPU time does not blame any work
for a busy machine. A watchdog thread looks at the loop at regular intervals, and notes its stack
unless it waits. So the callbacks themselves pay nothing.
Read next: `pacing`, through which long work pauses.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import gc
import logging
import math
import selectors
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from types import FrameType
from typing import NamedTuple

from quorate_broker.shared.log_rate_limit import LogRateLimit
from quorate_broker.shared.loop_load import LoopLoad
from quorate_broker.shared.tcp.client_sockets import ClientLoop, Events

log = logging.getLogger("quorate_broker.long_passes")

LONG_SHARE = 1 / 8
"""A pass is long if its CPU time is this share of the election timeout."""
LOOKS_PER_LONG_PASS = 1.25
"""How often the watchdog samples the stack within the duration of a long pass. A value above 1 lets
it sample each long pass even if it wakes up late. Higher values only wake an idle broker."""
WINDOW_S = 60
"""The longest pass is reported for at least this long, so a scrape every minute cannot miss it."""
LINES_PER_WINDOW = 5
GARBAGE_COLLECTION = "garbage collection"
UNKNOWN = "unknown"

_PACKAGE = "quorate_broker."
_CARRIERS = (
    "__main__",
    "shared.",
    "interfaces.net.",
    "interfaces.web.",
    "interfaces.admin.http.",
    "interfaces.admin.app",
    "interfaces.kafka.dispatch",
    "features.dashboard.app",
    "features.dashboard.entry",
    "core.partition.hosted",
    "core.partition.partition",
    "runtime.metadata.controller",
    "runtime.storage.disks",
    "node.",
)
"""The modules that run the work of other modules."""


class Work(NamedTuple):
    """What the event loop was doing."""

    name: str
    """The outermost module that does work of its own, so the number of names is limited."""
    place: str = ""
    """The broker's innermost function."""


@dataclass(frozen=True, slots=True)
class PassReport:
    """The figures for metrics. Times are CPU seconds."""

    longest_s: float
    """The longest pass of the last one to two minutes."""
    counts: Mapping[str, int]
    """The number of long passes since the start, by the name of the work."""
    seconds: Mapping[str, float]


def name_work(frame: FrameType | None) -> Work:
    """Returns the work of the stack that ends in `frame`."""
    own: list[tuple[str, str]] = []
    while frame is not None:
        module = frame.f_globals.get("__name__", "")
        if module.startswith(_PACKAGE):
            own.append((module.removeprefix(_PACKAGE), frame.f_code.co_qualname))
        frame = frame.f_back
    if not own:
        return Work(UNKNOWN)
    workers = (module for module, _ in reversed(own) if not module.startswith(_CARRIERS))
    return Work(next(workers, own[0][0]), ".".join(own[0]))


class PassMeter:
    """Keeps the figures of one event loop. Only `look` may be called from another thread."""

    def __init__(self, cpu_s: Callable[[], float], now_s: Callable[[], float]) -> None:
        self._cpu_s = cpu_s
        self._now_s = now_s
        self._thread = threading.get_ident()
        self.election_s = math.inf
        """The election timeout. It is infinite while nobody watches."""
        self.is_waiting = False
        """Whether the loop waits for events."""
        self._began_s = cpu_s()
        """The CPU time at which this pass began, which also identifies the pass."""
        self._alarm_s = math.inf
        self._ring: Callable[[], object] = object
        self._seen: list[Work] = []
        self._collecting_s = 0.0
        self._longest_s = self._longest_before_s = 0.0
        self._window = 0
        self._counts: Counter[str] = Counter()
        self._seconds: dict[str, float] = {}
        self._lines = LogRateLimit(LINES_PER_WINDOW, WINDOW_S * 1000)

    def end_pass(self) -> bool:
        """Ends a pass, and begins the next one. Returns whether the alarm has rung."""
        before_s = self._began_s
        self._began_s = self._cpu_s()
        if (spent_s := self._began_s - before_s) >= self.election_s * LONG_SHARE:
            self._record(spent_s)
        elif self.election_s != math.inf:
            self._keep_longest(spent_s)
        self._collecting_s = 0.0
        if self._seen:
            self._seen = []
        if self._began_s < self._alarm_s:
            return False
        self._alarm_s = math.inf
        self._ring()
        return True

    def set_alarm(self, cpu_s: float, ring: Callable[[], object]) -> None:
        """Lets `end_pass` call `ring` once, after so much CPU time from this pass on."""
        self._alarm_s = self._began_s + cpu_s
        self._ring = ring

    def look(self) -> None:
        """Notes what the loop is doing, for the case that this pass becomes a long one."""
        if not self.is_waiting:
            began_s = self._began_s
            work = name_work(sys._current_frames().get(self._thread))
            if began_s == self._began_s:
                self._seen.append(work)

    def count_collection(self, phase: str, _: object) -> None:
        """The callback of the garbage collector, during which no other thread can `look`."""
        if threading.get_ident() == self._thread:
            self._collecting_s += self._cpu_s() * (1 if phase == "stop" else -1)

    def report(self) -> PassReport:
        self._keep_longest(0)
        longest_s = max(self._longest_s, self._longest_before_s)
        return PassReport(longest_s, dict(self._counts), dict(self._seconds))

    def _keep_longest(self, spent_s: float) -> None:
        if (window := int(self._now_s()) // WINDOW_S) != self._window:
            self._longest_before_s = self._longest_s if window == self._window + 1 else 0.0
            self._window = window
            self._longest_s = 0.0
        self._longest_s = max(self._longest_s, spent_s)

    def _record(self, spent_s: float) -> None:
        self._keep_longest(spent_s)
        work = Counter(self._seen or [Work(UNKNOWN)]).most_common(1)[0][0]
        if self._collecting_s > spent_s / 2:
            work = Work(GARBAGE_COLLECTION)
        self._counts[work.name] += 1
        self._seconds[work.name] = self._seconds.get(work.name, 0.0) + spent_s
        if self._lines.take(int(self._now_s() * 1000), work.name):
            log.log(
                logging.WARNING if spent_s >= self.election_s else logging.INFO,
                "The event loop was held for %d ms of CPU time by %s%s, and other requests had to "
                "wait. If this repeats, send smaller requests or add brokers",
                spent_s * 1000,
                work.name,
                f" (in {work.place})" if work.place else "",
            )


class _Selector(selectors.DefaultSelector):
    def __init__(self, meter: PassMeter, load: LoopLoad) -> None:
        super().__init__()
        self._meter = meter
        self._load = load

    def select(self, timeout: float | None = None) -> Events:
        if self._meter.end_pass():
            timeout = 0  # asyncio has chosen the timeout without knowing the alarm's callback
        self._meter.is_waiting = True
        began_s = self._load.now_s()
        try:
            return super().select(timeout)
        finally:
            self._meter.is_waiting = False
            if timeout != 0:  # otherwise callbacks are ready, and the loop only polls
                self._load.waited_s += self._load.now_s() - began_s


class MeteredLoop(ClientLoop):
    """An event loop with a `meter` of its passes, and with its `load`."""

    def __init__(self) -> None:
        self.meter = PassMeter(time.thread_time, self.time)
        self.load = LoopLoad(time.thread_time, self.time)
        super().__init__(_Selector(self.meter, self.load))


def call_after_work(cpu_s: float, chore: Callable[[], None]) -> None:
    """Like `call_later`, but in the loop's CPU time. The call replaces one that is not due yet.

    A loop without a meter never calls `chore`.
    """
    if isinstance(loop := asyncio.get_running_loop(), MeteredLoop):
        loop.meter.set_alarm(cpu_s, functools.partial(loop.call_soon, chore))


def report() -> PassReport | None:
    """Returns the figures of the running event loop, or None if it has no meter."""
    loop = asyncio.get_running_loop()
    return loop.meter.report() if isinstance(loop, MeteredLoop) else None


@contextlib.contextmanager
def watching(election_ms: Callable[[], int]) -> Iterator[None]:
    """Counts and logs the long passes of the running event loop, from the next pass on."""
    loop = asyncio.get_running_loop()
    if not isinstance(loop, MeteredLoop):
        yield
        return
    meter = loop.meter
    ended = threading.Event()

    def keep_looking() -> None:
        while not ended.wait(meter.election_s * LONG_SHARE / LOOKS_PER_LONG_PASS):
            meter.look()
            meter.election_s = election_ms() / 1000

    meter.end_pass()
    meter.election_s = election_ms() / 1000
    gc.callbacks.append(meter.count_collection)
    watchdog = threading.Thread(target=keep_looking, name="watchdog", daemon=True)
    watchdog.start()
    try:
        yield
    finally:
        ended.set()
        watchdog.join()
        gc.callbacks.remove(meter.count_collection)
        meter.election_s = math.inf
