"""The clients that check what brokers do behind broken links. Next: `run`."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from quorate_broker.core.security.acls import Permission
from quorate_broker.core.security.principal import Operation, ResourceType
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.messages import acls, create_topics
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.clients.kafka_client import produce_request
from quorate_testkit.broker.simulation.clock import EPOCH_MS
from quorate_testkit.broker.simulation.whole.clients import TROUBLE, Client, Producer

GUARDED = "guarded"
"""A topic with one partition on each broker, so that no broker can hand its partition over."""


class Intruder(Client):
    """Writes to one broker's partition of `GUARDED`, with a right that will be revoked."""

    acked_us = refused_us = -1
    """When the last acknowledged write began, and the last one that the broker refused."""

    async def run(self, node_id: int) -> None:
        while not self.is_stopped:
            began_us = self.cluster.scheduler.now_us
            records = [batch.Record(None, b"x")]
            content = batch.build(records, timestamp_ms=EPOCH_MS + began_us // 1_000)
            try:
                request = produce_request(GUARDED, content, partition=node_id - 1)
                response = await self.ask(node_id, request, 7)
                code = response.responses[0].partition_responses[0].error_code
            except TROUBLE:
                code = ErrorCode.NETWORK_EXCEPTION
            if code:
                self.refused_us = began_us
            else:
                self.acked_us = began_us
            await asyncio.sleep(0.4)


class Guard(Client):
    """An administrator, who repeats each request at any broker until it succeeds."""

    async def make(self, name: str, assignment: Sequence[Sequence[int]]) -> None:
        rows = [
            create_topics.CreatableReplicaAssignment(partition_index=index, broker_ids=replicas)
            for index, replicas in enumerate(assignment)
        ]
        topic = create_topics.CreatableTopic(
            name=name, num_partitions=-1, replication_factor=-1, assignments=rows
        )
        request = create_topics.CreateTopicsRequest(topics=[topic], timeout_ms=2_000)
        while True:
            try:
                code = (await self.ask(self.anybody(), request, 4)).topics[0].error_code
            except TROUBLE:
                code = ErrorCode.NETWORK_EXCEPTION
            if code in (0, ErrorCode.TOPIC_ALREADY_EXISTS):
                return
            await self.pause()

    async def deny(self) -> None:
        creation = acls.AclCreation(
            resource_type=ResourceType.TOPIC,
            resource_name=GUARDED,
            principal="User:ANONYMOUS",
            host="*",
            operation=Operation.WRITE,
            permission_type=Permission.DENY,
        )
        request = acls.CreateAclsRequest(creations=[creation])
        while True:
            try:
                code = (await self.ask(self.anybody(), request, 1)).results[0].error_code
            except TROUBLE:
                code = ErrorCode.NETWORK_EXCEPTION
            if not code:
                return
            await self.pause()


class Newcomer(Producer):
    """A producer that asks any broker for the leader before each record."""

    async def write(self, partition: int) -> None:
        """Writes a record that needs a large packet, and retries until it is acknowledged."""
        self._leaders.clear()
        while True:
            self._made += 1
            value = f"{self.name}-{self._made}:".encode() + self._make_padding(partition)
            self.history.was_sent(value, None)
            if (offset := await self._try(partition, batch.Record(None, value))) is not None:
                self.history.was_acked((self.topic, partition, offset), value, None)
                return
            await self.pause()
