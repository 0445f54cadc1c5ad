"""Runs the schema libraries in a child process, which exists only while it is needed.

The child handles one request at a time, so an exceeded limit always belongs to a known request. An
exceeded limit ends the child, and the next request starts a new child. Read next: `worker_host`,
the child's side.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import signal
import socket
import sys
from dataclasses import dataclass

import msgspec

from quorate_broker.features.registry.schemas import requests, worker_host
from quorate_broker.features.registry.schemas.engine import SchemaEngine
from quorate_broker.features.registry.schemas.model import (
    InvalidSchemaError,
    SchemaError,
    WorkerUnavailableError,
)

logger = logging.getLogger("quorate_broker.schemas.worker")

_INHERITED_VARIABLES = ("PYTHON", "LD_", "PATH", "HOME", "TMPDIR")
"""The prefixes of the environment variables that the child inherits. Other variables can contain
the node's credentials."""


@dataclass(frozen=True, slots=True)
class Limits:
    cpu_s: float = 10.0
    """The CPU time of one request. Unlike `timeout_s`, it does not depend on the machine's load."""
    timeout_s: float = 60.0
    memory_bytes: int = 256 << 20
    idle_s: float = 300.0
    waiting_requests: int = 1000


@dataclass(frozen=True, slots=True)
class Program:
    """What a child runs. `advice` tells how to stay within the limits."""

    name: str
    module: str
    advice: str


_SCHEMAS = Program(
    "schema worker", worker_host.__name__, "simplify the schema, or use smaller records"
)


@dataclass(slots=True)
class _Child:
    process: asyncio.subprocess.Process
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter
    has_unread_reply: bool = False
    reply_bytes: int = 0

    def send(self, request: msgspec.Struct) -> None:
        self.writer.write(requests.frame(request))
        self.has_unread_reply = True

    async def receive(self) -> requests.Reply:
        """Read the reply. After a cancellation, the next call continues at the same position."""
        if not self.reply_bytes:
            self.reply_bytes = int.from_bytes(await self.reader.readexactly(requests.LENGTH_BYTES))
        body = await self.reader.readexactly(self.reply_bytes)
        self.has_unread_reply = False
        self.reply_bytes = 0
        return msgspec.msgpack.decode(body, type=requests.Reply)

    def kill(self) -> None:
        self.writer.transport.abort()
        if self.process.returncode is None:
            # Process.kill() can reap the child before asyncio does, which loses the exit code.
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.process.pid, signal.SIGKILL)


class _KilledError(WorkerUnavailableError):
    """Another process ended the worker, possibly before the request was sent."""


class _OutOfMemoryError(InvalidSchemaError):
    """The worker ran out of memory, possibly because of schemas cached from earlier requests."""


class Worker:
    """The parent's side of one child. The search for records has a second one."""

    def __init__(self, program: Program, limits: Limits) -> None:
        self._program = program
        self._limits = limits
        self._child: _Child | None = None
        self._lock = asyncio.Lock()
        self._waiting = 0
        self._idle_timer: asyncio.TimerHandle | None = None
        self._is_closed = False

    @property
    def pid(self) -> int | None:
        """The id of the worker process, while one is running."""
        child = self._child
        return child.process.pid if child and child.process.returncode is None else None

    async def close(self) -> None:
        self._is_closed = True
        await self._stop()
        async with self._lock:  # a request may have been starting a child
            await self._stop()

    async def _execute(self, request: msgspec.Struct) -> requests.Reply:
        if self._waiting >= self._limits.waiting_requests:
            raise WorkerUnavailableError(
                f"{self._waiting:,} requests are waiting for the {self._program.name}; "
                "try again later"
            )
        self._waiting += 1
        try:
            async with self._lock:
                if self._child:  # after these errors, a new child may succeed
                    with contextlib.suppress(_KilledError, _OutOfMemoryError):
                        return await self._exchange(request)
                return await self._exchange(request)
        finally:
            self._waiting -= 1

    async def _exchange(self, request: msgspec.Struct) -> requests.Reply:
        self._cancel_idle_timer()
        try:
            child = await self._ready_child()
            child.send(request)
            return await self._receive(child)
        finally:
            if self._child:
                loop = asyncio.get_running_loop()
                self._idle_timer = loop.call_later(self._limits.idle_s, self._child.kill)

    async def _ready_child(self) -> _Child:
        if self._child and (self._child.writer.is_closing() or self.pid is None):
            await self._stop()
        if self._child and self._child.has_unread_reply:  # its caller was cancelled
            with contextlib.suppress(SchemaError):
                await self._receive(self._child)
        if self._is_closed:
            raise WorkerUnavailableError("the node is stopping; try another node")
        if self._child is None:
            try:
                self._child = await _spawn(self._program, self._limits)
            except OSError as error:
                message = f"cannot start the {self._program.name}: {error}"
                raise WorkerUnavailableError(message) from error
        return self._child

    async def _receive(self, child: _Child) -> requests.Reply:
        limits = self._limits
        name = self._program.name
        try:
            async with asyncio.timeout(limits.timeout_s):
                with contextlib.suppress(EOFError, ConnectionError):
                    return await child.receive()
                error = _error_of_exit(await child.process.wait(), self._program, limits)
        except TimeoutError:
            message = f"the {name} did not respond within {limits.timeout_s:g} s; try again"
            error = WorkerUnavailableError(message)
        await self._stop()
        if not self._is_closed:
            logger.warning("The %s has stopped: %s", name, error)
        raise error

    async def _stop(self) -> None:
        self._cancel_idle_timer()
        if child := self._child:
            child.kill()
            await child.process.wait()
            self._child = None

    def _cancel_idle_timer(self) -> None:
        if self._idle_timer:
            self._idle_timer.cancel()


class WorkerEngine(Worker, SchemaEngine):
    def __init__(self, limits: Limits | None = None) -> None:
        Worker.__init__(self, _SCHEMAS, limits or Limits())
        SchemaEngine.__init__(self)


async def _spawn(program: Program, limits: Limits) -> _Child:
    names = [name for name in os.environ if name.startswith(_INHERITED_VARIABLES)]
    ours, theirs = socket.socketpair()
    with theirs, contextlib.ExitStack() as on_error:
        reader, writer = await asyncio.open_connection(sock=ours)
        on_error.callback(writer.close)
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-P", "-m", program.module),
            *map(str, (os.getpid(), limits.cpu_s, limits.memory_bytes)),
            stdin=theirs.fileno(),
            stdout=asyncio.subprocess.DEVNULL,
            env={name: os.environ[name] for name in names},
            start_new_session=True,
        )
        on_error.pop_all()
    return _Child(process, reader, writer)


def _error_of_exit(code: int, program: Program, limits: Limits) -> SchemaError:
    advice = program.advice
    memory = f"more than {limits.memory_bytes >> 20} MiB of memory"
    if code == -signal.SIGPROF:
        cpu = f"more than {limits.cpu_s:g} s of CPU time"
        return InvalidSchemaError(f"the request needs {cpu}; {advice}")
    if code == worker_host.OUT_OF_MEMORY:
        return _OutOfMemoryError(f"the request needs {memory}; {advice}")
    if -code in (signal.SIGABRT, signal.SIGSEGV):  # C++ and Rust abort if an allocation fails
        return _OutOfMemoryError(f"the parser crashed, and may need {memory}; {advice}")
    if code < 0:
        return _KilledError(f"the {program.name} was ended by signal {-code}; try again")
    return WorkerUnavailableError(f"the {program.name} exited with code {code}; see the node's log")
