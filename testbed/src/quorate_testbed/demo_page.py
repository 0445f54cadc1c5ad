"""Keeps `kubectl quorate dashboard` running from `make demo` until `make demo-down`."""

import contextlib
import os
import re
import signal
import subprocess
from pathlib import Path

from quorate_testbed import paths, terminal
from quorate_testbed.local.state import started_ticks
from quorate_testbed.polling import eventually
from quorate_testbed.progress import BedError

START_S = 60


def start(cluster_name: str, kubectl: Path, kubeconfig: Path, *arguments: str) -> str:
    """Starts the command in its own session, and returns the address of the page."""
    stop(cluster_name)
    pid_file, log = _files(cluster_name)
    log.parent.mkdir(exist_ok=True)
    program = terminal.SCRIPTS / "kubectl-quorate"
    path = f"{kubectl.parent}{os.pathsep}{os.environ['PATH']}"
    with log.open("w") as output:
        process = subprocess.Popen(
            [program, "dashboard", "--no-browser", *arguments],
            env={**os.environ, "PATH": path, "KUBECONFIG": str(kubeconfig)},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    pid_file.write_text(f"{process.pid} {started_ticks(process.pid)}")

    def read_address() -> str:
        if process.poll() is not None:
            raise BedError(f"kubectl quorate dashboard failed: {log.read_text()}")
        found = re.search(r"^http://\S+/ui/$", log.read_text(), re.MULTILINE)
        assert found, log.read_text()
        return found[0]

    return eventually(read_address, deadline_s=START_S, every_s=0.1, what="the web page")


def stop(cluster_name: str) -> None:
    """Stops the command. The start time shows whether another process has reused its pid."""
    pid_file, log = _files(cluster_name)
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        pid, ticks = pid_file.read_text().split()
        if str(started_ticks(int(pid))) == ticks:
            os.kill(int(pid), signal.SIGTERM)
    pid_file.unlink(missing_ok=True)
    log.unlink(missing_ok=True)


def _files(cluster_name: str) -> tuple[Path, Path]:
    directory = paths.cache() / "dashboards"
    return directory / f"{cluster_name}.pid", directory / f"{cluster_name}.log"
