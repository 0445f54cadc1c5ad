"""One member of a processor's consumer group.

    poll -> call the function for each record -> write the results and commit -> poll

The two middle stages form a *step*. A rebalance or a shutdown waits for the current step, so that
no record is processed twice. If a call of the function takes too long during this wait, the call is
abandoned. Otherwise, a record that causes an endless loop would move from member to member, and
never use up its retries.

Any error of the clients ends the worker, and `supervisor` starts a new one from the committed
offsets. Read next: `delivery`.
"""

from __future__ import annotations

import asyncio
import collections
from typing import Any

from aiokafka import ConsumerRebalanceListener, TopicPartition

from quorate_broker.processors import results
from quorate_broker.processors.clients import Clients
from quorate_broker.processors.delivery import AtLeastOnce, Batch, ExactlyOnce
from quorate_broker.processors.function_process import FunctionProcess
from quorate_broker.processors.options import Options
from quorate_broker.processors.records import Record
from quorate_broker.processors.reporter import Reporter
from quorate_broker.processors.results import Failure
from quorate_broker.processors.status import State
from quorate_broker.text import counted

KAFKA_TIMEOUT_S = 60.0
"""The time limit of each operation of the clients, which would otherwise retry forever."""
POLL_MS = 500
POLL_RECORDS = 32
QUEUE_RECORDS = 5_000
STEP_S = 1.0
STEP_BYTES = 4 << 20
COMMIT_INTERVAL_S = 0.1
"""A worker that is not busy polls at this interval, so that one commit covers many records."""
BUSY_RECORDS = 500
BUSY_BYTES = 64 << 10
TOPIC_CHECK_INTERVAL_S = 30.0
ABANDON_CALL_S = 2.0


