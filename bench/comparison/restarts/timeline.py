"""Decides when a cluster is normal again after an event, and computes the event's figures.

This module does no I/O. Read next: `events`, then `harness`.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence

from comparison.everyday.loads import Load

TOPICS = 10
TOPIC_NAMES = tuple(f"load-{number}" for number in range(TOPICS))
PARTITIONS = (1_000, 3_000)
NORMAL_DELAY_S = 1.0
CALM_S = 5
"""How long a cluster must stay normal before the measurement of an event ends."""


def load_of(partitions: int) -> Load:
    """Returns the load for this total number of partitions."""
    rate = 200 if partitions <= PARTITIONS[0] else 300
    return Load(TOPICS, partitions // TOPICS, producers=3, members=1, records_per_s=rate)


@dataclasses.dataclass(frozen=True, slots=True)
class Progress:
    """A report of the clients. The counts are totals since the load began."""

    due: int
    acknowledged: int
    read: int
    failed: int
    delay_s: float
    """The longest time from due to read since the previous report. A record that is still on its
    way counts with its age."""
    problem: str = ""


@dataclasses.dataclass(frozen=True, slots=True)
class Placement:
    """What the cluster's metadata shows about the partitions of the load."""

    under_replicated: int
    leaders: Sequence[int]
    """The number of partitions that each broker leads."""

    @property
    def is_balanced(self) -> bool:
        return min(self.leaders) >= int(0.9 * sum(self.leaders) / len(self.leaders))


class Timeline:
    """Follows one event. Times are seconds since the event began."""

    def __init__(self, before: Progress) -> None:
        self.first = self.last = before
        self.ended_s: float | None = None
        """When the cause ended: the brokers were started again, or got their CPU back."""
        self.settled_s: float | None = None
        """When all replicas were seen in sync again, and leadership had returned."""
        self._now_s = self._slow_s = self._longest_s = 0.0
        self._due: list[tuple[float, int]] = [(0.0, before.due)]

    def add(self, now_s: float, progress: Progress) -> None:
        if progress.delay_s >= NORMAL_DELAY_S or progress.failed > self.last.failed:
            self._slow_s, self.settled_s = now_s, None
        self._now_s, self.last = now_s, progress
        self._longest_s = max(self._longest_s, progress.delay_s)
        self._due.append((now_s, progress.due))

    @property
    def needs_placement(self) -> bool:
        """Whether to ask for metadata, which would add to the load of brokers that are behind."""
        return self.ended_s is not None and self.settled_s is None and self._slow_s < self._now_s

    @property
    def is_normal(self) -> bool:
        return self.settled_s is not None and self._now_s >= self.settled_s + CALM_S

    def is_over(self, limit_s: float) -> bool:
        if self.ended_s is None or self.settled_s is not None:
            return self.is_normal
        return self._now_s >= self.ended_s + limit_s

    def expected(self) -> range:
        """The numbers of the event's records, except those that were due only a moment ago."""
        end = max(due for at_s, due in self._due if at_s <= self._now_s - NORMAL_DELAY_S)
        return range(self.first.due, end)

    def figures(self, read: int) -> dict[str, float]:
        """`read` counts the expected records that were read. Unless `recovered` is 1, the times
        are lower bounds."""
        assert self.ended_s is not None
        return {
            "longest_s": self._longest_s,
            "failed_sends": self.last.failed - self.first.failed,
            "delivered_percent": 100 * read / len(self.expected()),
            "normal_s": round(max(0.0, self._slow_s - self.ended_s), 1),
            "settled_s": round((self.settled_s or self._now_s) - self.ended_s, 1),
            "recovered": int(self.is_normal),
        }
