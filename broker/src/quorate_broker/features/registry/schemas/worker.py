"""Runs the schema libraries in a child process, which exists only while it is needed.

The child handles one request at a time, so an exceeded limit always belongs to a known request. An
exceeded limit ends the child, and the next request starts a new child. The child shares the node's
memory limit, so a request gets no more memory than the node has left. Read next: `worker_host`,
the child's side.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import logging
import os
import signal
import socket
import sys
from dataclasses import dataclass

import msgspec

from quorate_broker.features.registry.schemas import requests, worker_host
from quorate_broker.features.registry.schemas.engine import BATCH_BYTES, SchemaEngine
from quorate_broker.features.registry.schemas.model import (
    InvalidSchemaError,
    SchemaError,
    WorkerUnavailableError,
)
from quorate_broker.shared import portability
from quorate_broker.shared.memory_gauge import MemoryGauge

logger = logging.getLogger("quorate_broker.schemas.worker")

_INHERITED_VARIABLES = ("PYTHON", "LD_", "PATH", "HOME", "TMPDIR")
"""The prefixes of the environment variables that the child inherits. Other variables can contain
the node's credentials."""
_BUFFER_BYTES = 2 * BATCH_BYTES
"""A batch or its reply fits into the socket, so its sender need not be woken to continue."""
LEAST_MEMORY_BYTES = 64 << 20
"""What a child may take even on a node that is short of memory, so that small requests succeed."""


@dataclass(frozen=True, slots=True)
class Limits:
    cpu_s: float = 10.0
    """The CPU time of one request. Unlike `timeout_s`, it does not depend on the machine's load."""
    timeout_s: float = 60.0
    memory_bytes: int = 256 << 20
    """On a node with a memory limit, a child gets at most half of that limit."""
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
    memory_bytes: int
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

    def lower_memory(self, size: int) -> None:
        if size < self.memory_bytes:
            self.memory_bytes = size
            with contextlib.suppress(ProcessLookupError):
                portability.limit_memory(size, self.process.pid)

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


class _ShortOfMemoryError(WorkerUnavailableError):
    """The worker ran out of memory, and had less than it gets on a node with enough free memory."""


class Worker:
    """The parent's side of one child. The search for records has a second one."""

    def __init__(self, program: Program, limits: Limits, gauge: MemoryGauge | None = None) -> None:
        self._program = program
        self._gauge = gauge or MemoryGauge()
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
                    with contextlib.suppress(_KilledError, _OutOfMemoryError, _ShortOfMemoryError):
                        return await self._exchange(request)
                return await self._exchange(request)
        finally:
            self._waiting -= 1

    async def _exchange(self, request: msgspec.Struct) -> requests.Reply:
        self._cancel_idle_timer()
        try:
            child = await self._ready_child()
            self._gauge.workers[child.process.pid] = child.memory_bytes
            child.send(request)
            return await self._receive(child)
        finally:
            if self._child:
                if not self._child.has_unread_reply:
                    self._gauge.workers[self._child.process.pid] = 0
                loop = asyncio.get_running_loop()
                self._idle_timer = loop.call_later(self._limits.idle_s, self._kill, self._child)

    async def _ready_child(self) -> _Child:
        if self._child and (self._child.writer.is_closing() or self.pid is None):
            await self._stop()
        if self._child and self._child.has_unread_reply:  # its caller was cancelled
            with contextlib.suppress(SchemaError):
                await self._receive(self._child)
        if self._is_closed:
            raise WorkerUnavailableError("the node is stopping; try another node")
        memory_bytes = self._grant_memory()
        if self._child is None:
            try:
                self._child = await _spawn(self._program, self._limits.cpu_s, memory_bytes)
            except OSError as error:
                message = f"cannot start the {self._program.name}: {error}"
                raise WorkerUnavailableError(message) from error
        self._child.lower_memory(memory_bytes)
        return self._child

    @property
    def _most_bytes(self) -> int:
        """The memory of a child on a node that has enough left."""
        if not self._gauge.limit_bytes:
            return self._limits.memory_bytes
        return min(self._limits.memory_bytes, max(LEAST_MEMORY_BYTES, self._gauge.limit_bytes // 2))

    def _grant_memory(self) -> int:
        if not self._gauge.limit_bytes:
            return self._most_bytes
        room = self._gauge.find_room(self.pid)
        return min(self._most_bytes, max(LEAST_MEMORY_BYTES, room))

    async def _receive(self, child: _Child) -> requests.Reply:
        limits = self._limits
        name = self._program.name
        try:
            async with asyncio.timeout(limits.timeout_s):
                with contextlib.suppress(EOFError, ConnectionError):
                    return await child.receive()
                error = self._explain_exit(await child.process.wait(), child.memory_bytes)
        except TimeoutError:
            message = f"the {name} did not respond within {limits.timeout_s:g} s; try again"
            error = WorkerUnavailableError(message)
        await self._stop()
        if not self._is_closed:
            logger.warning("The %s has stopped: %s", name, error)
        raise error

    def _explain_exit(self, code: int, memory_bytes: int) -> SchemaError:
        limits = dataclasses.replace(self._limits, memory_bytes=memory_bytes)
        error = _error_of_exit(code, self._program, limits)
        if isinstance(error, _OutOfMemoryError) and memory_bytes < self._most_bytes:
            return _ShortOfMemoryError(
                f"the request needs more than the {memory_bytes >> 20} MiB of memory that the node "
                f"has left for the {self._program.name}; try again, or give the node more memory"
            )
        return error

    def _kill(self, child: _Child) -> None:
        child.kill()
        self._gauge.workers.pop(child.process.pid, None)

    async def _stop(self) -> None:
        self._cancel_idle_timer()
        if child := self._child:
            self._kill(child)
            await child.process.wait()
            self._child = None

    def _cancel_idle_timer(self) -> None:
        if self._idle_timer:
            self._idle_timer.cancel()


class WorkerEngine(Worker, SchemaEngine):
    def __init__(self, limits: Limits | None = None, gauge: MemoryGauge | None = None) -> None:
        Worker.__init__(self, _SCHEMAS, limits or Limits(), gauge)
        SchemaEngine.__init__(self)


async def _spawn(program: Program, cpu_s: float, memory_bytes: int) -> _Child:
    names = [name for name in os.environ if name.startswith(_INHERITED_VARIABLES)]
    ours, theirs = socket.socketpair()
    with theirs, contextlib.ExitStack() as on_error:
        for end in ours, theirs:
            end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _BUFFER_BYTES)
        reader, writer = await asyncio.open_connection(sock=ours, limit=_BUFFER_BYTES)
        on_error.callback(writer.close)
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-P", "-m", program.module),
            *map(str, (os.getpid(), cpu_s, memory_bytes)),
            stdin=theirs.fileno(),
            stdout=asyncio.subprocess.DEVNULL,
            env={name: os.environ[name] for name in names},
            start_new_session=True,
        )
        on_error.pop_all()
    return _Child(process, reader, writer, memory_bytes)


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
