"""Records the last hour of the cluster's plots, also while no page is open.

In each round, every broker computes its own rates from counters that it keeps anyway. One broker,
the *collector*, asks the others for their rates, and its request carries the previous sample. So a
round needs one request for each broker, and a broker that fails takes no plots with it. A broker
that starts copies the earlier samples, so the plots also outlast a rolling restart.
Read next: `survey`, which adds finer samples while a page is open.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence
from typing import NamedTuple, Protocol

import msgspec

from quorate_broker.interfaces.net.peers.calls import Calls, Method

INTERVAL_S = 10
"""An hour then has 360 samples, which is about one for each pixel of a plot's width."""
KEPT_S = 3_600
MAX_SAMPLES = KEPT_S // INTERVAL_S
"""The samples need less than 100 KB, whatever the size of the cluster is."""
TIMEOUT_MS = 1_000 * INTERVAL_S // 2
"""A round ends before the next one is due, even if a broker is frozen."""
_SAMPLES = b"samples"
"""The request for all samples. Any other request is the collector's."""


class Sample(NamedTuple):
    """One point of the plots. `produced` and `fetched` are bytes per second. None is unknown."""

    at_ms: int
    produced: float | None
    fetched: float | None
    sync_ms: float | None
    round_trip_ms: float | None


class Rates(msgspec.Struct, frozen=True):
    """One broker's bytes per second in its last round, and the duration of a recent sync."""

    produced: int = 0
    fetched: int = 0
    sync_ms: float | None = None


REQUESTS = Method[bytes, Rates | list[Sample]]("dashboard-history")
"""The call as a broker serves it. Its request is not always MessagePack."""
COPY = Method[bytes, list[Sample]](REQUESTS.name, TIMEOUT_MS)
"""Returns all samples. The request is `_SAMPLES`."""
COLLECT = Method[list[Sample], Rates](REQUESTS.name, TIMEOUT_MS)
"""Passes on the previous sample, and returns the broker's rates. Only other brokers are asked."""


class History:
    """The samples, oldest first, and this broker's own part of the next one."""

    def __init__(self) -> None:
        self.own = Rates()
        self.samples: deque[Sample] = deque(maxlen=MAX_SAMPLES)

    def serve(self, body: bytes) -> Rates | list[Sample]:
        """Answer another broker's `Recorder`."""
        if body == _SAMPLES:
            return list(self.samples)
        for sample in COLLECT.request.decode(body):
            self.add(sample)
        return self.own

    def add(self, sample: Sample) -> None:
        while self.samples and self.samples[-1].at_ms >= sample.at_ms:  # the clock was set back
            self.samples.pop()
        self.samples.append(sample)

    def prepend(self, earlier: Sequence[Sample]) -> None:
        own = list(self.samples)
        self.samples.clear()
        for sample in (*earlier, *own):
            self.add(sample)

    def before(self, recent: Sequence[Sample], now_ms: int) -> list[Sample]:
        """Return the samples of the last hour, which end with the `recent` ones."""
        until_ms = recent[0].at_ms if recent else now_ms + 1
        since_ms = now_ms - 1_000 * KEPT_S
        return [*(one for one in self.samples if since_ms <= one.at_ms < until_ms), *recent]


def combine(at_ms: int, answers: Sequence[Rates | None], round_trip_ms: float) -> Sample:
    """If a reachable broker did not answer, the sums are unknown instead of too low."""
    known = [one for one in answers if one is not None]
    is_complete = len(known) == len(answers)
    return Sample(
        at_ms,
        sum(one.produced for one in known) if is_complete else None,
        sum(one.fetched for one in known) if is_complete else None,
        max((one.sync_ms for one in known if one.sync_ms is not None), default=None),
        round(round_trip_ms, 2) if len(answers) > 1 else None,
    )


class Source(Protocol):
    """What a `Recorder` reads from its broker. No method performs I/O."""

    @property
    def me(self) -> int: ...

    @property
    def leader_id(self) -> int:
        """The cluster leader, or -1."""
        ...

    @property
    def sync_ms(self) -> float | None:
        """The duration of a recent sync, if the broker syncs regularly."""
        ...

    def wall_ms(self) -> int: ...

    def list_others(self) -> list[int]:
        """Return the other brokers that are reachable."""
        ...

    def count_bytes(self) -> tuple[int, int]:
        """Return the produced and the fetched bytes since the broker's start."""
        ...


def choose_collector(reachable: Sequence[int], leader_id: int) -> int:
    """The plots go on without a cluster leader, because an outage is when people need them."""
    return leader_id if leader_id in reachable else min(reachable)


class Recorder:
    """Fills a `History`."""

    def __init__(self, history: History, calls: Calls, source: Source) -> None:
        self._history = history
        self._calls = calls
        self._source = source
        self._now = asyncio.get_running_loop().time

    async def run(self) -> None:
        source = self._source
        now = self._now
        counted_s = now()
        before = (0, 0)
        has_copied = False
        collected: list[Sample] = []
        while True:
            await asyncio.sleep(counted_s + INTERVAL_S - now())
            counts = source.count_bytes()
            seconds = now() - counted_s
            rates = [round((new - old) / seconds) for new, old in zip(counts, before, strict=True)]
            self._history.own = Rates(rates[0], rates[1], source.sync_ms)
            counted_s = now()
            before = counts
            others = source.list_others()
            is_collector = source.me == choose_collector([source.me, *others], source.leader_id)
            collected = [await self._collect(others, collected)] if is_collector else []
            has_copied = has_copied or await self._copy(others)

    async def _collect(self, others: Sequence[int], previous: list[Sample]) -> Sample:
        began_s = self._now()
        responses = await self._calls.ask_all(others, COLLECT, previous)
        answers = [responses.received.get(one) for one in others]
        round_trip_ms = 1_000 * (self._now() - began_s)
        sample = combine(self._source.wall_ms(), [self._history.own, *answers], round_trip_ms)
        self._history.add(sample)
        return sample

    async def _copy(self, others: Sequence[int]) -> bool:
        """Take over the longest history of the other brokers. Return whether any has answered."""
        found = (await self._calls.ask_all(others, COPY, _SAMPLES)).received
        self._history.prepend(max(found.values(), key=len, default=[]))
        return bool(found)
