"""Measures the start of a new cluster on empty disks, up to its first acknowledged record."""

from __future__ import annotations

import contextlib
import socket
import time
from collections.abc import Callable

import confluent_kafka

from comparison import systems
from comparison.systems import System
from quorate_broker.cli.dev.admin_api import eventually
from quorate_testkit.broker import usage

PATIENCE_S = 120
LISTENER_POLL_S = 0.005
AFTER_S = 1
"""The CPU time includes this long after the acknowledgement, so that postponed work counts."""


def measure(system: System, idle_s: int) -> dict[str, float]:
    """Also measures the memory of the idle brokers. Quorate is then started again with `dev`."""
    after_s = min(AFTER_S, idle_s)
    values = {"seconds": _time_first_record(system.start, system.bootstrap)}
    time.sleep(after_s)
    values["cpu_s"] = systems.cpu_seconds(system)
    time.sleep(idle_s - after_s)
    values["memory_mb"] = systems.resident_mb(system)
    if isinstance(system, systems.Quorate):
        system.kill_all()
        values |= _measure_dev(system, after_s)
    return values


def _measure_dev(system: systems.Quorate, after_s: int) -> dict[str, float]:
    pids: list[int] = []
    with contextlib.ExitStack() as stack:

        def start() -> None:
            pids.append(stack.enter_context(system.running_dev()))

        seconds = _time_first_record(start, system.bootstrap)
        time.sleep(after_s)
        return {"dev_seconds": seconds, "dev_cpu_s": usage.tree_cpu_seconds(pids[0])}


def _time_first_record(start: Callable[[], None], bootstrap: str) -> float:
    began_s = time.perf_counter()
    start()
    while not _accepts_connections(bootstrap):
        assert time.perf_counter() < began_s + PATIENCE_S, f"no broker listens at {bootstrap}"
        time.sleep(LISTENER_POLL_S)
    acknowledged: list[float] = []
    producers: list[confluent_kafka.Producer] = []

    def delivered(error: object, _message: object) -> None:
        if error is None:
            acknowledged.append(time.perf_counter() - began_s)

    def is_acknowledged() -> bool:
        """Sends a record, and returns whether any record has been acknowledged.

        Each call uses a new producer, because a producer that finds no leader waits for a second.
        """
        producers.append(confluent_kafka.Producer({"bootstrap.servers": bootstrap, "log_level": 0}))
        producers[-1].produce("first", b"1", on_delivery=delivered)
        for producer in producers:
            producer.poll(0.1 / len(producers))
        return bool(acknowledged)

    eventually(is_acknowledged, "the first record acknowledged", PATIENCE_S)
    for producer in producers:
        producer.flush(PATIENCE_S)
    return min(acknowledged)


def _accepts_connections(bootstrap: str) -> bool:
    host, _, port = bootstrap.split(",")[0].rpartition(":")
    try:
        socket.create_connection((host, int(port)), 1).close()
    except OSError:
        return False
    return True
