"""This module finds the rows that a table must give up.

Each `find_` function returns one boolean for each row. Read next: `rewriting`.
"""

from __future__ import annotations

import functools
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from quorate_broker.features.tables.columns import layout
from quorate_broker.features.tables.columns.layout import KEY, OFFSET, PARTITION, TIMESTAMP
from quorate_broker.features.tables.rules.policy import Horizon, is_archive
from quorate_broker.features.tables.shapes import Wanted
from quorate_broker.features.tables.stand_ins import Unread

PLACE_COLUMNS = (PARTITION, OFFSET, TIMESTAMP)
KEY_COLUMNS = (PARTITION, OFFSET, KEY, layout.ERROR)
NEWEST_COLUMNS = (*KEY_COLUMNS, *layout.TOMBSTONE_COLUMNS)
_FIRST_KEPT = "first_kept"


def _look_up(by_partition: Sequence[int], rows: pa.Table) -> pa.ChunkedArray:
    """A partition beyond the end of the list gets 0."""
    indexes = pc.min_element_wise(rows[PARTITION], len(by_partition))
    return pc.take(pa.array([*by_partition, 0], pa.int64()), indexes)


def find_before(offsets: Sequence[int], rows: pa.Table) -> pa.ChunkedArray:
    return pc.less(rows[OFFSET], _look_up(offsets, rows))


def find_expired(horizon: Horizon, rows: pa.Table) -> pa.ChunkedArray:
    is_deleted = find_before(horizon.starts, rows)
    if horizon.before_ms is None:
        return is_deleted
    is_old = pc.less(rows[TIMESTAMP].cast(pa.int64()), 1000 * horizon.before_ms)
    return pc.and_(is_deleted, pc.fill_null(is_old, True))


def find_listed(offsets: Mapping[int, Collection[int]], rows: pa.Table) -> pa.ChunkedArray:
    """`offsets` must list the rows of at least one partition."""
    found = (
        pc.and_(
            pc.equal(rows[PARTITION], partition),
            pc.is_in(rows[OFFSET], pa.array(listed, pa.int64())),
        )
        for partition, listed in offsets.items()
    )
    return functools.reduce(pc.or_, found)


def select_oldest(rows: pa.Table) -> pa.Table:
    """The result has the lowest offset and time of each partition, as rows. If none of them has
    expired, none of the given rows has."""
    times = rows[TIMESTAMP].cast(pa.int64())
    known = pa.table(
        [rows[PARTITION], rows[OFFSET], times, pc.is_null(times)], [*PLACE_COLUMNS, "untimed"]
    )
    lowest = [(OFFSET, "min"), (TIMESTAMP, "min")]
    found = known.group_by([PARTITION, "untimed"], use_threads=False).aggregate(lowest)
    return found.rename_columns({f"{name}_min": name for name, _ in lowest})


def _identify(rows: pa.Table) -> pa.ChunkedArray:
    """Compaction compares the keys within one partition."""
    partitions = rows[PARTITION].cast(pa.string()).cast(rows[KEY].type)
    return pc.binary_join_element_wise(partitions, rows[KEY], pa.scalar(b":", rows[KEY].type))


def describe_keys(rows: pa.Table) -> pa.Table:
    """The result has each row's key, and the offset from which on the rows of that key may stay."""
    is_tombstone = layout.find_tombstones(rows).cast(pa.int64())
    return pa.table(
        {
            KEY: _identify(rows),
            OFFSET: rows[OFFSET],
            _FIRST_KEPT: pc.add(rows[OFFSET], is_tombstone),
        }
    )


def select_newest(keys: pa.Table) -> pa.Table:
    """`keys` come from `describe_keys`. The result has one row for each key."""
    highest = [(OFFSET, "max"), (_FIRST_KEPT, "max")]
    found = keys.group_by(KEY, use_threads=False).aggregate(highest)
    return found.rename_columns({f"{name}_max": name for name, _ in highest})


class Spared(NamedTuple):
    """A drill's record replaces no row that only an archive has. Nothing could undo that."""

    drill_starts: Sequence[int]
    log_starts: Sequence[int]


def choose_spared(wanted: Wanted) -> Spared | None:
    """A log whose start is not known may lack any row from before the drill."""
    settings = wanted.settings
    if not (wanted.drill_starts and settings and is_archive(settings.table_retention_ms)):
        return None
    pairs = zip(wanted.drill_starts, wanted.partitions, strict=False)
    starts = [at if log.start_offset is None else min(at, log.start_offset) for at, log in pairs]
    return Spared(wanted.drill_starts, starts)


def find_replaced(newest: pa.Table, spared: Spared | None, rows: pa.Table) -> pa.ChunkedArray:
    """Like the brokers' compaction, this also finds the rows without a key. A row whose key could
    not be read is none of them."""
    indexes = pc.index_in(_identify(rows), newest[KEY])
    is_replaced = pc.less(rows[OFFSET], pc.fill_null(pc.take(newest[_FIRST_KEPT], indexes), 0))
    if spared is not None:
        newest_offsets = pc.fill_null(pc.take(newest[OFFSET], indexes), 0)
        is_by_drill = pc.greater_equal(newest_offsets, _look_up(spared.drill_starts, rows))
        is_spared = pc.and_(is_by_drill, find_before(spared.log_starts, rows))
        is_replaced = pc.and_not(is_replaced, is_spared)
    is_unread = pc.fill_null(pc.equal(rows[layout.ERROR], Unread.reason), False)
    return pc.and_not(pc.or_(is_replaced, pc.is_null(rows[KEY])), is_unread)


class Stretch(NamedTuple):
    """A stretch lists the records that a log has between two offsets of each partition."""

    starts: Sequence[int]
    ends: Sequence[int]
    present: Sequence[int]
    """Each record appears as its offset times the number of partitions, plus its partition."""


def find_missing(stretch: Stretch, rows: pa.Table) -> pa.ChunkedArray:
    offsets = rows[OFFSET]
    is_covered = pc.and_(
        pc.greater_equal(offsets, _look_up(stretch.starts, rows)),
        pc.less(offsets, _look_up(stretch.ends, rows)),
    )
    places = pc.add_checked(pc.multiply_checked(offsets, len(stretch.ends)), rows[PARTITION])
    return pc.and_not(is_covered, pc.is_in(places, pa.array(stretch.present, pa.int64())))
