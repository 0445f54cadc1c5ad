"""The content of the compacted topic `_tables`, and the records that change it.

    pointer/TOPIC_ID    the table's current metadata file, with its content
    report/TOPIC_ID     what a writer has last said about the table
    writer/NAME         when a writer was last heard
    drop/TOPIC_ID       a replaced topic's successor has had a table, which was removed

Reports are stored, so a new leader knows at once which writers are silent. The ledger also measures
how long a table has not advanced, because a writer forgets that whenever it crashes.
Read next: `health`.
"""

from __future__ import annotations

from collections.abc import Iterator

import msgspec
from msgspec.structs import asdict, replace

from quorate_broker.core.wire.records import Record
from quorate_broker.features.tables.calls import (
    Move,
    Note,
    StoredDrop,
    StoredPointer,
    StoredReport,
    StoredWriter,
    Summary,
)
from quorate_broker.features.tables.shapes import (
    MAX_TABLES,
    SILENCE_MS,
    STALL_MS,
    EndOffsets,
    TableReport,
)
from quorate_broker.shared.errors import ErrorCode, KafkaError

MAX_PACKED_BYTES = 32 << 20
"""The leader keeps the compressed metadata of all tables in memory."""
MAX_WRITERS = 100
"""Writers choose their own names, so their entries need a limit."""
MAX_TOKENS = 12
"""A writer with an outdated table announces two useless tokens. The table's own outlasts five."""
FRESH_MS = 5_000
"""An unchanged report is not stored again within this time, which is far below `SILENCE_MS`."""


class Ledger:
    def __init__(self) -> None:
        self.pointers: dict[str, StoredPointer] = {}
        self._reports: dict[str, StoredReport] = {}
        self._writers: dict[str, StoredWriter] = {}
        self._drops: dict[str, StoredDrop] = {}

    def apply(self, record: Record) -> None:
        """Apply a committed record. An unknown kind is ignored: a later release may add some."""
        kind, _, name = bytes(record.key or b"").decode().partition("/")
        match kind:
            case "pointer":
                _store(self.pointers, name, record, StoredPointer)
            case "report":
                _store(self._reports, name, record, StoredReport)
            case "writer":
                _store(self._writers, name, record, StoredWriter)
            case "drop":
                _store(self._drops, name, record, StoredDrop)

    def summarize(self, now_ms: int) -> Summary:
        pointers = {key: replace(one, packed=b"") for key, one in self.pointers.items()}
        drops = dict(self._drops)
        return Summary(now_ms, pointers, dict(self._reports), dict(self._writers), drops)

    def decide_move(self, asked: Move) -> list[Record] | None:
        """Return the records of a move, or None if the pointer is elsewhere. Raises KafkaError."""
        topic_id = asked.topic_id
        present = self.pointers.get(topic_id)
        if asked.expected != (present.metadata_location if present else ""):
            return None
        if asked.pointer is None:
            drops = (_encode("drop", key, one) for key, one in asked.drops.items())
            return [_encode("pointer", topic_id, None), _encode("report", topic_id, None), *drops]
        others = [one for key, one in self.pointers.items() if key != topic_id]
        size = sum(len(one.packed) for one in (*others, asked.pointer))
        if len(others) >= MAX_TABLES or size > MAX_PACKED_BYTES:
            raise KafkaError(
                ErrorCode.POLICY_VIOLATION,
                f"the catalog would hold {len(others) + 1} tables with {size} bytes of metadata, "
                f"but its limits are {MAX_TABLES} tables and {MAX_PACKED_BYTES} bytes: disable "
                "another table",
            )
        return [_encode("pointer", topic_id, asked.pointer)]

    def decide_note(self, asked: Note, now_ms: int) -> list[Record]:
        """Return the records of a report. Raises KafkaError."""
        name = asked.report.writer
        silent = [key for key, one in self._writers.items() if now_ms - one.heard_ms > SILENCE_MS]
        records = [_encode("writer", key, None) for key in silent if key != name]
        if name not in self._writers and len(self._writers) - len(silent) >= MAX_WRITERS:
            message = f"{MAX_WRITERS} writers are running, which is the limit: stop this one"
            raise KafkaError(ErrorCode.POLICY_VIOLATION, message)
        writer = StoredWriter(asked.report.error, now_ms)
        if _is_news(writer, self._writers.get(name)):
            records.append(_encode("writer", name, writer))
        return [*records, *self._note_tables(asked, now_ms), *self._note_tokens(asked)]

    def _note_tokens(self, asked: Note) -> Iterator[Record]:
        """A writer that erases the rows of an archive may commit to another writer's table."""
        reported = {report.topic_id for report in asked.report.tables}
        for topic_id, tokens in asked.report.tokens.items():
            if topic_id not in reported and (before := self._reports.get(topic_id)):
                stored = replace(before, tokens=_add_tokens(tokens, before))
                yield _encode("report", topic_id, stored)

    def _note_tables(self, asked: Note, now_ms: int) -> Iterator[Record]:
        room = MAX_TABLES - len(self._reports)
        for report in asked.report.tables:
            topic_id = report.topic_id
            before = self._reports.get(topic_id)
            known = before or self.pointers.get(topic_id)
            topic = asked.enabled.get(topic_id) or (known.topic if known else "")
            if not topic or (before is None and room <= 0):
                continue
            if before is None:
                room -= 1
            complete = _complete(report, before.report) if before else report
            ends = asked.report.end_offsets.get(topic_id, ())
            next_ms = now_ms + asked.report.commit_interval_ms + STALL_MS
            due_ms = _find_due(complete, ends, before, next_ms)
            newest = _add_tokens(asked.report.tokens.get(topic_id, ()), before)
            stored = StoredReport(topic, asked.report.writer, now_ms, complete, due_ms, newest)
            if _is_news(stored, before):
                yield _encode("report", topic_id, stored)


