"""A broker hands the search for a key in tables to a writer. Read next: `upkeep.key_search`.

Tables are clean only if a writer has read their store. The catalog cannot stand in for a writer,
because it knows neither the tables of a lost cluster, nor those that it was told to forget.
"""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from random import Random

from msgspec.structs import replace

from quorate_broker.features.erasure.rules.matching import make_place, make_unknown
from quorate_broker.features.erasure.rules.scope import Scope
from quorate_broker.features.erasure.shapes import OTHER_TABLES, KeyPlace, KeySearchRequest
from quorate_broker.features.tables import searches
from quorate_broker.features.tables.calls import Summary
from quorate_broker.features.tables.catalog.service import Catalog
from quorate_broker.features.tables.rules import key_places, policy
from quorate_broker.features.tables.searches import (
    Progress,
    Search,
    SearchAction,
    SearchedTable,
    Taken,
)
from quorate_broker.features.tables.shapes import SILENCE_MS, TopicState, Wanted
from quorate_broker.interfaces.kafka.error_messages import message_of
from quorate_broker.interfaces.net.peers.calls import Calls
from quorate_broker.interfaces.net.peers.peers import NoResponse
from quorate_broker.shared import waiting
from quorate_broker.shared.errors import KafkaError
from quorate_broker.shared.text import counted

CATCH_UP_MS = policy.Times().commit_ms + SILENCE_MS
"""A search waits this long for the next commit of a table, and for the report of that commit."""
LOOK_S = 1.0
"""A search looks at the reports this often, because each look asks the leader of `_tables`."""
ID_BYTES = 12
"""Brokers choose the ids of their searches at random, so the ids must be too long to collide."""
ALL_TABLES = "all tables"


@dataclass(slots=True)
class _Waiting:
    search: Search
    heard_ms: int
    is_taken: bool = False
    places: list[KeyPlace] | None = None


