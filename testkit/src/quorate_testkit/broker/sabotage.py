"""Injects faults into a node's disk and wall clock: crashes at a given step, slow syncs, errors.

Only `broker.sabotaged`, a separate command line, activates them. The product's own command line
rejects the environment variables below with an error (`config.load`), so they are never active by
mistake.

    QUORATE_CRASH_POINT=after sync progress 3     the process ends there immediately, without output
    QUORATE_CRASH_SEEN=FILE                       each point when it is first passed, one per line
    QUORATE_SABOTAGE=FILE                         JSON that is read again when it changes: `Trouble`

A crash point consists of a moment (`before`, `after`, or `during`: half of the bytes are written,
half of the files are deleted), an operation of the `Disk` protocol that changes something, a kind
of file, and the number of the occurrence. No list of the points exists: every change goes through
`SabotagedDisk`, which notes the points that a broker passes. Read next: `harnesses.crashes`, which
crashes a cluster at each of them.
"""

from __future__ import annotations

import dataclasses
import errno
import os
import pathlib
import posixpath
import re
import sys
import threading
import time
from collections.abc import Mapping, Sequence

import msgspec

from quorate_broker.core.log.disk import Buffer, OsDisk, Unsynced, sync_each
from quorate_broker.shared.clock import SystemClock

EXIT_CRASHED = 91
_MIB = 1 << 20
POINT, SEEN, TROUBLE = "QUORATE_CRASH_POINT", "QUORATE_CRASH_SEEN", "QUORATE_SABOTAGE"

_IDENTIFIER = re.compile(r"[0-9a-f]{8}-[0-9a-f-]{27}|\b[0-9a-f]*[0-9][0-9a-f]*\b")
"""A UUID or a number in a file's name."""


class Trouble(msgspec.Struct, frozen=True):
    """The content of the file QUORATE_SABOTAGE. Without the file there are no faults."""

    sync_s: float = 0.0
    """Additional duration of every sync."""
    read_s: float = 0.0
    """Duration of the first read of each MiB, as from a disk instead of the page cache."""
    fails: tuple[str, ...] = ()
    """Operations that fail with EIO: any of `OPERATIONS`."""
    wall_ms: int = 0
    """Offset of the wall clock."""

    def write(self, file: pathlib.Path) -> None:
        """Replaces the file in one step, because a running broker may read it at any moment."""
        new = file.with_name(f"{file.name}.new")
        new.write_bytes(msgspec.json.encode(self))
        new.replace(file)


@dataclasses.dataclass(frozen=True, slots=True)
class Point:
    """The step at which the process crashes."""

    moment: str
    operation: str
    kind: str
    nth: int = 1

    @classmethod
    def parse(cls, text: str) -> Point:
        """Parses `after sync progress` or `after sync progress 3`; raises ValueError."""
        words = text.split()
        if len(words) == 3:
            words.append("1")
        if len(words) != 4 or not words[3].isdigit():
            raise ValueError(f"{text!r} is no crash point: before|during|after operation kind nth")
        point = cls(words[0], words[1], words[2], int(words[3]))
        if point.operation not in OPERATIONS or point.moment not in list_moments(point.operation):
            raise ValueError(f"{text!r} is no crash point that a broker can reach")
        return point

    def __str__(self) -> str:
        return f"{self.moment} {self.operation} {self.kind} {self.nth}"


OPERATIONS = (
    "create",
    "lock",
    "mkdirs",
    "preallocate",
    "pwrite",
    "rename",
    "rmtree",
    "sync",
    "sync_dir",
    "truncate",
    "unlink",
)
"""Operations that change a disk; `create` is `open(create=True)`."""
DIVISIBLE = ("pwrite", "rmtree")
"""Operations that a crash can leave half done."""
LOOKS = (
    *(
        "file_identity",
        "is_same_file",
        "mount_identity",
        "close",
        "drop_pages",
        "exists",
        "free_bytes",
        "listdir",
        "modified_ms",
        "next_data",
        "open",
        "pread",
        "read_bulk",
        "size",
        "size_of",
        "total_bytes",
        "withheld_bytes",
    ),
)
"""Operations that change nothing and have no crash points."""


