"""Collects the records and replies that result from one command or timer.

A ticket is the number that identifies a request until its reply is sent. Next: `classic.rebalance`,
which adds most of the records and replies.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from quorate_broker.core.groups.membership_events import Event
from quorate_broker.core.raft.state_machine import Outcome, ProducerIdAndEpoch
from quorate_broker.core.wire import batch
from quorate_broker.shared.errors import ErrorCode, KafkaError


@dataclass(slots=True)
class OutcomeBuilder:
    """The records and replies collected so far, together with the current time."""

    now_ms: int
    """The monotonic time, for deadlines."""
    wall_ms: int
    """The time since the Unix epoch, for records."""
    records: list[batch.Record] = field(default_factory=list)
    replies: list[tuple[int, object]] = field(default_factory=list)
    producer: ProducerIdAndEpoch | None = None
    """The producer whose transaction the records belong to, if any."""
    events: list[Event] = field(default_factory=list)
    """The membership events for the group's history. `build` does not include them."""

    def answer(self, ticket: int | None, reply: object) -> bool:
        """Reply to the request with this ticket. Returns False if the ticket is None."""
        if ticket is None:
            return False
        self.replies.append((ticket, reply))
        return True

    def refuse(self, ticket: int | None, code: ErrorCode) -> bool:
        """Reply with an error."""
        return self.answer(ticket, KafkaError(code))

    def build(self, deadline_ms: int | None) -> Outcome:
        """Build the outcome. `deadline_ms` is the time of the coordinator's next timer."""
        return Outcome(tuple(self.records), tuple(self.replies), deadline_ms, self.producer)
