"""The operations by which the rest of the broker changes a `Partition`'s replica.

An input to a replica may recall its loan, and may cause messages and writes. Each operation here
schedules that work, so that no caller can forget it. Next: `partition`.
"""

from __future__ import annotations

import abc
from collections.abc import Callable
from typing import Any, TypeVarTuple

from quorate_broker.core.log.log import Log, LogSettings
from quorate_broker.core.partition.ports import Ports
from quorate_broker.core.partition.replica import Replica
from quorate_broker.core.raft.messages import Peer

Ts = TypeVarTuple("Ts")


class PartitionControls(abc.ABC):
    """An exception in an input takes the replica offline, except in `want_members`."""

    replica: Replica
    _ports: Ports[Any]

    @abc.abstractmethod
    def kick(self) -> None: ...

    @abc.abstractmethod
    def feed(self, method: Callable[[*Ts], object], *arguments: *Ts) -> None: ...

    @abc.abstractmethod
    def feed_quietly(self, method: Callable[[*Ts], object], *arguments: *Ts) -> None: ...

    @property
    def log(self) -> Log:
        """The replica's log. During a loan, it lacks the entries that are not reported yet."""
        return self.replica.log

    def configure_log(self, settings: LogSettings) -> None:
        """Applies settings to the log. A loan with other settings is recalled."""
        if self.log.settings != settings:
            self.log.settings = settings
            self.kick()

    def roll(self) -> None:
        """Makes the next batch start a new segment."""
        self.feed(self.replica.roll)

    def pause_loans(self, pause_ms: int) -> None:
        """Recalls the loan, and asks for no new one for at least `pause_ms`."""
        self.feed(self.replica.end_loan, pause_ms)

    def take_turn(self, now_ms: int) -> None:
        """Starts the election that `state.awaits_turn` has announced, if it is still due."""
        self.feed(self.replica.take_turn, now_ms)

    def contact_changed(self, now_ms: int, *, is_quiet: bool = False) -> None:
        """Reports that a broker has become unreachable or reachable. `is_quiet` means that the
        change causes no I/O in most partitions."""
        (self.feed_quietly if is_quiet else self.feed)(self.replica.contact_changed, now_ms)

    def want_members(self, voters: frozenset[Peer], learners: frozenset[Peer]) -> bool:
        """See `Replica.want_members`. Returns whether the group already has these members."""
        self.replica.want_members(voters, self._ports.clock.monotonic_ms(), learners)
        if not self.replica.state.membership_settled:
            self.kick()
        return self.replica.state.membership_settled
