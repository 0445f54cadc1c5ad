"""Cluster-wide settings of the simulated brokers, which all brokers receive simultaneously.

The settings are part of the metadata. One setting takes effect only at startup, and a broker that
runs with another value reports that (`AppliedSettings`).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from quorate_operator.facts import AppliedSettings

NEEDS_RESTART: Final = "raft.heartbeat.interval.ms"
UNKNOWN_SETTING: Final = "proxy.misspelled"


class Shared:
    """The values that are set for the cluster. A new cluster has none."""

    def __init__(self) -> None:
        self.version = 1
        self.values: dict[str, str] = {}

    def change(self, put: Mapping[str, str], drop: Iterable[str]) -> None:
        gone = set(drop)
        values = {name: text for name, text in self.values.items() if name not in gone}
        values |= put
        if values != self.values:
            self.version += 1
            self.values = values

    def at_start(self) -> str:
        """The startup-only setting of a broker that starts now."""
        return self.values.get(NEEDS_RESTART, "")

    def standing(self, began_with: str) -> AppliedSettings:
        return AppliedSettings(self.version, restart=began_with != self.at_start())
