"""ShareFetch (78): fetch records and lock them for one member of a share group (KIP-932).

Acknowledgements in the request are applied first. The response then waits until a partition of the
session has available records: new records, records that another member has released, or records
whose acquisition lock has expired. Next: `acknowledge`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from quorate_broker.api.context import Call
from quorate_broker.api.failures import top_level
from quorate_broker.api.share.acknowledge import (
    Errors,
    Leaders,
    acknowledge,
    check,
    find_leader,
    topic_ids,
)
from quorate_broker.api.share.context import ShareContext
from quorate_broker.api.share.sessions import FINAL, FIRST, Partition, Session
from quorate_broker.api.share.shared_partition import (
    RETRIABLE_ERRORS,
    RETRY_MS,
    Delivery,
    SharedPartition,
    rules_of,
)
from quorate_broker.errors import ErrorCode, KafkaError
from quorate_broker.groups.share.deliveries import AcquireRequest
from quorate_broker.wire.messages import share_fetch as messages

if TYPE_CHECKING:
    from quorate_broker.api.context import PartitionView

Places = dict[Partition, "tuple[PartitionView, SharedPartition]"]
Found = dict[Partition, Delivery | KafkaError]

_STRICT = 1
"""The acquire mode in which `max_records` is a strict limit."""
_MAX_WAIT_MS = 600_000

failed = top_level(messages.ShareFetchResponse)


async def handle(
    context: ShareContext, call: Call, request: messages.ShareFetchRequest
) -> messages.ShareFetchResponse:
    try:
        session = _find_session(context, call, request)
    except KafkaError as error:
        return messages.ShareFetchResponse(error_code=error.code, error_message=error.message)
    acknowledged = await acknowledge(context, call, session, request)
    found: Found = {}
    if request.share_session_epoch == FINAL:
        await context.share_sessions.close(session)
    elif not request.is_renew_ack:
        found = await _Fetch(context, call, request, session).run(not acknowledged)
    return _response(context, call, session.group_id, acknowledged, found)


def _find_session(
    context: ShareContext, call: Call, request: messages.ShareFetchRequest
) -> Session:
    """Find or create the session, and apply the request's changes to it. Raises KafkaError."""
    group_id, member_id = check(context, call, request)
    sessions, epoch = context.share_sessions, request.share_session_epoch
    if epoch == FIRST:
        if any(one.acknowledgement_batches for topic in request.topics for one in topic.partitions):
            raise KafkaError(ErrorCode.INVALID_REQUEST, "a new session cannot acknowledge records")
        session = sessions.begin(group_id, member_id, call.connection, context.clock.monotonic_ms())
    else:
        session = sessions.find(group_id, member_id, epoch, context.clock.monotonic_ms())
    if epoch != FINAL:
        named = [
            (one.topic_id, each.partition_index)
            for one in request.topics
            for each in one.partitions
        ]
        gone = [
            (one.topic_id, index)
            for one in request.forgotten_topics_data
            for index in one.partitions
        ]
        sessions.change(session, named, gone)
    return session


