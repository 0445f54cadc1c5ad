"""A member of a share group that reads one partition, and follows its leader."""

from __future__ import annotations

from typing import Any

from quorate_broker.core.groups.share.deliveries import Type
from quorate_broker.core.wire.messages import share_fetch
from quorate_broker.core.wire.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from quorate_broker.interfaces.client.gateway import Gateway, Partition, check
from quorate_testkit.broker.clients.topic_client import TopicClient


class ShareMember:
    """It joins once and sends no further heartbeat, because leaders do not check membership."""

    def __init__(self, gateway: Gateway, group: str, partition: Partition, name: str = "a") -> None:
        self.gateway = gateway
        self._partition = partition
        self._ids: dict[str, Any] = {"group_id": group, "member_id": name}
        self._epoch = 0

    async def join(self, **settings: object) -> None:
        """Changes these settings of the group first. Underscores stand for dots."""
        gateway, group = self.gateway, self._ids["group_id"]
        await TopicClient(gateway).configure_group(group, **settings)
        join = ShareGroupHeartbeatRequest(
            subscribed_topic_names=[self._partition.topic], **self._ids
        )

        async def attempt() -> None:
            check((await gateway.ask(await gateway.coordinator(group), join)).error_code, group)

        await gateway.retry(attempt)

    async def fetch(self, wait_ms: int = 500, min_bytes: int = 1) -> dict[int, int]:
        """Returns the delivery count of each acquired offset."""
        fields = {"max_wait_ms": wait_ms, "min_bytes": min_bytes, "max_records": 500}
        answers = await self.gateway.retry(
            lambda: self._ask(share_fetch.ShareFetchRequest, {}, fields)
        )
        return {
            offset: each.delivery_count
            for one in answers
            for each in one.acquired_records
            for offset in range(each.first_offset, each.last_offset + 1)
        }

    async def acknowledge(self, types: dict[int, Type]) -> None:
        """Tries once. Raises KafkaError."""
        fields = {"is_renew_ack": Type.RENEW in types.values()}
        await self._ask(share_fetch.ShareAcknowledgeRequest, types, fields)

    async def _ask(self, kind: Any, types: dict[int, Type], fields: dict[str, Any]) -> list[Any]:
        epoch, self._epoch = self._epoch, 0  # after an error, the next fetch begins a new session
        batches = [
            share_fetch.AcknowledgementBatch(
                first_offset=at, last_offset=at, acknowledge_types=[one]
            )
            for at, one in sorted(types.items())
        ]
        name, index = self._partition
        named = share_fetch.FetchPartition(partition_index=index, acknowledgement_batches=batches)
        topic = await self.gateway.topic(name)
        topics = [share_fetch.FetchTopic(topic_id=topic.id, partitions=[named])]
        request = kind(share_session_epoch=epoch, topics=topics, **self._ids, **fields)
        wait_ms = fields.get("max_wait_ms", 0)
        response = await self.gateway.ask(topic.leaders[index], request, wait_ms=wait_ms)
        answers = [one for each in response.responses for one in each.partitions]
        for one in response, *answers:
            check(one.error_code, str(self._partition))
        self._epoch = epoch + 1
        return answers
