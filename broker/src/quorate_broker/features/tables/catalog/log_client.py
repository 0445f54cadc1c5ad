"""Sends requests to the leader of `_tables`, and creates that topic. Read next: `leader`."""

from __future__ import annotations

from dataclasses import dataclass

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.topics import table_topics
from quorate_broker.core.metadata.topics.topic_names import TABLES_TOPIC
from quorate_broker.core.partition.replica_state import NO_LEADER
from quorate_broker.features.tables import calls
from quorate_broker.interfaces.kafka.context import Context
from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.interfaces.net.peers.peers import NoResponse
from quorate_broker.shared import waiting
from quorate_broker.shared.errors import ErrorCode, KafkaError

RETRY_S = 0.1
PATIENCE_S = 5.0
"""A request is repeated for this long, so that it outlasts an election."""


@dataclass(eq=False)
class LogClient:
    """Every method raises KafkaError."""

    context: Context
    brokers: Calls

    @property
    def has_topic(self) -> bool:
        """Whether `_tables` exists in this broker's metadata."""
        topic = self.context.image.topics.get(TABLES_TOPIC)
        if topic is not None and not topic.internal:
            raise KafkaError(
                ErrorCode.POLICY_VIOLATION,
                f"tables need the name {TABLES_TOPIC}, but a client has created a topic of that "
                "name: move its records to another topic, and delete it",
            )
        return topic is not None

    async def summarize(self) -> calls.Summary:
        if not self.has_topic:
            return calls.Summary(self.context.clock.wall_ms())
        return await self.ask(calls.SUMMARIZE, calls.Summarize())

    async def create_topic(self) -> None:
        """Create `_tables` if it is missing, and then wait until its leader answers."""
        if self.has_topic:
            return
        if self.context.image.feature_level < records.TABLES:
            message = "tables need a cluster whose upgrade is finished: see `quorate status`"
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, message)
        reply = await self.context.controller(commands.CreateTopics((table_topics.NEW_TOPIC,)))
        (result,) = reply.results
        if result.code not in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS):
            raise KafkaError(ErrorCode(result.code), result.message)
        await self.ask(calls.SUMMARIZE, calls.Summarize())

    async def ask[Q, R](self, method: Method[Q, R], request: Q) -> R:
        """Send a request, and repeat it after a retriable error, such as that of an election."""

        def check(error: KafkaError) -> None:
            if not error.code.retriable:
                raise error

        return await waiting.retry(
            lambda: self.ask_once(method, request), KafkaError, RETRY_S, check, PATIENCE_S
        )

    async def ask_once[Q, R](self, method: Method[Q, R], request: Q) -> R:
        leader_id = NO_LEADER
        if self.has_topic:
            leader_id = self.context.leader(self.context.image.topics[TABLES_TOPIC].id, 0).leader_id
        if leader_id == NO_LEADER:
            message = f"the topic {TABLES_TOPIC} has no leader: see `quorate status`"
            raise KafkaError(ErrorCode.LEADER_NOT_AVAILABLE, message)
        try:
            return await self.brokers.ask(leader_id, method, request)
        except NoResponse as error:
            message = f"broker {leader_id} leads {TABLES_TOPIC}, but does not respond"
            raise KafkaError(ErrorCode.NETWORK_EXCEPTION, message) from error
