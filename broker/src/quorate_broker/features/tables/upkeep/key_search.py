"""The writer searches its store for a key by decoding each file, because Parquet hides the bytes.

The search reads what the store lists, and not what a table's metadata does. So it covers expired
snapshots, uncommitted files, old versions, and the tables of other clusters. Whatever it cannot
decode is unknown. Read next: `rules.contents`.
"""

from __future__ import annotations

import asyncio
import functools
import logging
import re
import traceback
from collections.abc import Awaitable, Callable

from quorate_broker.features.erasure.rules import matching
from quorate_broker.features.erasure.rules.matching import Count, Matcher, Places
from quorate_broker.features.erasure.rules.scope import UNKNOWN_TOPIC, Subject
from quorate_broker.features.erasure.rules.wanted_keys import WantedKeys
from quorate_broker.features.erasure.service.key_counter import KeyCounter
from quorate_broker.features.erasure.shapes import UNLISTED_VERSIONS, KeyPlace
from quorate_broker.features.registry.decoding import RecordDecoder
from quorate_broker.features.tables import searches
from quorate_broker.features.tables.client import BrokerError, TablesClient
from quorate_broker.features.tables.iceberg.catalogs import Catalog, TableName
from quorate_broker.features.tables.iceberg.files import Files, TableError, explain
from quorate_broker.features.tables.iceberg.table import OpenTable
from quorate_broker.features.tables.rules import key_places
from quorate_broker.features.tables.searches import Progress, Search, SearchAction, SearchedTable
from quorate_broker.features.tables.upkeep import leftovers, sweeping
from quorate_broker.features.tables.upkeep.archives import ArchiveSearch
from quorate_broker.features.tables.upkeep.rules import contents, history
from quorate_broker.features.tables.upkeep.rules.history import name_of
from quorate_broker.shared.object_store import directory
from quorate_broker.shared.object_store.store import (
    ObjectNotFoundError,
    StoreError,
    walk,
    walk_versions,
)

log = logging.getLogger("quorate_broker.tables.writer")

MAX_LISTINGS = 20
"""Each listing has fewer new files to read, so only a store in constant change needs this many."""
_FOLDER = re.compile(r"[^/]+/(?P<topic_id>[0-9a-f-]{36})(?=/)")


async def serve(
    client: TablesClient,
    catalog: Catalog,
    files: Files,
    open_decoder: Callable[[], RecordDecoder | None],
) -> None:
    """Take the brokers' searches, one at a time, until the task is cancelled."""
    while True:
        await asyncio.sleep(searches.POLL_INTERVAL_S)
        try:
            taken = await client.exchange(Progress())
        except BrokerError:
            continue  # the writer's reports fail too, and say why
        if (search := taken.search) is not None:
            kind = KeySearch if search.action is SearchAction.SEARCH_FILES else ArchiveSearch
            await _answer(client, search, kind(search, catalog, files, open_decoder()))


async def _answer(client: TablesClient, search: Search, work: KeySearch | ArchiveSearch) -> None:
    async def search_safely() -> list[KeyPlace]:
        try:
            return (await work.run())[: searches.MAX_PLACES]
        except Exception as error:  # noqa: BLE001 - a search must not stop the writer
            trace = "".join(traceback.format_tb(error.__traceback__))  # its text may have a value
            log.error("The search %s has failed with %s\n%s", search.id, type(error), trace)
            why = f"The writer's search has failed with {type(error).__name__}: read its log."
            return [matching.make_unknown("tables", "all tables", why)]

    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(search_safely())
        is_done = False
        while not is_done:
            is_done = bool((await asyncio.wait([task], timeout=searches.POLL_INTERVAL_S))[0])
            try:
                await client.exchange(Progress(search.id, task.result() if is_done else None))
            except BrokerError as error:
                log.warning("Cannot report on the search %s: %s", search.id, error)