class Worker(ConsumerRebalanceListener):  # type: ignore[misc]
    def __init__(self, options: Options, reporter: Reporter) -> None:
        self._options = options
        self._reporter = reporter
        self._now = asyncio.get_running_loop().time
        self._clients = Clients(options)
        self._function = FunctionProcess(options)
        self._consumer: Any = None
        self._step_lock = asyncio.Lock()
        self._calls: asyncio.Timeout | None = None
        """The deadline of the current step's calls. `interrupt` sets it."""
        self._is_active = False
        """Whether the worker may process records. It is False from the start of a rebalance or
        shutdown until `_take_over` has applied a new assignment."""
        self._assigned: set[TopicPartition] | None = None
        """A new assignment that `_take_over` has not applied yet."""
        self._committed: dict[TopicPartition, int | None] = {}
        """The partitions that this worker owns, with their committed offsets."""
        self._queue: collections.deque[Record] = collections.deque()
        self._attempts = 0
        """The number of failed calls for the first record of the queue."""
        self._retry_at = 0.0
        self._next_poll_at = 0.0
        self._next_topic_check_at = 0.0

    async def run(self) -> None:
        """Process records until an error occurs. The group is joined only if the import succeeds,
        so that other instances keep the partitions."""
        await self._function.start()
        async with asyncio.timeout(KAFKA_TIMEOUT_S):
            await self._clients.connect()
            await self._check_topics()
            self._consumer = await self._clients.open_consumer()
        self._consumer.subscribe(list(self._options.input), listener=self)
        delivery = (
            ExactlyOnce(self._clients)
            if self._options.exactly_once
            else AtLeastOnce(self._clients, self._consumer)
        )
        while True:
            if not self._queue:
                async with asyncio.timeout(KAFKA_TIMEOUT_S):
                    await self._check_topics()
                    await self._poll()
            async with self._step_lock:
                if self._is_active:
                    await self._step(delivery)
                else:
                    async with asyncio.timeout(KAFKA_TIMEOUT_S):
                        await self._take_over(delivery)

    async def interrupt(self) -> None:
        """Start no further calls, and wait until the results of the finished ones are committed."""
        self._is_active, self._assigned = False, None
        if self._calls is not None and self._calls.when() is None:
            grace_s = min(ABANDON_CALL_S, self._options.session_timeout_ms / 5_000)
            self._calls.reschedule(self._now() + grace_s)
        async with self._step_lock:
            pass

    async def close(self) -> None:
        await self._function.stop()
        await self._clients.close()

    # -- rebalances

    async def on_partitions_revoked(self, revoked: set[TopicPartition]) -> None:
        await self.interrupt()

    def on_partitions_assigned(self, assigned: set[TopicPartition]) -> None:
        """Store the assignment for `run`, because aiokafka ignores errors of this callback."""
        self._assigned = assigned

    async def _take_over(self, delivery: AtLeastOnce | ExactlyOnce) -> None:
        """Drop the fetched records. If there is a new assignment, seek to its committed offsets."""
        self._queue.clear()
        self._attempts = 0
        partitions, consumer = self._assigned, self._consumer
        if partitions is None:
            return
        # Fence the previous owners before reading the committed offsets. Until they are fenced,
        # they could still commit a later offset.
        await delivery.take_over(partitions)
        committed = await self._clients.committed(partitions)
        starts = dict(committed)
        if unread := list(partitions - committed.keys()):
            is_latest = self._options.start_from == "latest"
            look_up = consumer.end_offsets if is_latest else consumer.beginning_offsets
            starts |= await look_up(unread)
        if self._assigned is None:  # the next rebalance has begun
            return
        for partition in partitions:
            consumer.seek(partition, starts[partition])
        self._committed = {partition: committed.get(partition) for partition in partitions}
        self._is_active, self._assigned = True, None
        self._reporter.log.info("Processing %s", counted(len(partitions), "partition"))
        await self._step(delivery)  # commits the start offsets, so that `latest` applies only once

    # -- steps

    async def _check_topics(self) -> None:
        """Check at intervals that the brokers respond and the topics exist, because aiokafka's
        consumer reports neither problem."""
        if self._now() >= self._next_topic_check_at:
            await self._clients.ensure_topics()
            self._next_topic_check_at = self._now() + TOPIC_CHECK_INTERVAL_S

    async def _poll(self) -> None:
        """Fill the queue in small portions, because a compressed fetch can hold large records."""
        await asyncio.sleep(max(0, self._next_poll_at - self._now()))
        size, wait_ms = 0, POLL_MS
        while size < STEP_BYTES and len(self._queue) < QUEUE_RECORDS:
            fetched = await self._consumer.getmany(timeout_ms=wait_ms, max_records=POLL_RECORDS)
            if not fetched:
                break
            records = [to_record(one) for some in fetched.values() for one in some]
            self._queue += records
            size += sum(len(one.key or b"") + len(one.value or b"") for one in records)
            wait_ms = 0
        is_busy = size >= BUSY_BYTES or len(self._queue) >= BUSY_RECORDS
        self._next_poll_at = self._now() + (0 if is_busy else COMMIT_INTERVAL_S)

    async def _step(self, delivery: AtLeastOnce | ExactlyOnce) -> None:
        batch = Batch()
        try:
            async with asyncio.timeout(None) as self._calls:
                await self._process(batch)
        except TimeoutError:
            await self._function.stop()
        finally:
            self._calls = None
        async with asyncio.timeout(KAFKA_TIMEOUT_S):
            await self._add_positions(batch)
            if batch.offsets:
                await delivery.deliver(batch)
        self._committed.update(batch.offsets)
        self._report(batch)

    async def _process(self, batch: Batch) -> None:
        """Call the function until it is time to write the batch, or until a record has to wait for
        a retry."""
        if self._attempts and (delay_s := self._retry_at - self._now()) > 0:
            await asyncio.sleep(min(delay_s, COMMIT_INTERVAL_S))
            return
        due = self._now() + STEP_S
        while self._queue and self._is_active and self._now() < due and batch.size < STEP_BYTES:
            record = self._queue[0]
            result = await self._function.call(record)
            if isinstance(result, Failure):
                if self._schedule_retry(record, result):
                    return
                result = [results.dead_letter(self._options, record, result, self._attempts)]
                batch.dead_letters += 1
            batch.add(self._queue.popleft(), result)
            self._attempts = 0

    def _schedule_retry(self, record: Record, failure: Failure) -> bool:
        """Report a failed call, and return whether the record gets another attempt."""
        self._attempts += 1
        where = f"offset {record.offset} of {record.topic}-{record.partition}: "
        self._reporter.add_error(failure, where)
        delay_ms = results.retry_delay_ms(self._options, failure, self._attempts)
        self._retry_at = self._now() + (delay_ms or 0) / 1000
        return delay_ms is not None

    async def _add_positions(self, batch: Batch) -> None:
        """If all fetched records are processed, commit past transaction markers and aborted
        records too. They would otherwise count as lag."""
        for partition, committed in self._committed.items():
            if self._queue or not self._is_active:
                return
            if (position := await self._consumer.position(partition)) != committed:
                batch.offsets[partition] = position

    def _report(self, batch: Batch) -> None:
        status = self._reporter.status
        status.processed += batch.processed
        status.produced += sum(map(len, batch.outputs.values())) - batch.dead_letters
        status.dead_letters += batch.dead_letters
        if self._is_active:
            status.state = State.RETRYING if self._attempts else State.RUNNING
            status.partitions = len(self._committed)
            status.lag = sum(
                max(0, (self._consumer.highwater(partition) or 0) - (committed or 0))
                for partition, committed in self._committed.items()
            )


def to_record(fetched: Any) -> Record:
    """Convert aiokafka's ConsumerRecord."""
    return Record(
        value=fetched.value,
        key=fetched.key,
        headers=tuple(fetched.headers),
        topic=fetched.topic,
        partition=fetched.partition,
        offset=fetched.offset,
        timestamp_ms=-1 if fetched.timestamp is None else fetched.timestamp,
    )
