"""Creates the backup service at its first use, so that it costs nothing until then.

Read next: `service`.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from quorate_broker.errors import ErrorCode, KafkaError
from quorate_broker.node.components import BrokerComponents
from quorate_broker.node.coordinators.transactions import TransactionCoordinators
from quorate_broker.node.environment import OpenStore

if TYPE_CHECKING:
    from quorate_broker.node.backups.service import BackupService


class BackupLoader:
    """Holds the backup service. A broker with an object store runs `run` as a background task."""

    def __init__(
        self, parts: BrokerComponents, transactions: TransactionCoordinators, open_store: OpenStore
    ) -> None:
        self._parts = parts
        self._transactions = transactions
        self._open_store = open_store
        self._service: BackupService | None = None
        self._loaded = asyncio.Event()

    def load(self) -> BackupService:
        """Return the service. Raises KafkaError if the broker has no object store."""
        if self._service is None:
            location = self._parts.settings.object_store
            if location is None:
                raise KafkaError(
                    ErrorCode.INVALID_REQUEST,
                    "there is no object store for backups: set object.store.url on all brokers",
                )
            from quorate_broker.node.backups.service import BackupService

            store = self._open_store(location, self._parts.random)
            self._service = BackupService(self._parts, self._transactions, store)
            self._loaded.set()
        return self._service

    async def run(self) -> None:
        await self._loaded.wait()
        await self.load().run()