class _Fetch:
    """One request that waits for records."""

    def __init__(
        self,
        context: ShareContext,
        call: Call,
        request: messages.ShareFetchRequest,
        session: Session,
    ) -> None:
        self._context = context
        self._call = call
        self._request = request
        self._session = session
        self._changed = asyncio.Event()
        self._needs_retry = False
        """Whether a coordinator did not respond, so that the fetch has to retry."""

    async def run(self, may_wait: bool) -> Found:
        """Return the acquired records or the error of each partition."""
        clock = self._context.clock
        wait_ms = min(self._request.max_wait_ms, _MAX_WAIT_MS) if may_wait else 0
        ends_ms = clock.monotonic_ms() + wait_ms
        while not self._session.has_ended:
            self._changed.clear()
            places, found = self._find_partitions()
            with self._watching(places.values()):
                found |= await self._collect(places)
                left_ms = ends_ms - clock.monotonic_ms()
                if found or left_ms <= 0:
                    return found
                await self._wait(places, left_ms)
        return {}

    def _find_partitions(
        self,
    ) -> tuple[Places, Found]:
        """Return the session's partitions that this broker leads, and errors for the rest."""
        places: Places = {}
        errors: Found = {}
        for partition in self._session.partitions:
            try:
                view = find_leader(self._context, self._call, partition)
                shared = self._context.share_sessions.shared(
                    self._context, self._session.group_id, partition
                )
                places[partition] = view, shared
                if partition not in self._session.checked:
                    self._session.checked.add(partition)
                    shared.needs_check = True
            except KafkaError as error:
                errors[partition] = error
        return places, errors

    async def _collect(self, places: Places) -> Found:
        request = self._request
        records, room = (
            request.max_records,
            min(request.max_bytes, self._context.settings.fetch_max_bytes),
        )
        found: Found = {}
        for partition, (view, shared) in places.items():
            if records <= 0 or room <= 0:
                break
            is_strict = request.share_acquire_mode == _STRICT
            demand = AcquireRequest(self._session.member_id, records, is_strict, request.batch_size)
            try:
                delivery = await shared.acquire(view, demand, room)
            except KafkaError as error:
                if (
                    error.code in RETRIABLE_ERRORS
                ):  # retry a transient error instead of reporting it
                    self._needs_retry = True
                else:
                    found[partition] = error
                continue
            if delivery is not None:
                found[partition] = delivery
                records -= sum(one.last - one.first + 1 for one in delivery.acquired)
                room -= sum(map(len, delivery.batches))
        # Move these partitions to the end, so that the next fetch reads the other partitions first.
        for partition in found:
            if partition in self._session.partitions:
                del self._session.partitions[partition]
                self._session.partitions[partition] = None
        return found

    @contextmanager
    def _watching(self, places: Iterable[tuple[PartitionView, SharedPartition]]) -> Iterator[None]:
        watched: list[PartitionView | SharedPartition] = [one for both in places for one in both]
        callback: Callable[[], None] = self._changed.set
        for one in watched:
            one.add_waiter(callback)
        try:
            yield
        finally:
            for one in watched:
                one.remove_waiter(callback)

    async def _wait(self, places: Places, left_ms: int) -> None:
        """Wait until a partition changes, an acquisition lock expires or the time is up."""
        now_ms = self._context.clock.monotonic_ms()
        deadlines = [
            shared.next_deadline_ms - now_ms
            for _, shared in places.values()
            if shared.next_deadline_ms is not None
        ]
        if self._needs_retry:
            deadlines.append(RETRY_MS)
            self._needs_retry = False
        with suppress(TimeoutError):
            async with asyncio.timeout(max(1, min([left_ms, *deadlines])) / 1000):
                await self._changed.wait()


def _response(
    context: ShareContext,
    call: Call,
    group_id: str,
    acknowledged: Errors,
    found: Found,
) -> messages.ShareFetchResponse:
    leaders = Leaders(context, call)
    return messages.ShareFetchResponse(
        acquisition_lock_timeout_ms=rules_of(context, group_id).lock_ms,
        responses=[
            messages.FetchedTopic(
                topic_id=topic_id,
                partitions=[
                    _partition(
                        leaders, (topic_id, index), acknowledged, found.get((topic_id, index))
                    )
                    for index in indexes
                ],
            )
            for topic_id, indexes in topic_ids(dict.fromkeys((*acknowledged, *found))).items()
        ],
        node_endpoints=leaders.endpoints(),
    )


def _partition(
    leaders: Leaders,
    partition: Partition,
    acknowledged: Errors,
    found: Delivery | KafkaError | None,
) -> messages.FetchedPartition:
    refused = acknowledged.get(partition)
    error = found if isinstance(found, KafkaError) else None
    delivery = found if isinstance(found, Delivery) else Delivery((), ())
    return messages.FetchedPartition(
        partition_index=partition[1],
        error_code=0 if error is None else error.code,
        error_message=None if error is None else error.message,
        acknowledge_error_code=0 if refused is None else refused.code,
        acknowledge_error_message=None if refused is None else refused.message,
        current_leader=leaders.of(partition, error or refused),
        records=delivery.batches,
        acquired_records=[
            messages.AcquiredRecords(
                first_offset=one.first, last_offset=one.last, delivery_count=one.times
            )
            for one in delivery.acquired
        ],
    )
