"""Answers the native extension when it holds the first batch of a transaction.

The extension asks a *question*, and gets a *permit* if the transaction's coordinator confirms the
partitions. Otherwise the connection returns to Python, which chooses the error. Next:
`coordinators.transactions`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate_broker.core.partition.verifications import ANY_COORDINATOR
from quorate_broker.interfaces.kafka.produce.transactional_produce import ADDS_SINCE_VERSION
from quorate_broker.runtime.coordinators.transaction_lending import Permit, TransactionLending
from quorate_broker.runtime.coordinators.transaction_messages import Confirmation, VerifyTransaction
from quorate_broker.runtime.coordinators.transactions import TransactionCoordinators
from quorate_broker.shared.config import DynamicConfig
from quorate_broker.shared.errors import KafkaError

if TYPE_CHECKING:
    from quorate_native import Borrower, Question


class FirstBatchQuestions:
    """Takes the extension's questions, and gives it a permit or a refusal for each."""

    def __init__(
        self,
        dynamic_config: DynamicConfig,
        coordinators: TransactionCoordinators,
        lending: TransactionLending,
        borrower: Borrower,
    ) -> None:
        self._dynamic_config = dynamic_config
        self._coordinators = coordinators
        self._lending = lending
        self._borrower = borrower

    def take(self) -> None:
        """Answers each new question from memory, or starts a task that asks the coordinator."""
        for question in self._borrower.take_questions():
            if (permit := self._lending.find_permit(question)) is not None:
                self._borrower.permit(question.client, permit)
            elif not self._coordinators.start(self._answer, question):
                self._borrower.revoke(question.client)

    async def _answer(self, question: Question) -> None:
        try:
            confirmation = await self._confirm(question)
        except KafkaError:
            self._borrower.revoke(question.client)
        else:
            self._borrower.permit(question.client, make_permit(question, confirmation))

    async def _confirm(self, question: Question) -> Confirmation:
        adds = question.version >= ADDS_SINCE_VERSION
        if not (adds or self._dynamic_config.current.transaction_partition_verification_enable):
            return Confirmation(ANY_COORDINATOR)
        producer = question.producer_id, question.producer_epoch
        partitions = tuple(question.partitions)
        asked = VerifyTransaction(question.transactional_id, *producer, partitions, adds)
        return await self._coordinators.confirm_with_usual(asked)


def make_permit(question: Question, confirmation: Confirmation) -> Permit:
    producer = question.producer_id, question.producer_epoch
    partitions = confirmation.partitions or question.partitions
    return Permit(question.asked_at, *producer, confirmation.coordinator_epoch, partitions)
