"""Fetches the partitions that one source broker leads, as a `read_uncommitted` consumer.

Each request names the leader epoch for which a partition was checked, so an election at the source
always leads to a new check. An undelete causes an election, so the check also asks for the source's
last reset of sequence numbers, which no fetch returns. Read next: `target`.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

from quorate_broker.core.partition.arrivals import MANY_ENTRIES
from quorate_broker.core.security.sasl import AuthenticationFailed
from quorate_broker.core.wire.messages import fetch, list_offsets
from quorate_broker.core.wire.messages import offset_for_leader_epoch as epochs
from quorate_broker.features.mirroring.copying import batches, source_retention
from quorate_broker.features.mirroring.copying.target import Target
from quorate_broker.features.mirroring.copying.throttle import RESPONSE_BYTES, Throttle
from quorate_broker.interfaces.client.fetch_session import FetchSession, Key, Position
from quorate_broker.interfaces.client.gateway import Gateway, to_code
from quorate_broker.interfaces.client.offsets import EARLIEST
from quorate_broker.shared import pacing
from quorate_broker.shared.errors import ErrorCode, KafkaError

PARTITION_BYTES = 2 << 20
MAX_WAIT_MS = 500
SOURCE_READ_MS = 25_000
"""The additional time that the source may be silent, for example to read from a busy disk."""
LINGER_S = 0.04
"""The pause after a response that left nothing to fetch. It lets partitions share their syncs."""
LINGER_PER_PARTITION_S = 0.000_1
"""Each fetch visits all partitions, so thousands of them need a longer pause."""
BLOCKED_S = 0.1
WINDOW_BYTES = 4 << 20
"""After each window of this size, the fetcher waits until the previous window is committed."""
REPLICATION_S = 5.0
"""How long a partition that commits slowly may hold up the others."""
BATCHES_PER_APPEND = 256
"""Other tasks may run after so many batches of a partition."""
THREAD_BYTES = 16 << 10
"""A thread verifies the records of a partition if they are larger."""
FIRST_RESPONSE_BYTES = 1 << 20
LEAST_RESPONSE_BYTES = 64 << 10
TARGET_RESPONSE_MS = 2_000
"""The time that a full response should take. Its round trip then wastes little of the link."""


def describe(error: KafkaError | AuthenticationFailed) -> str:
    if isinstance(error, AuthenticationFailed):
        return f"the source refuses the credentials: {error}"
    return error.message or describe_code(error.code)


def describe_code(code: int) -> str:
    return f"the source answered with {to_code(code).name}"


class Fetcher:
    """`notify` is called when a target needs new metadata, or has failed."""

    def __init__(
        self, node_id: int, gateway: Gateway, throttle: Throttle, notify: Callable[[], None]
    ) -> None:
        self.targets: Sequence[Target] = ()
        self._node_id = node_id
        self._gateway = gateway
        self._throttle = throttle
        self._clock = gateway.clock
        self._notify = notify
        self._session = FetchSession(PARTITION_BYTES)
        self._link_bytes = FIRST_RESPONSE_BYTES
        self._recent_bytes = 0
        self._recent: dict[Target, int] = {}
        self._earlier: dict[Target, int] = {}
        """The end offsets that the current and the previous window have reached."""

    def _list_mine(self) -> list[Target]:
        return [one for one in self.targets if one.leader_id == self._node_id and one.is_active]

    async def run(self) -> None:
        """Return when no target is left."""
        mine = self._list_mine()
        while mine:
            try:
                if unverified := [one for one in mine if not one.is_verified]:
                    await self._verify(unverified)
                else:
                    await self._fetch({one.key: one for one in mine if one.may_append})
            except (KafkaError, AuthenticationFailed) as error:
                for target in self._list_mine():
                    target.interrupt(describe(error))
            before = mine
            mine = self._list_mine()
            if mine != before:
                self._notify()

    # -- checking

    async def _verify(self, targets: list[Target]) -> None:
        self._session.restart()
        asked = {one: one.leader_epoch for one in targets}
        starts = await self._list_offsets(asked, EARLIEST)
        ended = await self._gateway.ask(self._node_id, _ask_for_epoch_ends(asked))
        with_resets = {one: at for one, at in asked.items() if one.copy.rules.follows_resets}
        resets = await self._list_offsets(with_resets, list_offsets.LAST_RESET)
        known_raises = {one.key.topic: one.copy.rules.known_raises for one in targets}
        retention_ms = await source_retention.read(self._gateway, known_raises, self._node_id)
        ends = {(t.topic, p.partition): p for t in ended.topics for p in t.partitions}
        for target, epoch in asked.items():
            place = target.key.topic, target.key.number
            start = starts.get(place)
            end = ends.get(place)
            last = await target.read_last_batch()
            if not self._is_at(target, epoch):
                continue
            if start is None or end is None:
                target.interrupt("the source's response lacks the partition")
            elif code := start.error_code or end.error_code:
                target.interrupt(describe_code(code))
            elif target.copy.rules.compacts and target.key.topic not in retention_ms:
                target.interrupt(
                    "the source's delete.retention.ms is unknown: allow DescribeConfigs"
                )
            elif (problem := _follow_reset(target, resets.get(place))) is not None:
                target.interrupt(problem)
            else:
                target.copy.limit_retention(retention_ms.get(target.key.topic))
                target.verify(max(0, start.offset), (end.leader_epoch, end.end_offset), last)

    async def _list_offsets(
        self, asked: dict[Target, int], timestamp: int
    ) -> dict[tuple[str, int], list_offsets.ListOffsetsPartitionResponse]:
        if not asked:
            return {}
        listed = await self._gateway.ask(self._node_id, _ask_for_offsets(asked, timestamp))
        return {(t.name, p.partition_index): p for t in listed.topics for p in t.partitions}

    def _is_at(self, target: Target, epoch: int) -> bool:
        """Whether an answer for this epoch still applies, since new metadata may have arrived."""
        return target.leader_id == self._node_id and target.leader_epoch == epoch

    # -- fetching

    async def _fetch(self, targets: dict[Key, Target]) -> None:
        is_within_rate = self._throttle.may_send(self._clock.monotonic_ms())
        if not (targets and is_within_rate) or self._gateway.throttle_ms(self._node_id):
            await asyncio.sleep(BLOCKED_S)
            return
        wanted = {
            k: Position(one.copy.fetch_offset, one.leader_epoch) for k, one in targets.items()
        }
        is_known = all(one.is_following for one in targets.values())
        limit = min(self._throttle.response_bytes, self._link_bytes)
        request = self._session.request(wanted, limit, MAX_WAIT_MS if is_known else 0)
        response, took_ms = await self._ask(request, targets.values())
        wall_ms = self._clock.wall_ms()
        size = 0
        if (answers := self._session.take(response)) is None:
            await asyncio.sleep(LINGER_S)
            return
        served: dict[Target, int] = {}
        async for key, answer in pacing.paced(answers.items()):
            if key in targets and (taken := await self._take(targets[key], wanted[key], answer)):
                size += taken
                served[targets[key]] = targets[key].copy.end
        self._throttle.consume(size)
        self._link_bytes = fit_to_link(self._link_bytes, size, took_ms)
        had_room = 2 * size < limit and not response.throttle_time_ms
        for key, target in targets.items():
            if target.is_following and self._is_at(target, wanted[key].leader_epoch):
                target.finish_fetch(wall_ms, is_empty=had_room and target not in served)
        await self._pace(served, size)

    async def _ask(
        self, request: fetch.FetchRequest, targets: Collection[Target]
    ) -> tuple[fetch.FetchResponse, int]:
        """Return the response, and how many milliseconds it took."""
        asked_ms = self._clock.monotonic_ms()
        for target in targets:
            target.asked_ms = asked_ms
        response = await self._gateway.ask(
            self._node_id, request, None, MAX_WAIT_MS + SOURCE_READ_MS
        )
        for target in targets:
            if target.asked_ms == asked_ms:
                target.asked_ms = None
        return response, self._clock.monotonic_ms() - asked_ms

    async def _take(self, target: Target, asked: Position, answer: fetch.PartitionData) -> int:
        """Append one partition's batches, and return the size of its records."""
        if not self._is_at(target, asked.leader_epoch):
            return 0
        if answer.error_code:
            target.is_out_of_range = answer.error_code == ErrorCode.OFFSET_OUT_OF_RANGE
            target.interrupt(describe_code(answer.error_code))
            return 0
        target.answered(answer.log_start_offset, answer.high_watermark)
        records = answer.records or b""
        assert isinstance(records, bytes | memoryview), "a decoded response has one buffer"
        data = memoryview(records)
        fetched = await _verify_batches(target, data)
        pacer = pacing.Pacer()
        with target.guarded(is_quiet=True):
            for turn, first in enumerate(fetched):
                if turn and pacer.is_due(BATCHES_PER_APPEND):
                    await pacer.pause()
                if not (target.may_append and self._is_at(target, asked.leader_epoch)):
                    break
                more = itertools.islice(fetched, BATCHES_PER_APPEND - 1)
                with target.partition.changing(is_quiet=True):
                    target.copy.append(itertools.chain((first,), more))
        return len(data)

    async def _pace(self, served: dict[Target, int], size: int) -> None:
        """Wait for the replicas, so that a fast source cannot fill this broker's memory."""
        self._recent |= served
        self._recent_bytes += size
        if self._recent_bytes >= WINDOW_BYTES:
            earlier = self._earlier
            self._earlier = self._recent
            self._recent = {}
            self._recent_bytes = 0
            try:
                async with asyncio.timeout(REPLICATION_S):
                    for target, end in earlier.items():
                        await target.replicated(end)
            except TimeoutError:
                for target, end in earlier.items():
                    target.overdue_end = end
        if size < PARTITION_BYTES and all(
            end >= one.copy.source_end for one, end in served.items()
        ):
            await asyncio.sleep(max(LINGER_S, LINGER_PER_PARTITION_S * len(self.targets)))


