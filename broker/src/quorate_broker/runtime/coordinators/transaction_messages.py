"""What a transaction's coordinator and the leaders of its partitions ask of each other.

Read next: `transactions` for verifications, and `marker_requests` for markers.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

import msgspec

from quorate_broker.core.transactions.transaction import Place
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.shared.errors import KafkaError

Results = dict[Place, KafkaError]
"""The error of each partition whose marker may be missing."""
Write = Callable[[Sequence[Place]], Awaitable[Results]]


class VerifyTransaction(msgspec.Struct, frozen=True):
    """Asks the coordinator whether partitions belong to a transaction."""

    transactional_id: str
    producer_id: int
    producer_epoch: int
    partitions: tuple[tuple[str, int], ...]
    adds: bool = False
    compares_epochs: bool = True
    """Always true: the sender compares the epoch in the `Confirmation` with that of its last
    marker. The field is part of the wire format."""
    expected: tuple[tuple[str, int], ...] = ()
    """See `commands.PermitPartitions`."""
    node_id: int = -1


class Confirmation(msgspec.Struct, frozen=True, array_like=True):
    """The coordinator's answer that the partitions belong to the open transaction."""

    coordinator_epoch: int
    partitions: tuple[tuple[str, int], ...] = ()
    """All partitions on which the sender may begin the transaction, or none."""


class EndTransaction(msgspec.Struct, frozen=True):
    """A request to write markers to partitions that the receiver leads."""

    partitions: Sequence[Place]
    """The topic id and index of each partition."""
    producer_id: int
    producer_epoch: int
    committed: bool
    coordinator_epoch: int
    version: int
    """The client's transaction version."""
    optional: Sequence[Place] = ()
    """See `marker_requests.MarkerGroup`."""

    @property
    def marker(self) -> TransactionMarker:
        return TransactionMarker(
            self.producer_id, self.producer_epoch, self.committed, self.coordinator_epoch
        )
