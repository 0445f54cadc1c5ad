"""The interfaces that the Raft core needs: a log that never blocks, and a source of randomness.

`log.Log` implements `RaftLog`, but the packages `raft` and `log` do not import each other.
`partition.replica` connects them, and also updates the producer state as the log changes.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from quorate_broker.core.raft.messages import Buffer, PurgeMark
from quorate_broker.core.trust import Suspicion
from quorate_broker.core.wire.batch import BatchHeader, InternalKind
from quorate_broker.core.wire.ranges import Run


class RandomSource(Protocol):
    """The part of `random.Random` that elections need."""

    def randint(self, a: int, b: int) -> int: ...


class Slice(Protocol):
    """A sequence of whole batches from the log, including Raft's internal entries."""

    @property
    def batches(self) -> Sequence[Buffer]: ...
    @property
    def last_index(self) -> int: ...
    @property
    def first_index(self) -> int:
        """The index where the first batch begins, which may be before the requested index."""
        ...


class RaftLog(Protocol):
    """The log as Raft sees it. Changes take effect in memory immediately, and reach the disk later.
    `synced_index` is the last index that is on disk."""

    @property
    def first_index(self) -> int: ...
    @property
    def last_index(self) -> int: ...
    @property
    def last_term(self) -> int: ...
    @property
    def next_offset(self) -> int: ...
    @property
    def synced_index(self) -> int: ...
    @property
    def membership(self) -> tuple[int, bytes]:
        """The newest membership in the log, with the index of its entry."""
        ...

    @property
    def recovering(self) -> bool:
        """Whether this log may lack entries that its replica has acknowledged."""
        ...

    @property
    def suspicion(self) -> Suspicion | None:
        """Set while a `recovering` log may lack only its end. None if the whole log was lost."""
        ...

    @property
    def pair(self) -> bytes:
        """The encoded membership, if the group had two voters when this replica lost its log.

        In all other cases the value is empty. `election` explains why two voters are special.
        """
        ...

    @property
    def start_offset(self) -> int: ...
    @property
    def purge_mark(self) -> PurgeMark: ...
    def set_purge_mark(self, mark: PurgeMark) -> None: ...
    def give_up(self) -> None:
        """Take the log offline, so that its replica starts again with an empty one (`purges`)."""
        ...

    def finish_recovery(self) -> None:
        """Record that the log again has every entry that this replica ever acknowledged."""
        ...

    def append(self, buf: Buffer, header: BatchHeader) -> None:
        """Appends a whole batch or internal entry, whose offset and term are already set."""
        ...

    def append_run(self, run: Run) -> None:
        """Like `append`, for a verified run whose walk has listed the producers."""
        ...

    def append_internal(self, kind: InternalKind, term: int, content: bytes) -> int: ...
    def truncate_after(self, index: int) -> None: ...
    def term_at(self, index: int) -> int | None: ...
    def end_of_term(self, term: int) -> tuple[int, int]: ...
    def slice(self, first_index: int, max_bytes: int) -> Slice | None:
        """Returns entries, or None while a disk thread reads them. `Raft.ready` then retries."""
        ...

    def pack(self) -> bytes:
        """Return a snapshot with the state that another log needs to begin at `first_index`."""
        ...

    def unpack(self, index: int, term: int, content: bytes) -> None:
        """Install a snapshot: drop all entries and begin after (`index`, `term`).

        Raises ValueError if `content` is not a snapshot.
        """
        ...
