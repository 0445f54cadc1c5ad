"""Tracks the log entries that change the Raft membership, the local start or the remote log.

Each change is an internal entry in the log, which clients never see. This module records a change
with its Raft index, so that a truncation can undo it. The state is saved in every checkpoint, so it
survives the deletion of old segments. Memberships are opaque bytes here; only Raft decodes them.
Read next: `layout`.
"""

from __future__ import annotations

from bisect import bisect_right

import msgspec

from quorate_broker.core.log import remote_log
from quorate_broker.core.log.errors import CorruptLogError
from quorate_broker.core.log.remote_log import RemoteLog
from quorate_broker.core.wire.batch import InternalEntry, InternalKind


class ControlState:
    """The memberships and log start offsets in a log, each with the Raft index of its entry.

    `base` is the membership in effect at the log's start. It is the group's initial membership, or
    comes from a snapshot or a deleted entry.
    """

    def __init__(self, base: tuple[int, bytes] = (-1, b"")) -> None:
        self.base = base
        self.memberships: list[tuple[int, bytes]] = []
        self.starts: list[tuple[int, int]] = []
        self.remote = remote_log.UNUSED
        """The remote log that is in effect."""
        self.remotes: tuple[tuple[int, RemoteLog], ...] = ()
        """The remote logs whose entries are not yet known to be committed."""

    @property
    def membership(self) -> tuple[int, bytes]:
        """The membership that is in effect."""
        return self.memberships[-1] if self.memberships else self.base

    def note(self, entry: InternalEntry) -> None:
        """Apply an appended internal entry. Raises CorruptLogError if its content is invalid."""
        match entry.kind:
            case InternalKind.MEMBERSHIP:
                self.memberships.append((entry.index, entry.content))
            case InternalKind.LOG_START:
                self.starts.append((entry.index, decode_start(entry.content)))
            case InternalKind.REMOTE_LOG:
                self.remotes += ((entry.index, remote_log.decode(entry.content)),)
            case InternalKind.TERM_START | InternalKind.MIRROR | InternalKind.SEQUENCE_RESET:
                pass

    def truncate_after(self, index: int) -> None:
        """Revert to the state at `index`."""
        del self.memberships[bisect_right(self.memberships, index, key=_index) :]
        del self.starts[bisect_right(self.starts, index, key=_index) :]
        self.remotes = self.remotes[: bisect_right(self.remotes, index, key=_index)]

    def remote_at(self, index: int, local_start: int) -> RemoteLog:
        """Returns the remote log that is in effect once `index` is committed.

        After a snapshot, a follower receives entries that are older than the snapshot's remote log.
        They must neither open a gap before the local log, nor bring back deleted records.
        """
        found = self.remote
        for entry_index, remote in self.remotes:
            trimmed = remote.starting_at(found.earliest_offset(local_start))
            if entry_index <= index and trimmed.next_offset >= local_start:
                found = trimmed
        return found

    def commit_remote(self, index: int, local_start: int) -> None:
        """Lets the remote logs up to the committed `index` take effect."""
        if self.remotes:
            self.remote = self.remote_at(index, local_start)
            self.remotes = self.remotes[bisect_right(self.remotes, index, key=_index) :]

    def drop_before(self, first_index: int) -> None:
        """Drop the entries before `first_index`, where the log now begins."""
        self.base = self.membership_at(first_index - 1)
        del self.memberships[: bisect_right(self.memberships, first_index - 1, key=_index)]
        del self.starts[: bisect_right(self.starts, first_index - 1, key=_index)]

    def drop_starts_up_to(self, offset: int) -> None:
        """Drop the start offset changes that are obsolete now that the log starts at `offset`."""
        self.starts = [start for start in self.starts if start[1] > offset]

    def membership_at(self, index: int) -> tuple[int, bytes]:
        """Returns the membership that was in effect at `index`."""
        place = bisect_right(self.memberships, index, key=_index) - 1
        return self.memberships[place] if place >= 0 else self.base


def _index(entry: tuple[int, object]) -> int:
    return entry[0]


_start_decoder = msgspec.msgpack.Decoder(int)


def encode_start(offset: int) -> bytes:
    """The content of a LOG_START entry."""
    return msgspec.msgpack.encode(offset)


def decode_start(content: bytes) -> int:
    """Parses a LOG_START entry. Raises CorruptLogError if the content is invalid despite a valid
    checksum."""
    try:
        return _start_decoder.decode(content)
    except msgspec.DecodeError as error:
        raise CorruptLogError(f"a LOG_START entry cannot be read: {error}") from error
