"""Forwards one user's HTTP Proxy requests to the brokers, as a Kafka client. This module runs on
flanking nodes, which serve the HTTP Proxy but store no data.

Each batch goes to the leader of its partition. This node reads the user's authorized operations
from the Metadata response. The node can therefore return the same authorization errors as the HTTP
Proxy of a broker. Topics are never created.
Read next: `connections`, `produce.topic_writer`.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from quorate_broker.bounded_map import BoundedMap
from quorate_broker.clock import Clock
from quorate_broker.config.network import Address
from quorate_broker.errors import ErrorCode, KafkaError
from quorate_broker.proxy.connections import Brokers, Connections
from quorate_broker.proxy.partitioner import StickyPartitioner
from quorate_broker.proxy.payload import Refusal
from quorate_broker.proxy.port import ProxyRecord, RecordResult
from quorate_broker.proxy.produce.producers import IdleProducers
from quorate_broker.proxy.produce.topic_writer import TopicWriter
from quorate_broker.proxy.sign_in import Credential
from quorate_broker.proxy.throttling import MAX_WAIT_MS
from quorate_broker.quotas.quotas import PRODUCER_BYTE_RATE
from quorate_broker.security.principal import Client, Operation
from quorate_broker.security.sasl import AuthenticationFailed
from quorate_broker.wire.messages import describe_cluster, init_producer_id, metadata, produce

METADATA_MAX_AGE_MS = 5_000
METADATA_SECONDS = 5.0
MAX_TOPICS = 1_000
"""The maximum number of topics whose metadata is cached."""
TARGET_BATCH_BYTES = 64 * 1024


@dataclass(frozen=True, slots=True)
class _Topic:
    """The cached metadata of a topic."""

    read_ms: int
    leaders: tuple[Address | None, ...]
    """The leader's address for each partition, or None if the partition has no leader."""
    is_internal: bool
    is_writable: bool


