"""Finds each broker and rack that the cluster cannot lose now, and the topics that would stop.

A partition accepts writes with acks=all while its in-sync replicas are a majority of its voters,
and are at least `min.insync.replicas`. A topic stops if one of its partitions does. A partition
that has already stopped is left out, because the cluster's health reports it.

Most partitions share their replicas with many others, so the caller groups them by `Quorum`.
Read next: `runtime.replicas.partition_health`, which does that.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from quorate_broker.shared.text import counted

NAMED_TOPICS = 3


class Quorum(NamedTuple):
    """What decides whether a Raft group accepts writes."""

    in_sync: tuple[int, ...]
    voters: int
    min_in_sync: int = 1


@dataclass(frozen=True, slots=True)
class FailurePoint:
    """A single point of failure: one broker, or the running brokers of `rack`."""

    brokers: tuple[int, ...]
    rack: str
    topics: tuple[str, ...]
    partitions: int
    stops_metadata: bool
    """Whether the remaining brokers could not elect a cluster leader."""

    @property
    def subject(self) -> str:
        return f"rack {self.rack}" if self.rack else f"broker {self.brokers[0]}"

    @property
    def message(self) -> str:
        effects = ["leave the cluster without a leader"] if self.stops_metadata else []
        if self.topics:
            more = len(self.topics) - NAMED_TOPICS
            names = ", ".join(self.topics[:NAMED_TOPICS])
            if more > 0:
                names += f" and {more:,} more"
            effects.append(f"stop {counted(len(self.topics), 'topic')}: {names}")
        return f"Losing {self.subject} would {' and '.join(effects)}."


def find(
    partitions: Mapping[Quorum, Sequence[str]], metadata: Quorum, running: Mapping[int, str]
) -> tuple[FailurePoint, ...]:
    """Return the single points of failure, brokers first.

    `partitions` has the topic's name once for each partition. `running` has the rack of each
    running broker, or "" for a broker without one.
    """
    stopped: defaultdict[int | str, Counter[str]] = defaultdict(Counter)
    for quorum, topics in partitions.items():
        for point in _find_needed(quorum, running):
            stopped[point].update(topics)
    for_metadata = _find_needed(metadata, running)
    points: list[int | str] = [*sorted(running), *sorted(set(running.values()))]
    return tuple(
        FailurePoint(
            brokers=tuple(one for one in sorted(running) if point in (one, running[one])),
            rack=point if isinstance(point, str) else "",
            topics=tuple(sorted(stopped[point], key=lambda name: (name.startswith("_"), name))),
            partitions=stopped[point].total(),
            stops_metadata=point in for_metadata,
        )
        for point in points
        if point in stopped or point in for_metadata
    )


def _find_needed(quorum: Quorum, running: Mapping[int, str]) -> Collection[int | str]:
    """Return the ids of the brokers and the names of the racks that a working group cannot lose."""
    brokers = [one for one in quorum.in_sync if one in running]
    spare = len(brokers) - max(quorum.voters // 2 + 1, quorum.min_in_sync)
    if spare < 0:
        return ()
    racks = [running[one] for one in brokers if running[one]]
    return {*(() if spare else brokers), *(one for one in racks if racks.count(one) > spare)}
