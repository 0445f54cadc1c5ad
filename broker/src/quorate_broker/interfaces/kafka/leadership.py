"""What a broker knows about the leader of a partition. Read next: `runtime.replicas.leaders`."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class Leadership:
    """The leader of a partition, according to the status messages that brokers exchange."""

    leader_id: int = -1
    """The leader's node id, or -1 if it is unknown."""
    epoch: int = -1
    isr: tuple[int, ...] = ()
    """The node ids of the in-sync replicas, including the leader."""
    election_ms: int | None = None
    """When the local replica entered this epoch, if the epoch has not had a leader yet."""
    former: Leadership | None = field(default=None, compare=False)
    """During an election, the leadership that was in effect when the election began."""

    @property
    def awaits_first_leader(self) -> bool:
        """Whether nothing is known of the partition, or of a leader before its election."""
        is_electing = self.election_ms is not None and self.former is None
        return self.leader_id < 0 and (self.epoch < 0 or is_electing)
