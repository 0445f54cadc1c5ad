"""The file positions that the native extension needs to read a `Log` and append to it.

Python can *lend* a log to the extension. During this *loan*, the extension writes and syncs the
active segment. The loan ends when Python takes the log back (a *recall*). Until then, Python knows
only the first part of the log:

    | entries that Python knows | entries that the extension has not reported yet |

The extension reports entries once they are on disk, either as whole batches or as a summary without
the records. At the recall, it reports all remaining entries. During the loan, the log serves reads
and writes checkpoints as usual, but only the extension may change the end of the log. The extension
may still be writing entries when the loan ends. Python waits for that write to finish, and then
writes the same entries again.

With write caching, a leader's extension also reports entries that it has acknowledged but not yet
synced. They stay pending in the log, which starts no job until they are synced. Next:
`partition.lending`.
"""

from __future__ import annotations

from typing import NamedTuple


class LogEnd(NamedTuple):
    """Where the log ends, and the state of its active segment."""

    start_offset: int
    next_offset: int
    last_index: int
    synced_index: int
    """The last index on disk. It is less than `last_index` while Python is still writing."""
    handle: int
    size: int
    allocated: int
    first_timestamp: int
    span_ms: int
    """By how much a timestamp in the segment may exceed `first_timestamp`."""
    remaining_ms: int
    """How long the segment still takes records."""
    index_interval: int
    index_position: int
    header_crc: int
    max_timestamp: int


class Cursor(NamedTuple):
    """The position of a batch in a segment file, where the extension starts to read for a
    consumer."""

    handle: int
    position: int
    offset: int
    term: int
    end: int | None
    """The number of bytes written to the segment, or None while the extension appends to it."""
    next_segment_offset: int | None
    """The base offset of the next segment, or None in the active segment."""
