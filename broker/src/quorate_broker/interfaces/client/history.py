"""Remembers what a reader has seen of its topics, and names each change. This module does no I/O.

A restored topic has its former id, and a recreated topic has a new id. Read next: `tracker`.
"""

from __future__ import annotations

import enum
import uuid
from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import NamedTuple

from quorate_broker.interfaces.client.gateway import Topic


class Kind(enum.Enum):
    DELETED = "was deleted"
    RESTORED = "was restored"
    RECREATED = "was deleted and created again"
    OUT_OF_RANGE = "no longer has the reader's position"


class Change(NamedTuple):
    kind: Kind
    message: str


@dataclass(slots=True)
class _Seen:
    id: uuid.UUID | None
    exists: bool
    old_partitions: int


class History:
    """`notify` receives each change once. It may raise an error to end the reading."""

    def __init__(self, notify: Callable[[Change], None]) -> None:
        self.notify = notify
        self._topics: dict[str, _Seen] = {}

    def observe(self, name: str, topic: Topic | None) -> None:
        """Record a topic's current metadata, or that the topic does not exist."""
        seen = self._topics.setdefault(name, _Seen(None, False, len(topic.leaders) if topic else 0))
        kind = Kind.DELETED if seen.exists and topic is None else None
        if topic is not None:
            if seen.id not in (None, topic.id):
                kind = Kind.RECREATED
                seen.old_partitions = 0
            elif seen.id is not None and not seen.exists:
                kind = Kind.RESTORED
            seen.id = topic.id
        seen.exists = topic is not None
        if kind is not None:
            self.notify(Change(kind, f"topic {name} {kind.value}"))

    def old_partitions(self, name: str) -> int:
        """Return how many partitions are older than the reader. Even a reader that starts at the
        end must read the other partitions from their start."""
        return self._topics[name].old_partitions

    def limit_old_partitions(self, name: str, count: int) -> None:
        self._topics[name].old_partitions = min(count, self.old_partitions(name))

    def keep_only(self, names: Collection[str]) -> None:
        self._topics = {name: seen for name, seen in self._topics.items() if name in names}
