"""The in-memory description of a log's segments, terms and offsets.

The layout touches no file. `log.log` records each appended entry here, and jobs write the files
accordingly. `log.recovery.recovery` records the entries that it finds on disk.

An *entry* is either a record batch or an *internal entry* of Raft, such as a membership change.
Internal entries have a Raft index but no offset. A segment is named after its first offset, so it
cannot be rolled until it has at least one record. Next: `log`.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass, field
from operator import attrgetter

from quorate_broker.core.log.disk import Buffer
from quorate_broker.core.log.remote_log import UNUSED, RemoteLog
from quorate_broker.core.log.segments.control_state import ControlState
from quorate_broker.core.log.segments.index import NO_TIME, BatchLocation, IndexTail, SparseIndex
from quorate_broker.core.log.segments.offset_translator import OffsetTranslator
from quorate_broker.core.log.segments.rolling import RollLimits
from quorate_broker.core.log.segments.terms import TermTable
from quorate_broker.core.log.suspicion import Suspicion
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.batch import HEADER_SIZE, BatchHeader
from quorate_broker.core.wire.ranges import UNLIMITED, Run

_BASE_INDEX = attrgetter("base_index")
_BASE_OFFSET = attrgetter("base_offset")


def segment_name(base_offset: int) -> str:
    """Returns the file name of a segment, which is the same as in Kafka."""
    return f"{base_offset:020d}.log"


def index_name(base_offset: int) -> str:
    """Returns the file name of a segment's index. Its format and suffix differ from Kafka's."""
    return f"{base_offset:020d}.qindex"


@dataclass(frozen=True, slots=True)
class Prefix:
    """Summarizes the deleted entries at the start of a log, so that a log can begin after them."""

    index: int
    """The index of the last entry of the prefix, or -1 if the prefix is empty."""
    term: int
    offset: int
    """The offset of the first record after the prefix."""
    internals: int
    """The number of internal entries in the prefix."""
    start_offset: int
    membership: bytes
    """The membership in effect at the end of the prefix."""
    remote: RemoteLog = UNUSED
    """The records of the prefix that are in the object store."""


@dataclass(frozen=True, slots=True)
class Swap:
    """A compacted segment that replaces the segment at `base_offset` and those in `also`."""

    base_offset: int
    also: list[int]
    """The base offsets of the following segments that were merged into it."""


@dataclass(slots=True, eq=False)
class Segment:
    """A segment file of the log. All positions are in bytes from the start of the file."""

    base_offset: int
    base_index: int
    index: SparseIndex | None  # None while the index of a sealed segment is not loaded
    size: int = 0  # bytes appended, including those not yet on disk
    handed: int = 0  # bytes passed to disk write jobs
    lent_to: int = 0  # the native extension may have written up to this position
    written: int = 0  # bytes known to be on disk
    allocated: int = 0  # size of the file
    handle: int | None = None
    index_entries: int = 0  # entries in the index file
    # Replaces `index.tail` while the index is not loaded.
    tail: IndexTail = field(default_factory=IndexTail)
    sealed: bool = False  # whether the segment has been rolled and completely written
    has_file: bool = False  # whether the file exists, or the running job is creating it
    moving: bool = False  # whether this compacted segment's file is still to be renamed
    first_timestamp: int = NO_TIME  # the timestamp of the first batch that has a timestamp
    opened_ms: int = NO_TIME  # when this replica appended the first record, by the broker's clock
    has_no_time: bool = False  # whether a full scan has confirmed that no batch has a timestamp

    @property
    def name(self) -> str:
        return segment_name(self.base_offset)

    @property
    def index_tail(self) -> IndexTail:
        return self.tail if self.index is None else self.index.tail

    @property
    def max_timestamp(self) -> int:
        """The greatest record timestamp, or NO_TIME if the segment's age is unknown."""
        return self.tail.max_timestamp if self.index is None else self.index.max_timestamp


