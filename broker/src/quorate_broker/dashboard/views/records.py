"""Searches the partitions of a topic for records, within limits of bytes and time.

Each result has a cursor with the next offset of every partition. The page sends the cursor back to
continue a search, or to resume a live view on a new connection. Read next: `scan`.
"""

from __future__ import annotations

import asyncio
import contextlib
import heapq
from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated, Literal

import msgspec

from quorate_broker.cluster.image import Topic
from quorate_broker.dashboard.pacing import PAUSE_S
from quorate_broker.dashboard.questions import Log
from quorate_broker.dashboard.scan import Filter, Match, Scan
from quorate_broker.dashboard.user import Int32, Int64, Name, User
from quorate_broker.dashboard.views.listing import PAGE_ROWS, Json
from quorate_broker.dashboard.views.topics import permissions
from quorate_broker.dashboard.wording import describe_error
from quorate_broker.errors import KafkaError
from quorate_broker.registry import decoding
from quorate_broker.security.principal import Operation
from quorate_broker.web import switches

MAX_BYTES = 32 << 20
MAX_LIVE_BYTES = 4 << 20
MAX_SECONDS = 3.0
MAX_DECODING_SECONDS = 5.0
MAX_PARTITIONS = 256
FILTERED_WINDOW = 10_000
"""A filtered search for the newest records covers this many offsets of each partition."""
MAX_SHOWN_BYTES = 64 << 10
MAX_HEADERS = 32
MAX_HEADER_BYTES = 1 << 10
MAX_NOTES = 5

Cursor = Annotated[str, msgspec.Meta(max_length=8_192, pattern=r"^([0-9]{1,9}-[0-9]{1,18}_)*\Z")]


@dataclass(frozen=True, slots=True)
class Query:
    """The query parameters. `header` is a name, or `name=value`."""

    name: Name
    start: Literal["newest", "oldest", "offset", "time", "live"] = "newest"
    offset: Int64 = 0
    time: Int64 = 0
    partition: Int32 = -1
    key: Name = ""
    value: Name = ""
    header: Name = ""
    cursor: Cursor = ""