async def _verify_batches(target: Target, data: memoryview) -> Iterator[batches.Piece]:
    """Divide a partition's records, in a thread if there are many. The result raises the error of
    an unusable batch only after the batches before it. A run ends a loan, so it must be long."""
    least = 2 if target.partition.state.loan is None else MANY_ENTRIES
    pieces = batches.split_runs(data, target.copy.term, least)
    if len(data) <= THREAD_BYTES:
        return pieces
    found: list[batches.Piece] = []
    errors: list[Exception] = []

    def collect() -> None:
        try:
            found.extend(pieces)
        except Exception as error:  # noqa: BLE001 - raised again on the event loop
            errors.append(error)

    def replay() -> Iterator[batches.Piece]:
        yield from found
        if errors:
            raise errors.pop()

    await target.partition.verify_in_thread(collect)
    return replay()


def _follow_reset(
    target: Target, answer: list_offsets.ListOffsetsPartitionResponse | None
) -> str | None:
    """Return why the copy may not continue yet. A version that lacks the request has no resets."""
    if not target.copy.rules.follows_resets:
        return None
    if answer is None:
        return "the source has not told where it has last reset the producers' sequence numbers"
    if answer.error_code == ErrorCode.UNSUPPORTED_VERSION:
        return None
    if answer.error_code:
        return describe_code(answer.error_code)
    return None if target.adopt_reset(answer.offset) else "the leader cannot append entries now"


