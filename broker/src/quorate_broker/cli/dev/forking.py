"""Starts the brokers of `dev` as copies of its own process.

A copy needs no new interpreter and has all modules that `dev` has imported. A pipe tells `dev` when
the copy serves clients, and when it has ended. In return, `ps` shows the command line of `dev` for
the copy. Read next: `supervisor`.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
import threading
import traceback
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NoReturn

from quorate_broker.cli.dev import plan
from quorate_broker.shared import garbage_collector, portability

if TYPE_CHECKING:
    from quorate_broker.node.main import Startup

RunNode = Callable[[plan.Node, "Startup"], int]
"""Runs a node until it stops, and returns its exit code."""
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class ForkedNode:
    """A running copy. Its methods are like those of `asyncio.subprocess.Process`."""

    def __init__(self, pid: int, pipe: int) -> None:
        self.pid = pid
        self.returncode: int | None = None
        self.serves = asyncio.Event()
        self._pipe = pipe
        self._has_ended = asyncio.Event()

    async def wait(self) -> int:
        """Returns the exit code. `serves` is set only after the first call."""
        if self.returncode is None:
            asyncio.get_running_loop().add_reader(self._pipe, self._read)
            await self._has_ended.wait()
        assert self.returncode is not None
        return self.returncode

    def terminate(self) -> None:
        os.kill(self.pid, signal.SIGTERM)

    def kill(self) -> None:
        os.kill(self.pid, signal.SIGKILL)

    def _read(self) -> None:
        if os.read(self._pipe, 1):
            self.serves.set()
            return
        asyncio.get_running_loop().remove_reader(self._pipe)
        os.close(self._pipe)
        # Only the exit of the process closes its end of the pipe, so this wait is short.
        self.returncode = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        self._has_ended.set()


class _Announcer:
    """Implements `node.main.Startup`."""

    def __init__(self, pipe: int) -> None:
        self._pipe = pipe

    async def prepare(self, broker: object) -> None:
        pass

    def announce(self) -> None:
        with contextlib.suppress(BrokenPipeError):  # `dev` was killed, and this process is next
            os.write(self._pipe, b"!")


def _is_possible() -> bool:
    """A copy would inherit the locks of other threads, and lose the threads that release them."""
    return portability.CAN_FORK and threading.active_count() == 1


def import_once(brokers: int) -> None:
    """Imports what several copies would each import. With a single copy, `dev` stays small."""
    if brokers > 1 and _is_possible():
        with garbage_collector.importing():
            import quorate_broker.node  # noqa: F401


def start_brokers(nodes: Sequence[plan.Node], run_node: RunNode) -> dict[int, ForkedNode]:
    """Returns the copies by node id, or none if `dev` has to start new interpreters. No event loop
    may be running. Call `unblock_signals` as soon as `STOP_SIGNALS` have their handlers."""
    brokers = [node for node in nodes if node.is_broker] if _is_possible() else []
    return {node.node_id: _fork(node, run_node) for node in brokers}


def unblock_signals() -> None:
    """Delivers the stop signals that have arrived since the first fork."""
    signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)


def _fork(node: plan.Node, run_node: RunNode) -> ForkedNode:
    # Python ignores a KeyboardInterrupt in the hooks that run at a fork, so Ctrl-C would be lost.
    signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
    die_with_dev = portability.die_with(os.getpid())
    reading, writing = os.pipe()
    with node.log_file.open("ab") as log:
        if (pid := os.fork()) == 0:
            die_with_dev()
            _run_copy(node, run_node, log.fileno(), writing)
    os.close(writing)
    return ForkedNode(pid, reading)


def _run_copy(node: plan.Node, run_node: RunNode, log: int, pipe: int) -> NoReturn:
    """Never returns to its callers, which would delete the files of `dev`."""
    code = 1
    try:
        os.setsid()
        _keep_only(log, pipe)
        unblock_signals()
        code = run_node(node, _Announcer(pipe))
    except SystemExit as end:
        code = end.code if isinstance(end.code, int) else 1
    except KeyboardInterrupt:  # Ctrl-C arrived before the copy had left the terminal's session
        code = 128 + signal.SIGINT
    except BaseException:  # noqa: BLE001 - as the interpreter would
        traceback.print_exc()
    finally:
        with contextlib.suppress(OSError):
            sys.stderr.flush()
        os._exit(code)


def _keep_only(log: int, pipe: int) -> None:
    """Sends the output to the log, and closes the lock, the ports and the other pipes of `dev`."""
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(log, 1)
    os.dup2(log, 2)
    for handle in portability.list_descriptors():
        if handle > 2 and handle != pipe:
            with contextlib.suppress(OSError):  # the descriptor of the listing itself
                os.close(handle)
