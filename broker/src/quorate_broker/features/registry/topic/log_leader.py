"""Reads and appends to `_schemas` on the partition's leader, for the registries of all brokers.

The leader knows nothing about schemas, and has nothing to load after an election. It appends a
batch only if the log ends at the position that the batch was decided on.

Brokers append in turns. A broker whose append was refused keeps its turn while it decides again,
because the leader's own registry would otherwise always be faster. Turns only provide fairness.
"""

from __future__ import annotations

import asyncio

import msgspec

from quorate_broker.core.metadata.topics.topic_names import SCHEMAS_TOPIC
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.wire import batch
from quorate_broker.features.registry.log_calls import (
    Append,
    Chunk,
    PassTurn,
    Position,
    Read,
    Request,
)
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.shared import waiting
from quorate_broker.shared.errors import ErrorCode, KafkaError

CHUNK_BYTES = 128 << 10
"""A broker applies this much in one iteration of its event loop."""
TURN_S = 2.0
COMMIT_TIMEOUT_MS = 5_000
NO_LOAN_MS = 60_000


class LogLeader:
    def __init__(self, controller: Controller, replica_manager: ReplicaManager) -> None:
        self._controller = controller
        self._replica_manager = replica_manager
        self._turn = asyncio.Lock()
        self._kept_turn: tuple[int, asyncio.TimerHandle] | None = None
        """The broker that has kept its turn, and the timer that ends the turn."""

    async def serve(self, request: Request) -> Chunk | bool | msgspec.Raw:
        """Serve a request. Raises KafkaError."""
        match request:
            case Read():
                return await self._read(request.position)
            case Append():
                return await self._append_in_turn(request)
            case PassTurn():
                self._end_turn(request.node_id)
                return msgspec.Raw()  # an empty body

    def _find_partition(self) -> tuple[str, Partition]:
        """Return the topic's id and the partition, which this broker must lead.

        The native extension must not append to this log, or the log's end would be unknown.
        """
        topic = self._controller.image.topics.get(SCHEMAS_TOPIC)
        partition = None if topic is None else self._replica_manager.get(topic.id, 0)
        if partition is not None and partition.is_leader:
            partition.pause_loans(NO_LOAN_MS)
        if topic is None or partition is None or not partition.is_leader:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        return str(topic.id), partition

    async def _read(self, position: Position) -> Chunk:
        topic_id, partition = self._find_partition()
        offset, _, _ = _choose_range(topic_id, partition, position)
        if (loading := partition.prefetch(offset, CHUNK_BYTES)) is not None:
            await loading
        await self._confirm_leadership()
        topic_id, partition = self._find_partition()
        offset, end, is_known = _choose_range(topic_id, partition, position)
        buffers = partition.scan(offset, CHUNK_BYTES, end) if offset < end else []
        after = batch.parse_header(buffers[-1]).next_offset if buffers else end
        found = b"".join(buffers)
        edition = partition.state.term, partition.log.clean_to
        has_aborts = buffers and partition.state.aborted_transactions(offset, after)
        aborted = _find_aborted(partition, found) if has_aborts else frozenset()
        return Chunk(
            found, _position_at(topic_id, partition, after), end, not is_known, edition, aborted
        )

    async def _confirm_leadership(self) -> None:
        await self._find_partition()[1].confirm_leadership()

    async def _append(self, request: Append) -> bool:
        topic_id, partition = self._find_partition()
        if not self._controller.image.topics[SCHEMAS_TOPIC].is_writable:
            message = "it is mirrored, so change schemas at the source, or promote the topic"
            raise KafkaError(ErrorCode.POLICY_VIOLATION, message)
        offset = request.position.offset
        term = partition.state.term
        header = batch.parse_header(request.batch)
        if request.position == _position_at(topic_id, partition, partition.state.next_offset):
            own = memoryview(bytearray(request.batch))
            await partition.append(own, header, -1, COMMIT_TIMEOUT_MS)
            await self._wait_for_commit(partition, term, offset + 1)  # in case of write caching
            return True
        # The batch at the position is the result of an earlier attempt, or of another write. It
        # settles the question only once it is committed.
        await self._wait_for_commit(partition, term, partition.state.next_offset)
        await self._confirm_leadership()
        end = _committed_offset(partition)
        if offset >= end or not _contains(topic_id, partition, request.position):
            return False
        if offset == partition.state.last_stable_offset:
            raise KafkaError(ErrorCode.CONCURRENT_TRANSACTIONS, "a transaction on it is still open")
        return any(
            batch.parse_header(one).crc == header.crc for one in partition.scan(offset, 1, end)
        )

    async def _wait_for_commit(self, partition: Partition, term: int, offset: int) -> None:
        def leads() -> bool:
            return partition.is_leader and partition.state.term == term

        changes = waiting.Changes()
        partition.add_waiter(changes.notify)
        try:
            if not await changes.until(
                lambda: not leads() or _committed_offset(partition) >= offset,
                COMMIT_TIMEOUT_MS / 1000,
            ):
                raise KafkaError(ErrorCode.REQUEST_TIMED_OUT)
        finally:
            partition.remove_waiter(changes.notify)
        if not leads():
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)

    # -- turns

    async def _append_in_turn(self, request: Append) -> bool:
        if not self._resume_turn(request.node_id):
            await self._turn.acquire()
        is_refused = False
        try:
            is_refused = not await self._append(request)
        finally:
            if is_refused:
                loop = asyncio.get_running_loop()
                node_id = request.node_id
                self._kept_turn = node_id, loop.call_later(TURN_S, self._end_turn, node_id)
            else:
                self._turn.release()
        return not is_refused

    def _resume_turn(self, node_id: int) -> bool:
        if self._kept_turn is None or self._kept_turn[0] != node_id:
            return False
        self._kept_turn[1].cancel()
        self._kept_turn = None
        return True

    def _end_turn(self, node_id: int) -> None:
        if self._resume_turn(node_id):
            self._turn.release()


def _committed_offset(partition: Partition) -> int:
    """With write caching, the high watermark would include records that can still be lost."""
    return partition.log.high_watermark(partition.state.commit_index)


def _choose_range(topic_id: str, partition: Partition, position: Position) -> tuple[int, int, bool]:
    """Return the offsets between which to read, and whether they continue `position`."""
    end = min(_committed_offset(partition), partition.state.last_stable_offset)
    is_known = position.offset <= end and _contains(topic_id, partition, position)
    return position.offset if is_known else partition.state.start_offset, end, is_known


def _find_aborted(partition: Partition, batches: bytes) -> frozenset[int]:
    """MirrorMaker can copy the topic in transactions."""
    return frozenset(
        header.base_offset
        for _, header in batch.headers(batches)
        if header.is_transactional
        for transaction in partition.state.aborted_transactions(
            header.base_offset, header.next_offset
        )
        if transaction.producer_id == header.producer_id
    )


def _position_at(topic_id: str, partition: Partition, offset: int) -> Position:
    state = partition.state
    epoch = state.epoch_at(offset - 1) if offset > state.start_offset else -1
    return Position(topic_id, offset, epoch)


def _contains(topic_id: str, partition: Partition, position: Position) -> bool:
    """False after the topic was created again, or has lost records in a recovery of its quorum."""
    is_kept = position.offset >= partition.state.start_offset
    return is_kept and position == _position_at(topic_id, partition, position.offset)
