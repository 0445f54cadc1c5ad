"""Finds the logs in the folder retired/ of a data directory. All functions block.

    node-ID.INCARNATION.N/groups/GROUP/   a log of a disk that the cluster has replaced
    GROUP.outdated.N/                     a log that could not be continued (`raft.purges`)
    GROUP.corrupt.N/                      a damaged log, whose intact batches `salvage` can find

Such a log takes no part in Raft. It may still be the last copy of some records, so the recovery
from a lost majority considers it. Three further kinds of folders have records that the partition
has gone on without. Only an administrator deletes them:

    GROUP.diverged.N/                     a log with committed entries that its leader lacked
    GROUP.cut.TERM/                       a long cut, whose entries may have been committed
    GROUP.damaged.N/                      the segments that a salvage has replaced

Read next: `datadir`, which moves logs there.
"""

from __future__ import annotations

from typing import NamedTuple

from quorate_broker.core.log import checkpoint
from quorate_broker.core.log.disk import Disk
from quorate_broker.core.log.segments.layout import segment_name
from quorate_broker.shared.data_classes import dataclass

FOLDER = "retired"
OUTDATED = "outdated"
CORRUPT = "corrupt"
DAMAGED = "damaged"
DIVERGED = "diverged"
CUT = "cut"
_REPLACED = "node-"
_MAX_DEPTH = 4


class Kept(NamedTuple):
    """A folder with records that the leader of `group` lacks."""

    group: str
    path: str
    modified_ms: int


@dataclass(frozen=True, slots=True)
class Contents:
    """What retired/ holds."""

    names: tuple[str, ...] = ()
    size_bytes: int = 0
    log_bytes: int = 0
    """The size of the replaced disks and outdated logs, which the broker copies a second time."""
    groups: frozenset[str] = frozenset()
    """The Raft groups that have an intact log."""
    outdated: tuple[tuple[str, str], ...] = ()
    diverged: tuple[Kept, ...] = ()
    cuts: tuple[Kept, ...] = ()


def find_cut_path(root: str, group: str, term: int, offset: int) -> str:
    """Returns the file for the entries of a long cut, which begin with this term and offset."""
    return f"{root}/{FOLDER}/{group}.{CUT}.{term}/{segment_name(offset)}"


def list_names(disk: Disk, root: str) -> tuple[str, ...]:
    return tuple(_list(disk, f"{root}/{FOLDER}"))


def survey(disk: Disk, root: str) -> Contents:
    sizes = {one: count_bytes(disk, f"{root}/{FOLDER}/{one}") for one in list_names(disk, root)}
    logs = (one for one in sizes if one.startswith(_REPLACED) or f".{OUTDATED}." in one)
    groups = frozenset(group for group, _ in list_logs(disk, root))
    outdated = tuple(list_of_kind(disk, root, OUTDATED))
    return Contents(
        tuple(sizes),
        sum(sizes.values()),
        sum(map(sizes.__getitem__, logs)),
        groups,
        outdated,
        _list_kept(disk, root, DIVERGED),
        _list_kept(disk, root, CUT),
    )


def _list_kept(disk: Disk, root: str, kind: str) -> tuple[Kept, ...]:
    found = []
    for name in list_names(disk, root):
        group = name.rpartition(f".{kind}.")[0]
        path = f"{root}/{FOLDER}/{name}"
        if group and (files := _list(disk, path)):
            found.append(Kept(group, path, disk.modified_ms(f"{path}/{files[-1]}")))
    return tuple(found)


def list_of_kind(disk: Disk, root: str, kind: str) -> list[tuple[str, str]]:
    """Returns the Raft group and the path of each log of this kind, oldest first."""
    named = (name.rpartition(f".{kind}.") for name in _list(disk, f"{root}/{FOLDER}"))
    found = sorted((len(one[2]), one) for one in named if one[0])
    return [(one[0], f"{root}/{FOLDER}/{''.join(one)}") for _, one in found]


def count_bytes(disk: Disk, path: str, depth: int = _MAX_DEPTH) -> int:
    """Returns the size of a file or a folder. An administrator may delete files meanwhile."""
    if depth and (names := _list(disk, path)):
        return sum(count_bytes(disk, f"{path}/{name}", depth - 1) for name in names)
    try:
        return disk.size_of(path)
    except FileNotFoundError:
        return 0


def list_logs(disk: Disk, root: str) -> list[tuple[str, str]]:
    """Returns the Raft group and the path of each log."""
    names = (name for name in _list(disk, f"{root}/{FOLDER}") if name.startswith(_REPLACED))
    folders = (f"{root}/{FOLDER}/{name}/groups" for name in names)
    whole = [(group, f"{folder}/{group}") for folder in folders for group in _list(disk, folder)]
    found = whole + list_of_kind(disk, root, OUTDATED)
    return [one for one in found if disk.exists(f"{one[1]}/{checkpoint.NAME}")]


def _list(disk: Disk, path: str) -> list[str]:
    try:
        return disk.listdir(path)
    except (FileNotFoundError, NotADirectoryError):
        return []
