"""Sends the Kafka requests of one user of the HTTP Proxy to the right brokers.

A broker cannot use a Kafka client library for these requests, because it cannot authenticate as a
user who presented a client certificate. A broker therefore calls the Kafka handlers directly,
whereas a flanking node connects as a Kafka client. `Transport` hides this difference. Read next:
`pages`, `offsets`.
"""

from __future__ import annotations

import asyncio
import collections
import uuid
from collections.abc import Awaitable, Callable, Iterable
from typing import Any, NamedTuple, Protocol, TypeVar

from quorate_broker.bounded_map import BoundedMap
from quorate_broker.clock import Clock
from quorate_broker.errors import ErrorCode, KafkaError
from quorate_broker.wire.apis import BY_REQUEST, ApiKey
from quorate_broker.wire.messages import find_coordinator, metadata

T = TypeVar("T")

ANY_BROKER = -2
VERSIONS: dict[int, int] = {
    ApiKey.METADATA: 12,
    ApiKey.FETCH: 13,
    ApiKey.LIST_OFFSETS: 6,
    ApiKey.FIND_COORDINATOR: 3,
    ApiKey.OFFSET_COMMIT: 8,
    ApiKey.OFFSET_FETCH: 7,
}
REQUEST_MS = 5_000
RETRY_MS = 15_000
"""How long an operation is retried after a temporary error. This covers a leader election."""
BACKOFF_S = 0.2
METADATA_MAX_AGE_MS = 2_000
MAX_TOPICS = 1_000
"""The maximum number of topics whose metadata is cached."""
MAX_TOPIC_NAME = 249
IDLE_S = 30.0


class Partition(NamedTuple):
    topic: str
    number: int


Positions = dict[Partition, int]
"""The offset of the next record of each partition."""


class Topic(NamedTuple):
    id: uuid.UUID
    leaders: tuple[int, ...]
    """The leader of each partition, or -1."""
    read_ms: int


class NotFound(KafkaError):
    """The metadata has no such topic or partition. Unlike a leader's error, this is not retried."""

    def __init__(self, message: str) -> None:
        super().__init__(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, message)


class Transport(Protocol):
    """Runs Kafka requests in the name of one user."""

    async def ask(self, node_id: int, request: object, version: int, wait_ms: int) -> Any:
        """See `Gateway.ask`. A Fetch request with a wait may only signal that records have arrived,
        so the caller has to fetch them again."""
        ...

    def close(self) -> None:
        """Close the connections. The next request opens new ones."""
        ...


def check(number: int, subject: str) -> None:
    """Raise the error of a Kafka response, if any. `subject` is, for example, "topic logs"."""
    if not number:
        return
    try:
        code = ErrorCode(number)
    except ValueError:
        code = ErrorCode.UNKNOWN_SERVER_ERROR
    if code in (ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.GROUP_AUTHORIZATION_FAILED):
        raise KafkaError(code, f"no permission to read {subject}")
    raise KafkaError(code, f"the request for {subject} failed with {code.name}")


def is_temporary(error: KafkaError) -> bool:
    is_retriable = error.code.retriable or error.code is ErrorCode.BROKER_NOT_AVAILABLE
    return is_retriable and not isinstance(error, NotFound)


