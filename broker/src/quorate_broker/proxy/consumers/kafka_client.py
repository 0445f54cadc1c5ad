"""Lets aiokafka send its requests through a user's `Gateway`, instead of its own connections.

aiokafka cannot authenticate for a user who presented a client certificate, because the broker does
not have the user's key. On a flanking node, the gateway also lets all instances of a user share
their connections. Read next: `kafka_consumer`.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Collection
from typing import Any

from aiokafka import errors
from aiokafka.client import AIOKafkaClient
from aiokafka.protocol.metadata import MetadataRequest

from quorate_broker.client.gateway import ANY_BROKER, Gateway
from quorate_broker.errors import ErrorCode
from quorate_broker.proxy.consumers.calls import FAILURES
from quorate_broker.proxy.reading.fetching import Access
from quorate_broker.wire import codec
from quorate_broker.wire.apis import APIS, ApiKey

REBALANCE_TIMEOUT_MS = 60_000
METADATA_MAX_AGE_MS = 10_000
BACKOFF_S = 0.5
_WAIT_FOR_MEMBERS = (ApiKey.JOIN_GROUP, ApiKey.SYNC_GROUP)


class GatewayClient(AIOKafkaClient):  # type: ignore[misc]
    """An aiokafka client without sockets. `access` returns the user's current gateway."""

    def __init__(self, access: Callable[[], Access]) -> None:
        super().__init__(metadata_max_age_ms=METADATA_MAX_AGE_MS)
        self._access = access
        self._described: set[str] = set()
        self.getting_member_id = asyncio.Lock()
        self.missing: set[str] = set()
        """The topics that the last metadata lacked."""
        self.failure: Exception | None = None
        """The error of the last request, or None. aiokafka retries without reporting errors."""

    async def bootstrap(self) -> None:
        """Start the task that refreshes the metadata. `KafkaConsumer.leave` ends that task."""
        self._sync_task = asyncio.create_task(self._md_synchronizer())  # noqa: TID251

    async def ready(self, node_id: int, *, group: int = 0) -> bool:
        return True

    def get_random_node(self) -> int:
        return ANY_BROKER

    async def send(self, node_id: int, request: Any, *, group: int = 0) -> Any:
        api, access = APIS[request.API_KEY], self._access()
        theirs = request.prepare({api.key: (api.min_version, api.max_version)})
        version = theirs.API_VERSION
        ours: Any = codec.decode(api.request, version, memoryview(theirs.encode()))[0]
        wait_ms = REBALANCE_TIMEOUT_MS if api.key in _WAIT_FOR_MEMBERS else 0
        try:
            access.check()
            is_first_join = api.key is ApiKey.JOIN_GROUP and not ours.member_id
            async with self.getting_member_id if is_first_join else contextlib.nullcontext():
                response = await access.gateway.ask(node_id, ours, version, wait_ms)
        except FAILURES as failure:
            self.failure = failure
            if api.key is not ApiKey.METADATA:
                self.force_metadata_update()
            await asyncio.sleep(BACKOFF_S)
            raise errors.KafkaConnectionError(str(failure)) from None
        self.failure = None
        if api.key is ApiKey.OFFSET_COMMIT:
            await _check_committed_topics(access.gateway, response)
        return theirs.RESPONSE_TYPE.decode(b"".join(codec.encode(response, version)))

    async def _metadata_update(self, cluster: Any, topics: Collection[str]) -> bool:
        """Refresh the metadata of `topics`. Unlike aiokafka's method, this one creates no topic."""
        if set(topics) == self._described:  # aiokafka asks in a loop while a leader is missing
            await asyncio.sleep(BACKOFF_S)
        self._described = set(topics)
        request = MetadataRequest(list(topics), allow_auto_topic_creation=False)
        try:
            cluster.update_metadata(await self.send(ANY_BROKER, request))
        except errors.KafkaError:
            return False
        self.missing = self._described - cluster.topics(exclude_internal_topics=False)
        return True


async def _check_committed_topics(gateway: Gateway, response: Any) -> None:
    """Raise NotFound if a topic was just deleted. aiokafka would keep retrying the commit."""
    for topic in response.topics:
        if any(one.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION for one in topic.partitions):
            gateway.expire_metadata()
            await gateway.topic(topic.name)