def _add_tokens(tokens: tuple[str, ...], before: StoredReport | None) -> tuple[str, ...]:
    return tuple(dict.fromkeys((*tokens, *(before.tokens if before else ()))))[:MAX_TOKENS]


def _complete(report: TableReport, before: TableReport) -> TableReport:
    """Fill the fields that a report leaves None from the previous report."""
    unknown = [name for name, value in asdict(report).items() if value is None]
    return replace(report, **{name: getattr(before, name) for name in unknown})


def _find_due(
    report: TableReport, ends: EndOffsets, before: StoredReport | None, next_ms: int
) -> dict[int, int]:
    """Return the time by which the table must advance in each partition that has new records.

    A partition keeps its earlier time until the table has advanced in it, and then gets `next_ms`.
    """
    offsets = report.offsets or {}
    old_offsets = (before.report.offsets if before else None) or {}
    old_due_ms = before.due_ms if before else {}
    due_ms = {}
    for index, end in enumerate(ends):
        offset = offsets.get(index, 0)
        if index in old_due_ms and offset == old_offsets.get(index, 0):
            due_ms[index] = old_due_ms[index]
        elif end is not None and offset < end:
            due_ms[index] = next_ms
    return due_ms


def _is_news[T: (StoredReport, StoredWriter)](stored: T, before: T | None) -> bool:
    if before is None or not 0 <= stored.heard_ms - before.heard_ms < FRESH_MS:
        return True
    return replace(before, heard_ms=stored.heard_ms) != stored


def _encode(kind: str, name: str, value: msgspec.Struct | None) -> Record:
    encoded = None if value is None else msgspec.msgpack.encode(value)
    return Record(f"{kind}/{name}".encode(), encoded)


def _store[T](entries: dict[str, T], name: str, record: Record, kind: type[T]) -> None:
    if record.value is None:
        entries.pop(name, None)
    else:
        entries[name] = msgspec.msgpack.decode(record.value, type=kind)
