"""What a replica hands to the borrower of its log's end. Next: `lending`."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from quorate_broker.log.lending import LogTerms
from quorate_broker.log.settings import LogSettings
from quorate_broker.raft.lending import RaftLoan
from quorate_broker.raft.messages import Peer
from quorate_broker.raft.settings import RaftSettings

if TYPE_CHECKING:
    from quorate_native import Borrower

BLOCK_BYTES = 4096


class Offer(NamedTuple):
    """What a replica's node contributes to a loan."""

    borrower: Borrower
    find_link: Callable[[Peer], int | None]
    """The borrower's connection to a follower, or from the leader."""
    topic_id: bytes
    partition: int
    takes_acks_all: bool
    """As many replicas are in sync as `min.insync.replicas` asks for."""
    allows_direct_io: bool
    block_bytes: int = BLOCK_BYTES

    def has_link(self, peer: Peer) -> bool:
        return self.find_link(peer) is not None


class Limits(NamedTuple):
    """The borrower refuses what would exceed them, or the loan is recalled."""

    segment_bytes: int
    segment_ms: int
    preallocate_bytes: int
    block_bytes: int
    append_bytes: int
    lag_bytes: int
    """What the own disk or a follower may lack."""
    stall_ms: int
    """How long an entry may wait for a disk or a majority: Raft would send it again."""
    idle_ms: int
    """How long it may be without an entry: less than it takes a group to quiesce."""


class Terms(NamedTuple):
    """One loan."""

    group: str
    topic_id: bytes
    partition: int
    takes_acks_all: bool
    raft: RaftLoan
    links: list[int]
    """By member of `raft.peers`."""
    log: LogTerms
    limits: Limits
    open_transactions: list[tuple[int, int]]
    """Of a leader: the producer and the first offset of each."""


def make_limits(log: LogSettings, raft: RaftSettings, block_bytes: int) -> Limits:
    """Of a replica with these settings."""
    return Limits(
        segment_bytes=log.segment_bytes,
        segment_ms=log.segment_ms,
        preallocate_bytes=log.preallocate_bytes,
        block_bytes=block_bytes,
        append_bytes=raft.append_bytes,
        lag_bytes=2 * raft.inflight_bytes,
        stall_ms=raft.resend_ms,
        idle_ms=raft.quiesce_after_ms * 3 // 4,
    )


def choose_lease_ms(raft: RaftSettings) -> int:
    """Loans stop after this time without a renewal: before a follower could campaign."""
    return raft.election_min_ms - raft.heartbeat_ms
