"""The state of each table. The routes, the findings, the metrics and the dashboard all show it.

A table is well only while a writer says so, and while it advances. Silence makes it `no_writer`,
and a ledger that cannot be read makes it `unknown`. Read next: `catalog.service`, for the lag.
"""

from __future__ import annotations

import enum
from collections.abc import Collection, Sequence

import msgspec

from quorate_broker.features.tables.calls import StoredReport, Summary
from quorate_broker.features.tables.shapes import (
    MAX_TABLES,
    SILENCE_MS,
    STALL_MS,
    TableReport,
    TopicState,
    Wanted,
)
from quorate_broker.interfaces.admin.shapes import format_time


class TableState(enum.StrEnum):
    OK = "ok"
    STARTING = "starting"
    NO_WRITER = "no_writer"
    FAILING = "failing"
    UNKNOWN = "unknown"
    DELETED = "deleted"
    REMOVING = "removing"

    @property
    def is_well(self) -> bool:
        return self not in (TableState.NO_WRITER, TableState.FAILING, TableState.UNKNOWN)


class TableStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The state of one table. A value that is not known is null."""

    topic: str
    topic_id: str
    topic_state: TopicState
    state: TableState
    message: str
    lag: int | None = None
    """The number of offsets in the topic that the table does not have yet."""
    rows: int | None
    error_rows: int | None
    committed: str | None
    committed_ms: int | None
    writer: str | None
    location: str
    metadata_location: str


class TableWriter(msgspec.Struct, frozen=True):
    name: str
    error: str


class Tables(msgspec.Struct, frozen=True):
    is_complete: bool = True
    """If false, the writers and the tables that are left over are not known."""
    writers: tuple[TableWriter, ...] = ()
    tables: tuple[TableStatus, ...] = ()


def describe(
    wanted: Sequence[Wanted], summary: Summary, new_ids: Collection[str], problem: str = ""
) -> Tables:
    """Return the state of each table, without its lag.

    `new_ids` are the topics that no writer can be expected to have reported yet. `problem` says why
    the ledger could not be read, or is empty.
    """
    writers = tuple(
        TableWriter(name, one.error)
        for name, one in sorted(summary.writers.items())
        if summary.now_ms - one.heard_ms <= SILENCE_MS
    )
    tables = []
    for index, table in enumerate(wanted):
        if problem:
            verdict = TableState.UNKNOWN, problem
        elif index >= MAX_TABLES:
            limit = f"a cluster can have at most {MAX_TABLES} tables: disable some"
            verdict = TableState.FAILING, limit
        else:
            verdict = _judge(table, summary, writers, table.topic_id in new_ids)
        tables.append(_to_status(table, summary, *verdict))
    tables.sort(key=lambda one: (one.topic, one.topic_state is not TopicState.ENABLED))
    return Tables(not problem, writers, tuple(tables))


def _judge(
    table: Wanted, summary: Summary, writers: Sequence[TableWriter], is_new: bool
) -> tuple[TableState, str]:
    stored = summary.reports.get(table.topic_id)
    is_heard = stored is not None and summary.now_ms - stored.heard_ms <= SILENCE_MS
    own = stored if is_heard else None
    responsible = [one for one in writers if own is None or one.name == own.writer]
    errors = [own.report.error if own else "", *(one.error for one in responsible)]
    if error := next(filter(None, errors), ""):
        return TableState.FAILING, error
    if table.state is TopicState.DELETED:
        return TableState.DELETED, "the topic is deleted, and an undelete brings the table back"
    if table.state is not TopicState.ENABLED:
        if writers:
            return TableState.REMOVING, "a writer will delete the table's files"
        return TableState.NO_WRITER, "no writer is running, so nobody deletes the table's files"
    if own is not None:
        return _judge_progress(own, summary.now_ms)
    if is_new and (stored is None or writers):  # after a restart, every table is new to a broker
        return TableState.STARTING, "the table waits for a writer"
    if stored is not None:
        since = format_time(stored.heard_ms)
        return TableState.NO_WRITER, f"no writer has reported the table since {since}"
    if writers:
        return TableState.NO_WRITER, "no writer has taken the table: read the writers' logs"
    return TableState.NO_WRITER, "no writer is running"


def _judge_progress(stored: StoredReport, now_ms: int) -> tuple[TableState, str]:
    late = [index for index, due_ms in stored.due_ms.items() if due_ms < now_ms]
    if not late:
        return TableState.OK, stored.report.warning
    return TableState.FAILING, (
        f"the records of partition {min(late)} have waited for more than {STALL_MS // 60_000} "
        "minutes: end any open transaction in the topic, or read the writer's log and restart it"
    )


def _to_status(table: Wanted, summary: Summary, state: TableState, message: str) -> TableStatus:
    stored = summary.reports.get(table.topic_id)
    report = stored.report if stored else TableReport(topic_id=table.topic_id)
    return TableStatus(
        topic=table.topic,
        topic_id=table.topic_id,
        topic_state=table.state,
        state=state,
        message=message,
        rows=report.rows,
        error_rows=report.error_rows,
        committed=format_time(report.committed_ms) if report.committed_ms else None,
        committed_ms=report.committed_ms or None,
        writer=stored.writer if stored else None,
        location=table.location,
        metadata_location=table.metadata_location,
    )


def find_offsets(table: TableStatus, summary: Summary) -> dict[int, int] | None:
    """Return the offsets from which the table's lag counts, or None if they are not known."""
    if table.state is TableState.UNKNOWN or table.topic_state is not TopicState.ENABLED:
        return None
    if (stored := summary.reports.get(table.topic_id)) is not None:
        return stored.report.offsets
    return None if table.metadata_location else {}
