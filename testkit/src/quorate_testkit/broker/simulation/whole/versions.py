"""Brokers of two versions in one cluster: the current one and the previous one.

Both run the current code. The previous version knows only the lowest serving level
(`feature.level.known`). While no higher level exists, a run with both versions pretends that the
current version has one, which adds no records.

- The cluster's level rises only once every member has reported that it knows the new level.
- A broker that is too old for the cluster's level exits with an explanation in its log.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import TYPE_CHECKING
from unittest import mock

from quorate_broker.core.metadata import records
from quorate_testkit.broker.simulation.checkers import must

if TYPE_CHECKING:
    from quorate_testkit.broker.simulation.whole.machine import Machine


@dataclass(frozen=True, slots=True)
class Version:
    """The highest feature level of a release."""

    level: int


OLDER = Version(records.LOWEST_SERVING_LEVEL)
NEWER = Version(max(records.FEATURE_LEVEL, OLDER.level + 1))
TOO_OLD = Version(OLDER.level - 1)
"""A release that refuses every cluster of this version."""


def with_newer_level() -> AbstractContextManager[object]:
    """Lets brokers support the level of `NEWER`, even if the product does not have it yet."""
    return mock.patch.object(records, "FEATURE_LEVEL", NEWER.level)


class Versions:
    """Checks the feature levels during a run."""

    def __init__(self, seen: Counter[str]) -> None:
        self.level = 0
        """The highest feature level that the cluster has reached."""
        self._seen = seen

    def look(self, machines: Iterable[Machine]) -> None:
        for machine in machines:
            parts = machine.node.parts if machine.node is not None else None
            if parts is None:
                continue
            image = parts.controller.image
            if 0 < self.level < image.feature_level:
                self._seen["feature level raised"] += 1
            self.level = max(self.level, image.feature_level)
            for member in image.members:
                broker = image.brokers.get(member.node_id)
                must(
                    broker is None or broker.feature_level >= image.feature_level,
                    f"level {image.feature_level} is too high for broker {member.node_id}",
                )
            must(
                image.feature_level <= machine.version.level or not machine.is_serving,
                f"node {machine.node_id} serves at level {image.feature_level}, it is too old",
            )
