"""Measures the lag of the consumer groups that this broker coordinates, for metrics and trends.

Lag in seconds is the age of the oldest record that a group has not read. It grows while a group is
stalled, even without new records. The monitor queries the partition leaders twice a minute. Between
two queries, the reported lag in seconds keeps growing, while the lag in records stays constant. The
number of reported groups is limited: see `_choose_reported`. Next: `metrics`.
"""

from __future__ import annotations

import itertools
import logging
import uuid
from collections.abc import Container, Iterable, Iterator, Mapping

from quorate_broker.core.groups.group_report import ListPositions, Position
from quorate_broker.core.groups.history import LogEnd
from quorate_broker.core.groups.share import report
from quorate_broker.core.groups.share.commands import ListShareGroups
from quorate_broker.core.groups.share.report import Jobs
from quorate_broker.features.consumer_lag import queue_states, trends
from quorate_broker.features.consumer_lag.counters import GroupLag
from quorate_broker.features.consumer_lag.queue_states import QueueStates
from quorate_broker.features.consumer_lag.unread_records import Query, UnreadLookup, UnreadRecords
from quorate_broker.interfaces.kafka.broker_context import BrokerContext
from quorate_broker.runtime.coordinators.log_ends import LogEnds
from quorate_broker.shared import waiting
from quorate_broker.shared.errors import KafkaError
from quorate_broker.shared.pacing import Steps, finish, paced

_log = logging.getLogger("quorate_broker.consumer_lag")

INTERVAL_S = 30
MAX_POSITIONS = 10_000
"""The maximum number of committed offsets whose lag is measured, across all groups."""
MAX_GROUPS = 100
TIMES_PER_GROUP = 5
"""The number of partitions per group whose oldest unread record is looked up. The partitions that
have been stalled longest are chosen."""

Groups = Iterator[tuple[str, list[Position]]]


