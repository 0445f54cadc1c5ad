"""The parts of tiered storage, which `feature` builds on a broker that has an object store."""

from __future__ import annotations

from dataclasses import dataclass

from quorate_broker.features.tiering.reading.reader import RemoteReader
from quorate_broker.features.tiering.service.cleaner import StoreCleaner
from quorate_broker.features.tiering.service.monitor import TieringMonitor
from quorate_broker.features.tiering.service.ownership import StoreOwner
from quorate_broker.features.tiering.service.recovery import Rebuilds
from quorate_broker.features.tiering.service.service import TieredStorage
from quorate_broker.runtime.feature import Tasks


@dataclass(eq=False, kw_only=True)
class Services:
    """The parts that have a background task."""

    reader: RemoteReader
    owner: StoreOwner
    rebuilds: Rebuilds
    uploads: TieredStorage
    cleaner: StoreCleaner
    monitor: TieringMonitor

    def tasks(self) -> Tasks:
        return {
            "store owner": self.owner.run(),
            "rebuilds": self.rebuilds.run(),
            "tiered storage": self.uploads.run(),
            "store cleaner": self.cleaner.run(),
            "tiering monitor": self.monitor.run(),
            "remote reads": self.reader.run(),
        }
