"""ListOffsets (2): the earliest or latest offset of a partition, or the offset for a timestamp.

Kafka defines special timestamps. The timestamp -1 requests the high watermark, or the last stable
offset for a `read_committed` consumer. (No lookup returns an offset beyond the last stable offset
to a `read_committed` consumer.) The timestamp -2 requests the log start offset, -3 requests the
record with the greatest timestamp, and -4 requests the start of the local log.
The timestamp -5 requests the last offset in tiered storage, and -6 requests the first offset that
is not uploaded yet. For a topic that is not tiered, both return the offset -1 (unknown).
Quorate's own timestamp `LAST_RECORD` requests the offset after the last record, for `groups.lag`,
and `LAST_RESET` the offset of the last of the `partition.sequence_resets`, for mirrors.
A partition that occurs twice in a request is rejected, as in Kafka.

A stale leader could return an end offset that is too low, because the new leader may have
acknowledged more records. Every leader therefore first confirms its leadership with a majority
(Raft dissertation 6.4). Kafka does not make this check. Source: KIP-79, KIP-734, KIP-405, KIP-1005,
KIP-1023. Next: `time_lookup`.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence

from quorate_broker.core.metadata import records
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.security.principal import Operation
from quorate_broker.core.wire.messages import list_offsets
from quorate_broker.interfaces.kafka.context import Call, Context
from quorate_broker.interfaces.kafka.fetch import last_record
from quorate_broker.interfaces.kafka.fetch.fetch_wait import READ_COMMITTED, end_offset
from quorate_broker.interfaces.kafka.fetch.time_lookup import Found, TimeLookup
from quorate_broker.interfaces.kafka.topics import lookup
from quorate_broker.shared import pacing
from quorate_broker.shared.errors import ErrorCode, KafkaError


class SpecialTimestamp(enum.IntEnum):
    """The negative timestamps that request a particular offset instead of a search by time."""

    LATEST = -1
    EARLIEST = -2
    MAX_TIMESTAMP = -3
    EARLIEST_LOCAL = -4
    LATEST_TIERED = -5
    EARLIEST_PENDING_UPLOAD = -6


_SINCE_VERSION: dict[int, int] = {
    SpecialTimestamp.MAX_TIMESTAMP: 7,
    SpecialTimestamp.EARLIEST_LOCAL: 8,
    SpecialTimestamp.LATEST_TIERED: 9,
    SpecialTimestamp.EARLIEST_PENDING_UPLOAD: 11,
}

Answer = list_offsets.ListOffsetsPartitionResponse


async def handle(
    context: Context, call: Call, request: list_offsets.ListOffsetsRequest
) -> list_offsets.ListOffsetsResponse:
    """Look up the offsets, after confirming this broker's leadership of each partition."""
    known = context.image.topics
    merged, repeated = await _merge_duplicates(request.topics)

    async def answer(
        wanted: list_offsets.ListOffsetsTopic, partition: list_offsets.ListOffsetsPartition
    ) -> Answer:
        if (wanted.name, partition.partition_index) in repeated:
            return _error(partition.partition_index, ErrorCode.INVALID_REQUEST)
        if not lookup.allowed(context, call, Operation.DESCRIBE, wanted.name):
            return _error(partition.partition_index, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
        return await _answer(context, call, known.get(wanted.name), partition, request)

    found = await lookup.each_partition(merged, answer)
    return list_offsets.ListOffsetsResponse(
        topics=[
            list_offsets.ListOffsetsTopicResponse(name=wanted.name, partitions=answers)
            for wanted, answers in found
        ]
    )


def failed(
    call: Call, request: list_offsets.ListOffsetsRequest, code: ErrorCode
) -> list_offsets.ListOffsetsResponse:
    return list_offsets.ListOffsetsResponse(
        topics=[
            list_offsets.ListOffsetsTopicResponse(
                name=wanted.name,
                partitions=[_error(one.partition_index, code) for one in wanted.partitions],
            )
            for wanted in request.topics
        ]
    )


async def _merge_duplicates(
    wanted: Sequence[list_offsets.ListOffsetsTopic],
) -> tuple[list[list_offsets.ListOffsetsTopic], set[tuple[str, int]]]:
    """Return topics in which each partition occurs once, and the partitions that were repeated."""
    found: dict[str, dict[int, list_offsets.ListOffsetsPartition]] = {}
    repeated = set()
    async for name, partition in pacing.paced(
        (t.name, one) for t in wanted for one in t.partitions
    ):
        if partition.partition_index in found.setdefault(name, {}):
            repeated.add((name, partition.partition_index))
        found[name][partition.partition_index] = partition
    topic = list_offsets.ListOffsetsTopic
    merged = [topic(name=name, partitions=[*some.values()]) for name, some in found.items()]
    return merged, repeated


async def _answer(
    context: Context,
    call: Call,
    topic: Topic | None,
    partition: list_offsets.ListOffsetsPartition,
    request: list_offsets.ListOffsetsRequest,
) -> Answer:
    stable = request.isolation_level == READ_COMMITTED
    timeout_ms = request.timeout_ms
    if timeout_ms <= 0:
        timeout_ms = context.settings.remote_list_offsets_request_timeout_ms
    try:
        if call.version < _SINCE_VERSION.get(partition.timestamp, 0):
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION)
        view = lookup.find_leader(
            context, topic, partition.partition_index, partition.current_leader_epoch
        )
        await view.confirm_leadership()
        assert topic is not None, "a partition of this topic was found"
        search = TimeLookup(context, view, (topic.id, partition.partition_index), timeout_ms)
        offset, timestamp, epoch = await _find(search, topic, partition.timestamp, stable)
    except KafkaError as error:
        return _error(partition.partition_index, error.code)
    return Answer(
        partition_index=partition.partition_index,
        error_code=0,
        offset=offset,
        timestamp=timestamp,
        leader_epoch=epoch,
    )


