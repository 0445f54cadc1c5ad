"""Writes the records of a shipper's request, and remembers how far each request has come.

A sender repeats a whole request after status 503 or a lost response. The node recognizes the
repetition by a digest of the user, the URL, the body and the request's name, if it has one:

    the earlier attempt        a named request             another request
    is still running           waits for it                is written
    has left records undone    writes only those           writes only those
    is complete                gets the same response      is written, since it may be a new one

A batch without an acknowledgement is sent again with the same producer id and sequence numbers, so
its leader recognizes a duplicate. Nothing here is shared between nodes or survives a restart.
Read next: `topic_writer`, `statuses`.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import OrderedDict
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass, field

import msgspec

from quorate_broker.features.proxy.port import ProxyRecord, RecordResult
from quorate_broker.features.proxy.produce import flaws, topic_writer
from quorate_broker.features.proxy.produce.refusals import Example, Outcome, Reason
from quorate_broker.interfaces.kafka.error_messages import message_of
from quorate_broker.runtime import refusals
from quorate_broker.shared import pacing
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.errors import ErrorCode, KafkaError

WINDOW_MS = 10 * 60_000
"""Longer than the pauses between the retries of common senders."""
MAX_REQUESTS = 20_000
MAX_UNDONE = 250_000
"""The sum of `Progress.size` over all requests. Both limits together allow about 30 MB."""
REASONS = {
    ErrorCode.MESSAGE_TOO_LARGE: Reason.TOO_LARGE,
    ErrorCode.RECORD_LIST_TOO_LARGE: Reason.TOO_LARGE,
    ErrorCode.INVALID_RECORD: Reason.INVALID_RECORD,
}
"""The errors that are due to a record itself, so that no retry can store it."""

Write = Callable[[Sequence[ProxyRecord]], Awaitable[list[RecordResult]]]
Report = Callable[[Example, int], None]


@dataclass(slots=True)
class Progress:
    """What has become of the records of one request, in all of its attempts."""

    stored: int = 0
    flawed: int = 0
    """The stored records that have the header `quorate.flaw`."""
    refused: int = 0
    refusal: tuple[int, RecordResult] | None = None
    """The first refused record, by its index."""
    flaw: str = ""
    undone: dict[int, RecordResult] | None = None
    """The latest error of each record that a retry may store. None before the first attempt."""
    letters: dict[int, RecordResult] = field(default_factory=dict)
    """The topic's refusal of each undone record that is due in the dead-letter topic."""

    @property
    def size(self) -> int:
        return len(self.undone or ()) + len(self.letters)


