"""Runs commands, and reports the command and its output on a failure.

The test bed runs other programs through `run`, so that a failure always has one sentence and the
last lines of output, never only an exit code.
"""

import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO

TAIL_LINES = 40
GO_RUNTIME = {"GOGC": "300", "GOMAXPROCS": "1"}
"""The variables of Kubernetes' programs and of Helm. On a small machine, memory is cheaper than CPU
time, and further threads would mostly wake each other and look for work."""


class CommandError(Exception):
    """A command exited with a non-zero code. The exception carries the command's output."""

    def __init__(self, command: Sequence[str], code: int, stdout: str, stderr: str) -> None:
        self.command = tuple(command)
        self.code = code
        self.stdout = stdout
        self.stderr = stderr
        lines = (stdout + stderr).strip().splitlines()[-TAIL_LINES:] or ["no output"]
        # The first line repeats the last output line, since test reports show only one line.
        said = f"{' '.join(map(str, command))!r} exited with {code}: {lines[-1]}"
        super().__init__("\n".join([said, *lines]))


def run(
    command: Sequence[object],
    *,
    environment: Mapping[str, str] | None = None,
    stdin: str | IO[bytes] | None = None,
    directory: Path | None = None,
    timeout_s: float = 600,
) -> str:
    """Runs the command and returns its stdout. Raises CommandError on a non-zero exit code."""
    words = [str(word) for word in command]
    text = stdin.encode() if isinstance(stdin, str) else None
    stream = stdin if stdin is not None and not isinstance(stdin, str) else None
    result = subprocess.run(
        words,
        env=dict(environment) if environment is not None else None,
        input=text,
        stdin=stream if stream is not None else (None if text is not None else subprocess.DEVNULL),
        cwd=directory,
        capture_output=True,
        timeout=timeout_s,
        check=False,
    )
    stdout = result.stdout.decode(errors="replace")
    stderr = result.stderr.decode(errors="replace")
    if result.returncode != 0:
        raise CommandError(words, result.returncode, stdout, stderr)
    return stdout