class RemotePort:
    """Implements `port.ProxyPort` for one user, or for unauthenticated clients if there is no
    credential."""

    def __init__(
        self, brokers: Brokers, clock: Clock, credential: Credential | None = None
    ) -> None:
        self._settings = brokers.settings
        self._clock = clock
        self._connections = Connections(brokers, credential)
        self._partitioner = StickyPartitioner(self._settings.node_id)
        self._producers = IdleProducers()
        self._topics: BoundedMap[str, _Topic] = BoundedMap(MAX_TOPICS)
        self._reading = asyncio.Lock()
        self._known: tuple[Address, ...] = ()
        self._throttled_until_ms = 0
        self.used_ms = clock.monotonic_ms()
        """The time at which a request last used this object."""
        self.ready = False
        """Whether a broker has been reached. The node sets this flag."""

    async def connect(self) -> None:
        """Connect and authenticate, unless a connection is already open.

        Raises AuthenticationFailed, or KafkaError BROKER_NOT_AVAILABLE.
        """
        self.used_ms = self._clock.monotonic_ms()
        await self._connections.any(self._known)

    def close(self) -> None:
        """Close the connections; the next request opens new connections."""
        self._connections.close()

    async def topics(self) -> list[str]:
        """Return the topic names. Raises AuthenticationFailed if the brokers reject the user."""
        found = await self._read_metadata(None)
        return sorted(one.name for one in found.topics if not one.is_internal)

    async def brokers(self) -> list[int]:
        return sorted(one.node_id for one in (await self._read_metadata([])).brokers)

    async def may_describe_cluster(self) -> bool:
        """Whether the user has Describe on the cluster, which allows reading the Admin API."""
        request = describe_cluster.DescribeClusterRequest(
            include_cluster_authorized_operations=True
        )
        answer = await self._ask(request)
        return bool(answer.cluster_authorized_operations & (1 << Operation.DESCRIBE))

    async def produce(
        self, topic: str, records: Sequence[ProxyRecord], client: Client
    ) -> list[RecordResult]:
        await self._wait_for_quota()
        found = await self._find(topic)
        if not found.is_writable:
            raise _not_writable(topic)
        if found.is_internal:
            raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, f"{topic} is internal")
        available = [index for index, leader in enumerate(found.leaders) if leader is not None]
        writer = TopicWriter(
            topic=topic,
            partitions=len(found.leaders),
            max_batch_bytes=self._settings.message_max_bytes,
            target_batch_bytes=TARGET_BATCH_BYTES,
            timeout_ms=self._settings.proxy_produce_timeout_ms,
            clock=self._clock,
            producers=self._producers,
            new_producer_id=lambda: self._new_producer_id(topic),
            append=lambda partition, built: self._append(topic, partition, built),
        )
        choose = self._partitioner.for_request(len(found.leaders), available)
        placed = await writer.write(records, choose)
        errors = {one.error for one in placed}
        if errors == {ErrorCode.SASL_AUTHENTICATION_FAILED}:
            raise AuthenticationFailed(placed[0].reason)
        if errors == {ErrorCode.TOPIC_AUTHORIZATION_FAILED}:  # the permission was just revoked
            raise _not_writable(topic)
        return placed

    async def _wait_for_quota(self) -> None:
        """Wait until the brokers' throttle time is over. The brokers would not read a request
        before then.

        As on a broker, the request is refused with status 429 if the wait would exceed
        `MAX_WAIT_MS`.
        """
        wait_ms = self._throttled_until_ms - self._clock.monotonic_ms()
        if wait_ms > MAX_WAIT_MS:
            seconds = math.ceil(wait_ms / 1000)
            raise Refusal(429, f"{PRODUCER_BYTE_RATE} of the client is exceeded", seconds)
        if wait_ms > 0:
            await asyncio.sleep(wait_ms / 1000)

    async def _append(self, topic: str, partition: int, built: bytearray) -> int:
        """Append one batch and return its base offset. Raises KafkaError."""
        try:
            return await self._send(await self._find(topic), topic, partition, built)
        except AuthenticationFailed as failure:
            raise KafkaError(ErrorCode.SASL_AUTHENTICATION_FAILED, str(failure)) from None

    async def _new_producer_id(self, topic: str) -> int:
        """Request a producer id, for which Write on any topic suffices. Raises KafkaError."""
        try:
            answer = await self._ask(
                init_producer_id.InitProducerIdRequest(transaction_timeout_ms=-1)
            )
        except AuthenticationFailed as failure:
            raise KafkaError(ErrorCode.SASL_AUTHENTICATION_FAILED, str(failure)) from None
        if answer.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            raise _not_writable(topic)
        if answer.error_code:
            raise KafkaError(to_code(answer.error_code), "the brokers allocated no producer id")
        return int(answer.producer_id)

    async def _send(self, found: _Topic, topic: str, partition: int, built: bytearray) -> int:
        leader = found.leaders[partition] if partition < len(found.leaders) else None
        data = produce.PartitionProduceData(index=partition, records=built)
        request = produce.ProduceRequest(
            acks=-1,
            timeout_ms=self._settings.proxy_produce_timeout_ms,
            topic_data=[produce.TopicProduceData(name=topic, partition_data=[data])],
        )
        try:
            if leader is None:
                raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE)
            answer = await (await self._connections.to(leader)).ask(request)
            until_ms = self._clock.monotonic_ms() + answer.throttle_time_ms
            self._throttled_until_ms = max(self._throttled_until_ms, until_ms)
            result = answer.responses[0].partition_responses[0]
            if result.error_code:
                raise KafkaError(to_code(result.error_code), result.error_message)
        except KafkaError:
            if self._topics.get(topic) is found:  # the leader or the permissions may have changed
                del self._topics[topic]
            raise
        return int(result.base_offset)

    async def _find(self, name: str) -> _Topic:
        """Return a topic's metadata. Raises KafkaError, such as UNKNOWN_TOPIC_OR_PARTITION."""
        try:
            async with asyncio.timeout(METADATA_SECONDS), self._reading:
                found, now_ms = self._topics.get(name), self._clock.monotonic_ms()
                self.used_ms = now_ms
                if found is not None and now_ms - found.read_ms < METADATA_MAX_AGE_MS:
                    return found
                asked = await self._read_metadata([metadata.MetadataRequestTopic(name=name)])
        except TimeoutError:
            raise _timeout_error() from None
        found = _read_topic(name, asked, now_ms)
        if found.is_writable:  # a denial is not cached, so a new permission applies immediately
            self._topics[name] = found
        return found

    async def _read_metadata(self, topics: list[metadata.MetadataRequestTopic] | None) -> Any:
        answer = await self._ask(
            metadata.MetadataRequest(
                topics=topics,
                allow_auto_topic_creation=False,
                include_topic_authorized_operations=True,
            )
        )
        self._known = tuple(Address(one.host, one.port) for one in answer.brokers)
        return answer

    async def _ask(self, request: object) -> Any:
        """Send a request to any broker and return the response. Reconnects once if necessary."""
        try:
            async with asyncio.timeout(METADATA_SECONDS):
                try:
                    return await (await self._connections.any(self._known)).ask(request)
                except KafkaError as error:
                    if error.code is not ErrorCode.NETWORK_EXCEPTION:
                        raise
                return await (await self._connections.any(self._known)).ask(request)
        except TimeoutError:
            raise _timeout_error() from None


def _not_writable(topic: str) -> KafkaError:
    """Build the same authorization error that a broker's own proxy returns."""
    message = f"no permission to write to topic {topic}"
    return KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, message)


def _timeout_error() -> KafkaError:
    message = f"no broker answered within {METADATA_SECONDS:.0f} s"
    return KafkaError(ErrorCode.BROKER_NOT_AVAILABLE, message)


def _read_topic(name: str, asked: metadata.MetadataResponse, now_ms: int) -> _Topic:
    """Convert the only topic of a Metadata response. Raises KafkaError."""
    (answer,) = asked.topics
    match to_code(answer.error_code):
        case ErrorCode.NONE:
            pass
        case ErrorCode.UNKNOWN_TOPIC_OR_PARTITION | ErrorCode.INVALID_TOPIC_EXCEPTION:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"no topic {name}")
        case ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise _not_writable(name)
        case code:
            raise KafkaError(code)
    addresses = {one.node_id: Address(one.host, one.port) for one in asked.brokers}
    leaders = {one.partition_index: addresses.get(one.leader_id) for one in answer.partitions}
    return _Topic(
        now_ms,
        tuple(leaders.get(index) for index in range(len(leaders))),
        answer.is_internal,
        bool(answer.topic_authorized_operations & (1 << Operation.WRITE)),
    )


def to_code(number: int) -> ErrorCode:
    """Convert a number to an error code; a number that is unknown becomes UNKNOWN_SERVER_ERROR."""
    try:
        return ErrorCode(number)
    except ValueError:
        return ErrorCode.UNKNOWN_SERVER_ERROR
