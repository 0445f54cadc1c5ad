"""The outputs of a replica, on which its driver acts. Next: `replica`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from quorate_broker.core.log.log import Job
from quorate_broker.core.log.segments.prefetch import Prefetch
from quorate_broker.core.raft.messages import HardState, Message, Peer
from quorate_broker.core.wire.batch import BatchHeader

if TYPE_CHECKING:
    from quorate_native import Appended


@dataclass(frozen=True, slots=True)
class ProposeResult:
    """The position of a proposed batch. The batch is committed when the commit index reaches
    `last_index`.

    A duplicate batch may already be committed. The caller must check the commit index before it
    waits for `Effects.committed`.
    """

    base_offset: int
    last_offset: int
    last_index: int
    duplicate: bool = False
    """Whether the producer sent the batch before. If so, the offsets and the index are those of the
    original batch."""
    append_time_ms: int = -1
    """The LogAppendTime with which a new batch was stored, or -1."""

    @classmethod
    def of(cls, header: BatchHeader, base_offset: int, last_index: int) -> ProposeResult:
        last_offset = base_offset + header.last_offset_delta
        return cls(base_offset, last_offset, last_index, False, header.append_time_ms)

    @classmethod
    def of_lent(cls, header: BatchHeader, placed: Appended) -> ProposeResult:
        last_offset = placed.base_offset + header.last_offset_delta
        time_ms = placed.max_timestamp if header.append_time_ms >= 0 else -1
        return cls(placed.base_offset, last_offset, placed.last_index, False, time_ms)


@dataclass(frozen=True, slots=True)
class LeaderChange:
    """The replica's view of the leadership.

    `serving` means that this replica leads and has committed an entry of its term.
    """

    term: int
    leader: Peer | None
    serving: bool


class Effects(NamedTuple):
    """The I/O that the replica's driver has to perform now. The order does not matter."""

    messages: Sequence[tuple[Peer, Message]] = ()
    hard_state: HardState | None = None
    """The term and vote to write to the journal. After the sync, call `hard_state_synced` with this
    value."""
    job: Job | None = None
    """A job to run on a disk thread. Afterwards, call `job_done(job)` or `fail(error)` on the event
    loop."""
    reads: Sequence[Prefetch] = ()
    """Reads of old entries for lagging followers, to be run on disk threads. After each read, call
    `read_ahead` on the event loop, even if the read failed."""
    committed: int | None = None
    """The commit index, if it has advanced."""
    leader: LeaderChange | None = None
    """The new leadership, if the term, the leader or `serving` has changed."""
    began_anew: bool = False
    """Whether a snapshot was installed, so that the log has a new start. State that was built from
    the records must be rebuilt from the records at `log.start_offset` and later. A state machine
    starts from `log.state`.
    """
    received: int | None = None
    """The last index that a majority of the replicas has in memory. It is set only if the topic
    uses write caching and the index has advanced. The index always refers to the current term."""
