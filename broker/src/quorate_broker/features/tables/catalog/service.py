"""What any broker does for writers, for query engines and for the status. Read next: `routes`.

Only a client that may READ a topic gets its table's metadata, or moves its pointer.
"""

from __future__ import annotations

import asyncio
import contextlib
import zlib
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from msgspec.structs import replace

from quorate_broker.core.groups import lag
from quorate_broker.core.metadata.topics import table_topics
from quorate_broker.core.metadata.topics.store_claim import StoreState
from quorate_broker.core.metadata.topics.topic_names import TABLES_TOPIC
from quorate_broker.core.security.principal import Client, Operation, ResourceType
from quorate_broker.features.consumer_lag.meter import Meter, Reader
from quorate_broker.features.consumer_lag.unread_records import Query
from quorate_broker.features.tables import calls, shapes
from quorate_broker.features.tables.catalog.log_client import LogClient
from quorate_broker.features.tables.rules import health, wanted
from quorate_broker.features.tables.shapes import Pointer, TopicState, Wanted, WantedPartition
from quorate_broker.interfaces.kafka.context import Context
from quorate_broker.interfaces.kafka.error_messages import message_of
from quorate_broker.runtime.feature_ports import Store
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.pacing import paced

CATCH_UP_S = 5.0
"""How long a request waits for this broker's metadata to be as new as the cluster leader's."""
LAG_TIMEOUT_S = 2.0
"""After this time, the status is returned without the lag."""


