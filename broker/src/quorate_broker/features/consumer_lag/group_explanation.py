"""Collects a consumer group's state and lag, so that the Admin API can explain why it is stalled.

Any broker accepts the request and forwards it to the group coordinator. The coordinator combines
the group's state with log offsets that it requests from the partition leaders. Read next:
`consumer_lag.group_findings`, which turns the result into sentences.
"""

from __future__ import annotations

from dataclasses import dataclass

import msgspec
from msgspec.structs import replace

from quorate_broker.core.groups import placement
from quorate_broker.core.groups.group_report import Position, ReportGroup
from quorate_broker.core.metadata.image import Topic
from quorate_broker.features.consumer_lag import unread_records
from quorate_broker.features.consumer_lag.queue_states import QueueStates
from quorate_broker.features.consumer_lag.record_sizes import RecordSizes
from quorate_broker.features.consumer_lag.trends import Trends, take_reading
from quorate_broker.features.consumer_lag.unread_records import Query, UnreadLookup, UnreadRecords
from quorate_broker.interfaces.admin.view import GroupExplanation, PartitionLag
from quorate_broker.interfaces.kafka.broker_context import BrokerContext
from quorate_broker.interfaces.kafka.share.group_rules import rules_of
from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.interfaces.net.peers.peers import NoResponse
from quorate_broker.runtime.coordinators import dead_letters
from quorate_broker.runtime.settings.component_settings import Retention, topic_retention
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.pacing import finish, paced

TIMEOUT_MS = 15_000


class ExplainGroup(msgspec.Struct, frozen=True):
    """A request from any broker to the group's coordinator."""

    group_id: str


EXPLAIN_GROUP = Method[ExplainGroup, GroupExplanation]("explain-group", TIMEOUT_MS)


@dataclass(eq=False, kw_only=True)
class GroupExplainer:
    """Asks a group's coordinator for the explanation, and builds it on the coordinator."""

    context: BrokerContext
    calls: Calls
    unread: UnreadLookup
    record_sizes: RecordSizes
    queue_states: QueueStates
    trends: Trends

    async def explain(self, group_id: str, with_trends: bool = True) -> GroupExplanation:
        """Request the explanation from the group coordinator. It may lack the trends without
        `with_trends`.

        Raises KafkaError with GROUP_ID_NOT_FOUND or a retriable error code.
        """
        topic = self.context.image.topics.get(placement.TOPIC)
        if topic is None:
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND, f"there is no group {group_id!r}")
        index = placement.partition_for(group_id, len(topic.partitions))
        coordinator = self.context.leader(topic.id, index).leader_id
        if coordinator == self.context.me and not with_trends:
            return await self._measure(group_id)
        if coordinator == -1:
            raise KafkaError(
                ErrorCode.COORDINATOR_NOT_AVAILABLE,
                f"group {group_id!r} has no coordinator: {placement.TOPIC}-{index} has no leader",
            )
        try:
            return await self.calls.ask(coordinator, EXPLAIN_GROUP, ExplainGroup(group_id))
        except NoResponse as error:
            raise KafkaError(
                ErrorCode.NETWORK_EXCEPTION,
                f"broker {coordinator}, the coordinator of group {group_id!r}, does not answer: "
                f"{error}",
            ) from error

    async def serve(self, asked: ExplainGroup) -> GroupExplanation:
        """Explain a group that this broker coordinates. Raises KafkaError."""
        group_id = asked.group_id
        found = await self._measure(group_id)
        is_share = found.report.protocol == "share"
        readings = (
            take_reading(
                found.now_ms,
                Position(
                    partition.topic, partition.partition, partition.offset, partition.reached_ms
                ),
                partition.high_watermark,
                partition.jobs,
            )
            for partition in found.partitions
            if partition.is_known and (partition.jobs or not is_share)
        )
        found = replace(found, trends=await finish(self.trends.observe(group_id, readings)))
        return await self._add_record_sizes(found)

    async def _add_record_sizes(self, found: GroupExplanation) -> GroupExplanation:
        """Look up the sizes where the group falls behind in a topic with a limit on its size."""
        paces = {one.topic: one.paces for one in found.trends if one.falls_behind}
        topics = self.context.image.topics
        queries = {
            (partition.topic, partition.partition): Query(
                str(topics[partition.topic].id), partition.partition, partition.offset
            )
            async for partition in paced(found.partitions)
            if partition.retention_bytes >= 0 and partition.topic in topics
            if partition.partition in paces.get(partition.topic, ())
        }
        if not queries:
            return found
        largest = sorted(queries, key=lambda key: -paces[key[0]][key[1]].unread)
        sizes = await self.record_sizes.ask([queries[one] for one in largest])
        known = {place: sizes[query] for place, query in queries.items() if query in sizes}
        partitions = [
            replace(partition, record_bytes=known.get((partition.topic, partition.partition), 0))
            async for partition in paced(found.partitions)
        ]
        return replace(found, partitions=partitions)

    async def _measure(self, group_id: str) -> GroupExplanation:
        report = await self.context.coordinate(group_id, ReportGroup(group_id))
        topics = self.context.image.topics
        queries = {
            position: Query(str(topics[position.topic].id), position.partition, position.offset)
            async for position in paced(report.positions)
            if position.topic in topics
        }
        unread = await self.unread.ask(queries.values())
        waiting = [
            (position.reached_ms, query)
            for position, query in queries.items()
            if query in unread and unread[query].behind(position.offset)
        ]
        oldest = [query for _, query in sorted(waiting)[: unread_records.MAX_TIMES]]
        timed = await self.unread.ask([one._replace(with_time=True) for one in oldest])
        unread.update((query._replace(with_time=False), one) for query, one in timed.items())
        assigned = {where for member in report.members for where in member.partitions}
        found = GroupExplanation(
            report=report,
            partitions=[
                _describe(
                    position, unread.get(query), self._retention(topics[position.topic]), assigned
                )
                async for position, query in paced(queries.items())
            ],
            coordinator_id=self.context.me,
            now_ms=self.context.clock.wall_ms(),
        )
        if report.protocol != "share":
            return found
        logs = {
            (group_id, *one[:2]): unread[query] for one, query in queries.items() if query in unread
        }
        jobs = await self.queue_states.measure(logs)
        letters = rules_of(self.context, group_id).dead_letter_topic
        return replace(
            found,
            partitions=[
                replace(it, jobs=jobs.get((group_id, it.topic, it.partition)))
                for it in found.partitions
            ],
            letter_problem=letters and dead_letters.find_problem(self.context, letters),
        )

    def _retention(self, topic: Topic) -> Retention:
        return topic_retention(topic.effective_config(self.context.settings))


def _describe(
    position: Position,
    unread: UnreadRecords | None,
    retention: Retention,
    assigned: set[tuple[str, int]],
) -> PartitionLag:
    return PartitionLag(
        topic=position.topic,
        partition=position.partition,
        offset=position.offset,
        reached_ms=position.reached_ms,
        is_known=unread is not None,
        start_offset=-1 if unread is None else unread.start_offset,
        high_watermark=-1 if unread is None else unread.high_watermark,
        first_unread_ms=-1 if unread is None else unread.first_ms,
        kept_until_ms=-1 if unread is None else unread.kept_until_ms,
        retention_bytes=retention.bytes,
        retention_ms=retention.ms,
        is_assigned=(position.topic, position.partition) in assigned,
    )
