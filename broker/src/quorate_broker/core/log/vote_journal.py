"""The file in which a broker persists the terms and votes of all its Raft groups.

If a node lost the record of its vote, a second leader could be elected in the same term. A message
that depends on a term or vote is therefore sent only after the journal has synced it. The pending
changes of all groups are appended as one block, with one write and one `fdatasync`.

A block consists of a header (magic, sequence number, payload length, CRC-32C over the rest) and the
changed states in msgpack. Each block is written twice, back to back, so that it survives damage to
one copy. An unreadable last block is treated as a write that a crash interrupted. That is harmless,
because no message depended on it yet. A gap in the sequence numbers means that a synced block is
corrupt.

Opening the journal rewrites its contents to a new file. After an unclean shutdown, the old file's
data may exist only in the page cache, and the rewrite makes it durable. The journal is also
rewritten when it grows beyond about 1 MB.
"""

from __future__ import annotations

import posixpath
import struct
from dataclasses import dataclass
from typing import NamedTuple

import msgspec
from crc32c import crc32c

from quorate_broker.core.log.batched_sync import replace_file
from quorate_broker.core.log.disk import FULL, NO_DESCRIPTOR, Disk, read_if_there, reserve
from quorate_broker.core.log.errors import JournalError

_MAGIC = b"QVJ1"
_HEAD = struct.Struct(">4sQI")  # magic, sequence, payload length
_CRC = struct.Struct(">I")  # covers the header and the payload
_OVERHEAD = _HEAD.size + _CRC.size
_REWRITE_BYTES = 1 << 20
_MAX_PAYLOAD = 64 << 20


class Vote(NamedTuple):
    """The candidate that got the vote. It has the same two fields as `Peer` in `raft`."""

    node_id: int
    incarnation: str


class TermAndVote(NamedTuple):
    """Raft's persistent state of one group."""

    term: int
    vote: Vote | None


_Changes = dict[str, TermAndVote | None]  # None: the group was removed
_decoder = msgspec.msgpack.Decoder(_Changes)


@dataclass(slots=True)
class JournalJob:
    """One write of all pending changes. Run it in a disk thread, then pass it to `job_done`."""

    disk: Disk
    path: str
    handle: int
    at: int
    content: bytes
    groups: tuple[str, ...]
    """The groups whose state is durable once this job is done."""
    rewrite: bool
    error: OSError | None = None
    done: bool = False
    _may_run_again: bool = False

    def run(self) -> None:
        """Append and sync, or rewrite. Raises OSError, which stops the journal permanently.

        A lack of file descriptors does not stop the journal, nor does a full disk before the sync.
        `error` then stays None, and the job can be run again later.
        """
        assert not self.done, "a job runs once"
        assert self.error is None, "a failed job never runs again"
        try:
            if self.rewrite:
                self._rewrite()
            else:
                self._may_run_again = True
                self.disk.pwrite(self.handle, [self.content], self.at)
                self._may_run_again = False
                self.disk.sync(self.handle)
        except OSError as error:
            is_full = self._may_run_again and error.errno in FULL
            if not (is_full or error.errno in NO_DESCRIPTOR):
                self.error = error
            raise
        self.done = True

    def _rewrite(self) -> None:
        folder, name = posixpath.split(self.path)
        self._may_run_again = True  # nothing depends on the new file until it is renamed
        replace_file(self.disk, folder, name, self.content)
        self._may_run_again = False
        old = self.handle
        self.handle = self.disk.open(self.path)
        self.disk.close(old)
        reserve(self.disk, self.handle, len(self.content), _REWRITE_BYTES)


