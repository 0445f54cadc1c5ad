"""Decides whose offsets a mirror reads again. This module performs no I/O.

Kafka has no request for the offsets that have changed, and most groups are idle. Every commit
appends to `__consumer_offsets`, however. While the partitions that a broker leads keep their ends,
none of its groups has changed. Otherwise its active groups are read in each round, and its idle
groups take turns. A promotion does not rely on this schedule, and reads all groups.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from dataclasses import dataclass
from typing import NamedTuple

ACTIVE_MS = 60_000
"""A group counts as active for this long after its offsets or its state have changed."""
IDLE_OFFSETS_PER_ROUND = 4_000
REFRESH_MS = 60_000
"""An unchanged group is copied again after this time, in case its copy was deleted here."""


class Listed(NamedTuple):
    """A group of the source."""

    group_id: str
    coordinator: int
    state: str
    is_share: bool
    position: Hashable | None
    """A value that changes with each commit of the group, or None if the source shows none."""


@dataclass(slots=True)
class _Copied:
    """What is known from the last time that a group was read."""

    listed: Listed
    size: int
    digest: int | None = None
    """The hash of the offsets that this cluster has, or None if they have to be sent again."""
    read_ms: int = 0
    stored_ms: int = 0
    changed_ms: int = -ACTIVE_MS
    is_settled: bool = False
    """Whether two reads had the same position. A commit is readable only after it was appended."""


class GroupSchedule:
    """The groups of one mirror. Times are monotonic."""

    def __init__(self) -> None:
        self._copied: dict[str, _Copied] = {}

    def choose(self, groups: Iterable[Listed], now_ms: int) -> list[Listed]:
        """Return the groups to read in this round, and forget those that are not listed."""
        known = self._copied
        self._copied = {}
        chosen = []
        idle = []
        for group in groups:
            if (last := known.get(group.group_id)) is None:
                chosen.append(group)
                continue
            self._copied[group.group_id] = last
            is_unchanged = last.is_settled and last.listed == group and last.digest is not None
            if is_unchanged and now_ms - last.stored_ms < REFRESH_MS:
                continue
            if last.listed.state != group.state or now_ms - last.changed_ms < ACTIVE_MS:
                chosen.append(group)
            else:
                idle.append((last.read_ms, group.group_id, last.size, group))
        budget = IDLE_OFFSETS_PER_ROUND
        for _, _, size, group in sorted(idle):
            if budget <= 0:
                break
            budget -= size + 1
            chosen.append(group)
        return chosen

    def is_stored(self, group_id: str, digest: int, now_ms: int) -> bool:
        """Whether this cluster has these offsets already."""
        last = self._copied.get(group_id)
        return last is not None and last.digest == digest and now_ms - last.stored_ms < REFRESH_MS

    def note(self, group: Listed, size: int, digest: int | None, now_ms: int) -> None:
        """Record the read of a group with `size` offsets. Without a `digest`, it is read again."""
        last = self._copied.get(group.group_id)
        new = _Copied(group, size, digest, now_ms, now_ms, now_ms - ACTIVE_MS)
        if last is not None:
            has_moved = None not in (last.digest, digest) and last.digest != digest
            is_active = has_moved or last.listed.state != group.state
            new.changed_ms = now_ms if is_active else last.changed_ms
            new.is_settled = group.position is not None and last.listed == group
            if digest is not None and self.is_stored(group.group_id, digest, now_ms):
                new.stored_ms = last.stored_ms
        self._copied[group.group_id] = new

    def send_again(self) -> None:
        """Treat all offsets as missing here, because the topics or their states have changed."""
        for copied in self._copied.values():
            copied.digest = None
