"""Starts the load programs, one for each client library, and sends them commands (*orders*).

Each program is a separate process, whose resource usage is not counted. It keeps running until the
benchmark ends, because a JVM gets faster as it warms up.
"""

from __future__ import annotations

import contextlib
import json
import pathlib
import subprocess
import sys
import threading
from collections.abc import Iterator, Sequence
from typing import Any

from comparison.cases import JAVA
from quorate_testkit.broker.kafka import kafka_jars

HERE = pathlib.Path(__file__).parent
_JAVA_FOLDERS = (HERE, HERE / "everyday", HERE / "restarts")
"""The other folders have programs of their own, which need other jars."""
ORDER_S = 300
"""The timeout of an order, in addition to the order's own `seconds`."""
JVM = ("-Xms512m", "-Xmx512m")
BRIEF_JVM = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
"""JVM options that disable the optimizing compiler. In a short run, that compiler would take more
CPU from the brokers than it saves."""


class LoadProgram:
    """A running load program."""

    def __init__(self, command: Sequence[str]) -> None:
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=HERE.parent
        )
        self.pid = self._process.pid

    def run(self, verb: str, **fields: str | int) -> dict[str, Any]:
        """Runs an order and returns its result. Raises OSError if the order fails."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        words = [verb, *(f"{name}={value}" for name, value in fields.items())]
        timer = threading.Timer(ORDER_S + int(fields.get("seconds", 0)), self._process.kill)
        timer.start()
        try:
            print(*words, file=self._process.stdin, flush=True)
            line = self._process.stdout.readline()
        finally:
            timer.cancel()
        if not line:
            raise OSError(f"the load program ended, or took more than {ORDER_S} s: {words}")
        result: dict[str, Any] = json.loads(line)
        if "error" in result:
            raise OSError(f"{result['error']}: {words}")
        return result

    def close(self) -> None:
        self._process.kill()
        self._process.communicate()


@contextlib.contextmanager
def started(
    clients: Sequence[str], folder: pathlib.Path, *, is_brief: bool = False
) -> Iterator[dict[str, LoadProgram]]:
    """Starts the load programs of these client libraries. The Java program is built in `folder`."""
    with contextlib.ExitStack() as stack:
        programs = {}
        for client in clients:
            options = (*JVM, *BRIEF_JVM) if is_brief else JVM
            command = _java(folder, options) if client == JAVA else _librdkafka()
            programs[client] = LoadProgram(command)
            stack.callback(programs[client].close)
        yield programs


def _librdkafka() -> list[str]:
    return [sys.executable, "-m", "comparison.load_librdkafka"]


def _java(folder: pathlib.Path, options: Sequence[str]) -> list[str]:
    jars = kafka_jars.fetch()
    compiler = [kafka_jars.program("javac"), "-d", str(folder), "-cp", f"{jars}/*"]
    sources = [file for part in _JAVA_FOLDERS for file in part.glob("*.java")]
    subprocess.run([*compiler, *map(str, sources)], check=True)
    return [kafka_jars.program("java"), *options, "-cp", f"{folder}:{jars}/*", "Load"]