class LagMonitor:
    """Measures consumer lag in the background task `run`."""

    def __init__(
        self, context: BrokerContext, unread: UnreadLookup, queues: QueueStates, log_ends: LogEnds
    ) -> None:
        self._log_ends = log_ends
        self._unread = unread
        self._queues = queues
        self._context = context
        self._first_ms: dict[Query, int] = {}
        """A cache of the timestamp of the first unread record, for each committed offset."""
        self.groups: tuple[GroupLag, ...] = ()
        self.trends = trends.Trends()
        self._omits_groups = False

    async def run(self) -> None:
        await waiting.every(INTERVAL_S, self.measure)

    async def measure(self) -> None:
        """Measure the lag once. A group that cannot be measured keeps its previous value."""
        in_use = ListPositions(MAX_POSITIONS, only_with_members=True)
        try:
            first = await self._context.coordinate_all(in_use)
            found = await self._context.coordinate_all(ListPositions(MAX_POSITIONS))
            share_groups = set[str]().union(*await self._context.coordinate_all(ListShareGroups()))
        except KafkaError:  # a coordinator is still loading, or has just moved to another broker
            return
        queries: dict[str, list[tuple[Position, Query]]] = {}
        await self._choose(first, queries)
        with_members = set(queries)
        await self._choose(found, queries)
        asked = [query for group in queries.values() for _, query in group]
        unread = await self._unread.ask(asked)
        now_ms = self._context.clock.wall_ms()
        self._log_ends.measured = {
            (uuid.UUID(query.topic_id), query.partition): LogEnd(
                backlog.start_offset, backlog.high_watermark, backlog.newest_ms
            )
            async for query, backlog in paced(unread.items())
        }
        behind = {
            group_id: [(*one, unread[one[1]]) for one in group]
            async for group_id, group in paced(queries.items())
            if all(query in unread for _, query in group)
        }
        await self._look_up_times(behind.values())
        logs = {
            (group_id, position.topic, position.partition): log
            async for group_id in paced(sorted(share_groups & behind.keys()))
            for position, _, log in behind[group_id]
        }
        jobs = await self._queues.measure(logs)
        for group_id, *_ in logs.keys() - jobs.keys():
            behind.pop(group_id, None)
        lags = [self._summarize(*one, jobs) async for one in paced(behind.items())]
        lags += [
            one for one in self.groups if one.group_id in queries and one.group_id not in behind
        ]
        moved_ms = {
            group_id: max((position.reached_ms for position, _ in group), default=-1)
            async for group_id, group in paced(queries.items())
        }
        self.groups = _choose_reported(lags, with_members, moved_ms)
        self._report_omitted(len(lags) - len(self.groups))
        await finish(self._observe(behind, jobs, now_ms))

    def _report_omitted(self, count: int) -> None:
        if count and not self._omits_groups:
            _log.warning(
                "%d consumer groups have no lag metrics, because a broker reports at most %d."
                " Delete the groups that are no longer used",
                count,
                MAX_GROUPS,
            )
        self._omits_groups = count > 0

    def _observe(
        self,
        groups: Mapping[str, list[tuple[Position, Query, UnreadRecords]]],
        jobs: Mapping[queue_states.Place, Jobs],
        now_ms: int,
    ) -> Steps[None]:
        self.trends.keep_only(groups)
        for name, group in groups.items():
            readings = (
                trends.take_reading(
                    now_ms, position, log.high_watermark, jobs.get((name, *position[:2]))
                )
                for position, _, log in group
            )
            yield from self.trends.observe(name, readings)

    async def _choose(
        self, found: Iterable[Groups], chosen: dict[str, list[tuple[Position, Query]]]
    ) -> None:
        """Add groups to those that are measured, up to `MAX_POSITIONS` offsets in all."""
        count = sum(map(len, chosen.values()))
        async for group_id, positions in paced(itertools.chain.from_iterable(found)):
            if count >= MAX_POSITIONS:
                break
            if group_id not in chosen:
                count += len(positions)
                chosen[group_id] = [one async for one in paced(self._queries(positions))]

    def _queries(self, positions: Iterable[Position]) -> Iterable[tuple[Position, Query]]:
        topics = self._context.image.topics
        for position in positions:
            if position.topic in topics:
                yield (
                    position,
                    Query(str(topics[position.topic].id), position.partition, position.offset),
                )

    async def _look_up_times(
        self, groups: Iterable[list[tuple[Position, Query, UnreadRecords]]]
    ) -> None:
        """Look up the timestamps of the first unread records, unless they are cached."""
        wanted: dict[Query, None] = {}
        async for group in paced(groups):
            waiting = [one for one in group if one[2].behind(one[1].offset)]
            waiting.sort(key=lambda entry: entry[0].reached_ms)
            wanted.update((query, None) for _, query, _ in waiting[:TIMES_PER_GROUP])
        new = [one._replace(with_time=True) for one in wanted if one not in self._first_ms]
        answers = await self._unread.ask(new)
        known = {query: self._first_ms[query] for query in wanted if query in self._first_ms}
        known.update(
            (query._replace(with_time=False), one.first_ms) for query, one in answers.items()
        )
        self._first_ms = known

    def _summarize(
        self,
        group_id: str,
        group: list[tuple[Position, Query, UnreadRecords]],
        jobs: Mapping[queue_states.Place, Jobs],
    ) -> GroupLag:
        own = [jobs[place] for one, _, _ in group if (place := (group_id, *one[:2])) in jobs]
        counts = [one.lag for one in own] or [log.behind(query.offset) for _, query, log in group]
        times = [self._first_ms.get(query, -1) for _, query, _ in group]
        return GroupLag(
            group_id=group_id,
            total=sum(counts),
            largest=max(counts, default=0),
            first_unread_ms=min((one for one in times if one >= 0), default=-1),
            jobs=report.total(own) if own else None,
        )


def _choose_reported(
    lags: Iterable[GroupLag], with_members: Container[str], moved_ms: Mapping[str, int]
) -> tuple[GroupLag, ...]:
    """Returns the groups that get metrics, starting with the one that lags most.

    Groups with and without members take the places in turns, so that neither kind can displace the
    other. A group without members may be abandoned, or its application may just have crashed, so
    among those that lag, the one that has moved last goes first.
    """
    ranked = sorted(
        lags, key=lambda lag: (lag.first_unread_ms < 0, lag.first_unread_ms, -lag.total)
    )
    running = [lag.group_id for lag in ranked if lag.group_id in with_members]
    stopped = [lag for lag in ranked if lag.group_id not in with_members]
    stopped.sort(key=lambda lag: (not lag.total, -moved_ms[lag.group_id]))
    turns = itertools.zip_longest(running, (lag.group_id for lag in stopped))
    names = (name for turn in turns for name in turn if name is not None)
    chosen = set(itertools.islice(names, MAX_GROUPS))
    return tuple(lag for lag in ranked if lag.group_id in chosen)
