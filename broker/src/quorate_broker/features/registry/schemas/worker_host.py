"""The main program of the schema worker. It answers requests on a socket, its standard input.

The kernel enforces the limits of CPU time and memory, so they also stop code in C++ and Rust.
"""

from __future__ import annotations

import os
import resource
import signal
import socket
import sys
from collections.abc import Callable
from typing import Any

import msgspec

from quorate_broker.features.registry.schemas import requests
from quorate_broker.features.registry.schemas.executor import Executor
from quorate_broker.shared.portability import die_with, limit_memory, reuse_memory_of_batches

OUT_OF_MEMORY = 12
RECURSION_LIMIT = 5000


def run(execute: Callable[[Any], requests.Reply], request_type: Any) -> None:
    """Answer requests within the limits that the program's arguments give."""
    parent, cpu_s, memory_bytes = sys.argv[1:]
    die_with(int(parent))()
    limit_memory(int(memory_bytes))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    sys.setrecursionlimit(RECURSION_LIMIT)
    signal.signal(signal.SIGPROF, signal.SIG_DFL)  # ends the process
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    try:
        _serve(execute, msgspec.msgpack.Decoder(request_type), float(cpu_s))
    except MemoryError:
        os._exit(OUT_OF_MEMORY)


def _serve(
    execute: Callable[[Any], requests.Reply], decoder: msgspec.msgpack.Decoder[Any], cpu_s: float
) -> None:
    connection = socket.socket(fileno=sys.stdin.fileno())
    with connection, connection.makefile("rb") as stream:
        while length := int.from_bytes(stream.read(requests.LENGTH_BYTES)):
            signal.setitimer(signal.ITIMER_PROF, cpu_s)
            reply = execute(decoder.decode(stream.read(length)))
            connection.sendall(requests.frame(reply))


if __name__ == "__main__":
    reuse_memory_of_batches()
    run(Executor().execute, requests.Request)
