"""The numbers that steer a broker while it or another broker stops, crashes or returns.

They affect only how long clients wait, never Raft's safety. docs/design/restarts.md has the rules
that use them. Read next: `runtime.replicas.scheduler`.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class RestartLimits:
    """The limits and their relations. Brokers use the instance `RESTARTS`."""

    # -- turns
    max_elections: int = 768
    """The number of elections that a broker runs at a time."""
    min_catch_ups: int = 16
    replicas_per_catch_up: int = 64
    """A larger broker runs more catch-ups at a time, so that it needs no more round trips."""
    turn_stall_ms: int = 1_000
    max_turn_ms: int = 5_000
    """A turn expires after this time, or when no turn has ended for `turn_stall_ms`. Its work
    continues, but no longer keeps the other partitions waiting."""
    active_ms: int = 120_000
    """A partition with an append in this time probably has clients, and goes before idle ones."""

    # -- leadership transfers
    waves: int = 20
    """A broker that must not lead divides its transfers into at most this many waves."""
    min_wave: int = 4
    """The size of the smallest wave, and of every wave back to the preferred leaders."""
    follow_factor: int = 2
    max_follow_ms: int = 400
    """After a wave, the clients get `follow_factor` times its duration, up to this limit."""
    transfer_retry_ms: int = 2_000
    """The wait before a broker that must not lead repeats a transfer."""
    hand_over_stall_ms: int = 3_000
    max_hand_over_ms: int = 25_000
    """A stopping broker gives up after this time, or `hand_over_stall_ms` after its last wave."""
    grace_period_ms: int = 60_000
    """The `terminationGracePeriodSeconds` that the operator gives a broker's pod by default."""

    # -- the return to the preferred leader
    settle_ms: int = 5_000
    """How long that broker must have been alive, and the present leader must have led."""
    return_retry_ms: int = 15_000
    few_leaderships: int = 32
    max_return_ms: int = 120_000
    """How long a rolling restart waits for a broker that lacks more than `few_leaderships`."""

    # -- elections
    election_ms: int = 500
    """How long responses wait for an election. A longer election probably lacks a majority."""
    transfer_ms: int = 1_000
    """A partition is not unavailable during so short an election, if its former leader is alive."""
    many_elections: int = 48
    """The election gate closes when so many partitions wait for a leader."""
    gate_ms: int = 2_000
    max_gate_ms: int = 10_000
    """A request waits at the gate for `gate_ms` times the timeout factor, up to this limit."""
    replicas_per_ms: int = 3
    """The speed at which a busy broker visits its replicas after it has lost a connection."""

    # -- consumers that follow new leaders
    large_session: int = 16
    """A fetch session with fewer partitions is always read completely."""
    max_named: int = 8
    """A partial response omits the partitions of its request too, if there are more than these."""
    max_partial: int = 3
    """The limit on consecutive partial responses, so that no partition starves."""

    # -- overload
    overload_ms: int = 50
    """Timeouts grow from this delay of the event loop on. An election takes ten such delays."""
    max_factor: int = 8
    factor_decay_ms: int = 2_000
    """The timeout factor is halved once no broker has needed its value for this long."""
    announce_ms: int = 500
    """After the factor rises, heartbeats keep their interval for this long, so that the other
    brokers can extend their timeouts first."""
    pause_ms: int = 250
    """A broker whose periodic timer is this late has been paused."""
    after_pause_ms: int = 1_000
    """The longest time after a pause in which no timeout ends."""

    def __post_init__(self) -> None:
        assert 10 * self.overload_ms <= self.election_ms <= self.transfer_ms
        assert self.transfer_ms <= self.turn_stall_ms <= self.max_turn_ms
        assert self.election_ms < self.gate_ms <= self.max_gate_ms
        assert self.many_elections <= self.max_elections
        assert self.max_named < self.large_session
        assert self.overload_ms < self.pause_ms <= self.after_pause_ms
        assert self.announce_ms < self.factor_decay_ms
        assert self.settle_ms + self.return_retry_ms < self.max_return_ms, (
            "a rolling restart must wait for the second attempt to return a leadership"
        )
        assert self.turn_stall_ms + self.max_follow_ms < self.hand_over_stall_ms, (
            "one stuck transfer must not end a hand-over"
        )
        assert self.turn_stall_ms < self.transfer_retry_ms < self.hand_over_stall_ms, (
            "a stopping broker must repeat a stuck transfer before it gives up"
        )
        assert 3 * self.waves * self.max_follow_ms <= self.max_hand_over_ms, (
            "the pauses must leave two thirds of a hand-over for the transfers"
        )
        assert 2 * self.max_hand_over_ms <= self.grace_period_ms, (
            "half of the grace period must remain for closing the connections and the logs"
        )


RESTARTS = RestartLimits()
