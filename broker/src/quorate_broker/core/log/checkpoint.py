"""A log's checkpoint file, which records how much of the log is known to be on disk.

Recovery uses the checkpoint to classify invalid bytes. Invalid bytes before the checkpoint are
corruption, because they were synced. Invalid bytes after the checkpoint may be a write that a crash
interrupted.

The checkpoint also stores state that must survive when retention deletes old entries. This state is
the mapping from Raft indexes to offsets, the terms, the memberships, the log start offset and the
producer state (`extra`).

The file is replaced atomically: write a temporary file, sync it, rename it, sync the folder. It
consists of magic, version, CRC-32C and msgpack. Version 1 has no memberships. Next: `recovery`.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from itertools import pairwise

import msgspec
from crc32c import crc32c

from quorate_broker.core.log.disk import Disk, read_if_there
from quorate_broker.core.log.errors import CorruptLogError
from quorate_broker.core.log.remote_log import UNUSED, RemoteLog
from quorate_broker.core.log.segments.control_state import ControlState
from quorate_broker.core.log.segments.index import NO_TIME, IndexTail
from quorate_broker.core.log.segments.layout import Layout, Segment
from quorate_broker.core.log.segments.layout import Swap as Swap
from quorate_broker.core.log.segments.offset_translator import OffsetTranslator
from quorate_broker.core.log.segments.terms import TermTable
from quorate_broker.core.log.suspicion import Suspicion

NAME = "checkpoint"
_MAGIC = b"QCKP"
_VERSION = 2
_READ_VERSIONS = (1, 2)
_HEAD = struct.Struct(">4sHI")


@dataclass(frozen=True, slots=True)
class SegmentFacts:
    """The state of a segment at the time of the checkpoint."""

    base_offset: int
    base_index: int
    size: int
    index_entries: int
    tail: IndexTail
    first_timestamp: int = NO_TIME
    opened_ms: int = NO_TIME


class Checkpoint(msgspec.Struct, frozen=True):
    """The state of a log. All its entries before `next_index` are synced."""

    start_offset: int
    base_index: int
    base_term: int
    terms: list[tuple[int, int]]
    internals_base: int
    internals: list[int]
    segments: list[SegmentFacts]
    next_offset: int
    next_index: int
    extra_index: int
    extra: bytes
    founding: tuple[int, bytes] | None = None  # the initial membership; None in version 1
    memberships: list[tuple[int, bytes]] = msgspec.field(default_factory=list)
    starts: list[tuple[int, int]] = msgspec.field(default_factory=list)
    recovering: bool = msgspec.field(default=False, name="hollow")
    clean_to: int = 0
    swaps: list[Swap] = msgspec.field(default_factory=list)
    """The renames of compacted segments that may not have been carried out yet."""
    sweeping: bool = False  # recovery must delete all segments that are not listed here
    # The group's last membership, if this replica has lost its log in a group of two voters. See
    # `recovery.quarantine`.
    pair: bytes = b""
    suspicion: Suspicion | msgspec.UnsetType = msgspec.UNSET  # only together with `recovering`
    # Only the checkpoints of tiered partitions have the following fields; see `ControlState`.
    remote: RemoteLog | msgspec.UnsetType = msgspec.UNSET
    remotes: tuple[tuple[int, RemoteLog], ...] | msgspec.UnsetType = msgspec.UNSET
    purge_mark: tuple[int, int] | msgspec.UnsetType = msgspec.UNSET  # only in compacted logs
    next_purge_ms: int | msgspec.UnsetType = msgspec.UNSET  # only in compacted logs


_decoder = msgspec.msgpack.Decoder(Checkpoint)
"""The decoder is built at import, because msgspec can crash if several threads build it at once."""


def from_layout(layout: Layout, extra_index: int, extra: bytes) -> Checkpoint:
    """Returns a checkpoint of the whole log. Write it only after all entries are synced."""
    return Checkpoint(
        start_offset=layout.start_offset,
        base_index=layout.terms.base_index,
        base_term=layout.terms.base_term,
        terms=layout.terms.ranges,
        internals_base=layout.offsets.base,
        internals=layout.offsets.indexes,
        segments=[_facts(segment) for segment in layout.segments if segment.size],
        next_offset=layout.next_offset,
        next_index=layout.next_index,
        extra_index=extra_index,
        extra=extra,
        founding=layout.control.base,
        memberships=layout.control.memberships,
        starts=layout.control.starts,
        recovering=layout.recovering,
        clean_to=layout.clean_to,
        pair=layout.pair,
        suspicion=layout.suspicion or msgspec.UNSET,
        remote=msgspec.UNSET if layout.control.remote == UNUSED else layout.control.remote,
        remotes=layout.control.remotes or msgspec.UNSET,
        purge_mark=layout.purge_mark if layout.clean_to or layout.purge_mark[0] else msgspec.UNSET,
        next_purge_ms=layout.next_purge_ms or msgspec.UNSET,
    )


def _facts(segment: Segment) -> SegmentFacts:
    index = segment.index
    return SegmentFacts(
        base_offset=segment.base_offset,
        base_index=segment.base_index,
        size=segment.size,
        index_entries=segment.index_entries if index is None else len(index),
        tail=segment.index_tail,
        first_timestamp=segment.first_timestamp,
        opened_ms=segment.opened_ms,
    )


def to_layout(checkpoint: Checkpoint, index_interval: int) -> Layout:
    """The layout at the checkpoint; indexes are not loaded. Raises CorruptLogError."""
    if not _is_in_order(checkpoint):
        raise CorruptLogError("the checkpoint's segments do not follow each other")
    try:
        return _to_layout(checkpoint, index_interval)
    except (AssertionError, OverflowError) as error:
        raise CorruptLogError(f"the checkpoint contradicts itself: {error}") from error


def _is_in_order(checkpoint: Checkpoint) -> bool:
    """Whether the segments are in order and each covers at least one offset.

    The last segment is exempt, because it may hold only Raft's internal entries, which have no
    offsets.
    """
    segments = checkpoint.segments
    return (
        all(facts.size > 0 and facts.index_entries >= 0 for facts in segments)
        and all(
            left.base_offset < right.base_offset and left.base_index < right.base_index
            for left, right in pairwise(segments)
        )
        and all(
            facts.base_offset <= checkpoint.next_offset and facts.base_index < checkpoint.next_index
            for facts in segments
        )
    )


def _to_layout(checkpoint: Checkpoint, index_interval: int) -> Layout:
    layout = Layout(index_interval)
    layout.start_offset = checkpoint.start_offset
    layout.next_offset = checkpoint.next_offset
    layout.next_index = checkpoint.next_index
    layout.terms = TermTable(checkpoint.base_index, checkpoint.base_term, checkpoint.terms)
    layout.offsets = OffsetTranslator(checkpoint.internals_base, checkpoint.internals)
    assert checkpoint.founding is not None, "`load` sets it for a checkpoint of version 1"
    layout.control = ControlState(checkpoint.founding)
    layout.control.memberships = checkpoint.memberships
    layout.control.starts = checkpoint.starts
    if checkpoint.remote is not msgspec.UNSET:
        layout.control.remote = checkpoint.remote
    if checkpoint.remotes is not msgspec.UNSET:
        layout.control.remotes = checkpoint.remotes
    layout.recovering = checkpoint.recovering
    layout.pair = checkpoint.pair
    layout.suspicion = checkpoint.suspicion or None
    layout.clean_to = checkpoint.clean_to
    layout.next_purge_ms = checkpoint.next_purge_ms or 0
    # Without a stored mark, any tombstone in the compacted part may have been removed.
    layout.purge_mark = checkpoint.purge_mark or (checkpoint.clean_to, checkpoint.clean_to)
    layout.segments = [
        Segment(
            base_offset=facts.base_offset,
            base_index=facts.base_index,
            index=None,
            size=facts.size,
            handed=facts.size,
            written=facts.size,
            allocated=facts.size,
            index_entries=facts.index_entries,
            tail=facts.tail,
            has_file=True,
            first_timestamp=facts.first_timestamp,
            opened_ms=facts.opened_ms,
        )
        for facts in checkpoint.segments
    ]
    for segment in layout.segments[:-1]:
        segment.sealed = True
    return layout


def encode(checkpoint: Checkpoint) -> bytes:
    """Returns the content of the checkpoint file."""
    body = msgspec.msgpack.encode(checkpoint)
    return _HEAD.pack(_MAGIC, _VERSION, crc32c(body)) + body


def decode(data: bytes) -> Checkpoint:
    """Parses the content of a checkpoint file. Raises CorruptLogError."""
    if len(data) < _HEAD.size:
        raise CorruptLogError("the checkpoint is cut short")
    magic, version, crc = _HEAD.unpack_from(data)
    body = data[_HEAD.size :]
    if magic != _MAGIC or version not in _READ_VERSIONS:
        raise CorruptLogError(f"the checkpoint is not of version {_VERSION}")
    if crc32c(body) != crc:
        raise CorruptLogError("the checkpoint's checksum does not match")
    try:
        return _decoder.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise CorruptLogError(f"the checkpoint cannot be read: {error}") from error


def load(disk: Disk, path: str, founding: bytes | None) -> Checkpoint | None:
    """The checkpoint of the log in folder `path`, None if there is none.

    A version 1 checkpoint stores no membership, so `founding` is used as the initial membership. If
    `founding` is None, the log is marked as recovering and must catch up with the leader.
    """
    known = read(disk, path)
    if known is not None and known.founding is None:
        recovering = known.recovering or founding is None
        known = msgspec.structs.replace(
            known, founding=(-1, founding or b""), recovering=recovering
        )
    return known


def read(disk: Disk, path: str) -> Checkpoint | None:
    """Like `load`, but returns a version 1 checkpoint as it is stored."""
    data = read_if_there(disk, f"{path}/{NAME}")
    return None if data is None else decode(data)
