"""Logs events of partitions, at a limited rate.

Each kind of event may write a few log lines per time window. Further events are counted and
summarized in one line with a few examples. That happens, for example, when a broker with thousands
of partitions fails or a disk is full.
Next: `partition_events`.
"""

from __future__ import annotations

import enum
import logging
from collections.abc import Callable
from dataclasses import dataclass, field

from quorate_broker.shared.clock import Clock
from quorate_broker.shared.log_rate_limit import LogRateLimit

log = logging.getLogger("quorate_broker.node.events.event_log")

LINES = 5
WINDOW_MS = 10_000
EXAMPLES = 3


class Kind(enum.Enum):
    """The kinds of events. Each value is a pair: the summary line's text and its log level."""

    LEADER = "more partitions have a new leader", logging.INFO
    LEADER_LOST = "more partitions lost their leader", logging.WARNING
    QUORUM_LOST = "more partitions lost their quorum", logging.WARNING
    REPLICAS = "more partitions changed their replicas", logging.INFO
    RECOVERED = "more partitions were recovered after losing their majority", logging.WARNING
    SURVIVED = "more partitions continue with one of their two replicas", logging.WARNING
    OFFLINE = "more replicas went offline", logging.ERROR
    ONLINE = "more replicas are online again", logging.WARNING
    NOT_OPENED = "more replicas cannot be opened", logging.ERROR
    TRANSACTION_OPEN = "more partitions cannot write a transaction marker", logging.WARNING


@dataclass(slots=True)
class _Suppressed:
    """The events of one kind that were not logged individually."""

    budget: LogRateLimit = field(default_factory=lambda: LogRateLimit(LINES, WINDOW_MS))
    groups: set[str] = field(default_factory=set)
    examples: list[str] = field(default_factory=list)
    last: str = ""
    due_ms: int = 0


class EventLog:
    """Logs the partition events of a broker. Call `tick` several times a second."""

    def __init__(self, clock: Clock, names: Callable[[str], str]) -> None:
        self._clock = clock
        self._names = names
        self._hidden = {kind: _Suppressed() for kind in Kind}

    def report(self, kind: Kind, group: str, what: str) -> None:
        """Log `what` after the partition's name. If the rate limit is exceeded, count the event for
        the next summary instead."""
        hidden = self._hidden[kind]
        now_ms = self._clock.monotonic_ms()
        name = self._names(group)
        if not hidden.groups and hidden.budget.take(now_ms):
            log.log(kind.value[1], "%s: %s", name, what)
            return
        if not hidden.groups:
            hidden.due_ms = now_ms + WINDOW_MS
        if group not in hidden.groups and len(hidden.examples) < EXAMPLES:
            hidden.examples.append(name)
        hidden.groups.add(group)
        hidden.last = what

    def tick(self, now_ms: int) -> None:
        """Log the summaries that are due."""
        for kind, hidden in self._hidden.items():
            if hidden.groups and now_ms >= hidden.due_ms:
                _log_summary(kind, hidden)
                hidden.groups.clear()
                hidden.examples.clear()


def _log_summary(kind: Kind, hidden: _Suppressed) -> None:
    count = len(hidden.groups)
    (what, level) = kind.value
    if count == 1:
        log.log(level, "%s: %s", hidden.examples[0], hidden.last)
        return
    some = ", ".join(hidden.examples) + (", …" if count > EXAMPLES else "")
    log.log(level, "%d %s within %d s: %s", count, what, WINDOW_MS // 1000, some)