class StateJournal:
    """The vote journal. Not thread-safe: only `JournalJob.run` may run outside the event loop."""

    def __init__(self, disk: Disk, path: str, states: dict[str, TermAndVote]) -> None:
        self.states = states
        """The states as of the last `put`, which may not be durable yet."""
        self._disk = disk
        self._path = path
        self._sequence = 0
        self._pending: _Changes = {}
        self._job: JournalJob | None = None
        self._wants_rewrite = False
        content = self._encode_all()
        folder, name = posixpath.split(path)
        replace_file(disk, folder, name, content)
        self._handle = disk.open(path)
        self._size = len(content)
        reserve(disk, self._handle, self._size, _REWRITE_BYTES)

    @classmethod
    def open(cls, disk: Disk, path: str) -> StateJournal:
        """Read the journal and rewrite it, or create it if there is none. Blocking.

        Raises JournalError if a synced block is missing, or OSError if a disk operation fails.
        """
        return cls.create(disk, path, read_states(disk, path) or {})

    @classmethod
    def create(cls, disk: Disk, path: str, states: dict[str, TermAndVote]) -> StateJournal:
        """Write a new journal with these states. Blocking; raises OSError."""
        disk.mkdirs(posixpath.dirname(path))
        return cls(disk, path, states)

    @property
    def failed(self) -> OSError | None:
        """The error that stopped the journal's writes. The node must then stop voting."""
        return self._job.error if self._job is not None else None

    def put(self, group: str, term: int, vote: Vote | None) -> None:
        """Stores term and vote in memory. They are durable when the next job is done."""
        known = self.states.get(group)
        if known is not None:
            assert term >= known.term, "terms never go back"
            assert term > known.term or known.vote in (None, vote), "one vote in a term"
        state = TermAndVote(term, vote)
        if state != known:
            self.states[group] = state
            self._pending[group] = state

    def remove(self, group: str) -> None:
        """Remove the state of a deleted group."""
        if self.states.pop(group, None) is not None:
            self._pending[group] = None

    @property
    def extent(self) -> tuple[int, int]:
        """The handle of the file, and the size of its synced blocks."""
        return self._handle, self._size

    def has_file(self, extent: tuple[int, int]) -> bool:
        """Whether the next start would find this `extent`. Blocking; raises OSError."""
        handle, size = extent
        return self._disk.is_same_file(handle, self._path) and self._disk.size(handle) >= size

    def schedule_rewrite(self) -> None:
        """Lets the next job write all states to a new file."""
        self._wants_rewrite = True

    def take_job(self) -> JournalJob | None:
        """Returns the next job.

        Returns None while a job is running or nothing is pending. After an error, it always returns
        None.
        """
        if self._job is not None or not (self._pending or self._wants_rewrite):
            return None
        pending = self._pending
        self._pending = {}
        self._sequence += 1
        content = _block(self._sequence, pending)
        rewrite = self._size + len(content) > _REWRITE_BYTES and self._size > 2 * self._least_size()
        rewrite = rewrite or self._wants_rewrite
        self._wants_rewrite = False
        if rewrite:
            content = self._encode_all()
        self._job = JournalJob(
            disk=self._disk,
            path=self._path,
            handle=self._handle,
            at=self._size,
            content=content,
            groups=tuple(pending),
            rewrite=rewrite,
        )
        return self._job

    def job_done(self, job: JournalJob) -> None:
        """Completes the job. Call it on the event loop after `run` has returned."""
        assert job is self._job, "this is not the running job"
        assert job.done, "the job must have finished successfully"
        self._job = None
        self._handle = job.handle
        self._size = len(job.content) if job.rewrite else self._size + len(job.content)

    def close(self) -> None:
        """Write pending changes and close the file.

        This call blocks. The caller must first wait for any running write job to finish.
        """
        if self.failed is None:
            if self._job is not None and self._job.done:
                self.job_done(self._job)
            job = self.take_job()
            if job is not None:
                job.run()
                self.job_done(job)
        self._disk.close(self._handle)

    def _encode_all(self) -> bytes:
        changes: _Changes = dict(self.states)
        return _block(self._sequence, changes)

    def _least_size(self) -> int:
        """Estimates the size of the file after a rewrite. All groups have similar names."""
        return 2 * len(self.states) * (len(next(reversed(self.states), "")) + 64)


def _block(sequence: int, changes: _Changes) -> bytes:
    payload = msgspec.msgpack.encode(changes)
    assert len(payload) <= _MAX_PAYLOAD, "the journal block is too large"
    head = _HEAD.pack(_MAGIC, sequence, len(payload))
    copy = head + _CRC.pack(crc32c(payload, crc32c(head))) + payload
    return copy + copy


def trim(disk: Disk, path: str) -> None:
    """Free the preallocated space after the last block. The journal must be closed. Blocking.

    This lets a broker start on a full disk when it has no other reserved space.
    """
    data = read_if_there(disk, path)
    if data is None:
        return
    replay(data)  # raises for a corrupt journal, which is then left unchanged
    handle = disk.open(path)
    try:
        # Stripping zeros is safe, because a block never ends with a zero byte.
        disk.truncate(handle, len(data.rstrip(b"\0")))
        disk.sync(handle)
    finally:
        disk.close(handle)


def read_states(disk: Disk, path: str) -> dict[str, TermAndVote] | None:
    """Returns the journal's states, or None if it is missing. Read-only. Raises JournalError."""
    data = read_if_there(disk, path)
    return None if data is None else replay(data)


def replay(data: bytes) -> dict[str, TermAndVote]:
    """Returns the states in a journal's content. Raises JournalError for a missing block."""
    states: dict[str, TermAndVote] = {}
    expected: int | None = None
    at = data.find(_MAGIC)
    while at >= 0:
        found = _parse(data, at)
        if found is None:
            at = data.find(_MAGIC, at + 1)
            continue
        sequence, payload = found
        if expected is None:
            if at not in (0, _OVERHEAD + len(payload)):
                raise JournalError("the first block of the journal is corrupt")
        elif sequence > expected:
            raise JournalError(f"block {expected} of the journal is corrupt")
        if expected is None or sequence == expected:
            _apply(states, payload)
            expected = sequence + 1
        at = data.find(_MAGIC, at + _OVERHEAD + len(payload))
    if expected is None:
        raise JournalError("the journal has no block that can be read")
    return states


def _parse(data: bytes, at: int) -> tuple[int, bytes] | None:
    """Returns (sequence, payload) of the block at `at`, or None if it is invalid."""
    if len(data) - at < _OVERHEAD:
        return None
    _, sequence, length = _HEAD.unpack_from(data, at)
    begin = at + _OVERHEAD
    if length > _MAX_PAYLOAD or begin + length > len(data):
        return None
    payload = data[begin : begin + length]
    (crc,) = _CRC.unpack_from(data, at + _HEAD.size)
    if crc != crc32c(payload, crc32c(data[at : at + _HEAD.size])):
        return None
    return sequence, payload


def _apply(states: dict[str, TermAndVote], payload: bytes) -> None:
    try:
        changes = _decoder.decode(payload)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise JournalError(f"a block of the journal cannot be read: {error}") from error
    for group, state in changes.items():
        if state is None:
            states.pop(group, None)
        else:
            states[group] = state
