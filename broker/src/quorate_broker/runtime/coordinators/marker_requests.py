"""Sends the markers that end a producer's transaction to the leaders of its partitions.

The transaction coordinator sends one request to each broker that leads some of the partitions. The
request uses the broker's identity, not the client's. The receiving broker checks the producer and
coordinator epochs, and writes the markers. Read next: `partition.transaction_table`, which
implements the checks.
"""

from __future__ import annotations

import functools
from collections import defaultdict
from collections.abc import Awaitable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

import msgspec

from quorate_broker.core.transactions.transaction import Partition, Place
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.interfaces.kafka.context import Context
from quorate_broker.interfaces.net.peers.calls import Method
from quorate_broker.interfaces.net.peers.peers import NoResponse
from quorate_broker.runtime.coordinators.shared_requests import SharedRequests
from quorate_broker.runtime.coordinators.transaction_lending import TransactionLending
from quorate_broker.runtime.coordinators.transaction_messages import EndTransaction, Results
from quorate_broker.shared import pacing
from quorate_broker.shared.errors import ErrorCode, KafkaError

MAX_PARTITIONS = 500
"""The maximum number of partitions in one request. A full request is about 25 KB."""

Errors = Mapping[Partition, KafkaError]


class MarkerGroup(NamedTuple):
    """Partitions with the same leader, whose markers are sent in one request."""

    leader_id: int
    """The leader's node id, or -1 if the partitions have no leader or do not exist."""
    partitions: Sequence[Partition]
    optional: frozenset[Partition] = frozenset()
    """The partitions that need the marker only if the transaction has begun there."""


class _Refusal(msgspec.Struct, frozen=True, array_like=True):
    """The reason why a partition's marker was not written."""

    position: int
    """The partition's position in the request."""
    code: int
    message: str | None


END_TRANSACTION = Method[EndTransaction, list[_Refusal]]("end-transaction", timeout_ms=15_000)


class MarkerRequests:
    """Sends the marker requests of this broker's coordinators, and serves those of others."""

    def __init__(
        self, shared: SharedRequests, context: Context, lending: TransactionLending | None
    ) -> None:
        """`lending` is None without the native data path."""
        self._shared = shared
        self._context = context
        self._lending = lending
        shared.handle(END_TRANSACTION, self._serve)

    def group(self, partitions: Iterable[Partition]) -> list[MarkerGroup]:
        """Group the partitions by their current leader, into requests of limited size."""
        by_leader: dict[int, list[Partition]] = defaultdict(list)
        ordered = sorted(partitions)
        find_leader = self._context.leader
        for partition, place in zip(ordered, self._find_places(ordered), strict=True):
            by_leader[-1 if place is None else find_leader(*place).leader_id].append(partition)
        return [
            MarkerGroup(leader_id, led[begin : begin + MAX_PARTITIONS])
            for leader_id, led in by_leader.items()
            for begin in range(0, len(led), MAX_PARTITIONS)
        ]

    async def write(self, group: MarkerGroup, marker: TransactionMarker, version: int) -> Errors:
        """Write the marker to each partition in `group`, and wait until the writes are committed.
        Returns the error of each partition that failed.

        UNKNOWN_TOPIC_OR_PARTITION means that the partition is not in the local metadata.
        TRANSACTION_COORDINATOR_FENCED and INVALID_PRODUCER_EPOCH are permanent. All other errors
        may be temporary.
        """
        errors: dict[Partition, KafkaError] = {}
        known: dict[Partition, Place] = {}
        partitions = group.partitions
        for partition, place in zip(partitions, self._find_places(partitions), strict=True):
            if place is None:
                errors[partition] = KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
            elif group.leader_id == -1:
                errors[partition] = KafkaError(ErrorCode.LEADER_NOT_AVAILABLE)
            else:
                known[partition] = place
        if known:
            optional = [place for one, place in known.items() if one in group.optional]
            asked = EndTransaction(list(known.values()), *marker, version, optional)
            if found := await self._write_at(group.leader_id, asked):
                errors |= {one: found[place] for one, place in known.items() if place in found}
        return errors

    async def write_by_id(
        self, places: Iterable[Place], marker: TransactionMarker, version: int
    ) -> Results:
        """Like `group` and `write`, for partitions whose name may stand for another topic."""
        by_leader: dict[int, list[Place]] = defaultdict(list)
        for place in places:
            by_leader[self._context.leader(*place).leader_id].append(place)
        leaderless = by_leader.pop(-1, ())
        errors = dict.fromkeys(leaderless, KafkaError(ErrorCode.LEADER_NOT_AVAILABLE))

        async def write_at(leader_id: int) -> None:
            led = by_leader[leader_id]
            for begin in range(0, len(led), MAX_PARTITIONS):
                asked = EndTransaction(led[begin : begin + MAX_PARTITIONS], *marker, version)
                errors.update(await self._write_at(leader_id, asked))

        await pacing.gather(write_at, list(by_leader))
        return errors

    def _find_places(self, partitions: Iterable[Partition]) -> Iterator[Place | None]:
        """Yield each partition's place, or None if the local metadata lacks the partition."""
        topics = self._context.image.topics
        for name, index in partitions:
            topic = topics.get(name)
            yield (topic.id, index) if topic and 0 <= index < len(topic.partitions) else None

    async def _write_at(self, leader_id: int, asked: EndTransaction) -> Results:
        places = asked.partitions
        assert leader_id != -1, "markers are sent although their partitions have no leader"
        assert 0 < len(places) <= MAX_PARTITIONS, f"a request has {len(places)} markers"
        try:
            refusals = await self._shared.ask(leader_id, END_TRANSACTION, asked)
        except KafkaError as error:
            return dict.fromkeys(places, error.detach())
        except NoResponse as error:
            return dict.fromkeys(places, KafkaError(ErrorCode.NETWORK_EXCEPTION, str(error)))
        return {
            places[refusal.position]: KafkaError(ErrorCode(refusal.code), refusal.message)
            for refusal in refusals
        }

    # -- on the partitions' leader

    async def _serve(self, asked: EndTransaction) -> list[_Refusal]:
        """Write the requested markers on this broker, and return the partitions that failed."""
        errors = await self._write_here(asked)
        return [
            _Refusal(position, error.code, error.message)
            for position, place in enumerate(asked.partitions if errors else ())
            if (error := errors.get(place)) is not None
        ]

    def _write_here(self, asked: EndTransaction) -> Awaitable[Results]:
        write_each = functools.partial(self._write_each, asked.marker, asked.version)
        if self._lending is None:
            return write_each(asked.partitions)
        return self._lending.write_markers(asked, write_each)

    async def _write_each(
        self, marker: TransactionMarker, version: int, places: Sequence[Place]
    ) -> Results:
        errors: Results = {}

        async def write(place: Place) -> None:
            try:
                await self._context.end_transaction(*place, marker, version)
            except KafkaError as error:
                errors[place] = error.detach()

        if len(places) == 1:  # usually the group's offsets, which then need no task
            await write(places[0])
        elif places:
            await pacing.gather(write, places)
        return errors