class KeySearch:
    """An instance runs one search. `decoder` is None if the writer has no schema registry."""

    def __init__(
        self, search: Search, catalog: Catalog, files: Files, decoder: RecordDecoder | None
    ) -> None:
        self._search = search
        self._catalog = catalog
        self._files = files
        wanted = WantedKeys(search.keys, search.typed_keys)
        self._counter = KeyCounter(wanted, decoder, asyncio.to_thread)
        self._subjects: dict[str, Subject | None] = dict.fromkeys(search.skipped_ids)
        for table in search.tables:
            self._subjects[table.topic_id] = Subject(table.kind, table.topic, is_old=table.is_old)
        self._places = Places()
        self._read: set[str] = set()
        """The search has read the files with these names."""
        self._found: set[str] = set()
        """The files with these names have the key."""
        self._quoted: dict[str, KeyPlace] = {}
        """A manifest in the given place has values of each of these data files."""

    async def run(self) -> list[KeyPlace]:
        """Return the places that have the key, or that could not be read."""
        whole = matching.make_place("tables", self._files.url)
        try:
            needed = [(table, await self._list_needed(table)) for table in self._search.tables]
            await self._search_objects(whole)
            await self._search_uploads(whole)
        except (StoreError, OSError) as error:
            self._places.add_unknown(whole, f"The tables' store cannot be read: {explain(error)}.")
            return self._places.list_all()
        for table, names in needed:
            for name in sorted(names - self._read)[:1]:
                why = f"The file {name} is not in its table's folder, so it was not searched."
                self._places.add_unknown(key_places.place_of(table), why)
        await self._search_versions()  # last, because an object may have become one meanwhile
        for name in self._quoted.keys() - self._read:
            why = f"Another program has stored values of the deleted file {name} in a manifest."
            self._places.add_unknown(self._quoted[name], why)
        outdated = {table.topic for table, names in needed if names and not names & self._found}
        for place in self._places.list_all():
            if place["state"] == "found" and place["topic"] in outdated:
                place["is_outdated"] = True
        return self._places.list_all()

    async def _list_needed(self, searched: SearchedTable) -> set[str]:
        """Return the files that the listing must have. Another store would look clean otherwise."""
        name = TableName(searched.topic_id, searched.topic)
        try:
            if searched.location:
                self._files.key(searched.location)
            if (table := await OpenTable.open(self._catalog, self._files, name)) is None:
                return set()
            refs = (table.metadata.snapshot_by_name(ref) for ref in table.metadata.refs)
            return await sweeping.list_used(table, filter(None, refs))
        except (TableError, BrokerError, ObjectNotFoundError) as error:
            why = f"The table of topic {searched.topic} cannot be opened: {error}."
            self._places.add_unknown(key_places.place_of(searched), why)
            return set()

    async def _search_objects(self, whole: KeyPlace) -> None:
        """A rewrite may move rows from a listed file to a new one, and a listing may omit one."""
        store = self._files.store
        searched: set[str] = set()
        for listing in range(MAX_LISTINGS):
            is_complete = listing > 0
            for key in [one.key async for one in walk(store, "") if one.key not in searched]:
                try:
                    await self._search_file(key, functools.partial(store.get, key))
                except ObjectNotFoundError:
                    is_complete &= not history.may_have_values(key)
                else:
                    searched.add(key)
            if is_complete:
                return
        self._places.add_unknown(whole, "The tables' files keep changing: check again.")

    async def _search_uploads(self, whole: KeyPlace) -> None:
        if (root := leftovers.find_directory(self._files)) is None:
            return
        for path in await directory.find_abandoned_uploads(root, asyncio.to_thread):
            why = f"{path} is an unfinished upload, and may have the key: delete it if it stays."
            self._places.add_unknown(whole, why)

    async def _search_versions(self) -> None:
        store = self._files.store
        try:
            async for old in walk_versions(store):
                if (place := self._find_place(old.key)) is None or contents.is_plain(old.key):
                    continue
                problem = old.hold
                try:
                    if not problem:
                        await self._search_file(old.key, functools.partial(store.get_version, old))
                except StoreError as error:
                    problem = str(error)
                if problem:
                    why = f"An old version of {old.key} cannot be read: {problem}."
                    self._places.add_unknown(place, why)
        except StoreError as error:
            why = (
                f"The tables' store does not say what it keeps of deleted objects: {error}. If you "
                "know that it keeps nothing, add --no-old-versions."
            )
            self._places.add_unknown(matching.make_place("tables", UNLISTED_VERSIONS), why)

    def _find_subject(self, key: str) -> Subject | None:
        """Return None for an object that belongs to no searched table."""
        if (folder := _FOLDER.match(key)) is None:
            return None
        return self._subjects.get(folder["topic_id"], UNKNOWN_TOPIC)

    def _find_place(self, key: str) -> KeyPlace | None:
        if (subject := self._find_subject(key)) is None:
            return None
        folder = "/".join(key.split("/")[:2])
        return matching.make_place("tables", self._files.location(folder), subject.name)

    async def _search_file(self, key: str, read: Callable[[], Awaitable[bytes]]) -> None:
        subject = self._find_subject(key)
        if subject is None or (place := self._find_place(key)) is None or contents.is_plain(key):
            return
        content = await read()
        try:
            if key.endswith(".avro"):
                quoted = await asyncio.to_thread(contents.list_quoted, content)
                self._quoted |= dict.fromkeys(quoted, place)
            elif await self._search_rows(content, subject, place):
                self._found.add(name_of(key))
        except contents.Undecodable as error:
            why = f"The file {name_of(key)} cannot be decoded, so it may have the key: {error}."
            self._places.add_unknown(place, why)
        self._read.add(name_of(key))

    async def _search_rows(self, content: bytes, subject: Subject, place: KeyPlace) -> bool:
        """Return whether a row has the key."""
        is_found = False
        origins = frozenset(self._search.origins)
        matcher = Matcher(self._counter.wanted, subject, origins.__contains__)
        steps = contents.find_keys(content, matcher)
        while (step := await asyncio.to_thread(next, steps, None)) is not None:
            for partition, sightings in step.items():
                count = Count()
                await self._counter.add_step(sightings, subject.name, count)
                self._places.add_found(place, partition, count)
                is_found |= bool(count)
        return is_found
