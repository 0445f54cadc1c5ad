"""`quorate tables list`, `describe` and `forget` use the Admin API."""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Sequence
from urllib.parse import quote, urlencode

from quorate_broker.cli import output
from quorate_broker.cli.connection.session import Session
from quorate_broker.cli.output import CommandError, Json
from quorate_broker.features.tables.shapes import LEFT_OVER

_FIGURES = ("lag", "rows", "error_rows")
_UNKNOWN = "The brokers cannot read the state of tables: see `quorate status`."


def list_all(session: Session, chosen: Namespace) -> None:
    found = session.admin.call("GET", "/v1/tables")
    tables = found["tables"]
    if not (tables or found["is_complete"]):
        raise CommandError(_UNKNOWN)
    empty = (
        "No topic has a table. Add one with `quorate topics alter TOPIC --set table.enable=true`."
    )
    output.show(chosen, tables, _summarize(tables) or [empty])
    output.note(*(f"{one['topic']}: {one['message']}" for one in tables if one["message"]))


def describe(session: Session, chosen: Namespace) -> None:
    table = session.admin.call("GET", f"/v1/tables/{quote(chosen.topic, safe='')}")
    lines = _summarize([table])
    details = {
        "Reason": table["message"],
        "Writer": table["writer"],
        "Location": table["location"],
        "Metadata": table["metadata_location"],
    }
    shown = [f"{label + ':':10}{text}" for label, text in details.items() if text]
    output.show(chosen, table, [*lines, "", *shown] if shown else lines)


def forget(session: Session, chosen: Namespace) -> None:
    """Purged topics with the same name may have left several tables."""
    name = chosen.topic
    found = session.admin.call("GET", "/v1/tables")
    if not found["is_complete"]:
        raise CommandError(_UNKNOWN)
    left = [
        one for one in found["tables"] if one["topic"] == name and one["topic_state"] in LEFT_OVER
    ]
    if not left:
        raise CommandError(
            f"no table of topic {name} is left over: set table.enable=false, or purge the topic"
        )
    warnings = [
        f"No writer will delete the files and old versions in {one['location'] or 'its folder'}."
        for one in left
    ]
    output.confirm(chosen, f"Forget the table of topic {name}?", warnings)
    for table in left:
        query = urlencode({"expected": table["metadata_location"]})
        path = f"/v1/table_writers/tables/{table['topic_id']}?{query}"
        if not session.admin.call("DELETE", path)["is_swapped"]:
            raise CommandError(f"the table of topic {name} has just changed: try again")
    output.show(chosen, left, [f"Forgot the table of topic {name}.", *warnings])


def _summarize(tables: Sequence[Json]) -> list[str]:
    rows = [
        {
            "topic": table["topic"],
            "state": table["state"],
            **{name: "unknown" if table[name] is None else table[name] for name in _FIGURES},
            "committed": table["committed"],
        }
        for table in tables
    ]
    return output.table(rows)
