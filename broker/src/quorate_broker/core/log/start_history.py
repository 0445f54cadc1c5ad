"""Keeps a second copy of a data directory's starts, in the file starts.json.

A node.json without its starts would make the directory look like an old snapshot. Either of the two
files may lack the latest starts, because a program that knows only node.json may have rewritten
that file. The file with more starts is the current one. The file also has the rest of what is
needed to rebuild a damaged node.json. Read next: `datadir`.
"""

from __future__ import annotations

from typing import Any

import msgspec

from quorate_broker.core.log import checked_file
from quorate_broker.core.log.disk import Disk

NAME = "starts.json"


class Owner(msgspec.Struct, frozen=True):
    """The fields of `datadir.NodeFile` that never change once the broker is a member."""

    node_id: int
    cluster_id: str
    genesis: dict[str, Any] | None
    lock_identity: str
    """The `Disk.file_identity` of the file LOCK, which tells the directory from its copies."""


class StartHistory(msgspec.Struct, frozen=True):
    """These fields of `datadir.NodeFile`, and its `owner`, which the file may lack."""

    incarnation: str
    starts: int
    start_ids: tuple[str, ...]
    recorded_start: tuple[int, str] | None
    is_unverified: bool
    owner: Owner | None = None


_DECODER = msgspec.json.Decoder(StartHistory)


def read(disk: Disk, path: str) -> StartHistory | None:
    return checked_file.read(disk, path, NAME, _DECODER)


def write(disk: Disk, path: str, history: StartHistory) -> None:
    if history != read(disk, path):
        checked_file.write(disk, path, NAME, history)