class Search:
    """A search that continues with each call of `read_next`."""

    def __init__(self, user: User, query: Query) -> None:
        self._user = user
        self._query = query
        name, _, value = query.header.encode().partition(b"=")
        self._filter = Filter(query.key.encode(), query.value.encode(), name, value)
        self._keeps_newest = query.start in ("newest", "live")
        pairs = (pair.split("-") for pair in query.cursor.split("_")[:-1])
        self._cursor = {int(index): int(offset) for index, offset in pairs}

    async def read_next(self) -> Json:
        user, query = self._user, self._query
        user.require_enabled(switches.DASHBOARD_RECORDS)
        topic = user.topic(query.name, Operation.READ, query.partition)
        indexes = [query.partition] if query.partition >= 0 else range(len(topic.partitions))
        notes = []
        if len(indexes) > MAX_PARTITIONS:
            indexes = indexes[:MAX_PARTITIONS]
            notes.append(
                f"Only the first {MAX_PARTITIONS} partitions are read. Choose others by number."
            )
        known = (await user.survey.logs([topic.name])).get(topic.name, {})
        notes += [f"The leader of partition {i} did not answer." for i in indexes if i not in known]
        decoder = user.decoder()
        scans = await self._plan(topic, {i: known[i] for i in indexes if i in known}, decoder)
        has_jumped = any(one.offset > self._cursor.get(one.partition, one.end) for one in scans)
        matches, count = await self._run([one for one in scans if one.offset < one.end])
        has_gap = bool(self._cursor) and (has_jumped or count > PAGE_ROWS)
        self._cursor |= {one.partition: one.offset for one in scans}
        if self._keeps_newest:
            shown = matches[::-1][:PAGE_ROWS]
        else:
            shown = matches[:PAGE_ROWS]
            self._cursor |= {one.partition: one.offset for one in reversed(matches[PAGE_ROWS:])}
        notes += [f"Partition {one.partition}: {one.problem}." for one in scans if one.problem]
        return {
            "rows": list(map(_shape, shown, await _decode(shown, decoder, notes))),
            "cursor": "".join(f"{index}-{offset}_" for index, offset in self._cursor.items()),
            "remaining": sum(one.end - self._cursor[one.partition] for one in scans),
            "read_bytes": sum(one.read_bytes for one in scans),
            "window": FILTERED_WINDOW if self._keeps_newest and any(self._filter) else None,
            "has_gap": has_gap and self._keeps_newest,
            "notes": notes[:MAX_NOTES],
            "may": permissions(user, topic.name),
        }

    async def _plan(
        self, topic: Topic, logs: Mapping[int, Log], decoder: decoding.RecordDecoder | None
    ) -> list[Scan]:
        query, starts = self._query, dict(self._cursor)
        new = logs.keys() - starts.keys()
        if query.start == "time":
            found = await self._user.offsets_at(topic, new, query.time)
            starts |= {index: found.get(index, logs[index].end) for index in new}
        elif query.start == "offset":
            starts |= dict.fromkeys(new, query.offset)
        window = FILTERED_WINDOW if any(self._filter) else PAGE_ROWS
        for_filter = decoder if query.key or query.value else None
        scans = []
        for index, log in logs.items():
            first = max(log.start, log.end - window) if self._keeps_newest else log.start
            offset = min(max(starts.get(index, 0), first), log.end)
            scans.append(Scan(self._user, topic, index, offset, log.end, for_filter))
        return scans

    async def _run(self, scans: list[Scan]) -> tuple[list[Match], int]:
        """Return the matches in order of time, and the total number of matches.

        At most `PAGE_ROWS` matches of each partition are returned.
        """
        left = MAX_LIVE_BYTES if self._query.start == "live" else MAX_BYTES
        kept: list[deque[Match]] = []
        count = 0
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(MAX_SECONDS):
                for done, scan in enumerate(scans):
                    kept.append(deque(maxlen=PAGE_ROWS))
                    count += await self._collect(scan, left // (len(scans) - done) + 1, kept[-1])
                    left -= scan.read_bytes
                    if left <= 0:
                        break
        return list(heapq.merge(*kept, key=lambda one: one.at_ms)), count

    async def _collect(self, scan: Scan, max_bytes: int, kept: deque[Match]) -> int:
        count = 0
        try:
            pause_s = PAUSE_S if self._query.start == "live" else 0  # users wait for other searches
            async with contextlib.aclosing(scan.run(self._filter, max_bytes, pause_s)) as matches:
                async for match in matches:
                    kept.append(match)
                    count += 1
                    if count == PAGE_ROWS and not self._keeps_newest:
                        break
        except KafkaError as error:
            scan.problem = describe_error(error)[1]
        except decoding.UnavailableError as error:
            scan.problem = str(error)
        return count


async def _decode(
    matches: list[Match], decoder: decoding.RecordDecoder | None, notes: list[str]
) -> list[decoding.Parts]:
    """Decode records by their schemas. If the registry fails, add a note to `notes` instead."""
    decoded: list[decoding.Parts] = []
    if decoder is not None:
        try:
            async with asyncio.timeout(MAX_DECODING_SECONDS):
                for chunk in decoding.in_chunks(one.record for one in matches):
                    decoded += await decoder.decode(chunk)
        except (decoding.UnavailableError, TimeoutError) as error:
            reason = str(error) or "the schema registry did not answer in time"
            notes.append(f"Some records are not decoded: {reason}.")
    return decoded + [decoding.NO_SCHEMAS] * (len(matches) - len(decoded))


def _shape(match: Match, parts: decoding.Parts) -> Json:
    record = match.record
    return {
        "partition": match.partition,
        "offset": match.offset,
        "at_ms": match.at_ms,
        "transaction": match.transaction,
        "key": _shape_part(record.key, parts.key),
        "value": _shape_part(record.value, parts.value),
        "header_count": len(record.headers),
        "headers": [
            [
                _cut(part, MAX_HEADER_BYTES)
                for part in (name.encode(errors="surrogateescape"), value)
            ]
            for name, value in record.headers[:MAX_HEADERS]
        ],
    }


def _shape_part(data: bytes | None, part: decoding.Part) -> Json | None:
    raw = _cut(data, MAX_SHOWN_BYTES)
    if raw is None or part is None:
        return raw
    if isinstance(part, decoding.Undecodable):
        return raw | {"problem": part.reason}
    schema = {"id": part.schema_id, "type": part.schema_type}
    return raw | {"decoded": _cut(part.json, MAX_SHOWN_BYTES), "schema": schema}


def _cut(data: bytes | None, max_bytes: int) -> Json | None:
    return None if data is None else {"base64": data[:max_bytes], "size": len(data)}
