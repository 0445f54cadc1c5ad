"""Asks partition leaders for the average size of their records, to predict `retention.bytes`.

A leader that does not answer is left out. Read next: `trend_findings`.
"""

from __future__ import annotations

import asyncio
import contextlib
import uuid
from collections.abc import Sequence

from quorate_broker.features.consumer_lag.unread_records import MAX_QUERIES, TIMEOUT_MS, Query
from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.interfaces.net.peers.peers import NoResponse
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager, group_name
from quorate_broker.shared.errors import ErrorCode, KafkaError

RECORD_SIZES = Method[list[Query], list[float]]("record-sizes", TIMEOUT_MS)


class RecordSizes:
    """Both sides of the call `RECORD_SIZES`."""

    def __init__(self, calls: Calls, leaders: Leaders, replica_manager: ReplicaManager) -> None:
        self._calls = calls
        self._leaders = leaders
        self._replica_manager = replica_manager

    async def ask(self, queries: Sequence[Query]) -> dict[Query, float]:
        """Return the average size in each partition, for the first `MAX_QUERIES` queries."""
        by_leader: dict[int, list[Query]] = {}
        for query in queries[:MAX_QUERIES]:
            group = group_name(uuid.UUID(query.topic_id), query.partition)
            by_leader.setdefault(self._leaders.get(group).leader_id, []).append(query)
        found: dict[Query, float] = {}

        async def ask_one(node_id: int, some: list[Query]) -> None:
            with contextlib.suppress(NoResponse, KafkaError):
                sizes = await self._calls.ask(node_id, RECORD_SIZES, some)
                found.update(zip(some, sizes, strict=False))

        await asyncio.gather(*(ask_one(*one) for one in by_leader.items()))
        return found

    def serve(self, queries: list[Query]) -> list[float]:
        """Answer each query with the stored bytes per offset, or with 0 if they are not known."""
        if len(queries) > MAX_QUERIES:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"more than {MAX_QUERIES} queries")
        return [self._measure(one) for one in queries]

    def _measure(self, query: Query) -> float:
        partition = self._replica_manager.get(uuid.UUID(query.topic_id), query.partition)
        if not partition:
            return 0
        state = partition.state
        count = state.high_watermark - state.local_start_offset
        return state.size_bytes / count if count > 0 else 0
