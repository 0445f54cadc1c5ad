"""Searches the partitions of a topic for records, within limits of bytes and time.

Each result has a cursor with the topic's id and a position in every partition. The page sends the
cursor back to turn to older or newer records, or to resume a live view on a new connection.
A search of any length is a series of such steps, which the page sends until one is the last. The
broker thus keeps no state, checks the user's rights at each step, and lets searches take turns.
Read next: `merging`.
"""

from __future__ import annotations

import asyncio
import contextlib
import uuid
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Annotated, Literal

import msgspec
from starlette.exceptions import HTTPException

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.security.principal import Operation
from quorate_broker.core.wire.record_stream import SHOWN_HEADERS
from quorate_broker.features.dashboard import merging
from quorate_broker.features.dashboard.excerpts import MAX_HEADERS
from quorate_broker.features.dashboard.questions import Log
from quorate_broker.features.dashboard.scan import MAX_RECORD_BYTES, Match, Scan
from quorate_broker.features.dashboard.user import Int32, Int64, Name, User
from quorate_broker.features.dashboard.views.listing import PAGE_ROWS, Json
from quorate_broker.features.dashboard.views.topics import describe_head
from quorate_broker.features.registry import decoding
from quorate_broker.features.registry.schemas import framing
from quorate_broker.features.search import export, keys
from quorate_broker.features.search.matcher import Criteria, Matcher
from quorate_broker.features.search.worker import SearchError
from quorate_broker.interfaces.web import switches
from quorate_broker.shared.pacing import paced

MAX_BYTES = 32 << 20
MAX_LIVE_BYTES = 4 << 20
MAX_EXPORTED_BYTES = 4 << 20
MAX_DECODING_SECONDS = 5.0
MAX_PARTITIONS = 256
"""The partitions of a page, and those that one step of a search reads."""
MAX_SEARCHED_PARTITIONS = 10_000
MAX_STEP_ROWS = 2_000
MAX_STEP_S = 60.0
"""A search must get past even a batch that takes long to decode."""
MAX_FIELDS = 12
FIRST_WINDOW_BYTES = 128 << 10
FILTERED_WINDOW = 10_000
"""A filtered live view covers this many offsets of each partition."""
MAX_SHOWN_BYTES = 64 << 10
MAX_WHOLE_HEADERS = 10_000
MAX_HEADER_BYTES = 1 << 10
MAX_NOTES = 5
OUT_OF_ORDER = (
    "The search could not compare all partitions, so later matches may belong before these."
)

_CURSOR_FORM = r"^([0-9a-f]{32}\.)?([0-9]{1,9}-[0-9]{1,18}_)*\Z"
Cursor = Annotated[str, msgspec.Meta(max_length=400_000, pattern=_CURSOR_FORM)]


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
    exact_key: Name = ""
    where: Name = ""
    since: Int64 | None = None
    before: Int64 | None = None
    format: Name = ""
    key_format: keys.Format = "auto"
    cursor: Cursor = ""
    toward: Literal["", "older", "newer"] = ""
    """The direction from the cursor. By default, it leads away from `start`."""
    whole: bool = False
    """Whether to return only the first record, without cutting it."""

    @property
    def criteria(self) -> Criteria:
        texts = self.key, self.value, self.header, self.exact_key, self.where
        return Criteria(*texts, self.since, self.before, self.key_format, self.format == "hex")


@dataclass(frozen=True, slots=True)
class Step:
    """One step of a search that runs to its end. An address would be too short for its cursors."""

    take: Literal["rows", "count", "jsonl", "csv"] = "rows"
    rows: Annotated[int, msgspec.Meta(ge=1, le=PAGE_ROWS)] = PAGE_ROWS
    cursor: Cursor = ""
    ends: Cursor = ""
    """The ends of the partitions when the search began, so that producers cannot prolong it."""
    is_narrow: bool = False
    """Whether an earlier step has read in vain, because it could not finish its first window."""
    fields: Annotated[tuple[Name, ...], msgspec.Meta(max_length=MAX_FIELDS)] = ()


