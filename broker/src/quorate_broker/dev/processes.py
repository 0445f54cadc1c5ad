"""Finds the process that listens on a port, and the command line of a process.

It reads /proc, so it works on Linux only, and for processes that this user may see.
"""

from __future__ import annotations

import contextlib
import os
import pathlib

_PROC = pathlib.Path("/proc")
_LISTEN = "0A"
"""The state of a listening socket in /proc/net/tcp."""


def command(pid: int) -> list[str]:
    """The arguments of a process; empty if it has ended or is not visible."""
    try:
        if _stat(pid)[0] == "Z":
            return []
        words = (_PROC / str(pid) / "cmdline").read_bytes()
    except (OSError, IndexError):
        return []
    return [word.decode("utf-8", "replace") for word in words.split(b"\0") if word]


def parent(pid: int) -> int:
    """The parent's pid; 0 if unknown."""
    try:
        return int(_stat(pid)[1])
    except (OSError, IndexError):
        return 0


def listening_on(port: int) -> str:
    """Describe the owner of a TCP port, as in `process 17 (nginx -g …)`; empty if unknown."""
    sockets = {f"socket:[{inode}]" for inode in _inodes(port)}
    for folder in _PROC.glob("[0-9]*") if sockets else ():
        with contextlib.suppress(OSError):
            for number in (folder / "fd").iterdir():
                if os.readlink(number) in sockets:
                    return describe(int(folder.name))
    return ""


def describe(pid: int) -> str:
    text = " ".join(command(pid))
    return (
        f"process {pid} ({text[:80]}{'…' if len(text) > 80 else ''})" if text else f"process {pid}"
    )


def _stat(pid: int) -> list[str]:
    """Return the fields that follow the process name in /proc/PID/stat. The name may have
    spaces."""
    return (_PROC / str(pid) / "stat").read_text().rpartition(")")[2].split()


def _inodes(port: int) -> set[str]:
    found = set()
    for table in ("tcp", "tcp6"):
        with contextlib.suppress(OSError):
            for line in (_PROC / "net" / table).read_text().splitlines()[1:]:
                fields = line.split()
                if fields[3] == _LISTEN and int(fields[1].rpartition(":")[2], 16) == port:
                    found.add(fields[9])
    return found