async def _find(
    search: TimeLookup, topic: Topic, timestamp: int, stable: bool
) -> tuple[int, int, int]:
    """Return (offset, timestamp, leader epoch), with -1 for unknown values."""
    view = search.view
    end = end_offset(view, stable)
    uploaded = view.state.remote
    match timestamp:
        case SpecialTimestamp.LATEST:
            return end, -1, view.state.term
        case list_offsets.LAST_RESET:
            return view.state.last_reset.offset, timestamp, view.state.term
        case SpecialTimestamp.EARLIEST:
            found: Found = max(view.state.start_offset, view.mirror_mark.drill_start), -1
        case SpecialTimestamp.EARLIEST_LOCAL:
            found = view.state.local_start_offset, -1
        case SpecialTimestamp.LATEST_TIERED:
            found = (uploaded.next_offset - 1, -1) if uploaded.spans else None
        case SpecialTimestamp.EARLIEST_PENDING_UPLOAD:
            is_tiered = topic.effective_config(search.context.settings).remote_storage_enable
            found = (max(uploaded.next_offset, view.state.start_offset), -1) if is_tiered else None
        case list_offsets.LAST_RECORD if search.context.image.feature_level >= records.LOG_TAILS:
            return await last_record.find_end(view, end, stable), timestamp, view.state.term
        case SpecialTimestamp.MAX_TIMESTAMP:
            found = _before(end, await search.max_timestamp())
        case _ if timestamp >= 0:
            found = _before(end, await search.offset_for_time(timestamp))
        case _:
            raise KafkaError(
                ErrorCode.UNSUPPORTED_VERSION, f"unknown special timestamp {timestamp}"
            )
    return (-1, -1, -1) if found is None else (*found, view.state.epoch_at(found[0]))


def _before(end: int, found: Found) -> Found:
    return found if found is not None and found[0] < end else None


def _error(index: int, code: ErrorCode) -> Answer:
    return Answer(partition_index=index, error_code=code, offset=-1, timestamp=-1, leader_epoch=-1)