class Gateway:
    """One user's access to the cluster. All requests of that user share it.

    The methods raise KafkaError. On a flanking node, they also raise AuthenticationFailed. An idle
    gateway closes its connections, and stays usable.
    """

    def __init__(self, transport: Transport, clock: Clock) -> None:
        self.clock = clock
        self.fetching: dict[int, asyncio.Lock] = collections.defaultdict(asyncio.Lock)
        """Allows one fetch at a time for each broker, because a response may ask the client to
        pause before its next fetch."""
        self._transport = transport
        self._topics: BoundedMap[str, Topic] = BoundedMap(MAX_TOPICS)
        self._throttled_until_ms: dict[int, int] = {}
        self._in_flight = 0
        self._was_used = False
        self._idle_timer: asyncio.TimerHandle | None = None

    async def ask(
        self, node_id: int, request: object, version: int | None = None, wait_ms: int = 0
    ) -> Any:
        """Send a request once. `wait_ms` is how long the broker may hold back its response."""
        if node_id == -1:
            raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, "a partition has no leader; try again")
        if version is None:
            version = VERSIONS[BY_REQUEST[type(request)].key]
        self._in_flight += 1
        self._was_used = True
        if self._idle_timer is None:
            self._close_if_idle()
        try:
            async with asyncio.timeout((REQUEST_MS + wait_ms) / 1000):
                response = await self._transport.ask(node_id, request, version, wait_ms)
        except TimeoutError:
            message = "a broker did not answer in time; try again"
            raise KafkaError(ErrorCode.NETWORK_EXCEPTION, message) from None
        finally:
            self._in_flight -= 1
        if throttle_ms := getattr(response, "throttle_time_ms", 0):
            throttle_ms = max(throttle_ms, self.throttle_ms(node_id))
            self._throttled_until_ms[node_id] = self.clock.monotonic_ms() + throttle_ms
        return response

    def throttle_ms(self, node_id: int) -> int:
        """Return how long the user must wait before the next fetch from a broker (KIP-219)."""
        until_ms = self._throttled_until_ms.get(node_id)
        return 0 if until_ms is None else max(0, until_ms - self.clock.monotonic_ms())

    async def retry(self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Repeat an operation with fresh metadata after temporary errors, for `RETRY_MS`."""
        until_ms = self.clock.monotonic_ms() + RETRY_MS
        while True:
            try:
                return await attempt()
            except KafkaError as error:
                if not is_temporary(error) or self.clock.monotonic_ms() >= until_ms:
                    raise
            await self.back_off()

    async def back_off(self) -> None:
        self.expire_metadata()
        await asyncio.sleep(BACKOFF_S)

    def expire_metadata(self) -> None:
        self._topics.clear()

    async def metadata(self, names: Iterable[str] | None) -> metadata.MetadataResponse:
        """Describe these topics, or all topics that the user may see. No topic is created."""
        topics = None if names is None else [metadata.MetadataRequestTopic(name=n) for n in names]
        request = metadata.MetadataRequest(topics=topics, allow_auto_topic_creation=False)
        response: metadata.MetadataResponse = await self.ask(ANY_BROKER, request)
        return response

    async def topic(self, name: str) -> Topic:
        """Return a topic's cached metadata."""
        if len(name) > MAX_TOPIC_NAME:
            raise NotFound(f"no topic has a name of more than {MAX_TOPIC_NAME} characters")
        found, now_ms = self._topics.get(name), self.clock.monotonic_ms()
        if found is not None and now_ms - found.read_ms < METADATA_MAX_AGE_MS:
            return found
        (one,) = (await self.metadata([name])).topics
        missing = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.INVALID_TOPIC_EXCEPTION)
        if one.error_code in missing:
            raise NotFound(f"no topic {name}")
        check(one.error_code, f"topic {name}")
        ordered = sorted((each.partition_index, each.leader_id) for each in one.partitions)
        found = Topic(one.topic_id, tuple(leader for _, leader in ordered), now_ms)
        self._topics[name] = found
        return found

    async def by_leader(self, partitions: Iterable[Partition]) -> dict[int, list[Partition]]:
        """Group partitions by their leader, which is -1 for those that have none."""
        groups: dict[int, list[Partition]] = {}
        for one in partitions:
            leaders = (await self.topic(one.topic)).leaders
            if one.number >= len(leaders):  # the partition may have just been added
                self.expire_metadata()
                leaders = (await self.topic(one.topic)).leaders
            if not 0 <= one.number < len(leaders):
                last = len(leaders) - 1
                raise NotFound(f"topic {one.topic} has partitions 0 to {last}, not {one.number}")
            groups.setdefault(leaders[one.number], []).append(one)
        return groups

    async def coordinator(self, group: str) -> int:
        response = await self.ask(ANY_BROKER, find_coordinator.FindCoordinatorRequest(key=group))
        check(response.error_code, f"group {group}")
        return int(response.node_id)

    def close(self) -> None:
        if self._idle_timer is not None:
            self._idle_timer.cancel()
            self._idle_timer = None
        self._transport.close()

    def _close_if_idle(self) -> None:
        is_throttled = any(map(self.throttle_ms, self._throttled_until_ms))
        if self._was_used or self._in_flight or is_throttled:
            self._was_used = False
            self._idle_timer = asyncio.get_running_loop().call_later(IDLE_S, self._close_if_idle)
        else:
            self.close()
