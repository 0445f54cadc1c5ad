"""Connections between nodes, with the behaviour of TCP and worse.

Each ordered pair of nodes has two streams, control and bulk. Messages keep their order within a
stream, but not between the two. A connection belongs to an incarnation: a node that returns with
another disk receives nothing that was sent to the previous one. A reset loses the messages in
flight in one direction and is reported to both ends. A duplicate arrives separately, as if an old
and a new connection had both delivered it. Losing messages within a stream is worse than TCP, and
Raft must tolerate it. A blocked direction drops messages without an error. While there are faults,
a link may have a limited rate, and messages then wait in its queue. Messages are sent encoded, so
that nodes share no memory.
"""

from __future__ import annotations

import functools
import random
from collections import Counter
from collections.abc import Callable

from quorate_broker.core.raft import encoding
from quorate_broker.core.raft.messages import Append, Message, Peer, Snapshot
from quorate_testkit.broker.simulation.clock import Event, Scheduler
from quorate_testkit.broker.simulation.narrow_link import NarrowLink
from quorate_testkit.broker.simulation.options import Options
from quorate_testkit.broker.simulation.repeats import Repeats

Deliver = Callable[[Peer, Peer, Message], None]
Lost = Callable[[int, int], None]


class Network:
    """Which nodes can reach each other, and how reliably. Nodes are identified by number."""

    def __init__(
        self, scheduler: Scheduler, dice: random.Random, options: Options, seen: Counter[str]
    ) -> None:
        self.is_faulty = True
        self.blocked: set[tuple[int, int]] = set()
        self.clogged: dict[tuple[int, int], int] = {}
        """For each clogged link, the time before which no message arrives."""
        self.deliver: Deliver = _nobody
        self.lost: Lost = _nobody
        self.sent: Counter[Peer] = Counter()
        self.repeats = Repeats(checks_chunks=not options.duplicate)
        self._narrow: dict[tuple[int, int], NarrowLink] = {}
        self._scheduler = scheduler
        self._dice = dice
        self._options = options
        self._seen = seen
        self._arrival_us: dict[tuple[int, int, bool], int] = {}
        self._connection: dict[tuple[int, int], int] = {}

    def send(self, sender: Peer, to: Peer, message: Message) -> None:
        self.sent[sender] += 1
        options, dice, link = self._options, self._dice, (sender.node_id, to.node_id)
        if self.is_faulty and link in self.blocked:
            self._seen["message swallowed"] += 1
            return
        if self.is_faulty and dice.random() < options.reset:
            self.reset(*link)
        if self.is_faulty and dice.random() < options.loss:
            self._seen["message lost"] += 1
            return
        if isinstance(message, Append | Snapshot):
            self.repeats.record_sent(sender.node_id, to, message)
        head, entries = encoding.encode(message)
        bulk, is_bulk = b"".join(entries), isinstance(message, Append | Snapshot)
        arrive = functools.partial(
            self._arrive, (sender, to), self._connection.get(link, 0), head, bulk
        )
        if link not in self._narrow:
            self._narrow[link] = NarrowLink(self._scheduler, self._find_rate)
        carry = functools.partial(self._carry, link, is_bulk, self._scheduler.now_us, arrive)
        self._narrow[link].send(is_bulk, len(head) + len(bulk), carry)

    def _find_rate(self) -> int:
        return self._options.link_bytes_per_s if self.is_faulty else 0

    def _carry(self, link: tuple[int, int], is_bulk: bool, sent_us: int, arrive: Event) -> None:
        self._seen["message queued for a second"] += self._scheduler.now_us - sent_us > 1_000_000
        stream = (*link, is_bulk)
        arrival_us = max(self._delay_us(), self._arrival_us.get(stream, 0))
        if self.is_faulty and arrival_us < self.clogged.get(link, 0):
            self._seen["message held up"] += 1
            arrival_us = self.clogged[link]
        self._arrival_us[stream] = arrival_us
        self._scheduler.at(arrival_us, arrive)
        if self.is_faulty and self._dice.random() < self._options.duplicate:
            self._seen["message duplicated"] += 1
            self._scheduler.at(self._delay_us() + self._dice.randint(0, 50_000), arrive)

    def send_heartbeat(self, sender: int, to: int, on_arrival: Callable[[], None]) -> None:
        """Sends a frame without a Raft message on the control connection."""
        link = (sender, to)
        if not (self.is_faulty and link in self.blocked):
            clogged_us = self.clogged.get(link, 0) if self.is_faulty else 0
            self._scheduler.at(max(self._delay_us(), clogged_us), on_arrival)

    def reset(self, sender: int, to: int) -> None:
        """Breaks the connection. Messages in flight are lost, and both ends detect it later."""
        self._seen["connection reset"] += 1
        link = (sender, to)
        self._connection[link] = self._connection.get(link, 0) + 1
        self._scheduler.at(self._delay_us(), lambda: self.lost(sender, to))
        self._scheduler.at(self._delay_us(), lambda: self.lost(to, sender))

    def _arrive(self, ends: tuple[Peer, Peer], connection: int, head: bytes, bulk: bytes) -> None:
        link, message = (ends[0].node_id, ends[1].node_id), encoding.decode(head, memoryview(bulk))
        self.repeats.record_gone(link[0], ends[1], message)
        cut = connection != self._connection.get(link, 0)
        if cut or (self.is_faulty and link in self.blocked):
            self._seen["message swallowed"] += 1
            return
        self.deliver(*ends, message)

    def _delay_us(self) -> int:
        options = self._options
        delay_us = self._dice.randint(options.delay_low_us, options.delay_high_us)
        return self._scheduler.now_us + delay_us


def _nobody(*_: object) -> None:
    raise AssertionError("the network is not connected")