class Search:
    """A search that continues with each call of `read_next`."""

    def __init__(self, user: User, query: Query, step: Step | None = None) -> None:
        self._user = user
        self._query = query
        self._step = step
        self._lists_matches = step is not None and step.take == "rows"
        self._is_live = query.start == "live"
        self._newest_first = query.start in ("newest", "live")
        self._goes_back = self._newest_first
        cursor = step.cursor if step else query.cursor
        if query.toward and cursor and not self._is_live:
            self._goes_back = query.toward == "older"
        with _as_http_errors():
            wanted = Matcher(query.criteria, user.survey.backend.search_worker)
        self._goal = _choose_goal(wanted, query, step)
        self._window = FILTERED_WINDOW if self._is_live and not wanted.is_empty else None
        self._topic_id, self._cursor = _parse_cursor(cursor)
        self._ends = _parse_cursor(step.ends if step else "")[1]
        self._obstacles: list[str] = []
        """Tells which partitions cannot be read at the moment."""

    async def read_page(self) -> Json:
        """Return the next records, with what the head of the topic's page shows."""
        with _as_http_errors():
            return await self.read_next() | describe_head(self._user, self._query.name)

    async def read_next(self) -> Json:
        user = self._user
        query = self._query
        user.require_enabled(switches.DASHBOARD_RECORDS)
        topic = user.topic(query.name, Operation.READ, query.partition)
        await self._goal.wanted.check()
        notes = []
        self._obstacles = []
        if is_new_topic := self._topic_id not in ("", topic.id.hex):
            if self._ends:
                raise HTTPException(400, "the topic was deleted and created again: search again")
            notes.append("The topic was deleted and created again. These are its new records.")
            self._cursor = {}
            self._goes_back = self._newest_first
        self._topic_id = topic.id.hex
        logs = await self._find_logs(topic, notes)
        wanted = self._goal.wanted
        decoder = user.decoder(with_values=wanted.criteria.compares_values)
        walks = await self._plan(topic, logs, decoder)
        chosen = _choose_walks(walks, logs)
        leaves_out = any(one.remaining for index, one in walks.items() if index not in chosen)
        shown = await self._take(chosen, notes)
        is_partial = self._lists_matches and (leaves_out or self._obstacles)
        if shown and is_partial and OUT_OF_ORDER not in notes:
            notes.insert(0, OUT_OF_ORDER)
        origins = self._cursor | {index: walk.origin for index, walk in walks.items()}
        has_gap = self._advance(walks, is_full=len(shown) == PAGE_ROWS)
        lower, upper = (self._cursor, origins) if self._goes_back else (origins, self._cursor)
        has_older = any(lower[index] > log.start for index, log in logs.items())
        has_newer = any(upper[index] < log.end for index, log in logs.items())
        remaining = sum(one.remaining for one in walks.values())
        passed = sum(abs(one.position - one.origin) for one in walks.values())
        read_bytes = sum(one.unread.read_bytes for one in walks.values())
        counted = sum(one.counted for one in walks.values())
        return await self._present(shown, counted, decoder, notes) | {
            "topic_id": self._topic_id,
            "is_new_topic": is_new_topic,
            "cursor": self._encode(self._cursor),
            "ends": self._encode({index: log.end for index, log in logs.items()} | self._ends),
            "older": self._encode(lower) if has_older and not self._is_live else None,
            "newer": self._encode(upper) if has_newer and not self._is_live else None,
            "toward": "older" if self._goes_back else "newer",
            "passed": passed,
            "is_narrow": not passed and bool(read_bytes or (self._step and self._step.is_narrow)),
            "remaining": remaining,
            "is_full": len(shown) == PAGE_ROWS,
            "is_last": not remaining and not self._obstacles,
            "read_bytes": read_bytes,
            "window": self._window,
            "has_gap": has_gap,
            "notes": [*(wanted.warnings or ()), *sorted(wanted.notes), *notes][:MAX_NOTES],
            "condition_warnings": wanted.warnings,
            "gap": " ".join(self._obstacles[:MAX_NOTES]) or None,
        }

    async def _present(
        self,
        shown: list[Match],
        counted: int,
        decoder: decoding.RecordDecoder | None,
        notes: list[str],
    ) -> Json:
        query = self._query
        step = self._step or Step()
        if step.take == "count":
            return {"rows": [], "found": counted}
        if step.take == "rows":
            decoded = zip(shown, await _decode(query.name, shown, decoder, notes), strict=True)
            return {"rows": [_shape(*pair, query) for pair in decoded], "found": len(shown)}
        stable = [one for one in shown if one.transaction not in ("aborted", "pending")]
        if len(stable) < len(shown):
            notes.append("The export leaves out the records of aborted and open transactions.")
        if large := [one for one in stable if one.excerpt]:
            notes.append(f"The export leaves out {_explain_size(large[0])}.")
            stable = [one for one in stable if not one.excerpt]
        layout = export.Layout(step.take, query.key_format, step.fields)
        rows = await _list_rows(query.name, stable, decoder)
        lines = await self._user.survey.backend.search_worker.export(rows, layout) if rows else b""
        return {"heading": export.heading(layout), "lines": lines, "found": len(rows)}

    async def find_schema(self) -> int | uuid.UUID | None:
        """Return the id of the schema that the first record's value names, without decoding it."""
        topic = self._user.topic(self._query.name, Operation.READ)
        walks = await self._plan(topic, await self._find_logs(topic, []), None)
        for match in await self._take(walks, []):
            if framed := framing.split(match.record.value, match.record.headers):
                return framed.schema
        return None

    def _encode(self, positions: Mapping[int, int]) -> str:
        return f"{self._topic_id}." + "".join(f"{i}-{offset}_" for i, offset in positions.items())

    async def _find_logs(self, topic: Topic, notes: list[str]) -> dict[int, Log]:
        """Return the logs of the partitions to read."""
        known = (await self._user.survey.logs([topic.name])).get(topic.name, {})
        chosen = self._query.partition
        indexes = [chosen] if chosen >= 0 else list(range(len(topic.partitions)))
        # A new leader reports its whole log only when its high watermark has caught up.
        known = {i: log for i, log in known.items() if log.end >= self._ends.get(i, 0)}
        unanswered = [index for index in indexes if index not in known]
        indexes = [index for index in indexes if index in known]
        limit = MAX_SEARCHED_PARTITIONS if self._step else MAX_PARTITIONS
        if len(indexes) + len(unanswered) > limit:
            new = sorted(set(indexes) - self._cursor.keys(), key=lambda i: _rank(known[i]))
            indexes = [index for index in indexes if index in self._cursor][:limit]
            indexes += new[: max(0, limit - len(self._cursor))]
            notes.append(
                f"Only the {limit:,} partitions that had the newest records are read. "
                "Choose others by number."
            )
        self._obstacles += [f"The leader of partition {i} did not answer." for i in unanswered]
        notes += [
            f"Partition {index}: the records before offset {known[index].start} have been deleted."
            for index in indexes
            if self._cursor.get(index, known[index].start) < known[index].start
        ]
        logs = {index: known[index] for index in indexes}
        if self._query.since is None or self._is_live:
            return logs
        firsts = await self._user.offsets_at(topic, indexes, self._query.since)
        return {
            index: msgspec.structs.replace(log, start=min(firsts.get(index, log.end), log.end))
            for index, log in logs.items()
        }

    async def _plan(
        self, topic: Topic, logs: Mapping[int, Log], decoder: decoding.RecordDecoder | None
    ) -> dict[int, merging.Walk]:
        query = self._query
        starts = dict(self._cursor)
        new = logs.keys() - starts.keys()
        if query.start == "time":
            found = await self._user.offsets_at(topic, new, query.time)
            starts |= {index: found.get(index, logs[index].end) for index in new}
        elif query.start == "offset":
            starts |= dict.fromkeys(new, query.offset)
        elif query.start == "newest":
            starts |= {index: logs[index].end for index in new}
        reads_content = self._goal.wanted.criteria.reads_content
        is_decoded = query.where or (reads_content and query.format != "text")
        for_filter = decoder if is_decoded else None
        walks: dict[int, merging.Walk] = {}
        async for index, log in paced(logs.items()):
            first = max(log.start, log.end - (self._window or log.end))
            at = min(max(starts.get(index, 0), first), log.end)
            end = max(at, self._ends.get(index, log.end))
            low, high = (first, at) if self._goes_back and not self._is_live else (at, end)
            scan = Scan(self._user, topic, index, low, high, for_filter)
            if self._goes_back:
                walks[index] = merging.Backward(scan, log.newest_ms, self._choose_window(log))
            else:
                walks[index] = merging.Forward(scan)
        return walks

    def _choose_window(self, log: Log) -> int:
        """A quota may allow a search only one fetch for each step, which must then be of use."""
        if self._step is None:
            return merging.FIRST_WINDOW
        if self._step.is_narrow or not log.size:
            return 1
        return max(1, (log.end - log.start) * FIRST_WINDOW_BYTES // (log.size + log.remote_size))

    async def _take(self, walks: Mapping[int, merging.Walk], notes: list[str]) -> list[Match]:
        """Return the matches of one page, in the order of its table."""
        goal = self._goal
        listed = list(walks.values())
        shown = await merging.merge(listed, goal)
        if self._lists_matches:
            if merging.is_wasteful(listed):
                early = merging.take_found(listed, goal.rows - len(shown))
                shown += early
                notes += [OUT_OF_ORDER] if early else []
        elif self._is_live or self._step or not shown or not goal.wanted.is_empty:
            early = merging.take_found(listed, goal.rows - len(shown))
            shown += early
            if early and not (self._is_live or self._step):
                notes.append(
                    "The page reached its limit before it had compared all partitions. The next "
                    "page may have records that belong before these."
                )
        for index, walk in walks.items():
            if problem := walk.unread.problem:
                listed_in = self._obstacles if walk.has_failed else notes
                listed_in.append(f"Partition {index}: {problem}.")
        return shown if self._goes_back == self._newest_first else shown[::-1]

    def _advance(self, walks: Mapping[int, merging.Walk], is_full: bool) -> bool:
        """Move the cursor. Return whether a live view has left out offsets."""
        if not self._is_live:
            self._cursor |= {index: walk.position for index, walk in walks.items()}
            return False
        before = dict(self._cursor)
        has_gap = False
        for index, walk in walks.items():
            if walk.position == walk.origin and (walk.has_failed or not is_full):
                skipped_to = reached = walk.unread.offset  # the next update tries again
            else:
                skipped_to = walk.position
                reached = walk.origin
            has_gap |= bool(before) and skipped_to > before.get(index, walk.unread.offset)
            self._cursor[index] = max(reached, before.get(index, 0))
        return has_gap


@contextlib.contextmanager
def _as_http_errors() -> Iterator[None]:
    try:
        yield
    except SearchError as error:
        raise HTTPException(400, str(error)) from None
    except decoding.UnavailableError as error:
        raise HTTPException(503, str(error)) from None


def _parse_cursor(cursor: str) -> tuple[str, dict[int, int]]:
    topic_id, _, positions = cursor.rpartition(".")
    pairs = (pair.split("-") for pair in positions.split("_")[:-1])
    return topic_id, {int(index): int(offset) for index, offset in pairs}


def _choose_goal(wanted: Matcher, query: Query, step: Step | None) -> merging.Goal:
    if step is not None:
        rows = step.rows if step.take == "rows" else MAX_STEP_ROWS
        max_bytes = MAX_BYTES if step.take in ("rows", "count") else MAX_EXPORTED_BYTES
        return merging.Goal(
            wanted, rows, max_bytes, timeout_s=MAX_STEP_S, only_counts=step.take == "count"
        )
    is_live = query.start == "live"
    return merging.Goal(
        wanted,
        rows=1 if query.whole else PAGE_ROWS,
        max_bytes=MAX_LIVE_BYTES if is_live and wanted.is_empty else MAX_BYTES,
        in_background=is_live,  # users wait for the other searches
    )


def _rank(log: Log) -> tuple[bool, int]:
    """The partitions with the newest records come first."""
    return log.start == log.end, -log.newest_ms


def _choose_walks(
    walks: Mapping[int, merging.Walk], logs: Mapping[int, Log]
) -> dict[int, merging.Walk]:
    unfinished = (index for index, walk in walks.items() if walk.remaining)
    chosen = sorted(unfinished, key=lambda index: _rank(logs[index]))[:MAX_PARTITIONS]
    return {index: walks[index] for index in sorted(chosen)}


async def _list_rows(
    topic: str, matches: list[Match], decoder: decoding.RecordDecoder | None
) -> list[export.Row]:
    """Unlike a page, an export waits for the registry. Raises decoding.UnavailableError."""
    decoded: list[decoding.Parts] = []
    async for chunk in paced(decoding.in_chunks(one.record for one in matches)):
        decoded += (
            await decoder.decode(chunk, topic) if decoder else [decoding.NO_SCHEMAS] * len(chunk)
        )
    return [
        export.Row(
            topic,
            match.partition,
            match.offset,
            match.at_ms,
            match.record.key,
            match.record.value,
            export.encode_headers(match.record.headers),
            {
                name: export.Decoded(part.json, part.schema_id, part.name)
                for name, part in parts._asdict().items()
                if isinstance(part, decoding.Document)
            },
        )
        async for match, parts in paced(zip(matches, decoded, strict=True))
    ]


async def _decode(
    topic: str, matches: list[Match], decoder: decoding.RecordDecoder | None, notes: list[str]
) -> list[decoding.Parts]:
    """Decode records by their schemas. If the registry fails, add a note to `notes` instead."""
    decoded: list[decoding.Parts] = []
    if decoder is not None:
        try:
            async with asyncio.timeout(MAX_DECODING_SECONDS):
                for chunk in decoding.in_chunks(one.decodable for one in matches):
                    decoded += await decoder.decode(chunk, topic)
        except (decoding.UnavailableError, TimeoutError) as error:
            reason = str(error) or "the schema registry did not answer in time"
            notes.append(f"Some records are not decoded: {reason}.")
    documents = (one for parts in decoded for one in parts if isinstance(one, decoding.Document))
    notes += sorted({one.warning for one in documents if one.warning})
    return decoded + [decoding.NO_SCHEMAS] * (len(matches) - len(decoded))


def _shape(match: Match, parts: decoding.Parts, query: Query) -> Json:
    record = match.record
    is_whole = query.whole
    if is_whole and match.excerpt:
        raise HTTPException(400, f"the page cannot copy {_explain_size(match)}")
    max_bytes, max_header_bytes = (None, None) if is_whole else (MAX_SHOWN_BYTES, MAX_HEADER_BYTES)
    shaped: Json = {
        "partition": match.partition,
        "offset": match.offset,
        "at_ms": match.at_ms,
        "transaction": match.transaction,
        "key": _shape_key(record.key, parts.key, query.key_format, max_bytes),
        "value": _shape_part(record.value, parts.value, max_bytes),
        "header_count": len(record.headers),
        "headers": [
            [
                _cut(part, max_header_bytes)
                for part in (name.encode(errors="surrogateescape"), value)
            ]
            for name, value in record.headers[: MAX_WHOLE_HEADERS if is_whole else MAX_HEADERS]
        ],
    }
    if excerpt := match.excerpt:
        shaped["header_count"] = excerpt.header_count
        for name, size in ("key", excerpt.key_size), ("value", excerpt.value_size):
            if shaped[name]:
                shaped[name]["size"] = size
    return shaped


def _explain_size(match: Match) -> str:
    return (
        f"the record at offset {match.offset} of partition {match.partition}, which needs more "
        f"than {MAX_RECORD_BYTES >> 20} MiB of memory or has more than {SHOWN_HEADERS:,} headers: "
        "read it with quorate consume"
    )


def _shape_key(
    key: bytes | None, part: decoding.Part, form: keys.Format, max_bytes: int | None
) -> Json | None:
    """A small number begins with zeros, like a key that names a schema."""
    number = None if isinstance(part, decoding.Document) else keys.to_number(key, form)
    if key and number:
        return {"base64": key, "size": len(key), "number": number}
    return _shape_part(key, part, max_bytes)


def _shape_part(data: bytes | None, part: decoding.Part, max_bytes: int | None) -> Json | None:
    raw = _cut(data, max_bytes)
    if raw is None or part is None:
        return raw
    if isinstance(part, decoding.Undecodable):
        return raw | {"problem": part.reason}
    schema = {"id": part.schema_id, "type": part.schema_type}
    return raw | {"decoded": _cut(part.json, max_bytes), "schema": schema}


def _cut(data: bytes | None, max_bytes: int | None) -> Json | None:
    return None if data is None else {"base64": data[:max_bytes], "size": len(data)}
