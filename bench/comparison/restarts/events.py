"""The events that a cluster goes through under load.

An event is a generator that acts on the brokers, and yields the seconds to wait before its next
step. The caller can therefore abandon it at any step.
"""

from __future__ import annotations

import dataclasses
import os
import signal
import time
from collections.abc import Callable, Iterator

from comparison.systems import System

NODES = (1, 2, 3)
QUIET_S, DOWN_S, STALL_S = 10, 10, 30
GRACE_S = 120
"""A broker that has not ended this long after SIGTERM is killed."""
STARVED_RUN_S, STARVED_STOP_S = 0.01, 0.19


class Brokers:
    """The processes of a system. `say` reports each start and end."""

    def __init__(self, system: System, say: Callable[[str], None]) -> None:
        self._system, self.say = system, say
        self.pids: dict[int, int] = {}
        self.figures: dict[str, float] = {}
        """The figures of the current event that its timeline does not contain."""

    def start(self, *node_ids: int) -> None:
        self._system.start(*node_ids)
        self.pids = dict(zip(sorted({*self.pids, *node_ids}), self._system.pids(), strict=True))
        for node_id in node_ids:
            self.say(f"broker {node_id} started with pid {self.pids[node_id]}")

    def send(self, number: signal.Signals, *node_ids: int) -> None:
        for node_id in node_ids:
            os.kill(self.pids[node_id], number)

    def has_ended(self, node_id: int) -> bool:
        options = os.WEXITED | os.WNOHANG | os.WNOWAIT
        return os.waitid(os.P_PID, self.pids[node_id], options) is not None

    def kill(self, *node_ids: int) -> None:
        self.send(signal.SIGKILL, *node_ids)
        for node_id in node_ids:
            del self.pids[node_id]
            self._system.kill(node_id)
            self.say(f"broker {node_id} ended")


def _nothing(_brokers: Brokers, _victim: int) -> Iterator[float]:
    yield QUIET_S


def _terminate_one(brokers: Brokers, victim: int) -> Iterator[float]:
    brokers.send(signal.SIGTERM, victim)
    began_s = time.perf_counter()
    while not brokers.has_ended(victim) and time.perf_counter() < began_s + GRACE_S:
        yield 0.05
    brokers.figures["stop_s"] = round(time.perf_counter() - began_s, 1)
    yield from _kill_one(brokers, victim)


def _kill_one(brokers: Brokers, victim: int) -> Iterator[float]:
    brokers.kill(victim)
    yield DOWN_S
    brokers.start(victim)


def _kill_all(brokers: Brokers, _victim: int) -> Iterator[float]:
    brokers.kill(*NODES)
    yield 0
    brokers.start(*NODES)


def _pause_all(brokers: Brokers, _victim: int) -> Iterator[float]:
    brokers.send(signal.SIGSTOP, *NODES)
    yield STALL_S
    brokers.send(signal.SIGCONT, *NODES)
    brokers.say("the brokers run again")


def _starve_all(brokers: Brokers, _victim: int) -> Iterator[float]:
    """Throttles the brokers as a very low CPU limit would, without needing a cgroup."""
    deadline_s = time.perf_counter() + STALL_S
    while time.perf_counter() < deadline_s:
        brokers.send(signal.SIGSTOP, *NODES)
        yield STARVED_STOP_S
        brokers.send(signal.SIGCONT, *NODES)
        yield STARVED_RUN_S
    brokers.say("the brokers run at full speed again")


@dataclasses.dataclass(frozen=True, slots=True)
class Event:
    label: str
    steps: Callable[[Brokers, int], Iterator[float]]
    """Takes the brokers, and the id of the broker to stop if the event stops only one."""


EVENTS = {
    "none": Event("no event", _nothing),
    "sigterm": Event("SIGTERM to one", _terminate_one),
    "kill-one": Event("kill -9 of one", _kill_one),
    "kill-all": Event("kill -9 of all", _kill_all),
    "pause": Event("all paused", _pause_all),
    "starve": Event("all starved", _starve_all),
}