def _group_by_topic(targets: Iterable[Target]) -> dict[str, list[Target]]:
    by_topic: dict[str, list[Target]] = {}
    for target in targets:
        by_topic.setdefault(target.key.topic, []).append(target)
    return by_topic


def _ask_for_offsets(asked: dict[Target, int], timestamp: int) -> list_offsets.ListOffsetsRequest:
    """`asked` has the leader epoch of each target."""

    def ask(target: Target) -> list_offsets.ListOffsetsPartition:
        return list_offsets.ListOffsetsPartition(
            partition_index=target.key.number,
            current_leader_epoch=asked[target],
            timestamp=timestamp,
        )

    topics = [
        list_offsets.ListOffsetsTopic(name=name, partitions=[*map(ask, targets)])
        for name, targets in _group_by_topic(asked).items()
    ]
    return list_offsets.ListOffsetsRequest(replica_id=-1, topics=topics)


def _ask_for_epoch_ends(asked: dict[Target, int]) -> epochs.OffsetForLeaderEpochRequest:
    """Without a copied epoch, ask for the current one, which ends where the source's log ends."""

    def ask(target: Target) -> epochs.OffsetForLeaderPartition:
        copied = target.copy.source_epoch
        return epochs.OffsetForLeaderPartition(
            partition=target.key.number,
            current_leader_epoch=asked[target],
            leader_epoch=copied if copied >= 0 else asked[target],
        )

    topics = [
        epochs.OffsetForLeaderTopic(topic=name, partitions=[*map(ask, targets)])
        for name, targets in _group_by_topic(asked).items()
    ]
    return epochs.OffsetForLeaderEpochRequest(replica_id=-1, topics=topics)


def fit_to_link(limit: int, size: int, took_ms: int) -> int:
    """Return the limit for the next response, after one with `size` bytes of records.

    A fetcher stores nothing until a whole response has arrived. On a narrow link, responses of the
    full size would let a mirror advance only once in minutes, and hold up its quiet partitions.
    """
    fitting = min(
        RESPONSE_BYTES, max(LEAST_RESPONSE_BYTES, size * TARGET_RESPONSE_MS // max(1, took_ms))
    )
    return fitting if size and took_ms > TARGET_RESPONSE_MS else max(limit, fitting)
