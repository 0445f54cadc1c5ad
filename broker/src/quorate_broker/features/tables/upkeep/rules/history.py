"""This module chooses the snapshots to expire, and the objects to sweep.

The *anchor* is the snapshot that was current when the oldest running query may have begun. A sweep
deletes only objects that are older than the anchor's manifest list, and that no remaining snapshot
lists. The store's own clock gives both times.

- No query needs such an object, because each file of a later snapshot is in the anchor or newer.
- No writer commits it, because a writer gives up its files when another snapshot comes first.
- Another program may repeat its commit, so its files get `FOREIGN_MS` more.

Read next: `sweeping`.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from typing import NamedTuple

from pyiceberg.table.metadata import TableMetadata
from pyiceberg.table.refs import MAIN_BRANCH
from pyiceberg.table.snapshots import Snapshot

from quorate_broker.features.tables.iceberg import position
from quorate_broker.features.tables.iceberg.table import FILE_PREFIX
from quorate_broker.shared.clock import MAX_CLOCK_SKEW_MS
from quorate_broker.shared.object_store.store import StoredObject

MARKER = "last-snapshot.json"
"""`ownership` notes the last commit in this object."""
MAX_SNAPSHOTS = 50
"""Each commit writes the metadata of all snapshots, and the brokers store it too."""
THINNED_SNAPSHOTS = 15
"""Beyond `MAX_SNAPSHOTS`, about this many stay. By default, that is one for each minute of a query,
so the anchor is at most a minute too old."""
FOREIGN_MS = 24 * 3_600_000
"""Another program may take this long to commit a file. A day covers a nightly job."""
_OWN_DATA = re.compile(FILE_PREFIX + r"[0-9a-f-]{36}\.parquet")
_OWN_METADATA = re.compile(r"[0-9]+-m0\.avro|snap-[0-9]+\.avro|.*\.metadata\.json")
"""No catalog accepts a metadata file that is older than its table's snapshot, whoever wrote it."""


class Expiry(NamedTuple):
    anchor: Snapshot | None
    expired: list[Snapshot]


def name_of(location: str) -> str:
    """Programs spell the same location in different ways, so a sweep compares only the names."""
    return location.rpartition("/")[2]


def is_own(key: str) -> bool:
    return bool(_OWN_DATA.fullmatch(name_of(key)) or _OWN_METADATA.fullmatch(name_of(key)))


def may_have_values(key: str) -> bool:
    """Another program may write any format under any name, so only known metadata is ruled out. A
    manifest may have copied that program's bounds, but their data file stays at least as long."""
    return name_of(key) != MARKER and not _OWN_METADATA.fullmatch(name_of(key))


def _list_pinned(metadata: TableMetadata) -> set[int | None]:
    return {metadata.current_snapshot_id, *(ref.snapshot_id for ref in metadata.refs.values())}


def list_other_refs(metadata: TableMetadata) -> list[str]:
    """Other programs have made these tags and branches. Their snapshots never expire."""
    return sorted(metadata.refs.keys() - {MAIN_BRANCH})


def plan_expiry(metadata: TableMetadata, oldest_query_ms: int) -> Expiry:
    """The log also says when another program has made an older snapshot the current one again."""
    log = metadata.snapshot_log
    earlier = [at for at, entry in enumerate(log) if entry.timestamp_ms <= oldest_query_ms]
    if not earlier or (anchor := metadata.snapshot_by_id(log[earlier[-1]].snapshot_id)) is None:
        return Expiry(None, [])
    needed = _list_pinned(metadata) | {entry.snapshot_id for entry in log[earlier[-1] :]}
    old = (snapshot for snapshot in metadata.snapshots if snapshot.timestamp_ms <= oldest_query_ms)
    return Expiry(anchor, [snapshot for snapshot in old if snapshot.snapshot_id not in needed])


def plan_thinning(metadata: TableMetadata, query_ms: int) -> list[int]:
    """Frequent commits can do without the returned snapshots. Their files stay for queries."""
    if len(metadata.snapshots) < MAX_SNAPSHOTS:
        return []
    step_ms = query_ms // THINNED_SNAPSHOTS
    log = metadata.snapshot_log
    last_of_step = {entry.timestamp_ms // step_ms: entry.snapshot_id for entry in log}
    kept = _list_pinned(metadata).union(last_of_step.values())
    known = {snapshot.snapshot_id for snapshot in metadata.snapshots}
    return sorted(known.intersection(entry.snapshot_id for entry in log) - kept)


def list_to_read(metadata: TableMetadata, anchor: Snapshot | None) -> list[Snapshot]:
    """Only the returned snapshots may list an object that is older than the anchor. The writer's
    later snapshots have only the files of their parents, and new ones."""
    pinned = _list_pinned(metadata)
    later_ms = anchor.timestamp_ms + MAX_CLOCK_SKEW_MS if anchor else 0
    return [
        snapshot
        for snapshot in metadata.snapshots
        if snapshot.snapshot_id in pinned
        or snapshot.timestamp_ms <= later_ms
        or not (snapshot.summary and snapshot.summary[position.PROPERTY])
    ]


def list_named(metadata: TableMetadata) -> set[str]:
    """The metadata itself lists the files with the returned names."""
    statistics = [*metadata.statistics, *metadata.partition_statistics]
    locations = [file.statistics_path for file in statistics]
    locations += [entry.metadata_file for entry in metadata.metadata_log]
    locations += [snapshot.manifest_list for snapshot in metadata.snapshots]
    return set(map(name_of, locations))


class Sweep(NamedTuple):
    garbage: list[str]
    has_young_data: bool
    """This is true if an abandoned data file waits for a newer anchor."""


def plan_sweep(
    unused: Iterable[StoredObject], anchor_ms: int, now_ms: int, released: Collection[str]
) -> Sweep:
    """The snapshots of `list_to_read` lack the `unused` objects. `released` are the names that an
    expired snapshot has listed, so that nobody is about to commit them."""
    garbage = []
    has_young_data = False
    for stored in unused:
        name = name_of(stored.key)
        patience_ms = 0 if is_own(name) or name in released else FOREIGN_MS
        if stored.modified_ms + patience_ms < anchor_ms:
            garbage.append(stored.key)
        elif may_have_values(name) and stored.modified_ms + patience_ms < now_ms:
            has_young_data = True
    return Sweep(garbage, has_young_data)
