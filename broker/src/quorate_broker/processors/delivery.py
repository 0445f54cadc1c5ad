"""Writes a processor's results and commits its offsets, at least once or exactly once.

aiokafka does not send the group's generation with transactional offsets (KIP-447), so the group
cannot fence an instance that has lost a partition. Each input partition therefore has a
transactional id of its own (KIP-98). The partition's new owner starts a producer with that id,
which fences the previous owner and ends that owner's transaction. Read next: `worker`.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
from collections.abc import Collection, Iterable
from typing import Any

from aiokafka import TopicPartition, errors

from quorate_broker.processors.clients import Clients
from quorate_broker.processors.records import Record
from quorate_broker.processors.results import EncodedOutput, ProcessorError
from quorate_broker.processors.status import Reason

MAX_TRANSACTIONAL_PARTITIONS = 128
"""The maximum number of input partitions per instance with exactly-once processing. Each partition
needs a producer with its own connections."""
PARALLEL_STARTS = 8
OUTPUT_OVERHEAD_BYTES = 400
"""The approximate memory that an output needs besides its contents."""


class Batch:
    """The results that are not written yet, and the offsets to commit, by input partition."""

    def __init__(self) -> None:
        self.outputs: dict[TopicPartition, list[EncodedOutput]] = collections.defaultdict(list)
        self.offsets: dict[TopicPartition, int] = {}
        self.size = 0
        self.processed = 0
        self.dead_letters = 0

    def add(self, record: Record, outputs: list[EncodedOutput]) -> None:
        partition = TopicPartition(record.topic, record.partition)
        self.outputs[partition] += outputs
        self.offsets[partition] = record.offset + 1
        self.size += sum(one.size + OUTPUT_OVERHEAD_BYTES for one in outputs)
        self.processed += 1


class AtLeastOnce:
    def __init__(self, clients: Clients, consumer: Any) -> None:
        self._clients = clients
        self._consumer = consumer
        self._producer: Any = None

    async def take_over(self, partitions: Collection[TopicPartition]) -> None:
        if self._producer is None:
            self._producer = await self._clients.open_producer()

    async def deliver(self, batch: Batch) -> None:
        """Write the results, and then commit the offsets, so that a crash loses no record."""
        await write(self._producer, (one for some in batch.outputs.values() for one in some))
        # The commit fails after a rebalance. The new owners then process these records again.
        with contextlib.suppress(errors.CommitFailedError):
            await self._consumer.commit(batch.offsets)


class ExactlyOnce:
    def __init__(self, clients: Clients) -> None:
        self._clients = clients
        self._producers: dict[TopicPartition, Any] = {}
        self._starts = asyncio.Semaphore(PARALLEL_STARTS)

    async def take_over(self, partitions: Collection[TopicPartition]) -> None:
        """Fence the previous owners of the partitions. All producers are replaced, because another
        instance may have owned their partitions in the meantime."""
        if len(partitions) > MAX_TRANSACTIONAL_PARTITIONS:
            raise ProcessorError(
                Reason.KAFKA_FAILED,
                f"this node was assigned {len(partitions)} partitions, but exactly-once processing"
                f" supports {MAX_TRANSACTIONAL_PARTITIONS} per node: use fewer input partitions",
            )
        await self._clients.close_producers(self._producers.values())
        self._producers.clear()
        await asyncio.gather(*map(self._fence, partitions))

    async def _fence(self, partition: TopicPartition) -> None:
        transactional_id = f"{self._clients.group}.{partition.topic}.{partition.partition}"
        async with self._starts:
            self._producers[partition] = await self._clients.open_producer(transactional_id)

    async def deliver(self, batch: Batch) -> None:
        await asyncio.gather(*(self._commit(partition, batch) for partition in batch.offsets))

    async def _commit(self, partition: TopicPartition, batch: Batch) -> None:
        """Write one partition's results and offset in a transaction. After an error, the
        partition's next owner aborts that transaction."""
        producer = self._producers[partition]
        await producer.begin_transaction()
        await write(producer, batch.outputs[partition])
        offsets = {partition: batch.offsets[partition]}
        await producer.send_offsets_to_transaction(offsets, self._clients.group)
        await producer.commit_transaction()


async def write(producer: Any, outputs: Iterable[EncodedOutput]) -> None:
    """Write the records and wait for every acknowledgement. Without this wait, aiokafka would
    commit a transaction even if one of its batches had failed."""
    sent = [
        (one.topic, await producer.send(one.topic, one.value, one.key, headers=list(one.headers)))
        for one in outputs
    ]
    for topic, acknowledgement in sent:
        try:
            await acknowledgement
        except errors.KafkaError as error:
            message = f"cannot write to topic {topic!r}: {error}"
            raise ProcessorError(Reason.KAFKA_FAILED, message) from error
