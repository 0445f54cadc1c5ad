"""Starts the load programs of the exactly-once benchmarks, and measures while they run."""

from __future__ import annotations

import contextlib
import pathlib
import subprocess
import sys
import time
from typing import NamedTuple

from comparison import load_programs, systems
from comparison.cases import JAVA
from comparison.load_programs import LoadProgram
from quorate_testkit.broker.kafka import kafka_jars

HERE = pathlib.Path(__file__).parent


class Window(NamedTuple):
    """What a load program has counted in a period, and the CPU time of all brokers meanwhile."""

    seconds: float
    done: int
    cpu_s: float
    loop_s: float
    """The part of `cpu_s` that Quorate's event loops have used."""
    compiler_s: float
    """The part of `cpu_s` that Kafka's JIT compilers have used."""


def start(client: str, folder: pathlib.Path) -> contextlib.closing[LoadProgram]:
    """Starts the load program of a client library. The Java program is built in `folder`."""
    command = [sys.executable, "-m", "comparison.exactly_once.librdkafka"]
    if client == JAVA:
        path = f"{folder}:{kafka_jars.fetch()}/*"
        if not (folder / "ExactlyOnce.class").exists():
            compiler = [kafka_jars.program("javac"), "-d", str(folder), "-cp", path]
            subprocess.run([*compiler, *map(str, HERE.glob("*.java"))], check=True)
        options = (*load_programs.JVM, *load_programs.BRIEF_JVM)
        command = [kafka_jars.program("java"), *options, "-cp", path, "ExactlyOnce"]
    return contextlib.closing(LoadProgram(command))


def measure(system: systems.System, program: LoadProgram, seconds: float) -> Window:
    def read() -> Window:
        count, threads = program.run("count")["count"], system.thread_seconds()
        parts = threads.get("loop", 0), threads.get("compiler", 0)
        return Window(time.monotonic(), count, systems.cpu_seconds(system), *parts)

    before = read()
    time.sleep(seconds)
    return Window._make(end - begin for begin, end in zip(before, read(), strict=True))


def await_progress(program: LoadProgram, more: int) -> None:
    """Waits until the program has counted `more` again. Raises TimeoutError."""
    wanted, end_s = program.run("count")["count"] + more, time.monotonic() + load_programs.ORDER_S
    while program.run("count")["count"] < wanted:
        if time.monotonic() > end_s:
            raise TimeoutError(f"the load has not counted {more} in {load_programs.ORDER_S} s")
        time.sleep(0.2)
