"""Opens and closes a processor's aiokafka clients, and looks up topics and committed offsets.

A client is never reused after an error, because its state is then unknown. Read next: `delivery`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable
from typing import Any

import aiokafka
from aiokafka import TopicPartition, errors
from aiokafka.protocol.admin import CreateTopicsRequest
from aiokafka.protocol.commit import OffsetFetchRequest

from quorate_broker.processors import credentials
from quorate_broker.processors.options import Options, group_id
from quorate_broker.processors.results import ProcessorError
from quorate_broker.processors.status import Reason

CLOSE_TIMEOUT_S = 2.0
RETRY_S = 0.2
CREATE_TIMEOUT_MS = 10_000
METADATA_MAX_AGE_MS = 30_000
FETCH_BYTES = 4 << 20
PARTITION_FETCH_BYTES = 256 << 10
_GROUP_COORDINATOR = 0
_BROKER_DEFAULT = -1
_FOREVER_MS = 2**31 - 1


class Clients:
    """Owns the clients, and every task of the event loop that starts after this object is made."""

    def __init__(self, options: Options) -> None:
        self._options = options
        self.group = group_id(options.name)
        self._older_tasks = asyncio.all_tasks()
        self._arguments: dict[str, object] = {}
        self._client: Any = None
        self._open: list[Any] = []

    async def connect(self) -> None:
        self._arguments = credentials.load(self._options) | {
            "client_id": self.group,
            # A JoinGroup request may wait for a whole session timeout.
            "request_timeout_ms": self._options.session_timeout_ms + 10_000,
        }
        self._client = aiokafka.AIOKafkaClient(**self._arguments)
        await self._client.bootstrap()

    async def open_consumer(self) -> Any:
        session_ms = self._options.session_timeout_ms
        consumer = aiokafka.AIOKafkaConsumer(
            group_id=self.group,
            enable_auto_commit=False,
            auto_offset_reset="earliest",  # applies if retention has deleted unread records
            isolation_level="read_committed",
            session_timeout_ms=session_ms,
            heartbeat_interval_ms=min(1_000, session_ms // 4),
            max_poll_interval_ms=_FOREVER_MS,  # each call of the function has its own time limit
            metadata_max_age_ms=METADATA_MAX_AGE_MS,
            fetch_max_bytes=FETCH_BYTES,
            max_partition_fetch_bytes=PARTITION_FETCH_BYTES,
            **self._arguments,
        )
        return await self._start(consumer)

    async def open_producer(self, transactional_id: str | None = None) -> Any:
        producer = aiokafka.AIOKafkaProducer(
            enable_idempotence=True,
            transactional_id=transactional_id,
            max_batch_size=128 << 10,
            **self._arguments,
        )
        return await self._start(producer)

    async def _start(self, client: Any) -> Any:
        self._open.append(client)
        await client.start()
        return client

    async def close_producers(self, producers: Iterable[Any]) -> None:
        for producer in producers:
            await producer.stop()
            self._open.remove(producer)

    async def ensure_topics(self) -> None:
        """Create missing topics where allowed. Raises ProcessorError if a topic stays missing.

        All topics are listed, because a request for specific ones could create them automatically.
        """
        options = self._options
        existing = (await self._client.fetch_all_metadata()).topics()
        wanted = dict.fromkeys((*options.input, *options.output), options.create_topics)
        for topic, partitions in (wanted | {options.dead_letter_topic: _BROKER_DEFAULT}).items():
            if topic not in existing and (problem := await self._create(topic, partitions)):
                message = f"topic {topic!r} does not exist, or the user has no ACL for it{problem}"
                raise ProcessorError(Reason.TOPIC_MISSING, message)

    async def _create(self, topic: str, partitions: int) -> str:
        """Try to create a topic. Return the end of the error message, or "" on success."""
        if not partitions:
            return ": create the topic or add the ACL"
        request = CreateTopicsRequest(
            [(topic, partitions, _BROKER_DEFAULT, [], [])], CREATE_TIMEOUT_MS, validate_only=False
        )
        response = await self._client.send(self._client.get_random_node(), request)
        _, code, message = response.topic_errors[0]
        if code in (0, errors.TopicAlreadyExistsError.errno):
            return ""
        return f", and creating it failed: {message or errors.for_code(code).message}"

    async def committed(self, partitions: Collection[TopicPartition]) -> dict[TopicPartition, int]:
        """Return the offsets that the group has committed for these partitions.

        aiokafka's own method ignores the response's top-level error. While the coordinator moves,
        it therefore reports no offsets, and the processor would repeat or skip records.
        """
        while partitions:
            try:
                return await self._fetch_committed(partitions)
            except errors.KafkaError as error:
                if not error.retriable:
                    raise
            await asyncio.sleep(RETRY_S)
        return {}

    async def _fetch_committed(
        self, partitions: Collection[TopicPartition]
    ) -> dict[TopicPartition, int]:
        by_topic: dict[str, list[int]] = {}
        for topic, index in partitions:
            by_topic.setdefault(topic, []).append(index)
        node = await self._client.coordinator_lookup(_GROUP_COORDINATOR, self.group)
        request = OffsetFetchRequest(self.group, list(by_topic.items()))
        response = await self._client.send(node, request)
        _raise_for(response.error_code)
        found = {}
        for topic, entries in response.topics:
            for index, offset, *_, code in entries:
                _raise_for(code)
                if offset >= 0:
                    found[TopicPartition(topic, index)] = offset
        return found

    async def close(self) -> None:
        """Leave the group and close the clients, even if the brokers do not respond.

        Without a response, aiokafka's `stop` waits forever. Some of aiokafka's tasks also ignore
        their first cancellation.
        """
        closing = [client.stop() for client in self._open]
        closing += [] if self._client is None else [self._client.close()]
        closed = asyncio.gather(*closing, return_exceptions=True)
        await asyncio.wait([closed], timeout=CLOSE_TIMEOUT_S)
        while remaining := asyncio.all_tasks() - self._older_tasks:
            for task in remaining:
                task.cancel()
            await asyncio.wait(remaining, timeout=RETRY_S)


def _raise_for(code: int) -> None:
    if code:
        raise errors.for_code(code)()
