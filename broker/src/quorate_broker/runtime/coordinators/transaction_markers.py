"""Writes the commit and abort markers for a transaction coordinator.

    NextMarkers ──▶ a request to each broker that leads partitions, until all markers are written
                ──▶ MarkersWritten

The coordinator replicates its decision to commit or abort before any marker is written, so a new
coordinator can complete the transactions of its predecessor. When the coordinator moves to another
broker, its `MarkerWriter` stops. The new coordinator's writer then writes the markers of all
unfinished transactions again.

The markers of deleted topics and of unavailable guessed partitions are left to `owed_markers`.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from quorate_broker.core.partition.hosted import Host
from quorate_broker.core.transactions import commands
from quorate_broker.core.transactions.transaction import Partition, Place
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.interfaces.kafka.error_messages import message_of
from quorate_broker.runtime.coordinators.marker_requests import Errors, MarkerGroup, MarkerRequests
from quorate_broker.runtime.coordinators.owed_markers import DebtPayer, Predecessors
from quorate_broker.runtime.events.event_log import EventLog, Kind
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.replica_manager import group_name
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.errors import ErrorCode, KafkaError

RETRY_S = 0.05
MAX_RETRY_S = 1.0
REPORT_MS = 30_000
"""The interval between warnings about a marker that still cannot be written."""
MAX_WAIT_S = 0.1
"""How long the next transaction of a producer waits for the markers of the previous one."""
GUESS_MS = 2_000
"""How long a guessed partition may hold up a producer. That outlasts an election, after which a
debt would only have cost further records."""
MAX_CONCURRENT = 1_000
"""The maximum number of in-flight requests per coordinator."""


class _Ending(NamedTuple):
    """A transaction whose markers are being written."""

    due: commands.Markers
    marker: TransactionMarker
    tasks: asyncio.TaskGroup
    began_ms: int
    owed: set[Place]
    """The partitions whose markers are left as a debt."""


class _Replaced(Exception):
    """The coordinator is not active any more."""


@dataclass(eq=False, kw_only=True)
class MarkerWriter:
    """Writes the markers of one coordinator, as long as that coordinator is active."""

    clock: ClusterClock
    controller: Controller
    event_log: EventLog
    requests: MarkerRequests
    host: Host
    coordinator_epoch: int

    def __post_init__(self) -> None:
        self._slots = asyncio.Semaphore(MAX_CONCURRENT)
        self._ending: dict[str, asyncio.Event] = {}
        self._predecessors = Predecessors(lambda: self.controller.image)
        self._payer = DebtPayer(self.controller, self.host, self.coordinator_epoch, self.requests)

    async def wait_for(self, transactional_id: str) -> bool:
        """Wait until the markers of this id's transaction are written. Returns False if they are
        still missing after `MAX_WAIT_S`."""
        if (ended := self._ending.get(transactional_id)) is not None:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(MAX_WAIT_S):
                    await ended.wait()
        return transactional_id not in self._ending

    async def run(self) -> None:
        try:
            async with asyncio.TaskGroup() as tasks:
                while True:
                    for due in await self._next():
                        if isinstance(due, commands.Markers):
                            tasks.create_task(self._end(due))
                        else:
                            tasks.create_task(self._payer.pay(due))
        except* _Replaced:
            pass

    async def _next(self) -> tuple[commands.Markers | commands.OwedMarkers, ...]:
        """Wait until some transactions need markers, and return them. Raises _Replaced."""
        while True:
            try:
                due = await self.host.submit(commands.NextMarkers())
            except KafkaError as error:
                if error.code is not ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
                    raise _Replaced from error
            else:
                return due
            await asyncio.sleep(RETRY_S)

    async def _end(self, due: commands.Markers) -> None:
        marker = TransactionMarker(*due.producer, due.committed, self.coordinator_epoch)
        ended = self._ending[due.transactional_id] = asyncio.Event()
        try:
            async with asyncio.TaskGroup() as tasks:
                ending = _Ending(due, marker, tasks, self.clock.monotonic_ms(), set())
                await self._end_on(self._split(due.partitions, ending), ending)
            if due.topics_version != self.controller.image.topics_version:
                ending.owed.update(self._predecessors.find(due.partitions))
            owed = frozenset(ending.owed)
            # If this record is lost, the next coordinator writes the markers again.
            self.host.notify(commands.MarkersWritten(due.transactional_id, due.producer, owed))
        finally:
            self._ending.pop(due.transactional_id, None)
            ended.set()

    async def _end_on(self, group: MarkerGroup, ending: _Ending) -> None:
        """Retry until all partitions have their markers, even if their leaders change."""
        delay_s = RETRY_S
        due = ending.due
        report_ms = self.clock.monotonic_ms() + REPORT_MS
        while True:
            async with self._slots:
                errors = await self.requests.write(group, ending.marker, due.version)
            if not (errors and (left := await self._find_unfinished(errors, ending))):
                return
            assert left.keys() <= due.partitions, "a marker is retried outside its transaction"
            if self.clock.monotonic_ms() >= report_ms:
                report_ms = self.clock.monotonic_ms() + REPORT_MS
                for partition, error in left.items():
                    self._report(*partition, due.transactional_id, error)
            await asyncio.sleep(delay_s)
            delay_s = min(2 * delay_s, MAX_RETRY_S)
            group = self._split(left, ending)

    def _split(self, partitions: Iterable[Partition], ending: _Ending) -> MarkerGroup:
        """Return the first leader's partitions, and start a task for each other leader."""
        groups = self.requests.group(partitions)
        if permitted := ending.due.permitted:
            groups = [leave_choice(group, permitted) for group in groups]
        assert groups, f"{ending.due.transactional_id!r} has markers, but no partitions"
        group, *others = groups
        for other in others:
            ending.tasks.create_task(self._end_on(other, ending))
        return group

    async def _find_unfinished(self, errors: Errors, ending: _Ending) -> Errors:
        """Return the errors, except for partitions that need no marker or are now owed one."""
        if any(one.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION for one in errors.values()):
            try:
                await self.controller.catch_up()
            except KafkaError:
                return errors
        left = {one: error for one, error in errors.items() if not self._is_needless(*one, error)}
        ending.owed.update(self._predecessors.find(errors.keys() - left.keys()))
        if self.clock.monotonic_ms() - ending.began_ms >= GUESS_MS:
            topics = self.controller.image.topics
            for name, index in ending.due.guessed.intersection(left):
                if name in topics:
                    ending.owed.add((topics[name].id, index))
                    del left[name, index]
        return left

    def _is_needless(self, topic: str, index: int, error: KafkaError) -> bool:
        """Whether the partition needs no marker. The local metadata must be up to date."""
        if error.code is ErrorCode.INVALID_PRODUCER_EPOCH:
            # The partition has seen a newer producer epoch, so the transaction has already ended.
            return True
        if error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            return False
        found = self.controller.image.topics.get(topic)
        return found is None or index >= len(found.partitions)

    def _report(
        self, topic_name: str, index: int, transactional_id: str, error: KafkaError
    ) -> None:
        topic = self.controller.image.topics.get(topic_name)
        if topic is None:
            return
        what = (
            f"transaction of {transactional_id!r} cannot be ended: {message_of(error)}; retrying. "
            "Until it ends, read_committed consumers receive neither its records nor later records"
        )
        group = group_name(topic.id, index)
        self.event_log.report(Kind.TRANSACTION_OPEN, group, what)


def leave_choice(group: MarkerGroup, permitted: Mapping[Partition, int]) -> MarkerGroup:
    """Mark the partitions whose leader may skip the marker if the transaction never began there.

    Only the broker that got the permit knows that it has not used it. Another leader might be a
    former one, and lack that broker's batches.
    """
    own = (one for one in group.partitions if permitted.get(one) == group.leader_id)
    return group._replace(optional=frozenset(own))
