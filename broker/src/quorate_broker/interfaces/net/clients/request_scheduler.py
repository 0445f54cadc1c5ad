"""Limits the work on a listener's requests in one turn (iteration) of the event loop.

Without a limit, a client that pipelines a thousand requests could block the event loop and delay
even the heartbeats between brokers. Instead, a connection starts a few requests and then moves to
the end of a queue. Once the limit for the turn is reached, all connections wait for the next turn.
A turn also has a limited time, because some requests cost a thousand times as much as others.
Applications take turns in the queue, so one with a thousand connections hardly delays the others.
`connection` uses this module.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Hashable

from quorate_broker.shared.fair_queue import FairQueue
from quorate_broker.shared.tcp.client_sockets import reset_after_pass

TURN_S = 0.005
"""After this time, no further request starts. The handlers that run as tasks get the same time."""


class RequestScheduler:
    """The per-turn limit that the connections of one listener share."""

    def __init__(self, max_per_turn: int) -> None:
        self._max_per_turn = max_per_turn
        self._remaining = max_per_turn
        self._renewal_due = self._reset_due = False
        self._deferred: FairQueue[Callable[[], None]] = FairQueue()
        self._starts_until_s = self._tasks_until_s = math.inf
        self._waiting_tasks = 0

    def try_start(self) -> bool:
        """Whether one more request may start in this turn."""
        loop = asyncio.get_running_loop()
        now_s = loop.time()
        if self._starts_until_s == math.inf:
            self._starts_until_s = now_s + TURN_S
        if now_s >= self._starts_until_s:
            self._remaining = 0
        if self._remaining <= 0:
            return False
        self._remaining -= 1
        if not self._reset_due:
            self._reset_due = True
            reset_after_pass(loop, self._end_turn)
        return True

    async def wait_for_time(self) -> None:
        """Return in the first turn that has time for the task of one more handler."""
        loop = asyncio.get_running_loop()
        self._waiting_tasks += 1
        try:
            while loop.time() >= self._tasks_until_s:  # noqa: ASYNC110 - waits for the next turn
                await asyncio.sleep(0)
        finally:
            self._waiting_tasks -= 1
        if self._tasks_until_s == math.inf:
            self._tasks_until_s = loop.time() + TURN_S
            reset_after_pass(loop, self._end_turn_of_tasks)

    def defer(self, resume: Callable[[], None], application: Hashable = None) -> None:
        """Call `resume` in a later turn, after the application's earlier callbacks."""
        self._deferred.add(application, resume)
        self._schedule_renewal()

    def _schedule_renewal(self) -> None:
        if not self._renewal_due:
            self._renewal_due = True
            asyncio.get_running_loop().call_soon(self._renew)

    def _end_turn_of_tasks(self) -> None:
        self._tasks_until_s = math.inf

    def _end_turn(self) -> None:
        """If callbacks are deferred, `_renew` begins the next turn, so that they go first."""
        self._reset_due = False
        if not self._renewal_due:
            self._begin_turn()

    def _begin_turn(self) -> None:
        # Waiting tasks count, so that a crowd stays in the queue in which applications take turns.
        self._remaining = max(1, self._max_per_turn - self._waiting_tasks)
        self._starts_until_s = math.inf

    def _renew(self) -> None:
        self._renewal_due = False
        self._begin_turn()
        now = asyncio.get_running_loop().time
        try:
            for _ in range(min(len(self._deferred), self._max_per_turn)):
                if self._remaining <= 0 or now() >= self._starts_until_s:
                    break
                self._deferred.take()()
        finally:
            if self._deferred:
                self._schedule_renewal()
