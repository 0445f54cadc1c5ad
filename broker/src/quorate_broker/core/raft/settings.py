"""The timeouts and size limits of one Raft group, including the limit of every queue in Raft."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class RaftSettings:
    """The settings of one Raft group. With the defaults, an election takes about a second."""

    heartbeat_ms: int = 150
    election_min_ms: int = 750
    """The minimum election timeout. It is also the duration of the leader's lease: a member grants
    no vote for `election_min_ms` after each message from its leader.
    """
    election_max_ms: int = 1_500
    ask_ms: int = 500
    """If a live follower has not received entries within this time, the leader asks whether they
    were dropped (`sending`)."""
    lag_ms: int = 10_000
    """A replica is in sync if it was caught up with the leader within this time
    (`replica.lag.time.max.ms`)."""
    promote_lag_ms: int = 1_000
    """A learner becomes a voter if it was caught up with the leader within this time."""
    quiesce_after_ms: int = 2_000
    """A group that is idle for this time quiesces: its heartbeats and election timers stop."""
    append_bytes: int = 1 << 20
    """The maximum size of one `Append` in bytes. A single batch may exceed this limit, and is then
    sent alone.
    """
    inflight_messages: int = 64
    inflight_bytes: int = 8 << 20
    """`inflight_messages` and `inflight_bytes` limit the unacknowledged appends to one follower.
    With write caching, `inflight_bytes` also limits what is acknowledged before its commit."""
    snapshot_bytes: int = 256 << 20
    """The maximum size of a snapshot. A follower ignores larger snapshots."""
    piece_bytes: int = 1 << 20
    """The size of one snapshot chunk. Only one chunk is in flight at a time."""
    uncommitted_bytes: int = 64 << 20
    """A leader rejects new writes while it has at least this many uncommitted bytes."""
    checkpoint_bytes: int = 64 << 20
    checkpoint_ms: int = 5_000
    """The log saves its state to a checkpoint file after `checkpoint_bytes` have been appended, and
    at the latest `checkpoint_ms` after an append."""
    producer_expiration_ms: int = 24 * 3_600_000
    """A producer's state may expire if the producer has not written for this time
    (`producer.id.expiration.ms`)."""
    eager_commit: bool = False
    """Whether to send a new commit index immediately instead of with the next heartbeat."""

    start_needs_state: bool = False
    """Whether entries may be deleted only after the state machine's snapshot covers them. The
    metadata log uses this setting."""

    @property
    def contact_timeout_ms(self) -> int:
        """How long another broker may send nothing before it counts as unreachable. A follower
        notices an unreachable leader before an election is due."""
        return self.election_min_ms - self.heartbeat_ms

    def __post_init__(self) -> None:
        assert 0 < self.heartbeat_ms * 2 <= self.election_min_ms < self.election_max_ms
        assert self.promote_lag_ms >= 2 * self.heartbeat_ms, "no learner could ever be promoted"
        assert self.inflight_messages > 0
        assert self.append_bytes > 0
        assert self.piece_bytes > 0