@dataclass(eq=False, kw_only=True)
class Catalog:
    """The tables as one broker sees them. All public methods but `describe` raise KafkaError."""

    context: Context
    log: LogClient
    meter: Meter
    store: Store
    catch_up: Callable[[], Awaitable[None]]

    def __post_init__(self) -> None:
        self._enabled_ms: dict[str, int] = {}
        """When this broker first saw that each topic wants a table, by the monotonic clock."""

    # -- writers

    async def list_tables(self, is_current: bool = False) -> list[Wanted]:
        """Return the tables that are wanted or left over, without their partitions.

        A writer deletes a table that is left over, so the broker brings its metadata up to date
        before it lists one. With `is_current`, it does so in any case.
        """
        context = self.context
        if is_current:
            await self._catch_up()
        summary = await self.log.summarize()
        tables = wanted.list_all(context.image, context.settings, summary)
        if not is_current and any(one.state in shapes.LEFT_OVER for one in tables):
            await self._catch_up()
            tables = wanted.list_all(context.image, context.settings, summary)
        return tables

    async def list_wanted(self) -> shapes.WantedTables:
        self._require_owner()
        tables = await self.add_offsets((await self.list_tables())[: shapes.MAX_TABLES])
        return shapes.WantedTables(cluster_id=self.context.image.cluster_id, tables=tuple(tables))

    async def add_offsets(self, tables: list[Wanted]) -> list[Wanted]:
        """Return the tables with the start and the end offset of each partition."""
        queries = {
            table.topic_id: [
                Query(table.topic_id, index, 0) for index in self._indexes(table.topic)
            ]
            async for table in paced(tables)
            if table.state is TopicState.ENABLED
        }
        answers = await self.meter.unread.ask(one for some in queries.values() for one in some)

        def describe(query: Query) -> WantedPartition:
            if (found := answers.get(query)) is None:
                return WantedPartition()
            return WantedPartition(start_offset=found.start_offset, end_offset=found.high_watermark)

        return [
            replace(table, partitions=tuple(map(describe, queries.get(table.topic_id, ()))))
            async for table in paced(tables)
        ]

    async def load(self, client: Client, topic_id: str) -> Pointer | None:
        if not self.log.has_topic:
            await self._catch_up()
        if not self.log.has_topic:
            return None
        stored = await self.log.ask(calls.LOAD, calls.Load(topic_id))
        if stored is None:
            return None
        topic, _ = wanted.find_topic(self.context.image, topic_id)
        self._require_read(client, topic.name if topic else stored.topic)
        return Pointer(stored.metadata_location, zlib.decompress(stored.packed).decode())

    async def swap(self, client: Client, topic_id: str, asked: shapes.Swap) -> bool:
        """Move a pointer. The request is not repeated, because a refusal would hide its success."""
        topic, state = wanted.find_topic(self.context.image, topic_id)
        if topic is None or (not asked.expected and state is not TopicState.ENABLED):
            message = f"no topic with the id {topic_id} wants a table"
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, message)
        self._require_read(client, topic.name)
        packed = zlib.compress(asked.pointer.metadata.encode(), zlib.Z_BEST_SPEED)
        stored = calls.StoredPointer(topic.name, asked.pointer.metadata_location, packed)
        await self.log.create_topic()
        return await self.log.ask_once(calls.MOVE, calls.Move(topic_id, asked.expected, stored))

    async def drop(self, client: Client, topic_id: str, expected: str) -> bool:
        summary = await self.log.summarize()  # first, so the metadata knows each of its topics
        tables = await self.list_tables(is_current=True)
        table = next((one for one in tables if one.topic_id == topic_id), None)
        if table is None or not self.log.has_topic:
            return not expected
        self._require_read(client, table.topic)
        drops = wanted.plan_drops(self.context.image, summary, topic_id)
        return await self.log.ask_once(calls.MOVE, calls.Move(topic_id, expected, None, drops))

    async def report(self, report: shapes.WriterReport) -> None:
        names = {str(one.id): one.name for one in table_topics.list_enabled(self.context.image)}
        enabled = {key: names[key] for key in names.keys() & {t.topic_id for t in report.tables}}
        await self.log.create_topic()
        await self.log.ask(calls.NOTE, calls.Note(report, dict(sorted(enabled.items()))))

    # -- query engines

    async def list_readable(self, client: Client) -> list[str]:
        pointers = (await self.log.summarize()).pointers
        shows = self.context.authorizer.shows
        return sorted(
            topic.name
            for topic in table_topics.list_enabled(self.context.image)
            if str(topic.id) in pointers
            and shows(client, Operation.READ, ResourceType.TOPIC, topic.name)
        )

    async def load_by_name(self, client: Client, name: str) -> Pointer | None:
        """Check the ACL first, so that a refusal does not tell whether the topic exists."""
        self._require_read(client, name)
        topic = self.context.image.topics.get(name)
        if topic is None or not table_topics.has_table(topic) or not self.log.has_topic:
            return None
        return await self.load(client, str(topic.id))

    # -- the status

    async def describe(self, with_lag: bool = True, topic: str | None = None) -> health.Tables:
        """Return the state of all tables, or of those of `topic`. An error makes it `unknown`."""
        summary = calls.Summary()
        problem = ""
        try:
            summary = await self.log.summarize()
        except KafkaError as error:
            problem = message_of(error)
        if self.context.controller_id < 0 and TABLES_TOPIC not in self.context.image.topics:
            problem = "there is no cluster leader, so this broker's metadata may be outdated"
        tables = wanted.list_all(self.context.image, self.context.settings, summary)
        found = health.describe(tables, summary, self._list_new(tables), problem)
        chosen = [one for one in found.tables if topic in (None, one.topic)]
        lags = await self._measure(chosen, summary) if with_lag else {}
        measured = tuple(replace(one, lag=lags.get(one.topic_id)) for one in chosen)
        return replace(found, tables=measured)

    def _list_new(self, tables: list[Wanted]) -> set[str]:
        """Return the ids of the tables that are too new for this broker to expect a report."""
        now_ms = self.context.clock.monotonic_ms()
        self._enabled_ms = {
            one.topic_id: self._enabled_ms.get(one.topic_id, now_ms)
            for one in tables
            if one.state is TopicState.ENABLED
        }
        return {
            key for key, at_ms in self._enabled_ms.items() if now_ms - at_ms < shapes.SILENCE_MS
        }

    async def _measure(
        self, tables: list[health.TableStatus], summary: calls.Summary
    ) -> dict[str, int | None]:
        """Return the lag of each table, which is that of a consumer group at its offsets."""
        readers = {}
        async for table in paced(tables):
            if (offsets := health.find_offsets(table, summary)) is not None:
                cursors = [
                    lag.Cursor(table.topic, index, offsets.get(index, lag.NO_COMMIT))
                    for index in self._indexes(table.topic)
                ]
                readers[table.topic_id] = Reader(cursors)
        with contextlib.suppress(KafkaError, TimeoutError):
            async with asyncio.timeout(LAG_TIMEOUT_S):
                groups = (await self.meter.measure(readers)).groups
            return {key: lag.total(one.lag for one in some) for key, some in groups.items()}
        return {}

    def _indexes(self, name: str) -> range:
        topic = self.context.image.topics.get(name)
        return range(len(topic.partitions) if topic else 0)

    def _require_owner(self) -> None:
        """A cluster that has started from a copy of the volumes would write the original's tables.
        Only a cluster with an object store of its own can tell that."""
        is_claimed = bool(self.context.image.store_claim.store_id)
        state = self.store.state
        if state is StoreState.NOT_OWNER or (is_claimed and state is StoreState.UNVERIFIED):
            raise KafkaError(
                ErrorCode.OPERATION_NOT_ATTEMPTED,
                "no table is written while the cluster may be a copy of another one's volumes: see "
                "`quorate store status`",
            )

    def _require_read(self, client: Client, name: str) -> None:
        if not self.context.authorizer.allows(client, Operation.READ, ResourceType.TOPIC, name):
            message = f"{client.principal} may not READ the topic {name}"
            raise KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, message)

    async def _catch_up(self) -> None:
        try:
            async with asyncio.timeout(CATCH_UP_S):
                await self.catch_up()
        except TimeoutError:
            message = "the cluster leader does not respond: see `quorate status`"
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, message) from None
