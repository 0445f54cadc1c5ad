"""Keeps a second copy of a data directory's starts, in a file that no older version touches.

Versions up to 0.4.0 rewrite node.json without the starts, even if they then refuse to run. The
directory would afterwards look like an old snapshot. Version 0.5.0 adds its starts only to
node.json, so the file with more starts is the current one. Read next: `datadir`.
"""

from __future__ import annotations

import msgspec

from quorate_broker.core.log import checked_file
from quorate_broker.core.log.disk import Disk

NAME = "starts.json"


class StartHistory(msgspec.Struct, frozen=True):
    """These fields of `datadir.NodeFile`."""

    incarnation: str
    starts: int
    start_ids: tuple[str, ...]
    recorded_start: tuple[int, str] | None
    is_unverified: bool


_DECODER = msgspec.json.Decoder(StartHistory)


def read(disk: Disk, path: str) -> StartHistory | None:
    return checked_file.read(disk, path, NAME, _DECODER)


def write(disk: Disk, path: str, history: StartHistory) -> None:
    if history != read(disk, path):
        checked_file.write(disk, path, NAME, history)
