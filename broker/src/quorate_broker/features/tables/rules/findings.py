"""Turns the state of tables into findings. Their messages omit the reasons, which change often."""

from __future__ import annotations

from collections.abc import Iterator

from quorate_broker.core.metadata.next_steps import Finding, Remedy, Severity
from quorate_broker.features.tables.rules.health import Tables, TableState
from quorate_broker.interfaces.admin.findings import steps
from quorate_broker.shared.config import Settings

MAX_NAMED = 5
"""A finding names this many topics, and counts the others."""
_KINDS = {
    TableState.NO_WRITER: (
        "table_writer_missing",
        "No writer keeps the tables of these topics, so they get no rows, and keep deleted ones",
        (Remedy.START_TABLE_WRITER, Remedy.CHECK_TABLE, Remedy.GIVE_UP_TABLE),
    ),
    TableState.FAILING: (
        "table_failing",
        "The tables of these topics have an error, or do not advance",
        (Remedy.CHECK_TABLE,),
    ),
    TableState.UNKNOWN: (
        "table_state_unknown",
        "The brokers cannot read the state of the tables of these topics",
        (Remedy.CHECK_TABLE,),
    ),
}


def explain(tables: Tables, settings: Settings) -> Iterator[Finding]:
    for state, (kind, text, remedies) in _KINDS.items():
        names = sorted({one.topic for one in tables.tables if one.state is state})
        if not names:
            continue
        named = names[:MAX_NAMED]
        more = f", and {len(names) - MAX_NAMED} more" if names[MAX_NAMED:] else ""
        made = tuple(steps.make(settings, remedy, topics=named) for remedy in remedies)
        yield Finding(kind, Severity.RISK, f"{text}: {', '.join(named)}{more}.", made)
