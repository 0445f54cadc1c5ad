"""Fences producers before anything but their coordinator gives up a part of their transactions.

A partition that aborted a transaction alone would leave the producer free to commit the rest. An
undelete, a restore, a recovery and an administrator's abort therefore ask the coordinators first. A
partition knows only the producer's id, so every coordinator is asked. Only a transaction that none
of them claims is ended by its partition's leader. Read next: `core.transactions.coordinator`.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping

import msgspec

from quorate_broker.core.partition.derived_state import ProducerState
from quorate_broker.core.partition.shared_appends import SharingHost
from quorate_broker.core.raft.state_machine import ProducerIdAndEpoch
from quorate_broker.core.transactions import commands
from quorate_broker.core.transactions.commands import Claim
from quorate_broker.core.transactions.records import TOPIC
from quorate_broker.core.transactions.transaction import Partition, Place
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.interfaces.net.peers.peers import NoResponse
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.shared import pacing
from quorate_broker.shared.errors import ErrorCode, KafkaError

TIMEOUT_MS = 5_000
POLL_S = 0.05


class Fence(msgspec.Struct, frozen=True):
    """A command for the coordinators of some partitions of `__transaction_state`."""

    indexes: list[int]
    claim: commands.ClaimTransaction | None = None
    writers_of: list[Partition] = []


FENCE_PRODUCERS = Method[Fence, Claim]("fence-producers", TIMEOUT_MS)


class Fencing:
    """Asks all coordinators of the cluster, and answers for those of this broker."""

    def __init__(
        self,
        calls: Calls,
        controller: Controller,
        leaders: Leaders,
        replica_manager: ReplicaManager,
        hosts: Mapping[Place, SharingHost],
    ) -> None:
        """`hosts` has this broker's coordinators, by their partition of `__transaction_state`."""
        self._calls = calls
        self._controller = controller
        self._leaders = leaders
        self._replica_manager = replica_manager
        self._hosts = hosts
        calls.handle(FENCE_PRODUCERS, self._run_here)

    async def fence_writers(
        self, partitions: Iterable[Partition], skipped: Collection[int] = ()
    ) -> None:
        """Aborts the open transactions that include one of the partitions. Raises KafkaError.

        The coordinators of the partitions `skipped` of `__transaction_state` are not asked.
        """
        names = sorted(partitions)
        for node_id, indexes in self._group_coordinators(skipped).items() if names else ():
            await self._ask(node_id, Fence(indexes, writers_of=names))

    async def hand_over(self, place: Place, marker: TransactionMarker) -> bool:
        """Lets the coordinator abort a transaction that is open on a partition of this broker.

        Returns True once it has, and False if no coordinator claims the transaction, so that the
        caller has to write `marker`. Raises KafkaError if the marker contradicts the coordinator,
        and a retriable one if the outcome is not known yet.
        """
        before = self._find_open(place, marker.producer_id)
        if before is None:
            return False
        producer = ProducerIdAndEpoch(marker.producer_id, marker.producer_epoch)
        command = commands.ClaimTransaction(producer, place, fences=not marker.committed)
        for _ in range(round(TIMEOUT_MS / 1_000 / POLL_S)):
            claim = await self._ask_all(command)
            if claim is Claim.COMMIT or (marker.committed and claim is not Claim.NONE):
                raise KafkaError(
                    ErrorCode.INVALID_TXN_STATE,
                    f"the coordinator of producer {marker.producer_id} will end its transaction",
                )
            if claim is not Claim.NONE:
                await asyncio.sleep(POLL_S)
            now = self._find_open(place, marker.producer_id)
            if now is None or now.first_offset != before.first_offset:
                return True
            if claim is Claim.NONE and now == before:  # or the producer has begun a transaction
                return False
            before = now
        raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, "the abort is not complete yet")

    def _find_open(self, place: Place, producer_id: int) -> ProducerState | None:
        """Returns the producer's state if it has an open transaction. Raises KafkaError."""
        partition = self._replica_manager.get(*place)
        if partition is None or not partition.is_leader:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        if not partition.state.has_open_transaction(producer_id):
            return None
        producers = partition.describe_all_producers()
        return next((one for one in producers if one.producer_id == producer_id), None)

    async def _ask_all(self, command: commands.ClaimTransaction) -> Claim:
        claims = [
            await self._ask(node_id, Fence(indexes, command))
            for node_id, indexes in self._group_coordinators().items()
        ]
        return max(claims, default=Claim.NONE)

    def _group_coordinators(self, skipped: Collection[int] = ()) -> dict[int, list[int]]:
        """Returns the partitions of `__transaction_state` by their leader, which may be -1."""
        by_leader: dict[int, list[int]] = defaultdict(list)
        topic = self._controller.image.topics.get(TOPIC)
        for index, group in enumerate(topic.groups if topic else ()):
            if index not in skipped:
                by_leader[self._leaders.get(group).leader_id].append(index)
        return by_leader

    async def _ask(self, node_id: int, asked: Fence) -> Claim:
        assert (asked.claim is None) == bool(asked.writers_of), "a request has exactly one command"
        unavailable = f"the transaction coordinator of {TOPIC}-{asked.indexes[0]} does not respond"
        if node_id == -1:
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, unavailable)
        try:
            return await self._calls.ask(node_id, FENCE_PRODUCERS, asked)
        except NoResponse as error:
            raise KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, unavailable) from error

    # -- on the coordinators' broker

    async def _run_here(self, asked: Fence) -> Claim:
        topic = self._controller.image.topics.get(TOPIC)
        writers = commands.FenceWriters(frozenset(asked.writers_of))

        async def run(index: int) -> Claim | KafkaError:
            host = self._hosts.get((topic.id, index)) if topic else None
            try:
                if host is None:
                    raise KafkaError(ErrorCode.NOT_COORDINATOR, None)
                if asked.claim is not None:
                    return await host.submit_shared(asked.claim)
                while not await host.submit_shared(writers):
                    pass
            except KafkaError as error:
                message = f"the transaction coordinator of {TOPIC}-{index}: {error.code.name}"
                return KafkaError(ErrorCode.COORDINATOR_NOT_AVAILABLE, message)
            return Claim.NONE

        highest = Claim.NONE
        for result in await pacing.gather(run, asked.indexes):
            if isinstance(result, KafkaError):
                raise result
            highest = max(highest, result)
        return highest
