"""The messages between members of a Raft group, and the state that each member must persist.

Messages are msgspec structs, which are faster to create than dataclasses. Speed matters because
each Produce request creates several messages.

Each record has its own Raft index, so a batch covers a range of indexes. Raft's internal entries,
such as membership changes, also take one index each. The index -1 is the position before the first
entry. `encoding` describes how messages are serialized.

    PreVote    -> PreVoteReply      could I win an election? (changes nothing at the receiver)
    Vote       -> VoteReply         I am a candidate in this term
    Append     -> AppendReply       entries; the reply counts only what the follower has synced
    Snapshot   -> SnapshotReply     the state before the leader's first entry, in chunks
    Heartbeat  -> HeartbeatReply    I am the leader; small, so that many groups can share a frame
    TimeoutNow                      start an election immediately: leadership is transferred

Fields that were added later are at the end and have defaults, so that members of different versions
can work together. The older version ignores fields that it does not know.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated

import msgspec

from quorate_broker.core.wire.ranges import Run

type Buffer = bytes | bytearray | memoryview

Term = Annotated[int, msgspec.Meta(ge=0, le=2**31 - 1)]
"""A term is written into a batch as its leader epoch, an int32."""
Index = Annotated[int, msgspec.Meta(ge=-1, le=2**62)]
Millis = Annotated[int, msgspec.Meta(ge=-(2**62), le=2**62)]
"""A reading of the leader's monotonic clock. Only the leader interprets it."""
Nonce = Annotated[int, msgspec.Meta(ge=0, le=2**62)]
"""A random number that identifies one recovery attempt, as in Viewstamped Replication.

A replica that is new or has lost its log sends a nonce until it has caught up. All other replicas
send 0.
"""
LOST_VOTES = 1 << 60
"""This bit is set in the nonce of a replica whose stored term and vote may be outdated."""


Count = Annotated[int, msgspec.Meta(ge=0, le=2**31 - 1)]
Crc = Annotated[int, msgspec.Meta(ge=0, le=2**32 - 1)]
Offset = Annotated[int, msgspec.Meta(ge=0, le=2**62)]
type PurgeMark = tuple[Offset, Offset]
"""How far compaction has removed tombstones from a log. See `purges`."""


class Peer(msgspec.Struct, frozen=True, order=True):
    """A member of a Raft group.

    `incarnation` is the random id of the broker's data directory. A broker that returns with an
    empty disk keeps its node id, but counts as a different member.
    """

    node_id: int
    incarnation: str


class HardState(msgspec.Struct, frozen=True):
    """The term and vote, which must be on disk before any message that depends on them is sent."""

    term: int = 0
    vote: Peer | None = None

    def covers(self, other: HardState) -> bool:
        """Whether this state equals or supersedes `other`, so that `other` needs no separate
        write."""
        if self.term != other.term:
            return self.term > other.term
        return other.vote is None or self.vote == other.vote


class Caveat(IntEnum):
    """Why a vote does not count fully (`trust`). A reply with a caveat never has `granted` set."""

    NONE = 0
    SUSPECT = 1
    LOST = 2


class PreVote(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Asks whether the receiver would vote for the sender in `term` (the sender's term plus 1)."""

    term: Term
    last_index: Index
    last_term: Term


class PreVoteReply(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """The answer to a `PreVote`. `term` is the voter's term, and `asked` the requested term."""

    term: Term
    asked: Term
    granted: bool
    caveat: Caveat = Caveat.NONE


class Vote(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """Raft's RequestVote.

    `transfer` means that the leader asked for this election. Voters then grant their votes even
    though the leader is still alive.
    """

    term: Term
    last_index: Index
    last_term: Term
    transfer: bool = False


class VoteReply(msgspec.Struct, frozen=True, array_like=True, tag=4):
    term: Term
    granted: bool
    caveat: Caveat = Caveat.NONE


class Append(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """Raft's AppendEntries. `entries` holds whole record batches, which follow `prev_index`. For
    old entries, each buffer is a range of a segment with many batches.

    If compaction has merged several batches into one empty batch, the first batch may begin `skip`
    indexes before `prev_index + 1`. `purge_mark` is set if the entries may lack tombstones.
    """

    term: Term
    prev_index: Index
    prev_term: Term
    commit: Index
    entries: tuple[Buffer, ...] = ()
    skip: Count = 0
    purge_mark: PurgeMark | None = None


class VerifiedAppend(Append, frozen=True):
    """An `Append` whose entries the follower has divided into valid runs. It is never sent."""

    runs: tuple[Run, ...] = ()


class AppendReply(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """A follower's reply to an `Append`.

    - `received`: the last index that matches the leader's log, including unsynced entries.
    - `match`: the last matching index that is on disk.
    - `rejected`: the `prev_index` of a rejected append, or -1 if the append was accepted.
    - `hint_term`: after a rejection, the follower's latest term that is at most `prev_term`.
    - `hint_index`: the last index of `hint_term` in the follower's log. Without a rejection, the
      native extension names the index whose commit its consumers wait for. A leader may ignore it.
    - `full`: the follower's disk is full, so it currently accepts no records.
    """

    term: Term
    received: Index
    match: Index
    rejected: Index = -1
    hint_term: Term = 0
    hint_index: Index = -1
    nonce: Nonce = 0
    full: bool = False


class Heartbeat(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """A leader's heartbeat. `commit` never exceeds what the receiver has acknowledged.

    - `at_ms`: the send time, which the reply echoes.
    - `quiesce`: the group is idle and fully replicated, so the leader proposes to stop heartbeats.
    - `nonce`: the nonce of a recovering follower, echoed back to it.
    - `last_index`: the end of the leader's log, which a recovering follower must catch up to.
    - `shared`: the leader proposes to replace this group's heartbeats with the heartbeats between
      the two brokers.
    """

    term: Term
    commit: Index
    at_ms: Millis = 0
    quiesce: bool = False
    nonce: Nonce = 0
    last_index: Index = -1
    shared: bool = False

    @property
    def commits_whole_log(self) -> bool:
        """Whether `commit` is the end of the leader's log, and therefore its own commit index."""
        return self.quiesce or 0 <= self.last_index == self.commit


class HeartbeatReply(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """A follower's reply. It repeats `received` and `match` in case an `AppendReply` was lost.

    `quiesce` means that the sender expects no more heartbeats. `shared` means that it expects only
    the heartbeats of the leader's broker.
    """

    term: Term
    received: Index
    match: Index
    at_ms: Millis = 0
    quiesce: bool = False
    nonce: Nonce = 0
    full: bool = False
    shared: bool = False


class TimeoutNow(msgspec.Struct, frozen=True, array_like=True, tag=9):
    term: Term


class Snapshot(msgspec.Struct, frozen=True, array_like=True, tag=10):
    """One chunk of a snapshot that replaces the entries up to `index`.

    The chunk starts at byte `position`. `total` is the size of the whole snapshot, and `crc` is its
    CRC-32C. Raft does not interpret the contents.
    """

    term: Term
    index: Index
    last_term: Term
    position: Count
    total: Count
    crc: Crc
    chunk: Buffer = b""


class SnapshotReply(msgspec.Struct, frozen=True, array_like=True, tag=11):
    """Reports how many bytes of the snapshot the follower has. A follower that has the whole
    snapshot continues with the entries after `index`."""

    term: Term
    index: Index
    position: Count
    nonce: Nonce = 0


type Message = (
    PreVote
    | PreVoteReply
    | Vote
    | VoteReply
    | Append
    | AppendReply
    | Heartbeat
    | HeartbeatReply
    | TimeoutNow
    | Snapshot
    | SnapshotReply
)