def list_moments(operation: str) -> tuple[str, ...]:
    """The moments at which a broker can crash in an operation."""
    return ("before", "during", "after") if operation in DIVISIBLE else ("before", "after")


def kind_of(path: str, root: str) -> str:
    """The kind of a file: its path in the data directory, with `*` for each UUID and number.

    A rename has the kind of its target.
    """
    return _IDENTIFIER.sub("*", posixpath.relpath(path, root))


class Saboteur:
    """Decides by the environment which faults to inject; used by several threads."""

    def __init__(self, environ: Mapping[str, str]) -> None:
        self._point = Point.parse(environ[POINT]) if POINT in environ else None
        self._seen_file = environ.get(SEEN)
        self._trouble_file = environ.get(TROUBLE)
        self._seen: set[str] = set()
        self._passed = 0
        self._lock = threading.Lock()
        self._trouble = Trouble()
        self._read_at: tuple[int, int] | None = None

    @property
    def trouble(self) -> Trouble:
        """The current content of the file."""
        if self._trouble_file is None:
            return self._trouble
        try:
            facts = os.stat(self._trouble_file)
            version = (facts.st_mtime_ns, facts.st_ino)
            if version != self._read_at:
                content = pathlib.Path(self._trouble_file).read_bytes()
                self._trouble = msgspec.json.decode(content, type=Trouble)
                self._read_at = version
        except FileNotFoundError:  # a test may also remove the file between the two calls
            return Trouble()
        return self._trouble

    def passes(self, moment: str, operation: str, kind: str) -> bool:
        """Whether to crash here; `during` is checked before the bytes are written."""
        name = f"{moment} {operation} {kind}"
        with self._lock:
            if self._seen_file is not None and name not in self._seen:
                self._seen.add(name)
                with open(self._seen_file, "a", encoding="utf-8") as file:
                    file.write(name + "\n")
            point = self._point
            if point is None or (moment, operation, kind) != (
                point.moment,
                point.operation,
                point.kind,
            ):
                return False
            self._passed += 1
            return self._passed == point.nth


def end(code: int, sentence: str) -> None:
    """Ends the process like a kill: no clean-up, no flush, no further step of another thread."""
    os.write(sys.stderr.fileno(), f"{sentence}\n".encode())
    os._exit(code)


