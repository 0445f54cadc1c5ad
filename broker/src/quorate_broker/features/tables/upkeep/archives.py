"""The writer finds and erases the rows that an archive has kept of trimmed or expired records.

No tombstone can erase such a row, because no client can read its stored key any more, and a topic
need not be compacted. So any writer rewrites the row's file, and commits that like a competitor of
the table's own writer. The next sweeps delete the old file. Read next: `rewriting`.
"""

from __future__ import annotations

import asyncio
import functools
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import override

from pyiceberg.manifest import DataFile

from quorate_broker.features.erasure.rules.matching import Count, Matcher, Places, Sighting
from quorate_broker.features.erasure.rules.scope import Subject
from quorate_broker.features.erasure.rules.wanted_keys import Match, WantedKeys
from quorate_broker.features.erasure.service.key_counter import KeyCounter
from quorate_broker.features.erasure.shapes import KeyPlace
from quorate_broker.features.registry.decoding import RecordDecoder
from quorate_broker.features.tables.client import BrokerError
from quorate_broker.features.tables.iceberg.catalogs import Catalog, CommitFailed, TableName
from quorate_broker.features.tables.iceberg.files import Files, TableError, explain
from quorate_broker.features.tables.iceberg.table import Change, OpenTable
from quorate_broker.features.tables.rules import key_places
from quorate_broker.features.tables.searches import Search, SearchAction, SearchedTable
from quorate_broker.features.tables.upkeep import ownership
from quorate_broker.features.tables.upkeep.rewriting import Rewrite
from quorate_broker.features.tables.upkeep.rules import contents
from quorate_broker.features.tables.upkeep.rules import rows as row_rules
from quorate_broker.shared.object_store.store import ObjectNotFoundError, StoreError

MAX_CONFLICTS = 20
"""A rewrite takes seconds, so only a table that commits all the time wins this often in a row."""


@dataclass(slots=True)
class _Rows(Count):
    """These are the rows with a wanted key that one file has in one partition."""

    offsets: set[int] = field(default_factory=set)
    names: set[str] = field(default_factory=set)

    @override
    def add(self, found: Sighting, match: Match) -> None:
        super().add(found, match)
        if match.is_whole:
            self.offsets.add(found.offset)
            self.names.add(match.name)


class ArchiveSearch:
    """An instance runs one search. `decoder` is None if the writer has no schema registry."""

    def __init__(
        self, search: Search, catalog: Catalog, files: Files, decoder: RecordDecoder | None
    ) -> None:
        self._search = search
        self._catalog = catalog
        self._files = files
        wanted = WantedKeys(search.keys, search.typed_keys)
        self._counter = KeyCounter(wanted, decoder, asyncio.to_thread)
        self._places = Places()
        self._names: defaultdict[str, set[str]] = defaultdict(set)
        """The table of each topic has these wanted keys."""
        self._done: set[str] = set()
        """The files in these locations need no further look."""
        self._conflicts = 0
        """The search has begun its table again this often since its last commit."""

    async def run(self) -> list[KeyPlace]:
        """Return the places that have the key or could not be read. An erasure counts only the
        rows whose removal it has committed."""
        for searched in self._search.tables:
            try:
                await self._search_table(searched)
            except (TableError, BrokerError, StoreError, OSError) as error:
                why = f"The writer has failed in the table of {searched.topic}: {explain(error)}."
                self._places.add_unknown(key_places.place_of(searched), why)
        places = self._places.list_all()
        for place in places:
            if place["state"] == "found":
                place["key_names"] = sorted(self._names[place["topic"]])
        return places

    async def _search_table(self, searched: SearchedTable) -> None:
        """The search ends when it has covered all files of one snapshot. Later snapshots have only
        the rows of these files, and records that the topic had when the search began."""
        name = TableName(searched.topic_id, searched.topic)
        self._conflicts = 0
        while True:
            if (table := await OpenTable.open(self._catalog, self._files, name)) is None:
                raise TableError("its catalog has no such table")
            try:
                for file in await table.data_files():
                    if file.file_path not in self._done:
                        await self._search_file(table, file, searched)
            except CommitFailed, ObjectNotFoundError:
                self._conflicts += 1
                if self._conflicts == MAX_CONFLICTS:
                    raise
            else:
                return

    async def _search_file(self, table: OpenTable, file: DataFile, searched: SearchedTable) -> None:
        found = await self._find_rows(table, file, searched)
        offsets = {partition: rows.offsets for partition, rows in found.items() if rows.offsets}
        if offsets and self._search.action is SearchAction.ERASE_ARCHIVED:
            await self._remove_rows(table, file, offsets)
        for partition, rows in found.items():
            self._places.add_found(key_places.place_of(searched), partition, rows)
            self._names[searched.topic] |= rows.names
        self._done.add(file.file_path)

    async def _find_rows(
        self, table: OpenTable, file: DataFile, searched: SearchedTable
    ) -> dict[int, _Rows]:
        subject = Subject(searched.kind, searched.topic, is_old=searched.is_old)
        origins = frozenset(self._search.origins)
        matcher = Matcher(self._counter.wanted, subject, origins.__contains__)
        found: defaultdict[int, _Rows] = defaultdict(_Rows)
        async for rows in table.read(file, contents.COLUMNS):
            lost = rows.filter(row_rules.find_before(searched.starts, rows))
            for start in range(0, lost.num_rows, contents.STEP_ROWS):
                step = lost.slice(start, contents.STEP_ROWS)
                sightings = await asyncio.to_thread(contents.judge, step, matcher)
                for partition, some in sightings.items():
                    await self._counter.add_step(some, searched.topic, found[partition])
        return found

    async def _remove_rows(
        self, table: OpenTable, file: DataFile, offsets: Mapping[int, set[int]]
    ) -> None:
        """The table is loaded again first, because its writer may have committed many times."""
        await table.reload()
        if file not in await table.data_files():
            raise CommitFailed(f"another writer has changed table {table.name}")
        rewrite = Rewrite(table, asyncio.Lock())
        find = functools.partial(row_rules.find_listed, offsets)
        await rewrite.mark([file], row_rules.PLACE_COLUMNS, find)
        added, removed = await rewrite.write()
        await ownership.commit(table, Change(added=added, removed=removed))
        self._conflicts = 0