@dataclass(frozen=True, slots=True)
class Attempt:
    """One attempt at the records of a request that are still undone."""

    records: Sequence[ProxyRecord]
    progress: Progress
    is_named: bool
    _examples: dict[tuple[Outcome, Reason], tuple[Example, int]] = field(default_factory=dict)

    async def run(self, write: Write, write_dead_letters: Write | None, report: Report) -> None:
        """Update `progress`. After an exception, it still has all records that remain to write."""
        try:
            await self._write(write, keeps_refused=write_dead_letters is not None)
            if self.progress.letters and write_dead_letters is not None:
                await self._divert(write_dead_letters)
        finally:
            for example, count in self._examples.values():
                report(example, count)

    async def _write(self, write: Write, keeps_refused: bool) -> None:
        earlier = self.progress.undone
        letters = dict(self.progress.letters)
        indexes: Sequence[int] = range(len(self.records))
        sent = self.records
        undone: dict[int, RecordResult] = {}
        if earlier is not None:
            undone = {index: earlier[index] for index in letters}
            indexes = [index for index in earlier if index not in letters]
            sent = [self.records[index] for index in indexes]
            if not self._may_move(sent):
                pairs = pacing.paced(zip(indexes, sent, strict=True))
                sent = [_resume(record, earlier[index]) async for index, record in pairs]
        results = await write(sent)
        async for index, result in pacing.paced(zip(indexes, results, strict=True)):
            if result.error is ErrorCode.NONE:
                self._count_stored(index, self.records[index])
            elif result.error not in REASONS:
                undone[index] = result
            elif keeps_refused:
                undone[index] = letters[index] = result
            else:
                self._count_refused(index, result)
        self.progress.undone = undone  # last, so that an interrupted attempt skips no record
        self.progress.letters = letters

    def _may_move(self, records: Sequence[ProxyRecord]) -> bool:
        """Whether the records may avoid their failed partition, at the risk of duplicates."""
        return not self.is_named and all(r.key is None and r.partition is None for r in records)

    async def _divert(self, write: Write) -> None:
        """Write refused records to the dead-letter topic. Those that it refuses too are lost."""
        progress = self.progress
        undone = progress.undone
        assert undone is not None, "each letter is undone"
        indexes = list(progress.letters)
        letters = [self._letter(index, undone[index]) async for index in pacing.paced(indexes)]
        try:
            results = await write(letters)
        except KafkaError as error:
            results = [
                RecordResult(undone[i].partition, -1, error.code, error.message, letter.unconfirmed)
                async for i, letter in pacing.paced(zip(indexes, letters, strict=True))
            ]
        async for index, letter, result in pacing.paced(
            zip(indexes, letters, results, strict=True)
        ):
            if _is_temporary(result.error):
                undone[index] = result
                continue
            del undone[index]
            refusal = progress.letters.pop(index)
            if result.error is ErrorCode.NONE:
                self._count_stored(index, letter)
            else:
                self._count_refused(index, refusal)

    def _letter(self, index: int, failure: RecordResult) -> ProxyRecord:
        refusal = self.progress.letters[index]
        record = msgspec.structs.replace(self.records[index], partition=None)
        return _resume(flaws.mark(record, REASONS[refusal.error], explain(refusal)), failure)

    def _count_stored(self, index: int, record: ProxyRecord) -> None:
        progress = self.progress
        progress.stored += 1
        if record.flaw is not None:
            progress.flawed += 1
            progress.flaw = progress.flaw or f"record {index + 1}: {record.flaw}"
            reason, _, description = record.flaw.partition(": ")
            self._note(Outcome.FLAWED_RECORDS, Reason(reason), description, record)

    def _count_refused(self, index: int, result: RecordResult) -> None:
        self.progress.refused += 1
        self.progress.refusal = self.progress.refusal or (index, result)
        reason = REASONS[result.error]
        self._note(Outcome.REFUSED_RECORDS, reason, explain(result), self.records[index])

    def _note(self, outcome: Outcome, reason: Reason, message: str, record: ProxyRecord) -> None:
        example, count = self._examples.get((outcome, reason), (None, 0))
        example = example or Example(outcome, reason, message, refusals.excerpt(record.value))
        self._examples[outcome, reason] = example, count + 1


def _resume(record: ProxyRecord, failure: RecordResult) -> ProxyRecord:
    """A record that may be in the log returns to its partition, with its producer."""
    if failure.unconfirmed is None:
        return record
    return msgspec.structs.replace(
        record, partition=failure.partition, unconfirmed=failure.unconfirmed
    )


def _is_temporary(error: ErrorCode) -> bool:
    """Whether a sender should wait for the dead-letter topic. A missing one would stop it."""
    may_end = error.retriable or error in topic_writer.RETRIED
    return may_end and error is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def explain(result: RecordResult) -> str:
    """Return a record's error, without the broker's remark on the batch that had only it."""
    message = message_of(KafkaError(result.error, result.reason))
    return message.removesuffix(" The whole batch is refused.")


class RecentRequests:
    """The progress of recent requests by their digests, the oldest first."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._kept: OrderedDict[bytes, tuple[int, Progress]] = OrderedDict()
        self._undone = 0
        self._running: dict[bytes, asyncio.Event] = {}

    @contextlib.asynccontextmanager
    async def resume(self, digest: bytes, is_named: bool) -> AsyncIterator[Progress]:
        """Lend the progress of a request to one attempt."""
        while digest in self._running:
            await self._running[digest].wait()
        if is_named:
            self._running[digest] = asyncio.Event()
        self._forget_old()
        progress = self._take(digest)
        try:
            yield progress
        finally:
            if progress.undone or (is_named and progress.stored and progress.undone is not None):
                self._take(digest)  # an equal request may have failed meanwhile
                self._kept[digest] = self._clock.monotonic_ms(), progress
                self._undone += progress.size
                self._forget_old()
            if is_named:
                self._running.pop(digest).set()

    def _take(self, digest: bytes) -> Progress:
        _, progress = self._kept.pop(digest, (0, Progress()))
        self._undone -= progress.size
        return progress

    def _forget_old(self) -> None:
        oldest_ms = self._clock.monotonic_ms() - WINDOW_MS
        while self._kept:
            digest, (kept_ms, _) = next(iter(self._kept.items()))
            is_full = len(self._kept) > MAX_REQUESTS or self._undone > MAX_UNDONE
            if kept_ms > oldest_ms and not is_full:
                return
            self._take(digest)
