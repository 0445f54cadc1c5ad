"""What can happen to a file or a folder. The candidates come from the data directory itself, so a
new kind of file is harmed without a change here. Next: `mutations`.
"""

from __future__ import annotations

import random
import re
from collections import defaultdict
from collections.abc import Callable

from quorate_broker.core.log.batched_sync import replace_file
from quorate_broker.runtime.replicas.group_names import METADATA_GROUP
from quorate_testkit.broker.fakes.simdisk import SimDisk

ROOT = "/data"
_SECTOR = 512
_WEIGHTS = {f"{ROOT}/groups/N": 10, f"{ROOT}/groups/N/N.log": 8, f"{ROOT}/groups/N/checkpoint": 2}
_AIM_WEIGHT = 20

Harm = Callable[[SimDisk, str, random.Random], None]


def lose(disk: SimDisk, path: str, dice: random.Random) -> None:
    disk.lose(path)


def truncate(disk: SimDisk, path: str, dice: random.Random) -> None:
    """Cuts a file anywhere or at its start. A folder loses its contents."""
    if not disk.is_folder(path):
        disk.shorten(path, dice.choice((0, _draw_position(disk, path, dice))))
        return
    for name in disk.listdir(path):
        disk.lose(f"{path}/{name}")


def refuse_reads(disk: SimDisk, path: str, dice: random.Random) -> None:
    """Makes a folder unreadable, or one sector of a file."""
    at = 0 if disk.is_folder(path) else _draw_position(disk, path, dice)
    disk.make_unreadable(path, range(at - at % _SECTOR, at - at % _SECTOR + _SECTOR))


def exchange(disk: SimDisk, path: str, dice: random.Random) -> None:
    """Puts copies in the place of the files, as restoring a fresh backup does."""
    for file in disk.list_paths(path):
        if not disk.is_folder(file):
            folder, _, name = file.rpartition("/")
            replace_file(disk, folder, name, disk.content(file))


ALL: tuple[Harm, ...] = (lose, truncate, refuse_reads, exchange)
_AIMS: dict[Harm, str] = {
    truncate: f"{ROOT}/groups/metadata/state",
    refuse_reads: f"{ROOT}/groups/N/N.log",
}
"""The kinds of files that a running broker rarely reads, so that this harm stays hidden."""


def _draw_position(disk: SimDisk, path: str, dice: random.Random) -> int:
    """Preallocated zeros are left out, because harm to them changes nothing."""
    return dice.randrange(max(1, len(disk.content(path).rstrip(b"\0"))))


def kind_of(path: str) -> str:
    """Returns the path without its ids and numbers, such as `/data/groups/N/N.log`."""
    path = path.replace(METADATA_GROUP, "metadata")
    return re.sub(r"\b[0-9a-f-]{8,}\b", "N", path)


def choose_path(
    disk: SimDisk, dice: random.Random, harm: Harm, kind: str = "", part: str = ""
) -> str:
    """Chooses a path of this kind. Without one, each kind is equally likely, except that the files
    of topics, which hold the records, and the aim of this harm count more.

    Only paths that contain `part` are candidates.
    """
    paths = defaultdict(list)
    for path in disk.list_paths(ROOT):
        if part in path:
            paths[kind_of(path)].append(path)
    weights = [
        _AIM_WEIGHT if known == _AIMS.get(harm) else _WEIGHTS.get(known, 1) for known in paths
    ]
    return dice.choice(paths[kind or dice.choices(list(paths), weights)[0]])