class SabotagedDisk(OsDisk):
    """The files of the operating system, with injected faults."""

    def __init__(self, saboteur: Saboteur, root: str) -> None:
        self._saboteur = saboteur
        self._root = root
        self._kinds: dict[int, str] = {}
        self._cached: set[tuple[int, int]] = set()
        """(inode, MiB) of everything that was read since reads became slow."""

    def open(self, path: str, create: bool = False) -> int:
        kind = self._kind(path)
        is_new = create and not os.path.lexists(path)
        if is_new:
            self._before("create", kind)
        handle = super().open(path, create)
        self._kinds[handle] = kind
        if is_new:
            self._passes("after", "create", kind)
        return handle

    def close(self, handle: int) -> None:
        self._kinds.pop(handle, None)
        super().close(handle)

    def pread(self, handle: int, size: int, at: int) -> bytes:
        seconds = self._saboteur.trouble.read_s
        if seconds > 0:
            inode = os.fstat(handle).st_ino
            cold = {(inode, block) for block in range(at >> 20, (at + size + _MIB - 1) >> 20)}
            time.sleep(seconds * len(cold - self._cached))
            self._cached |= cold
        return super().pread(handle, size, at)

    def pwrite(self, handle: int, buffers: Sequence[Buffer], at: int) -> None:
        kind = self._kinds[handle]
        self._before("pwrite", kind)
        if self._saboteur.passes("during", "pwrite", kind):
            whole = b"".join(buffers)
            super().pwrite(handle, [whole[: len(whole) // 2]], at)
            end(EXIT_CRASHED, f"crash point during pwrite {kind}")
        super().pwrite(handle, buffers, at)
        self._passes("after", "pwrite", kind)

    def sync(self, handle: int) -> None:
        kind = self._kinds[handle]
        self._before("sync", kind)
        self._linger()
        super().sync(handle)
        self._passes("after", "sync", kind)

    def preallocate(self, handle: int, at: int, size: int) -> None:
        kind = self._kinds[handle]
        self._before("preallocate", kind)
        super().preallocate(handle, at, size)
        self._passes("after", "preallocate", kind)

    def truncate(self, handle: int, size: int) -> None:
        kind = self._kinds[handle]
        self._before("truncate", kind)
        super().truncate(handle, size)
        self._passes("after", "truncate", kind)

    def rename(self, source: str, target: str) -> None:
        kind = self._kind(target)
        self._before("rename", kind)
        super().rename(source, target)
        self._passes("after", "rename", kind)

    def unlink(self, path: str) -> None:
        kind = self._kind(path)
        if not os.path.lexists(path):
            super().unlink(path)  # changes nothing, and raises the right error
        self._before("unlink", kind)
        super().unlink(path)
        self._passes("after", "unlink", kind)

    def mkdirs(self, path: str) -> None:
        if os.path.isdir(path):
            return
        kind = self._kind(path)
        self._before("mkdirs", kind)
        OsDisk().mkdirs(path)  # one step for all folders
        self._passes("after", "mkdirs", kind)

    def rmtree(self, path: str) -> None:
        kind = self._kind(path)
        self._before("rmtree", kind)
        if self._saboteur.passes("during", "rmtree", kind):
            for name in self.listdir(path)[::2]:
                os.unlink(f"{path}/{name}")
            end(EXIT_CRASHED, f"crash point during rmtree {kind}")
        super().rmtree(path)
        self._passes("after", "rmtree", kind)

    def sync_dir(self, path: str) -> None:
        kind = self._kind(path)
        self._before("sync_dir", kind)
        self._linger()
        super().sync_dir(path)
        self._passes("after", "sync_dir", kind)

    def sync_all(self, unsynced: Sequence[Unsynced]) -> None:
        sync_each(self, unsynced)  # each is a separate step

    def lock(self, path: str) -> int | None:
        kind = self._kind(path)
        self._before("lock", kind)
        handle = OsDisk().lock(path)
        if handle is not None:
            self._kinds[handle] = kind
        self._passes("after", "lock", kind)
        return handle

    # -- fault injection

    def _kind(self, path: str) -> str:
        return kind_of(path, self._root)

    def _before(self, operation: str, kind: str) -> None:
        if operation in self._saboteur.trouble.fails:
            raise OSError(errno.EIO, "as the test wishes")
        self._passes("before", operation, kind)

    def _passes(self, moment: str, operation: str, kind: str) -> None:
        if self._saboteur.passes(moment, operation, kind):
            end(EXIT_CRASHED, f"crash point {moment} {operation} {kind}")

    def _linger(self) -> None:
        seconds = self._saboteur.trouble.sync_s
        if seconds > 0:
            time.sleep(seconds)


class SabotagedClock(SystemClock):
    """The machine's clocks, with the wall clock shifted by the offset in the file."""

    def __init__(self, saboteur: Saboteur) -> None:
        self._saboteur = saboteur

    def wall_ms(self) -> int:
        return super().wall_ms() + self._saboteur.trouble.wall_ms


def without_switches(environ: Mapping[str, str]) -> dict[str, str]:
    """The environment without the variables of this module, for the node's configuration."""
    return {key: value for key, value in environ.items() if key not in (POINT, SEEN, TROUBLE)}
