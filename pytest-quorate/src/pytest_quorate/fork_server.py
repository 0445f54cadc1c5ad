"""Starts brokers quickly, by importing the broker once and then forking for each broker.

    python -m pytest_quorate.fork_server

Importing takes longer than everything else in a broker's start. Requests and responses are JSON,
one per line, on stdin and stdout:

    {"start": [CONFIG, SETTINGS, FAULTS, LOG]}   {"pid": 17}
    {"run": [ARGUMENTS, LOG, DELAY]}             {"pid": 18}; runs `quorate-broker ARGUMENTS`
    {"poll": 17}                                 {"code": null}, or the exit code (only once)

A pid stays valid until its exit code has been read. Stdin is closed whenever the test run ends, for
any reason, and all brokers are then killed. Read next: `broker_process`; `starter`, the client of
this server.
"""

from __future__ import annotations

import gc
import json
import os
import signal
import sys
import time
import traceback
from collections.abc import Callable, Sequence

from pytest_quorate import broker_process
from quorate_broker import __main__ as command_line
from quorate_broker.shared.portability import die_with

EXIT_FAILED = 1


class ForkServer:
    """The brokers that this process has started."""

    def __init__(self) -> None:
        self._pids: set[int] = set()

    def start(self, config: str, settings: Sequence[str], faults: str, log: str) -> dict[str, int]:
        return self._fork(lambda: broker_process.run(config, settings, faults), log)

    def run(self, arguments: Sequence[str], log: str, delay_s: float) -> dict[str, int]:
        """Runs the broker's ordinary command line, without faults, after a delay."""
        return self._fork(lambda: _run_command_line(arguments, delay_s), log)

    def _fork(self, program: Callable[[], int], log: str) -> dict[str, int]:
        parent = os.getpid()
        pid = os.fork()
        if pid == 0:
            code = EXIT_FAILED
            try:
                die_with(parent)()
                _redirect(log)
                code = program()
            except BaseException:  # noqa: BLE001 - the child must never continue as the server
                traceback.print_exc()
            finally:
                sys.stderr.flush()
                os._exit(code)
        self._pids.add(pid)
        return {"pid": pid}

    def poll(self, pid: int) -> dict[str, int | None]:
        ended, status = os.waitpid(pid, os.WNOHANG)
        if ended == 0:
            return {"code": None}
        self._pids.remove(pid)
        return {"code": os.waitstatus_to_exitcode(status)}

    def kill_all(self) -> None:
        """Kill all brokers, and wait until they have exited and can write no more files."""
        for pid in self._pids:
            os.kill(pid, signal.SIGKILL)
        for pid in self._pids:
            os.waitpid(pid, 0)


def _run_command_line(arguments: Sequence[str], delay_s: float) -> int:
    time.sleep(delay_s)
    try:
        command_line.main(list(arguments))
    except SystemExit as ended:
        if isinstance(ended.code, str):
            raise
        return ended.code or 0
    finally:
        sys.stdout.flush()
    return 0


def _redirect(log: str) -> None:
    """Redirect standard input to /dev/null, and all output to the log."""
    nowhere = os.open(os.devnull, os.O_RDONLY)
    output = os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
    for source, target in ((nowhere, 0), (output, 1), (output, 2)):
        os.dup2(source, target)
    os.close(nowhere)
    os.close(output)


def _import_http_ports() -> None:
    """Tests ask each broker's Admin API, which every fork would otherwise import for itself."""
    import quorate_broker.interfaces.admin.app
    import quorate_broker.interfaces.web.serve  # noqa: F401


def main() -> None:
    _import_http_ports()
    gc.freeze()  # keep the garbage collector from copying memory pages that the forks share
    server = ForkServer()
    try:
        for line in sys.stdin:
            request = json.loads(line)
            if "start" in request:
                response: dict[str, int] | dict[str, int | None] = server.start(*request["start"])
            elif "run" in request:
                response = server.run(*request["run"])
            else:
                response = server.poll(request["poll"])
            sys.stdout.write(json.dumps(response) + "\n")
            sys.stdout.flush()
    finally:
        server.kill_all()


if __name__ == "__main__":
    main()
