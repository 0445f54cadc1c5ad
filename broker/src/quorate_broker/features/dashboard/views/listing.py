"""Searches, sorts and pages a table on the broker, so that a view stays small in any cluster."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from quorate_broker.features.dashboard.user import Int32, Name

Json = dict[str, Any]

PAGE_ROWS = 50


@dataclass(frozen=True, slots=True)
class Listing:
    """The query parameters of a view."""

    name: Name = ""
    """The topic, group or subject that the view is about."""
    search: Name = ""
    sort: Name = ""
    """A column, with a leading minus for descending order."""
    page: Int32 = 1
    internal: bool = False
    version: Int32 = -1
    """A version of the subject, or -1 for the latest."""
    base: Int32 = -1
    """The version with which `version` is compared, if any."""
    schema_id: Int32 = -1
    """If this is set, the view shows a version that has this schema."""

    def select(self, rows: Iterable[Json], *searched: str) -> Json:
        """Return one page of the rows that have the search text in a `searched` column."""
        found = list(rows)
        if text := self.search.casefold():
            found = [row for row in found if any(text in str(row[c]).casefold() for c in searched)]
        if column := self.sort.removeprefix("-"):
            known: list[Json] = []
            unknown: list[Json] = []
            for row in found:
                (known if isinstance(row.get(column), str | int | float) else unknown).append(row)
            known.sort(key=lambda row: row[column], reverse=column != self.sort)
            found = known + unknown
        pages = max(1, -(-len(found) // PAGE_ROWS))
        page = max(1, min(self.page, pages))
        shown = found[(page - 1) * PAGE_ROWS : page * PAGE_ROWS]
        return {"rows": shown, "total": len(found), "page": page, "pages": pages}
