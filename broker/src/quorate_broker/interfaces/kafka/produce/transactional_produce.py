"""Checks that a partition is part of the producer's transaction before Produce (0) writes to it.

A partition must be added to a transaction before the transaction can write to it. Clients that use
transaction version 2 (Produce v12) let the broker add the partition; older clients add the
partition themselves, and the broker asks the coordinator to verify that they did. The connection's
next Produce request starts only after the coordinator has replied, so that a producer's batches
keep their order.

Source: KIP-890, Kafka's AddPartitionsToTxnManager and ReplicaManager.handleProduceAppend. Next:
`partition.verifications`.
"""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Callable, Coroutine, Iterator, Mapping

from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.partition.verifications import ANY_COORDINATOR, Verification
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.security.principal import Operation, ResourceType
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.messages import produce
from quorate_broker.interfaces.kafka.context import Call, Context, Immediate, Result
from quorate_broker.interfaces.kafka.topics import lookup
from quorate_broker.shared import long_frames
from quorate_broker.shared.errors import ErrorCode, KafkaError

ADDS_SINCE_VERSION = 12
_ABORTABLE_SINCE_VERSION = 11
ATTEMPTS = 5
"""How many times the broker tries to add partitions to a transaction. The coordinator rejects these
attempts while it is writing the markers of the previous transaction. This is Kafka's default."""
PAUSE_S = 0.02
"""The pause between those attempts, which is Kafka's default too."""

Place = tuple[uuid.UUID, int]
Refused = Mapping[Place, KafkaError]
"""The error of each partition whose batch must not be appended."""
Appended = Immediate[produce.ProduceResponse | None]
Append = Callable[[Refused], Result[produce.ProduceResponse | None]]
Unverified = dict[Place, tuple[str, Partition, Verification]]
"""The partitions on which the transaction is not open yet, with the names of their topics."""


def handle(
    context: Context, call: Call, request: produce.ProduceRequest, append: Append
) -> Result[produce.ProduceResponse | None]:
    """Verify the transaction, then call `append`. Raises KafkaError for the whole request."""
    producers = {producer for _, _, producer in _batches(request)}
    if not producers:
        return append({})
    _check_id(context, call, request.transactional_id)
    if len(producers) > 1:
        raise KafkaError(
            ErrorCode.INVALID_PRODUCER_ID_MAPPING, "the request has batches of several producers"
        )
    unverified, refused = _find_unverified(context, call, request)
    adds = call.version >= ADDS_SINCE_VERSION
    if unverified and (adds or context.settings.transaction_partition_verification_enable):
        size = copy_records(request)
        append = _without(refused, context, append)
        return _verify(context, call, request, append, producers.pop(), unverified, size)
    _confirm(unverified, ANY_COORDINATOR)
    return append({})


def _batches(
    request: produce.ProduceRequest,
) -> Iterator[tuple[produce.TopicProduceData, int, ProducerIdAndEpoch]]:
    """Yield (topic, partition, producer) for each transactional batch.

    Malformed batches are skipped, since `batch_appender` refuses them.
    """
    for data in request.topic_data:
        for partition_data in data.partition_data:
            if partition_data.records is None or len(partition_data.records) < batch.HEADER_SIZE:
                continue
            assert isinstance(partition_data.records, memoryview), "records must be a memoryview"
            try:
                header = batch.parse_header(partition_data.records)
            except KafkaError:
                continue
            if header.is_transactional:
                producer = ProducerIdAndEpoch(header.producer_id, header.producer_epoch)
                yield data, partition_data.index, producer


def _check_id(context: Context, call: Call, transactional_id: str | None) -> None:
    if transactional_id is None or not context.authorizer.allows(
        call.client, Operation.WRITE, ResourceType.TRANSACTIONAL_ID, transactional_id
    ):
        raise KafkaError(ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)


def _find_unverified(
    context: Context, call: Call, request: produce.ProduceRequest
) -> tuple[Unverified, dict[Place, KafkaError]]:
    """Return the partitions that need verification, and those that are refused.

    A partition that this broker does not lead is refused immediately. If that check came later, the
    broker could become the leader while it waits for the coordinator, and append an unverified
    batch. Partitions of unknown, internal or unauthorized topics are skipped here, because `append`
    refuses them later.
    """
    found: Unverified = {}
    refused: dict[Place, KafkaError] = {}
    for data, index, producer in _batches(request):
        topic = lookup.find_topic(context.image, data.name, data.topic_id)
        if topic is None or topic.internal:
            continue
        if not lookup.allowed(context, call, Operation.WRITE, topic.name):
            continue
        try:
            view = lookup.find_leader(context, topic, index)
            verification = view.begin_verification(producer)
        except KafkaError as error:
            refused[topic.id, index] = error.detach()
            continue
        if verification is not None:
            found[topic.id, index] = topic.name, view, verification
    return found, refused


