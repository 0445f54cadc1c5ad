"""An idempotent producer that a test moves between topics and clusters, and makes retry."""

from __future__ import annotations

from collections import Counter

from quorate_broker.core.wire import batch
from quorate_broker.interfaces.client import producer
from quorate_broker.interfaces.client.gateway import Partition
from quorate_testkit.broker.clients.topic_client import TopicClient


class CountingProducer:
    """Writes to partition 0. Like Kafka's clients, it counts its batches by the topic's name."""

    def __init__(self, identity: tuple[int, int]) -> None:
        self._id, self._epoch = identity
        self._counts: Counter[str] = Counter()
        self._last: dict[str, bytearray] = {}

    @classmethod
    async def start(cls, client: TopicClient) -> CountingProducer:
        return cls(await client.gateway.retry(lambda: producer.allocate_id(client.gateway)))

    async def write(self, client: TopicClient, topic: str, *values: bytes) -> None:
        """Writes each value in a batch of its own, and waits for its acknowledgement."""
        for value in values:
            self._last[topic] = batch.build(
                [batch.Record(None, value)],
                timestamp_ms=client.gateway.clock.wall_ms(),
                producer_id=self._id,
                producer_epoch=self._epoch,
                base_sequence=self._counts[topic],
            )
            self._counts[topic] += 1
            await self.repeat(client, topic)

    async def repeat(self, client: TopicClient, topic: str) -> None:
        """Sends the topic's last batch again, as if its acknowledgement had been lost."""
        gateway = client.gateway
        built = self._last[topic]
        await gateway.retry(
            lambda: producer.append(gateway, Partition(topic, 0), built, producer.TIMEOUT_MS)
        )

    def forget(self, topic: str) -> None:
        """Begins to count at 0 again."""
        del self._counts[topic]