class Layout:
    """The structure of a log. `start_offset` may lie inside the first segment."""

    def __init__(self, index_interval: int) -> None:
        self.index_interval = index_interval
        self.start_offset = 0
        self.next_offset = 0
        self.next_index = 0
        self.terms = TermTable()
        self.offsets = OffsetTranslator()
        self.control = ControlState()
        self.clean_to = 0
        """The offset up to which the log has been compacted."""
        self.next_purge_ms = 0
        """When the first tombstone below `clean_to` expires, or 0 if that is unknown."""
        self.purge_mark = (0, 0)
        """How far the log may lack tombstones and commit markers; see `raft.purges`."""
        self.segments: list[Segment] = []
        self.removed_segments = 0
        """How many segments retention and compaction have removed since the log was opened."""
        self.recovering = False
        """Whether the log may lack entries that this replica once acknowledged."""
        self.suspicion: Suspicion | None = None
        self.pair = b""
        """The group's encoded membership, if the group has two voters and this replica has lost its
        log. It is kept while the log is `recovering`. See `recovery.quarantine`."""

    @property
    def first_index(self) -> int:
        """The index of the first retained entry."""
        return self.terms.base_index + 1

    @property
    def active(self) -> Segment:
        return self.segments[-1]

    @property
    def size_bytes(self) -> int:
        return sum(segment.size for segment in self.segments)

    def roll(self) -> Segment:
        """Begin a new segment."""
        assert self.may_roll, "the new segment would have the same name as the active segment"
        segment = Segment(self.next_offset, self.next_index, SparseIndex(self.index_interval))
        self.segments.append(segment)
        return segment

    @property
    def may_roll(self) -> bool:
        """Whether the active segment holds a record. If it holds none, a new segment would get the
        same file name."""
        return not self.segments or self.next_offset > self.active.base_offset

    def must_roll(self, header: BatchHeader, limits: RollLimits) -> bool:
        """Whether an entry must be written to a new segment."""
        if not self.segments:
            return True
        active = self.segments[-1]
        first_ms = active.first_timestamp
        has_records = header.last_offset_delta >= 0
        is_due = (
            active.size + header.size > limits.segment_bytes
            or (has_records and limits.remaining_ms(active.opened_ms) < 0)
            or (first_ms != NO_TIME and header.newest_ms >= limits.end_ms(first_ms))
        )
        return is_due and self.may_roll

    def start_aging(self, wall_ms: int) -> None:
        """Notes when the active segment got its first record. Call it after an append."""
        if self.segments and self.active.opened_ms == NO_TIME and self.may_roll:
            self.active.opened_ms = wall_ms

    def place(self, header: BatchHeader, data: Buffer) -> BatchLocation:
        """Append an entry, whose bytes are `data`."""
        segment = self.segments[-1]
        place = BatchLocation(self.next_offset, self.next_index, segment.size)
        assert header.base_offset == place.offset, "offsets are contiguous"
        self.terms.note(header.leader_epoch, place.index)
        if header.last_offset_delta < 0:
            self.control.note(batch.parse_internal(data))
            self.offsets.add(place.index)
            self.next_index += 1
        else:
            self.next_offset += header.last_offset_delta + 1
            self.next_index += header.last_offset_delta + 1
        note(segment, place, header, data)
        if segment.first_timestamp == NO_TIME:
            segment.first_timestamp = header.newest_ms
        segment.size += header.size
        return place

    def place_run(self, data: memoryview, limits: RollLimits | None = None) -> Run:
        """Appends the first of these verified record batches, and then those of its run for which
        `must_roll` is false. Returns what it has appended."""
        segment = self.segments[-1]
        header = batch.parse_header(data)
        place = BatchLocation(self.next_offset, self.next_index, segment.size)
        assert header.base_offset == place.offset, "offsets are contiguous"
        assert segment.index is not None, "the active segment's index is in memory"
        first_ms = segment.first_timestamp
        first_ms = header.newest_ms if first_ms == NO_TIME else first_ms
        segment_bytes = before_ms = UNLIMITED
        if limits is not None:
            segment_bytes = limits.segment_bytes
            before_ms = 0 if first_ms == NO_TIME else limits.end_ms(first_ms)
        run = segment.index.note_run(place, data, max(0, segment_bytes - segment.size), before_ms)
        assert not run.is_internal, "internal entries are placed one by one"
        self.terms.note(run.term, place.index)
        self.next_offset = run.next_offset
        self.next_index = place.index + run.indexes
        if segment.first_timestamp == NO_TIME:
            segment.first_timestamp = run.first_ms
        segment.size += len(run.data)
        return run

    def segment_of_index(self, index: int) -> Segment:
        """Returns the segment that holds, or would hold, the entry at `index`."""
        number = bisect_right(self.segments, index, key=_BASE_INDEX) - 1
        return self.segments[max(0, number)]

    def segment_of_offset(self, offset: int) -> Segment:
        """Returns the segment that holds, or would hold, the record at `offset`."""
        number = bisect_right(self.segments, offset, key=_BASE_OFFSET) - 1
        return self.segments[max(0, number)]

    def prefix(self) -> Prefix:
        """Returns a description of the entries before the first retained one."""
        index = self.terms.base_index
        offset = self.offsets.offset_at(index + 1)
        return Prefix(
            index=index,
            term=self.terms.base_term,
            offset=offset,
            internals=self.offsets.base,
            start_offset=self.start_offset,
            membership=self.control.base[1],
            remote=self.control.remote.ending_at(offset),
        )

    def restart_after(self, prefix: Prefix) -> None:
        """Drop everything; the next entry is the one after `prefix`.

        The log is now empty, so its start offset cannot lie after the end of the prefix. The
        leader's start offset may be higher. This log adopts the higher offset later, when it
        replicates the entry that moved the log start.
        """
        self.start_offset = min(prefix.start_offset, prefix.offset)
        self.next_offset = prefix.offset
        self.next_index = prefix.index + 1
        self.terms = TermTable(prefix.index, prefix.term)
        self.offsets = OffsetTranslator(prefix.internals)
        self.control = ControlState((prefix.index, prefix.membership))
        self.control.remote = prefix.remote
        self.clean_to = 0
        self.purge_mark = (0, 0)
        self.segments = []

    def advance_start(self, offset: int) -> None:
        """Set the log start offset. `drop_before_start` then drops the segments before it."""
        self.start_offset = offset
        self.control.drop_starts_up_to(offset)

    def drop_before_start(self, committed: int) -> list[Segment]:
        """Drops and returns the sealed segments before the log start offset. A segment is kept if
        it has an entry after the index `committed`."""
        offset = self.start_offset
        gone = 0
        while (
            gone + 1 < len(self.segments)
            and self.segments[gone].sealed
            and self.segments[gone + 1].base_offset <= offset
            and self.segments[gone + 1].base_index - 1 <= committed
        ):
            gone += 1
        dropped = self.segments[:gone]
        if gone:
            del self.segments[:gone]
            self.removed_segments += gone
            first_index = self.segments[0].base_index
            self.terms.drop_before(first_index)
            self.offsets.drop_before(first_index)
            self.control.commit_remote(first_index - 1, offset)
            self.control.drop_before(first_index)
        return dropped

    def swap(self, new: Segment, old: Sequence[Segment]) -> None:
        """Replaces the adjacent sealed segments `old` with `new`."""
        at = self.segments.index(old[0])
        assert self.segments[at : at + len(old)] == list(old), "the segments must be adjacent"
        assert all(segment.sealed for segment in old), "only sealed segments are compacted"
        self.segments[at : at + len(old)] = [new]
        self.removed_segments += len(old)

    def cut(self, index: int, position: int) -> list[Segment]:
        """Truncates the log after `index`, at byte `position`. Returns the dropped segments."""
        keep = max(1, bisect_right(self.segments, index + 1, key=_BASE_INDEX))
        dropped = self.segments[keep:]
        del self.segments[keep:]
        self.active.size = position
        if self.active.max_timestamp == NO_TIME:
            self.active.first_timestamp = NO_TIME
        self.next_offset = self.offsets.offset_at(index + 1)
        self.next_index = index + 1
        if not self.may_roll:
            self.active.opened_ms = NO_TIME
        self.offsets.truncate_after(index)
        self.terms.truncate_after(index)
        self.control.truncate_after(index)
        return dropped


def note(segment: Segment, place: BatchLocation, header: BatchHeader, head: Buffer) -> None:
    """Record a batch in its segment's index. `head` begins with the batch's header."""
    assert segment.index is not None, "the active segment's index is in memory"
    with memoryview(head) as view, view[:HEADER_SIZE] as covered:
        segment.index.note(place, covered, batch.newest_ms(header, head))