def _without(refused: Refused, context: Context, append: Append) -> Append:
    """Wrap `append` to also reject the partitions in `refused`, which the producer will retry."""

    def append_others(more: Refused) -> Result[produce.ProduceResponse | None]:
        for place in refused:
            view = context.partition(*place)
            if view is not None:
                view.record_refusal()
        return append({**refused, **more})

    return append_others


def copy_records(request: produce.ProduceRequest) -> int:
    """Copy the records, and return their total size.

    The copy is needed because the connection reuses its buffer while the request waits.
    """
    size = 0
    for data in request.topic_data:
        for partition_data in data.partition_data:
            if partition_data.records is not None:
                assert isinstance(partition_data.records, memoryview), (
                    "records must be a memoryview"
                )
                partition_data.records = memoryview(long_frames.keep(partition_data.records))
                size += len(partition_data.records)
    return size


async def _verify(  # noqa: PLR0913 - takes the request and the results of its checks
    context: Context,
    call: Call,
    request: produce.ProduceRequest,
    append: Append,
    producer: ProducerIdAndEpoch,
    unverified: Unverified,
    size: int,
) -> Appended:
    assert request.transactional_id is not None, "`_check_id` rejects a missing transactional id"
    try:
        with context.batch_appender.reserve(size):
            error = await _ask(context, call, request.transactional_id, producer, unverified)
    except KafkaError as refusal:  # too many bytes are waiting; the producer will retry
        error = refusal.detach()
    if error is None:
        appended = append({})
    else:
        for _, view, _ in unverified.values():
            view.record_refusal()
        appended = append(dict.fromkeys(unverified, _translate(error, call.version)))
    return await appended if isinstance(appended, Coroutine) else appended


def _confirm(unverified: Unverified, coordinator_epoch: int) -> None:
    for _, _, verification in unverified.values():
        verification.confirm(coordinator_epoch)


async def _ask(
    context: Context,
    call: Call,
    transactional_id: str,
    producer: ProducerIdAndEpoch,
    unverified: Unverified,
) -> KafkaError | None:
    """Ask the coordinator to verify or add the partitions; return its error, if any."""
    adds = call.version >= ADDS_SINCE_VERSION
    partitions = frozenset((name, index) for (_, index), (name, _, _) in unverified.items())
    for attempt in range(1, ATTEMPTS + 1):
        try:
            epoch = await context.transactions.verify(transactional_id, producer, partitions, adds)
            _confirm(unverified, epoch)
        except KafkaError as error:
            is_ending = adds and error.code is ErrorCode.CONCURRENT_TRANSACTIONS
            if not is_ending or attempt == ATTEMPTS:
                return error.detach()
        else:
            return None
        await asyncio.sleep(PAUSE_S)
    raise AssertionError("unreachable: the last attempt always returns")


def _translate(error: KafkaError, version: int) -> KafkaError:
    """Translate a coordinator's error to one of the few error codes that producers handle."""
    match error.code:
        case ErrorCode.INVALID_TXN_STATE | ErrorCode.TRANSACTION_ABORTABLE:
            is_known = version >= _ABORTABLE_SINCE_VERSION
            code = ErrorCode.TRANSACTION_ABORTABLE if is_known else ErrorCode.INVALID_TXN_STATE
            return KafkaError(code, "the partition is not in the transaction")
        case ErrorCode.PRODUCER_FENCED:
            return KafkaError(ErrorCode.INVALID_PRODUCER_EPOCH, error.message)
        case ErrorCode.CONCURRENT_TRANSACTIONS if version >= ADDS_SINCE_VERSION:
            return error
        case _ if error.code.retriable:
            return KafkaError(
                ErrorCode.NOT_ENOUGH_REPLICAS,
                "the transaction coordinator did not confirm that the partition is in the "
                f"transaction: {error.code.name}",
            )
    return error
