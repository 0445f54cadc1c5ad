"""The disk interface. Only this module and `bulk_read` access the data directory.

Everything durable goes through this protocol, so that the simulator can substitute
`quorate_testkit.broker.fakes.simdisk.SimDisk`, which injects power cuts, torn writes and errors
from a random seed. Every method may raise `OSError`. Handles are small integers. Paths are strings
with `/`. `log.log` uses the disk for segments, `log.vote_journal` for votes and `log.datadir` for
the node's identity.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import fcntl
import glob
import mmap
import os
import shutil
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Protocol

from quorate_broker.log import bulk_read

Buffer = bytes | bytearray | memoryview

# One pwritev takes at most this many buffers (IOV_MAX of Linux).
_IOV_MAX = 1024
FULL = frozenset({errno.ENOSPC, errno.EDQUOT})
"""The error numbers that a full disk returns."""
NO_DESCRIPTOR = frozenset({errno.EMFILE, errno.ENFILE})
UNLIMITED_BYTES = 1 << 62
"""A file system that reports at least this size (4 EiB) has no fixed capacity. On such a file
system, the broker keeps a fixed number of bytes free instead of a percentage."""
_PREALLOCATION_ERRORS = FULL | {errno.EFBIG, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOSYS}
_MAX_SEPARATE_SYNCS = 4
"""Up to this many files are synced one by one. For more files, a single syncfs is faster, although
it also syncs unrelated files."""
_SYNCFS_REPORTS_ERRORS = tuple(map(int, os.uname().release.split(".")[:2])) >= (5, 8)
"""Whether syncfs reports failed writes, as fdatasync does."""
_OVERWRITING = frozenset({0xEF53, 0x58465342})
"""The file systems that overwrite blocks in place: ext4 and xfs."""
_JOURNALLED = _OVERWRITING | {0x9123683E}
"""The `statfs(2)` types of ext4, xfs and btrfs, on which syncfs is known to be durable. On FUSE, 9p
or NFS, the data may only reach the memory of a server or another process."""
_STABLE_INODES = _JOURNALLED | {0x01021994}
"""The file systems with stable, unique inode numbers: ext4, xfs, btrfs and tmpfs."""
_HUGE_PAGE_BYTES = 2 << 20
"""The page cache holds a file in aligned units of up to this size, and evicts only whole units."""
_LIBC = ctypes.CDLL(None, use_errno=True)
_GET_GENERATION = 0x80087601
"""`FS_IOC_GETVERSION` reads the generation, which changes whenever an inode number is reused."""


@dataclass(frozen=True, slots=True)
class Unsynced:
    """Changed files and folders that must be synced before the caller continues."""

    handles: Sequence[int] = ()
    folders: Sequence[str] = ()
    error_handle: int | None = None
    """The handle to pass to syncfs. It must have been opened before the first change, because
    syncfs reports only the write errors that occurred after the handle was opened."""


class Disk(Protocol):
    """The file operations that the log needs."""

    def open(self, path: str, create: bool = False) -> int:
        """Open a file for reading and writing. With `create`, create it if it does not exist."""
        ...

    def close(self, handle: int) -> None:
        """Close a file without syncing it."""
        ...

    def pread(self, handle: int, size: int, at: int) -> bytes:
        """Read `size` bytes at position `at`. The result is shorter only at the end of the file."""
        ...

    def read_bulk(self, handle: int, size: int, at: int) -> Buffer:
        """Like `pread`, for data that need not be cached. No other thread may use the handle."""
        ...

    def pwrite(self, handle: int, buffers: Sequence[Buffer], at: int) -> None:
        """Write all of `buffers` consecutively, starting at position `at`."""
        ...

    def sync(self, handle: int) -> None:
        """Call `fdatasync`. Never retry after a failure, because unsynced data may be lost."""
        ...

    def preallocate(self, handle: int, at: int, size: int) -> None:
        """Reserve space. The file grows to at least `at + size` bytes, and the new bytes are
        zeros."""
        ...

    def truncate(self, handle: int, size: int) -> None:
        """Truncate the file to `size`, or extend it with zeros."""
        ...

    def size(self, handle: int) -> int:
        """Return the size of the file in bytes, including preallocated space."""
        ...

    def size_of(self, path: str) -> int:
        """The size of a file that is not open."""
        ...

    def modified_ms(self, path: str) -> int:
        """The wall-clock time of the last write to a file."""
        ...

    def next_data(self, handle: int, at: int) -> int | None:
        """Return the next position at or after `at` that may hold data, like `lseek(SEEK_DATA)`.

        Returns None if the file has only zeros from `at` to its end.
        """
        ...

    def rename(self, source: str, target: str) -> None:
        """Rename a file, replacing `target` atomically. Call `sync_dir` to make this durable."""
        ...

    def unlink(self, path: str) -> None:
        """Remove a file."""
        ...

    def listdir(self, path: str) -> list[str]:
        """Names in a folder, sorted."""
        ...

    def mkdirs(self, path: str) -> None:
        """Create a folder and its parents durably. An existing folder is not an error."""
        ...

    def rmtree(self, path: str) -> None:
        """Remove a folder and its contents."""
        ...

    def sync_dir(self, path: str) -> None:
        """Make creations, renames and removals in this folder durable."""
        ...

    def sync_all(self, unsynced: Sequence[Unsynced]) -> None:
        """Sync all these files and folders. After a failure, none of them counts as synced."""
        ...

    def sync_file_system(self, handle: int) -> None:
        """Call `syncfs`. It fails if any write to the file system has failed since the last call
        with this handle. See `supports_append_journal`."""
        ...

    def drop_pages(self, handle: int, at: int = 0) -> bool:
        """Evict a synced file from the page cache, at least from position `at` on. Returns whether
        the next read of that part is certain to come from the disk."""
        ...

    def exists(self, path: str) -> bool:
        """Whether a file or folder exists at `path`."""
        ...

    def file_identity(self, path: str) -> str:
        """Return an id that differs between a file and its copies, or "" if that is unsupported."""
        ...

    def free_bytes(self, path: str) -> int:
        """The space that is available to the broker on the file system of `path`."""
        ...

    def total_bytes(self, path: str) -> int:
        """The size of the file system of `path`."""
        ...

    def lock(self, path: str) -> int | None:
        """Lock a file exclusively, creating it if needed. Returns its handle, or None if the file
        is already locked.
        """
        ...


class OsDisk:
    """The Linux file system. Reads and writes pass their position, so threads need no lock."""

    def open(self, path: str, create: bool = False) -> int:
        flags = os.O_RDWR | os.O_CLOEXEC | (os.O_CREAT if create else 0)
        return os.open(path, flags, 0o640)

    def close(self, handle: int) -> None:
        os.close(handle)

    def pread(self, handle: int, size: int, at: int) -> bytes:
        data = os.pread(handle, size, at)
        if len(data) == size or not data:
            return data
        parts = [data]
        got = len(data)
        while got < size and (data := os.pread(handle, size - got, at + got)):
            parts.append(data)
            got += len(data)
        return b"".join(parts)

    def read_bulk(self, handle: int, size: int, at: int) -> Buffer:
        is_worthwhile = size >= bulk_read.STEP_BYTES and hasattr(os, "RWF_NOWAIT")
        return (bulk_read.read if is_worthwhile else self.pread)(handle, size, at)

    def pwrite(self, handle: int, buffers: Sequence[Buffer], at: int) -> None:
        for first in range(0, len(buffers), _IOV_MAX):
            at = self._pwrite_some(handle, buffers[first : first + _IOV_MAX], at)

    def _pwrite_some(self, handle: int, buffers: Sequence[Buffer], at: int) -> int:
        left = sum(map(len, buffers))
        while left:
            written = os.pwritev(handle, buffers, at)
            at += written
            left -= written
            if left:
                buffers = _after(buffers, written)
        return at

    def sync(self, handle: int) -> None:
        os.fdatasync(handle)

    def preallocate(self, handle: int, at: int, size: int) -> None:
        os.posix_fallocate(handle, at, size)

    def truncate(self, handle: int, size: int) -> None:
        os.ftruncate(handle, size)

    def size(self, handle: int) -> int:
        return os.fstat(handle).st_size

    def size_of(self, path: str) -> int:
        return os.stat(path).st_size

    def modified_ms(self, path: str) -> int:
        return os.stat(path).st_mtime_ns // 1_000_000

    def next_data(self, handle: int, at: int) -> int | None:
        # Preallocated, never written blocks count as holes, so a zero tail of megabytes costs one
        # system call. File systems without holes return `at` itself.
        try:
            return os.lseek(handle, at, os.SEEK_DATA)
        except OSError as error:
            if error.errno == errno.ENXIO:
                return None
            raise

    def rename(self, source: str, target: str) -> None:
        os.replace(source, target)

    def unlink(self, path: str) -> None:
        os.unlink(path)

    def listdir(self, path: str) -> list[str]:
        return sorted(os.listdir(path))

    def mkdirs(self, path: str) -> None:
        if os.path.isdir(path):
            return
        parent = os.path.dirname(os.path.abspath(path))
        self.mkdirs(parent)
        with contextlib.suppress(FileExistsError):
            os.mkdir(path, 0o750)
        self.sync_dir(parent)

    def rmtree(self, path: str) -> None:
        shutil.rmtree(path)

    def sync_dir(self, path: str) -> None:
        handle = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            os.fsync(handle)
        finally:
            os.close(handle)

    def sync_all(self, unsynced: Sequence[Unsynced]) -> None:
        handle = find_syncfs_handle(unsynced)
        if handle is not None and _syncfs_covers(handle, unsynced):
            self.sync_file_system(handle)
        else:
            sync_each(self, unsynced)

    def sync_file_system(self, handle: int) -> None:
        _call("syncfs", handle)

    def drop_pages(self, handle: int, at: int = 0) -> bool:
        if not hasattr(os, "posix_fadvise"):
            return False
        at -= at % _HUGE_PAGE_BYTES
        os.posix_fadvise(handle, at, 0, os.POSIX_FADV_DONTNEED)
        # Read-ahead would fill the cache with the zeros of preallocated space.
        os.posix_fadvise(handle, 0, 0, os.POSIX_FADV_RANDOM)
        return _kind(handle) in _OVERWRITING and not _may_be_cached(handle, at)

    def exists(self, path: str) -> bool:
        return os.path.lexists(path)

    def file_identity(self, path: str) -> str:
        handle = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            if _kind(handle) not in _STABLE_INODES:
                return ""
            generation = bytes(8)
            # This fails on tmpfs, which needs no generation because it never reuses inode numbers.
            with contextlib.suppress(OSError):
                generation = fcntl.ioctl(handle, _GET_GENERATION, generation)
            return f"{os.fstat(handle).st_ino}.{int.from_bytes(generation, 'little')}"
        finally:
            os.close(handle)

    def free_bytes(self, path: str) -> int:
        facts = os.statvfs(path)
        return facts.f_bavail * facts.f_frsize

    def total_bytes(self, path: str) -> int:
        facts = os.statvfs(path)
        return facts.f_blocks * facts.f_frsize

    def lock(self, path: str) -> int | None:
        handle = self.open(path, create=True)
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(handle)
            return None
        except BaseException:
            os.close(handle)
            raise
        return handle


class ReadOnlyDisk(OsDisk):
    """Inspects files that another process may own. It never writes, creates or locks a file."""

    def open(self, path: str, create: bool = False) -> int:
        if create:
            raise _read_only(path)
        return os.open(path, os.O_RDONLY | os.O_CLOEXEC)

    def pwrite(self, handle: int, buffers: Sequence[Buffer], at: int) -> None:
        raise _read_only()

    def truncate(self, handle: int, size: int) -> None:
        raise _read_only()

    def preallocate(self, handle: int, at: int, size: int) -> None:
        raise _read_only()

    def rename(self, source: str, target: str) -> None:
        raise _read_only(source)

    def unlink(self, path: str) -> None:
        raise _read_only(path)

    def mkdirs(self, path: str) -> None:
        raise _read_only(path)

    def rmtree(self, path: str) -> None:
        raise _read_only(path)

    def lock(self, path: str) -> int | None:
        raise _read_only(path)

    def is_folder(self, path: str) -> bool:
        """Whether this name is a folder."""
        return os.path.isdir(path)

    def holder(self, path: str) -> int | None:
        """Returns the id of the process that holds a file's lock, if that process is visible.

        This method reads /proc/locks. Taking the lock to test it could make a starting broker fail.
        """
        try:
            inode = str(os.stat(path).st_ino)
            with open("/proc/locks") as locks:
                held = [line.split() for line in locks]
        except OSError:
            return None
        for fields in held:
            if fields[1] == "FLOCK" and fields[5].rpartition(":")[2] == inode:
                pid = int(fields[4])
                if _has_open(pid, os.path.realpath(path)):
                    return pid
        return None


def _read_only(path: str = "") -> OSError:
    return OSError(errno.EROFS, os.strerror(errno.EROFS), path)


def _has_open(pid: int, path: str) -> bool:
    """Whether the process has this file open.

    A match in /proc/locks is not sufficient, because files on different file systems can have the
    same inode number.
    """
    folder = f"/proc/{pid}/fd"
    try:
        return any(os.path.realpath(f"{folder}/{name}") == path for name in os.listdir(folder))
    except OSError:
        # The process may belong to another user, so check only that it exists.
        return os.path.exists(f"/proc/{pid}")


def _after(buffers: Sequence[Buffer], written: int) -> list[Buffer]:
    """Returns the rest of `buffers` after the first `written` bytes."""
    for number, buffer in enumerate(buffers):
        if written < len(buffer):
            return [memoryview(buffer)[written:], *buffers[number + 1 :]]
        written -= len(buffer)
    return []


def _kind(handle: int) -> int:
    """Returns the `statfs(2)` type number of the file system that holds this file."""
    answer = ctypes.create_string_buffer(512)
    _call("fstatfs", handle, answer)
    return ctypes.c_long.from_buffer(answer).value


def _may_be_cached(handle: int, at: int) -> bool:
    """Whether any page from `at` on may be cached. The kernel does not evict pages in use."""
    try:
        with mmap.mmap(handle, 0, access=mmap.ACCESS_COPY, offset=at) as mapped:
            address = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(mapped)))
            resident = ctypes.create_string_buffer(-(-len(mapped) // mmap.PAGESIZE))
            _call("mincore", address, ctypes.c_size_t(len(mapped)), resident)
    except (OSError, ValueError):
        return True
    return resident.raw != bytes(len(resident))


def _syncfs_covers(handle: int, unsynced: Sequence[Unsynced]) -> bool:
    """Whether a syncfs of `handle` makes all these changes durable. A link or a mount can put any
    folder on another file system."""
    if not _SYNCFS_REPORTS_ERRORS or _kind(handle) not in _JOURNALLED:
        return False
    places: list[int | str] = [handle]
    for each in unsynced:
        places += (*each.handles, *each.folders)
    return _share_file_system(places)


def _share_file_system(places: Iterable[int | str]) -> bool:
    devices = set()
    for place in places:
        with contextlib.suppress(FileNotFoundError):
            devices.add(os.stat(place).st_dev)
    return len(devices) == 1


def supports_append_journal(path: str) -> bool:
    """Whether one reliable syncfs covers the journal and all logs of this data directory, and
    overwriting a file needs no free space."""
    logs = glob.glob(f"{glob.escape(path)}/groups/*")
    if not _share_file_system([path, f"{path}/appends", f"{path}/groups", *logs]):
        return False
    handle = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        return _SYNCFS_REPORTS_ERRORS and _kind(handle) in _OVERWRITING
    finally:
        os.close(handle)


def _call(name: str, *arguments: object) -> None:
    """Calls a function of the C library that Python does not provide."""
    if getattr(_LIBC, name)(*arguments):
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))


def find_syncfs_handle(unsynced: Sequence[Unsynced]) -> int | None:
    """Returns the handle with which `Disk.sync_all` may sync the whole file system, or None if it
    must sync each file separately."""
    if sum(len(each.handles) + len(each.folders) for each in unsynced) <= _MAX_SEPARATE_SYNCS:
        return None
    return next((each.error_handle for each in unsynced if each.error_handle is not None), None)


def sync_each(disk: Disk, unsynced: Sequence[Unsynced]) -> None:
    """Implements `Disk.sync_all` with one sync for each file and folder."""
    for each in unsynced:
        for handle in each.handles:
            disk.sync(handle)
        for folder in each.folders:
            disk.sync_dir(folder)


def close_quietly(disk: Disk, handle: int) -> None:
    """Close a file and ignore errors, because all data that must be kept is already synced."""
    with contextlib.suppress(OSError):
        disk.close(handle)


def reserve(disk: Disk, handle: int, at: int, size: int) -> bool:
    """Preallocate space. Returns False if the disk is full or does not support preallocation."""
    try:
        disk.preallocate(handle, at, size)
    except OSError as error:
        if error.errno not in _PREALLOCATION_ERRORS:
            raise
        return False
    return True


def read_if_there(disk: Disk, path: str) -> bytes | None:
    """Returns the content of a file, or None if it does not exist."""
    try:
        return read_whole(disk, path)
    except FileNotFoundError:
        return None


def read_whole(disk: Disk, path: str) -> bytes:
    """Returns the content of a file."""
    handle = disk.open(path)
    try:
        return disk.pread(handle, disk.size(handle), 0)
    finally:
        close_quietly(disk, handle)
