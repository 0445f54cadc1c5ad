"""The interface through which the Produce handler accesses the broker."""

from __future__ import annotations

import uuid
from collections.abc import Callable
from typing import Protocol

from quorate_broker.interfaces.kafka.context import (
    BatchAppender,
    PartitionContext,
    QuotaContext,
    Transactions,
)
from quorate_broker.interfaces.kafka.request_gate import RequestGate


class Backlogs(Protocol):
    """The queues of appends for the other brokers."""

    @property
    def exist(self) -> bool:
        """Whether any queue is over its budget."""
        ...

    async def wait_while(self, must_wait: Callable[[], bool]) -> None: ...


class ProduceContext(PartitionContext, QuotaContext, Protocol):
    """Extends the context with the components that append batches and verify transactions."""

    @property
    def batch_appender(self) -> BatchAppender:
        """The component that validates and appends batches."""
        ...

    @property
    def transactions(self) -> Transactions: ...

    @property
    def backlogs(self) -> Backlogs: ...

    def is_backlogged(self, topic_id: uuid.UUID, index: int) -> bool:
        """Whether the producers of a partition have to wait for its replication."""
        ...

    @property
    def produce_gate(self) -> RequestGate:
        """The gate that holds back Produce requests while the broker frees disk space."""
        ...
