"""Walks over many stored batches in one call, so that Python need not visit each of them.

A *run* is a sequence of batches of one term whose offsets continue each other. An internal entry is
always a run of its own. `walk` returns the run with which a buffer begins, together with what the
broker needs to know of it: its timestamps, its index entries, and the batches that determine the
state of its producers. The walk stops before any batch that it cannot take, and the caller then
looks at that single batch.

The native extension performs the walk, and releases the GIL while it verifies. `range_reference`
gives the same results in Python. Next: `log.segments.reader`, which walks segment files.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import msgspec

from quorate_broker.core.wire import batch, range_reference
from quorate_broker.core.wire.batch import Buffer
from quorate_broker.core.wire.range_reference import UNLIMITED as UNLIMITED
from quorate_broker.core.wire.range_reference import Goal as Goal
from quorate_broker.core.wire.range_reference import IndexState as IndexState
from quorate_broker.core.wire.range_reference import Stop as Stop
from quorate_broker.shared import native
from quorate_broker.shared.errors import ErrorCode

HEADERS = Goal()
"""Reads only the headers, for batches that are already verified."""
VERIFIED = Goal(verifies=True)


class Indexed(NamedTuple):
    """The state of a sparse index after a run."""

    entries: bytes
    """The new entries, in the format of the index file."""
    compared: int
    """The number of stored entries that the run has confirmed."""
    header_crc: int
    max_timestamp: int
    next_position: int


class Run(msgspec.Struct, frozen=True):
    """The result of a walk. If the walk took no batch, only `stop` is meaningful."""

    data: memoryview
    stop: Stop
    batches: int
    last_at: int
    """The position of the last batch."""
    base_offset: int
    next_offset: int
    term: int
    first_ms: int
    """The timestamp of the first batch that has one, or -1; see `BatchHeader.newest_ms`."""
    newest_ms: int
    has_zstd: bool
    has_transactions: bool
    """Whether any batch is transactional or a control batch."""
    has_compacted: bool
    """Whether any batch has fewer records than offsets."""
    notable: Sequence[int]
    """The positions of the batches that `notable_batches` selects."""
    indexed: Indexed | None

    @property
    def is_internal(self) -> bool:
        return self.base_offset == self.next_offset

    @property
    def indexes(self) -> int:
        """The number of Raft indexes that the run takes."""
        return max(1, self.next_offset - self.base_offset)


@dataclass(slots=True)
class _Implementation:
    is_native: bool = not native.PROBLEM
    pause: Callable[[], None] = lambda: None


_implementation = _Implementation()
_STOPS = tuple(Stop)


def choose_implementation(is_native: bool, pause: Callable[[], None]) -> None:
    """Selects the implementation for the whole process. The Python reference calls `pause` about
    once per millisecond, so that a thread can release the GIL."""
    _implementation.is_native = is_native
    _implementation.pause = pause


def walk(data: Buffer, goal: Goal = HEADERS, index: IndexState | None = None) -> Run:
    """Returns the run with which `data` begins. With `index`, the walk also extends or checks a
    sparse index."""
    view = memoryview(data)
    if _implementation.is_native:
        stop, extent, content, indexed = native.extension.walk_batches(view, goal, index)
    else:
        stop, extent, content, indexed = range_reference.walk(
            view, goal, index, _implementation.pause
        )
    state = None if indexed is None else Indexed(*indexed)
    fields = view[: extent[0]], _STOPS[stop], *extent[1:], *content, state
    return Run(*fields)


def split(data: Buffer, goal: Goal = HEADERS) -> Iterator[Run]:
    """Yields all runs of a buffer of whole batches. Raises BatchError at an invalid batch."""
    rest = memoryview(data)
    while rest:
        run = walk(rest, goal)
        if not run.batches:
            header = batch.parse_header(rest)
            reason = "is cut short" if header.size > len(rest) else "has a wrong checksum"
            message = f"the batch at offset {header.base_offset} {reason}"
            raise batch.BatchError(ErrorCode.CORRUPT_MESSAGE, message)
        yield run
        rest = rest[len(run.data) :]


def skip(data: Buffer, end_offset: int = UNLIMITED, max_bytes: int = UNLIMITED) -> Run | None:
    """Walks over the verified batches that end at or before `end_offset` and fit into `max_bytes`.

    Returns None if there are none. Otherwise the result describes the last of their runs, but its
    `data` and `last_at` refer to all of these batches.
    """
    view = memoryview(data)
    last = None
    at = 0
    while (run := walk(view[at:], Goal(False, end_offset, max(0, max_bytes - at)))).batches:
        last = run
        at = at + len(run.data)
        if run.stop is not Stop.BORDER:
            break
    if last is None or at == len(last.data):
        return last
    last_at = at - len(last.data) + last.last_at
    return msgspec.structs.replace(last, data=view[:at], last_at=last_at)


def find_position(data: Buffer, offset: int) -> int:
    """Returns the position of the batch that holds `offset`, or else of the next batch."""
    passed = skip(data, offset)
    return 0 if passed is None else len(passed.data)


def drop_empty(data: memoryview) -> list[memoryview]:
    """Returns the verified batches of `data` that have records. If any batch was left out, the last
    buffer holds exactly one batch."""
    if not batch.has_more(data):
        return [] if batch.is_empty(data) else [data]
    if _implementation.is_native:
        found = native.extension.drop_empty_batches(data)
    else:
        found = range_reference.drop_empty(data)
    if found is None:
        return [data]
    kept = memoryview(found[0])
    last_at = found[1]
    return [part for part in (kept[:last_at], kept[last_at:]) if part]


def rewrite(data: Buffer, term: int | None = None, producer_distance: int = 0) -> bytearray:
    """Returns a copy of verified batches that have this term, and whose producer ids are greater by
    `producer_distance`, modulo 2^63."""
    if _implementation.is_native:
        return native.extension.rewrite_batches(memoryview(data), term, producer_distance)
    return range_reference.rewrite(data, term, producer_distance, _implementation.pause)
