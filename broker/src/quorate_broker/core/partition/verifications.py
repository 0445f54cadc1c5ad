"""Tracks which producers the transaction coordinator has allowed to begin a transaction on a
partition.

The network may delay a batch until after its transaction has ended. That batch would begin another
transaction, which would never end, and consumers in `read_committed` would stop there. So the
leader first asks the coordinator whether the partition is in the producer's open transaction
(KIP-890). If a marker ends the transaction before the batch is appended, the coordinator's answer
no longer counts.

A coordinator that was replaced may still confirm a transaction that its successor has ended. The
successor's marker then has a higher coordinator epoch than the answer, which therefore does not
count either.

    begin -> coordinator is asked -> `confirm` -> first batch is appended -> marker: end
"""

from __future__ import annotations

from dataclasses import dataclass

from quorate_broker.core.partition.transaction_table import RAISES_EPOCH
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.shared.bounded_map import BoundedMap
from quorate_broker.shared.errors import ErrorCode, KafkaError

MAX_VERIFICATIONS = 20_000
"""The maximum number of verifications per partition. The oldest verifications are dropped, and are
repeated if they are needed again."""
ANY_COORDINATOR = (1 << 31) - 1
"""Stands for the epoch of a coordinator whose leadership a majority has just confirmed."""


@dataclass(slots=True, eq=False)
class Verification:
    """A request to the coordinator about one producer."""

    epoch: int
    term: int
    """The leader epoch of the request. The answer is invalid after a leader change, because another
    leader may have ended the transaction."""
    coordinator_epoch: int = -1
    """The coordinator epoch of the producer's last marker on this partition."""
    is_confirmed: bool = False

    def confirm(self, coordinator_epoch: int = ANY_COORDINATOR) -> None:
        """Records the coordinator's answer. Raises KafkaError if that coordinator was replaced."""
        if coordinator_epoch < self.coordinator_epoch:
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, None)
        self.is_confirmed = True


class Verifications:
    """The pending and confirmed verifications of one partition."""

    def __init__(self) -> None:
        self._by_producer: BoundedMap[int, Verification] = BoundedMap(MAX_VERIFICATIONS)

    def begin(
        self, producer: ProducerIdAndEpoch, term: int, coordinator_epoch: int = -1
    ) -> Verification | None:
        """Returns the verification to request, or None if the producer is already confirmed.

        This method can be called again for a confirmed producer, because the producer's next batch
        may arrive while its first batch is still being validated.
        """
        found = self._by_producer.get(producer.producer_id)
        if found is not None and (found.epoch, found.term) == (producer.epoch, term):
            return None if found.is_confirmed else found
        made = Verification(producer.epoch, term, coordinator_epoch)
        self._by_producer.put_last(producer.producer_id, made)
        return made

    def check(self, producer: ProducerIdAndEpoch, term: int) -> None:
        """Raises KafkaError unless the producer is verified.

        The error is INVALID_TXN_STATE if the producer may not begin a transaction. If the
        verification was made in another leader epoch, the error is NOT_LEADER_OR_FOLLOWER, so that
        the producer retries.
        """
        found = self._by_producer.get(producer.producer_id)
        if found is not None and found.term != term:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, None)
        if found is None or found.epoch != producer.epoch or not found.is_confirmed:
            raise KafkaError(
                ErrorCode.INVALID_TXN_STATE,
                f"producer {producer.producer_id} has no open transaction with this partition",
            )

    def end(self, marker: TransactionMarker, version: int) -> None:
        """Drops the verification of a transaction that has ended.

        From `transaction.version` 2 on, the marker has the epoch of the next transaction. A
        verification for that epoch may already exist, and is kept.
        """
        found = self._by_producer.get(marker.producer_id)
        ended_epoch = marker.producer_epoch
        if version >= RAISES_EPOCH:
            ended_epoch -= 1
        if found is not None and found.epoch <= ended_epoch:
            del self._by_producer[marker.producer_id]