class KeySearches:
    def __init__(self, catalog: Catalog, calls: Calls, random: Random) -> None:
        self._catalog = catalog
        self._context = catalog.context
        self._calls = calls
        self._random = random
        self._waiting: dict[str, _Waiting] = {}
        self._changes = waiting.Changes()

    async def search(self, asked: KeySearchRequest, scope: Scope) -> list[KeyPlace]:
        try:
            if asked.archives:
                return await self._search_archives(asked, scope)
            return await self._search_files(asked, scope)
        except KafkaError as error:
            why = f"The catalog of tables does not answer: {message_of(error)}."
            return [make_unknown("tables", ALL_TABLES, why)]

    async def _search_files(self, asked: KeySearchRequest, scope: Scope) -> list[KeyPlace]:
        listed = await self._catalog.list_tables(is_current=True)
        tables = await self._catalog.add_offsets([t for t in listed if scope.find(t.topic_id)])
        if not _has_writer(await self._catalog.log.summarize()):
            unread = (_describe_unknown(table, key_places.NO_WRITER) for table in tables)
            return [*unread, make_unknown("tables", OTHER_TABLES, key_places.UNLISTED)]
        late = await self._wait_for_commits(tables, key_places.is_behind)
        search = replace(
            self._prepare(asked, scope, tables),
            skipped_ids=tuple(one.topic_id for one in listed if not scope.find(one.topic_id)),
            origins=tuple(sorted(scope.list_origins())),
        )
        places = [self._advise(place, tables) for place in await self._ask_writer(search)]
        return _conclude(places, tables, late)

    async def _search_archives(self, asked: KeySearchRequest, scope: Scope) -> list[KeyPlace]:
        """The writer may commit, so the tables come from its own list. A copy of the volumes
        refuses that list."""
        tables = [
            one
            for one in (await self._catalog.list_wanted()).tables
            if one.state is TopicState.ENABLED and one.topic in asked.archives
            if scope.find(one.topic_id)
        ]
        if missing := set(asked.archives).difference(one.topic for one in tables):
            why = f"None of the searched tables belongs to topic {min(missing)}."
            return [make_unknown("tables", ALL_TABLES, why)]
        if asked.erases and (drilled := [one for one in tables if one.drill_starts]):
            return [_describe_unknown(table, key_places.IN_DRILL) for table in drilled]
        if not _has_writer(await self._catalog.log.summarize()):
            return [_describe_unknown(table, key_places.NO_WRITER) for table in tables]
        late = await self._wait_for_commits(tables, key_places.is_before_start)
        action = SearchAction.ERASE_ARCHIVED if asked.erases else SearchAction.FIND_ARCHIVED
        search = replace(self._prepare(asked, scope, tables), action=action)
        places = await self._ask_writer(search)
        # A new copy takes the rows of a table only after the table's topic has given up its name.
        listed = await self._catalog.list_tables(is_current=True)
        now = {(one.topic_id, one.topic) for one in listed if one.state is TopicState.ENABLED}
        replaced = (one for one in tables if (one.topic_id, one.topic) not in now)
        places += [_describe_unknown(table, key_places.REPLACED) for table in replaced]
        return _conclude(places, tables, late)

    def _prepare(self, asked: KeySearchRequest, scope: Scope, tables: Iterable[Wanted]) -> Search:
        searched = tuple(
            SearchedTable(
                one.topic_id,
                one.topic,
                one.location,
                subject.kind,
                subject.is_old,
                key_places.list_starts(one),
            )
            for one in tables
            if (subject := scope.find(one.topic_id))
        )
        return Search(
            self._random.randbytes(ID_BYTES).hex(),
            tuple(asked.list_keys()),
            asked.typed_keys,
            searched,
            skipped_ids=(),
            origins=tuple(scope.list_linked()),
        )

    async def _wait_for_commits(
        self, tables: Sequence[Wanted], is_behind: Callable[[Wanted, Mapping[int, int]], bool]
    ) -> list[Wanted]:
        """Return the tables that stay behind. A failing one is not awaited."""
        clock = self._context.clock
        end_ms = clock.monotonic_ms() + CATCH_UP_MS
        while True:
            summary = await self._catalog.log.summarize()
            reports = {key: stored.report for key, stored in summary.reports.items()}
            offsets = {key: report.offsets for key, report in reports.items()}
            late = [one for one in tables if is_behind(one, offsets.get(one.topic_id) or {})]
            failing = {key for key, report in reports.items() if report.error}
            is_hopeless = failing.issuperset(table.topic_id for table in late)
            if is_hopeless or not _has_writer(summary) or clock.monotonic_ms() >= end_ms:
                return late
            await asyncio.sleep(LOOK_S)

    async def _ask_writer(self, search: Search) -> list[KeyPlace]:
        """All tables are unknown if no writer takes the search, or if its writer falls silent."""
        clock = self._context.clock
        job = self._waiting[search.id] = _Waiting(search, clock.monotonic_ms())
        try:
            while job.places is None and clock.monotonic_ms() - job.heard_ms < SILENCE_MS:
                await self._changes.until(lambda: job.places is not None, LOOK_S)
        finally:
            del self._waiting[search.id]
        if job.places is None:
            return [make_unknown("tables", ALL_TABLES, key_places.NO_WRITER)]
        return job.places

    def _advise(self, place: KeyPlace, tables: Iterable[Wanted]) -> KeyPlace:
        image = self._context.image
        table = key_places.find_table(tables, place, image.cluster_id)
        topic = image.topics_by_id.get(uuid.UUID(table.topic_id)) if table else None
        erasures = topic.erasures if topic else {}
        return key_places.advise(place, table, erasures, self._context.clock.wall_ms())

    def serve(self, progress: Progress) -> Taken:
        """Serve a writer's request that any broker has passed on. A search that nobody has taken
        keeps waiting while a writer is busy with another one."""
        taken = None
        for search_id, job in self._waiting.items():
            if search_id == progress.search_id or not job.is_taken:
                job.heard_ms = self._context.clock.monotonic_ms()
            if search_id == progress.search_id:
                job.places = job.places if progress.places is None else progress.places
                self._changes.notify()
            elif not (progress.search_id or job.is_taken or taken):
                job.is_taken = True
                taken = job.search
        return Taken(taken)

    async def pass_on(self, progress: Progress) -> Taken:
        """Give a writer's request to all brokers, or to one after the other until it has work."""
        node_ids = sorted(member.node_id for member in self._context.image.members)
        if progress.search_id:
            await self._calls.ask_all(node_ids, searches.PROGRESS, progress)
            return Taken()
        for node_id in node_ids:
            try:
                taken = await self._calls.ask(node_id, searches.PROGRESS, progress)
            except NoResponse, KafkaError:
                continue
            if taken.search is not None:
                return taken
        return Taken()


def _conclude(
    places: list[KeyPlace], tables: Sequence[Wanted], late: Iterable[Wanted]
) -> list[KeyPlace]:
    unread = [_describe_unknown(table, key_places.explain_behind(table)) for table in late]
    return places + unread or [make_place("tables", counted(len(tables), "table"))]


def _has_writer(summary: Summary) -> bool:
    return any(summary.now_ms - one.heard_ms <= SILENCE_MS for one in summary.writers.values())


def _describe_unknown(table: Wanted, why: str) -> KeyPlace:
    return {**key_places.place_of(table), "state": "unknown", "note": why}
