"""This module decides when tables can be searched for a key, and says how the key leaves them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from quorate_broker.core.metadata.erasures import DEADLINE_MS, Erasure
from quorate_broker.features.erasure.rules.matching import make_place
from quorate_broker.features.erasure.shapes import KeyPlace
from quorate_broker.features.tables.rules import policy
from quorate_broker.features.tables.searches import SearchedTable
from quorate_broker.features.tables.shapes import TopicState, Wanted
from quorate_broker.interfaces.admin.shapes import format_time

NO_WRITER = (
    "No writer of tables has answered, and only a writer can read their files: start one, also to "
    "remove the files of a table that was disabled."
)
UNLISTED = (
    "The store of tables may have files that the cluster does not list, such as those of a lost "
    "cluster, and only a writer of tables can search it: start one. If you know that there are no "
    "such files, add --no-other-tables."
)
IN_DRILL = (
    "The topic is in a drill, whose end could not bring back erased rows: run `quorate erase` "
    "again after that end."
)
REPLACED = (
    "The topic was deleted or replaced meanwhile, and a new copy may have taken its rows: run "
    "`quorate erase` again."
)
UNOWNED = (
    "No table of this cluster owns this folder, so nothing erases its rows. If its cluster is "
    "gone, delete the folder and its old versions. Otherwise, erase the key in that cluster."
)


def is_behind(table: Wanted, offsets: Mapping[int, int]) -> bool:
    """Return whether the writer's memory may hold a record that the log has lost since, also to a
    compaction. That record would reach a file after the search."""
    if table.state is not TopicState.ENABLED or table.settings is None:
        return False
    if policy.compacts(table.settings) and not _awaits_archive(table, offsets):
        return _lacks(offsets, [one.end_offset for one in table.partitions])
    return is_before_start(table, offsets)


def is_before_start(table: Wanted, offsets: Mapping[int, int]) -> bool:
    """Return whether the writer's memory may hold a record that was trimmed, or has expired."""
    starts = [one.start_offset for one in table.partitions]
    return _awaits_archive(table, offsets) or _lacks(offsets, starts)


def _awaits_archive(table: Wanted, offsets: Mapping[int, int]) -> bool:
    """The table may yet get the rows of a replaced topic, even while its own log is empty."""
    return bool(table.predecessors) and not offsets


def _lacks(offsets: Mapping[int, int], goals: Sequence[int | None]) -> bool:
    return not goals or any(
        goal is None or offsets.get(index, 0) < goal for index, goal in enumerate(goals)
    )


def place_of(table: Wanted | SearchedTable) -> KeyPlace:
    return make_place("tables", table.location or f"table {table.topic}", table.topic)


def list_starts(table: Wanted) -> tuple[int, ...]:
    return tuple(partition.start_offset or 0 for partition in table.partitions)


def explain_behind(table: Wanted) -> str:
    return (
        f"The writer has not caught up with topic {table.topic}, and may yet write a record that "
        f"the topic has lost: see `quorate tables describe {table.topic}`, and check again."
    )


def find_table(tables: Iterable[Wanted], place: KeyPlace, cluster_id: str) -> Wanted | None:
    is_there = place["where"].endswith
    return next((one for one in tables if is_there(f"/{cluster_id}/{one.topic_id}")), None)


def advise(
    place: KeyPlace, table: Wanted | None, erasures: Mapping[int, Erasure], now_ms: int
) -> KeyPlace:
    """Give a note to a place that has the key. `erasures` are those of the table's topic."""
    if place["state"] != "found":
        return place
    if table is None:
        return {**place, "note": UNOWNED}
    name = table.topic
    if table.state is TopicState.DELETED:
        return {**place, "note": f"The table of the deleted topic {name} leaves with its purge."}
    if table.state is not TopicState.ENABLED or table.settings is None:
        note = f"Topic {name} no longer has this table, so a writer deletes it within 20 minutes."
        return {**place, "note": note}
    compacts = policy.compacts(table.settings)
    is_archive = policy.is_archive(table.settings.table_retention_ms)
    ends = {int(index): end for index, end in place.get("end_offsets", {}).items()}
    asked = [(erasures.get(index, Erasure(0, 0, 0)), end) for index, end in ends.items()]
    has_lost = any(0 < ends.get(index, 0) <= at for index, at in enumerate(list_starts(table)))
    if is_archive and (has_lost or not compacts) and not place.get("is_outdated"):
        return {**place, "note": policy.explain_archive(name)}
    due_ms = DEADLINE_MS + max((erasure.requested_ms for erasure, _ in asked), default=0)
    limits = [(one.end_offset if compacts else one.start_offset, end) for one, end in asked]
    if now_ms < due_ms and all(end <= limit for limit, end in limits):
        gone_by = format_time(due_ms)
        note = f"The key leaves the files of the table of topic {name} by {gone_by}."
        return {**place, "note": note, "gone_by": gone_by}
    note = (
        f"The key leaves the table of topic {name} within an hour after a tombstone, a trim or "
        "retention has removed it from the topic. If it stays, see `quorate status`."
    )
    return {**place, "note": note}
