"""Holds every difference between Linux and other Unix systems, such as macOS.

Each function uses Linux's own call where it exists. Elsewhere, it uses a substitute or reports that
the answer is unknown. A substitute may be slower, but it never weakens a sync.
docs/reference/platforms.md lists the differences that users can notice.

Some Pythons, such as conda-forge's, are built for an old C library, and lack the newer calls and
constants of Linux. This module takes those from the C library that it runs on.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import fcntl
import mmap
import os
import re
import resource
import signal
import socket
import struct
import subprocess
import sys
import tempfile
from collections.abc import Callable, Container, Iterator, Sequence
from pathlib import Path, PurePosixPath
from typing import IO, NamedTuple

IS_LINUX = sys.platform == "linux"
_KERNEL = tuple(map(int, re.findall(r"[0-9]+", os.uname().release)[:2]))
SYNCFS_REPORTS_ERRORS = IS_LINUX and _KERNEL >= (5, 8)
"""Whether syncfs exists and reports failed writes, as fdatasync does."""
CAN_FORK = IS_LINUX
"""Whether a child may go on without exec. The system libraries of macOS may then crash."""
ABSENT_FILE = (FileNotFoundError, NotADirectoryError, PermissionError, ProcessLookupError)
"""The errors with which /proc and /sys say that they do not show a file to this process."""

_LIBC = ctypes.CDLL(None, use_errno=True)
HAS_DIRECT_READS = hasattr(os, "O_DIRECT") and hasattr(_LIBC, "preadv2")
"""Whether `log.bulk_read` may be used."""
_UNSUPPORTED = frozenset({errno.ENOTSUP, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOTTY})
_FS_IOC_GETVERSION = 0x80087601
_PR_SET_PDEATHSIG = 1
_M_TRIM_THRESHOLD = -1
_M_MMAP_THRESHOLD = -3
_M_ARENA_MAX = -8
_LARGE_BLOCK_BYTES = 4 << 20
_KEPT_BYTES = 2 * _LARGE_BLOCK_BYTES
_MACOS_OPEN_MAX = 10_240
_MFD_CLOEXEC = 1
_F_SETPIPE_SZ = 1031
_F_GETPIPE_SZ = 1032
_RWF_NOWAIT = 8
_TCP_NOTSENT_LOWAT = 25
_SIOCOUTQ = 0x5411
_TCP_INFO_BYTES = struct.Struct("120xQQ")
"""The fields `tcpi_bytes_acked` and `tcpi_bytes_received` of Linux's `struct tcp_info`."""
_PROC = Path("/proc")
_LISTEN = "0A"
"""The state of a listening socket in /proc/net/tcp."""


# -- files


def sync(handle: int) -> None:
    """Make a file or a folder durable, with all its metadata.

    On macOS, fsync leaves the data in the drive's cache, and only F_FULLFSYNC flushes that cache.
    """
    if (full_sync := getattr(fcntl, "F_FULLFSYNC", None)) is not None:
        try:
            fcntl.fcntl(handle, full_sync)
        except OSError as error:
            # After an I/O error, a second sync could succeed although the data is lost.
            if error.errno not in _UNSUPPORTED:
                raise
        else:
            return
    os.fsync(handle)


def sync_data(handle: int) -> None:
    """Make a file's content and size durable."""
    if hasattr(os, "fdatasync") and not hasattr(fcntl, "F_FULLFSYNC"):
        os.fdatasync(handle)
    else:
        sync(handle)


def sync_file_system(handle: int) -> None:
    """Sync the file system that holds this file. Requires `SYNCFS_REPORTS_ERRORS`."""
    _call("syncfs", handle)


def write_at(handle: int, buffers: Sequence[bytes | bytearray | memoryview], at: int) -> int:
    """Write with one system call, and return how many bytes it has written."""
    if hasattr(os, "pwritev"):
        return os.pwritev(handle, buffers, at)
    return os.pwrite(handle, b"".join(buffers), at)


def preallocate(handle: int, at: int, size: int) -> None:
    """Reserve disk space. A system that cannot do so fails like a file system that cannot."""
    if not hasattr(os, "posix_fallocate"):
        raise OSError(errno.EOPNOTSUPP, os.strerror(errno.EOPNOTSUPP))
    os.posix_fallocate(handle, at, size)


def find_data(handle: int, at: int) -> int | None:
    """Return the first position from `at` on that may hold data, or None if there is none."""
    if not IS_LINUX:
        return at if at < os.fstat(handle).st_size else None
    try:
        return os.lseek(handle, at, os.SEEK_DATA)
    except OSError as error:
        if error.errno == errno.ENXIO:
            return None
        raise


def evict_pages(handle: int, at: int) -> None:
    """Ask the kernel to evict a file's cached pages from `at` on, and not to read ahead."""
    if hasattr(os, "posix_fadvise"):
        os.posix_fadvise(handle, at, 0, os.POSIX_FADV_DONTNEED)
        # Read-ahead would fill the cache with the zeros of preallocated space.
        os.posix_fadvise(handle, 0, 0, os.POSIX_FADV_RANDOM)


def may_be_cached(handle: int, at: int) -> bool:
    """Whether any page from `at` on may be cached. The kernel does not evict pages in use."""
    try:
        with mmap.mmap(handle, 0, access=mmap.ACCESS_COPY, offset=at) as mapped:
            address = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(mapped)))
            resident = ctypes.create_string_buffer(-(-len(mapped) // mmap.PAGESIZE))
            _call("mincore", address, ctypes.c_size_t(len(mapped)), resident)
    except OSError, ValueError:
        return True
    return resident.raw != bytes(len(resident))


def read_would_wait(handle: int, at: int) -> bool:
    """Whether this byte is known not to be cached. Requires `HAS_DIRECT_READS`."""
    byte = ctypes.create_string_buffer(1)
    vector = (ctypes.c_size_t * 2)(ctypes.addressof(byte), len(byte))
    try:
        _call("preadv2", handle, vector, 1, ctypes.c_int64(at), _RWF_NOWAIT)
    except OSError as error:
        return error.errno == errno.EAGAIN  # some file systems cannot tell
    return False


def file_system_type(handle: int) -> int:
    """Return Linux's `statfs(2)` type of the file system that holds this file, or 0 elsewhere."""
    if not IS_LINUX:
        return 0
    answer = ctypes.create_string_buffer(512)
    _call("fstatfs", handle, answer)
    return ctypes.c_long.from_buffer(answer).value


def inode_generation(handle: int) -> int:
    """Return a number that changes whenever an inode number is reused, or 0 if it is unknown."""
    if IS_LINUX:
        with contextlib.suppress(OSError):
            return int.from_bytes(fcntl.ioctl(handle, _FS_IOC_GETVERSION, bytes(8)), "little")
    return 0


def _call(name: str, *arguments: object) -> int:
    """Call a function of Linux's C library that Python does not provide."""
    if not IS_LINUX:
        raise OSError(errno.ENOSYS, f"{name} needs Linux")
    result: int = getattr(_LIBC, name)(*arguments)
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result


class PrivateFile(NamedTuple):
    """An open file, and the path by which libraries in this process can open it again."""

    file: IO[bytes]
    path: str


@contextlib.contextmanager
def private_file(content: bytes = b"") -> Iterator[PrivateFile]:
    """Create a file for a library that accepts only paths, and remove it afterwards.

    On Linux, the file is in memory. Elsewhere, it is a temporary file that only this user can read.
    It needs a name there, because all who open /dev/fd/N on macOS share one file position.
    """
    handle, path = open_memory_file() if IS_LINUX else (-1, "")
    with open(handle, "w+b") if path else tempfile.NamedTemporaryFile() as file:
        file.write(content)
        file.flush()
        yield PrivateFile(file, path or file.name)


def enlarge_pipe(handle: int, size: int) -> None:
    """Let a pipe hold `size` bytes, if the system allows that. Other files stay as they are."""
    if IS_LINUX:
        with contextlib.suppress(OSError):
            if fcntl.fcntl(handle, _F_GETPIPE_SZ) < size:
                fcntl.fcntl(handle, _F_SETPIPE_SZ, size)


def open_memory_file() -> tuple[int, str]:
    """Return the handle and the path of a new file that never reaches a disk. Needs Linux."""
    handle = _call("memfd_create", b"quorate", _MFD_CLOEXEC)
    return handle, f"/proc/self/fd/{handle}"


# -- sockets


def set_keepalive_times(connection: socket.socket, timeout_ms: int) -> None:
    """Probe an idle connection after 2 s, and give up on unacknowledged data after `timeout_ms`."""
    idle = "TCP_KEEPIDLE" if hasattr(socket, "TCP_KEEPIDLE") else "TCP_KEEPALIVE"
    options = {idle: 2, "TCP_KEEPINTVL": 1, "TCP_KEEPCNT": 3, "TCP_USER_TIMEOUT": timeout_ms}
    for name, value in options.items():
        if hasattr(socket, name):
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


class TcpProgress(NamedTuple):
    """What the kernel knows about the sending side of a connection."""

    bytes_per_s: int
    """The rate at which congestion control would send now."""
    acked_bytes: int


TCP_INFO = struct.Struct("=104xQ8xQ")
"""The fields `tcpi_pacing_rate` and `tcpi_bytes_acked` of Linux's `struct tcp_info`."""


def read_tcp_progress(connection: socket.socket) -> TcpProgress | None:
    """Return the progress of a connection, or None if the system does not report it."""
    if not IS_LINUX:
        return None
    try:
        info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, TCP_INFO.size)
        progress = TcpProgress(*TCP_INFO.unpack(info))
    except OSError, struct.error:
        return None
    return progress if progress.bytes_per_s else None  # sandboxes such as gVisor report zeros


def limit_unsent_bytes(connection: socket.socket, size: int) -> None:
    """Let the kernel accept data only while fewer than `size` bytes wait to be sent. Unlike a small
    send buffer, this does not limit the bytes in flight."""
    if IS_LINUX or hasattr(socket, "TCP_NOTSENT_LOWAT"):
        option = getattr(socket, "TCP_NOTSENT_LOWAT", _TCP_NOTSENT_LOWAT)
        with contextlib.suppress(OSError):
            connection.setsockopt(socket.IPPROTO_TCP, option, size)


class TcpTraffic(NamedTuple):
    """The kernel's byte counts of one connection."""

    acknowledged: int = 0
    received: int = 0
    unacknowledged: int = 0
    """The bytes in the send buffer, whether or not they have been sent."""


def read_tcp_traffic(handle: int) -> TcpTraffic:
    """Return zeros if the socket is closed, or if the system does not count its bytes."""
    if IS_LINUX and handle >= 0:
        with contextlib.suppress(OSError, struct.error), _borrowed_socket(handle) as connection:
            info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO_BYTES.size)
            queued = int.from_bytes(fcntl.ioctl(handle, _SIOCOUTQ, bytes(4)), sys.byteorder)
            acknowledged, received = _TCP_INFO_BYTES.unpack(info)
            return TcpTraffic(acknowledged, received, queued)
    return TcpTraffic()


def find_connections(ports: Container[int]) -> list[int]:
    """Return this process's sockets that are connected to one of these ports. Needs Linux."""
    found = []
    for handle in map(int, os.listdir(_PROC / "self/fd") if IS_LINUX else ()):
        with contextlib.suppress(OSError), _borrowed_socket(handle) as connection:
            peer = connection.getpeername()
            if isinstance(peer, tuple) and peer[1] in ports:
                found.append(handle)
    return found


@contextlib.contextmanager
def _borrowed_socket(handle: int) -> Iterator[socket.socket]:
    """Wrap a socket that belongs to other code, and leave it open. Raises OSError for a file."""
    borrowed = socket.socket(fileno=handle)
    try:
        yield borrowed
    finally:
        borrowed.detach()


@contextlib.contextmanager
def reserved_port(host: str, port: int) -> Iterator[None]:
    """Keep other callers from reserving a free TCP port, while a server may still listen on it.

    On Linux, a server with SO_REUSEADDR can share the port with a socket that does not listen. BSD
    sockets do not allow that, so the UDP port with the same number marks the reservation. Each way
    respects the reservations of the other. Raises OSError if the port is in use or reserved.
    """
    held = socket.SOCK_STREAM if IS_LINUX else socket.SOCK_DGRAM
    probed = socket.SOCK_DGRAM if IS_LINUX else socket.SOCK_STREAM
    with socket.socket(type=held) as holder:
        holder.bind((host, port))
        with socket.socket(type=probed) as probe:
            probe.bind((host, port))
        if IS_LINUX:
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        yield


# -- this process


def count_open_files() -> int:
    """Count the open files. Since Linux 6.2, the size of /proc/self/fd is their number."""
    if not IS_LINUX:
        return len(os.listdir("/dev/fd"))
    return os.stat("/proc/self/fd").st_size or len(os.listdir("/proc/self/fd"))


def raise_open_file_limit() -> None:
    """Raise the soft limit of open files, which starts at 256 on macOS and often at 1,024 on Linux.

    macOS reports an unlimited hard limit, but may refuse it as the soft limit.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = max(soft, _MACOS_OPEN_MAX) if hard == resource.RLIM_INFINITY else hard
    with contextlib.suppress(ValueError, OSError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def limit_memory(size: int, pid: int = 0) -> None:
    """Let the allocations of a process (0 is this one) fail beyond `size` bytes.

    A lower limit stays. macOS refuses such a limit, so none is set.
    """
    if sys.platform == "linux" and IS_LINUX:
        current, _ = resource.prlimit(pid, resource.RLIMIT_DATA)
        if current == resource.RLIM_INFINITY or size < current:
            resource.prlimit(pid, resource.RLIMIT_DATA, (size, size))


def resident_bytes() -> int:
    """Return the resident memory. Without /proc, only its highest value so far is known."""
    if not IS_LINUX:
        unit = 1 if sys.platform == "darwin" else 1024
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit
    return int((_PROC / "self/statm").read_bytes().split()[1]) * mmap.PAGESIZE


def private_bytes(pid: int) -> int:
    """Return the resident memory of another process without its mapped files, which it shares.

    The result is 0 if the process has ended, and without /proc.
    """
    try:
        _, resident, shared, *_ = (_PROC / f"{pid}/statm").read_bytes().split()
    except ABSENT_FILE:
        return 0
    return (int(resident) - int(shared)) * mmap.PAGESIZE


def return_free_memory() -> None:
    """Give freed memory back to the system. Only glibc keeps it, and has a function for this."""
    if IS_LINUX and hasattr(_LIBC, "malloc_trim"):
        _LIBC.malloc_trim(0)


def limit_free_memory(heaps: int, kept_bytes: int = _KEPT_BYTES) -> None:
    """Bound the memory that glibc keeps after it was freed. Call it before threads are started.

    By default, each thread has a heap whose free memory no other thread can use, and whose end
    `return_free_memory` does not reach. After glibc has seen a large block freed, that end keeps
    twice its size, up to 64 MiB. With fixed sizes, the memory of a large message returns at once.
    """
    if IS_LINUX and hasattr(_LIBC, "malloc_trim"):
        _LIBC.mallopt(_M_ARENA_MAX, heaps)
    reuse_memory_of_batches(kept_bytes)


def reuse_memory_of_batches(kept_bytes: int = _KEPT_BYTES) -> None:
    """Let glibc keep a few freed megabytes, so that the next batch causes no page faults."""
    if IS_LINUX and hasattr(_LIBC, "malloc_trim"):
        _LIBC.mallopt(_M_MMAP_THRESHOLD, _LARGE_BLOCK_BYTES)
        _LIBC.mallopt(_M_TRIM_THRESHOLD, kept_bytes)


def memory_limit_files(root: Path) -> Iterator[Path]:
    """Yield the files with the memory limits of this process's cgroup and its parents, if any."""
    try:
        lines = (root / "proc/self/cgroup").read_text(errors="replace").splitlines()
    except ABSENT_FILE:
        return
    for line in lines:
        controllers, _, group = line.partition(":")[2].partition(":")
        if not controllers or "memory" in controllers.split(","):
            name = "memory.limit_in_bytes" if controllers else "memory.max"
            own = PurePosixPath(group.lstrip("/"))
            for folder in (own, *own.parents):
                yield root / "sys/fs/cgroup" / controllers / folder / name


# -- this container. Only Linux has containers, so elsewhere these functions find nothing.


def list_mount_points() -> set[str]:
    lines = (_PROC / "self/mounts").read_text(errors="replace").splitlines() if IS_LINUX else ()
    return {re.sub(r"\\(\d{3})", lambda octal: chr(int(octal[1], 8)), o.split()[1]) for o in lines}


def is_of_kernel(mount_point: str) -> bool:
    return any(Path(mount_point).is_relative_to(folder) for folder in (_PROC, "/sys", "/dev"))


def identify_container() -> int:
    """Return the number of the mount namespace, which even the containers of a pod do not share."""
    return (_PROC / "self/ns/mnt").stat().st_ino if IS_LINUX else 0


def find_only_program() -> str:
    """Return the name of the container's first process if it has no children, or else ""."""
    try:
        has_children = (_PROC / "1/task/1/children").read_text().strip()
        return "" if has_children else (_PROC / "1/comm").read_text().strip()
    except OSError:
        return ""


def has_host_network() -> bool:
    """Only the host's network has the bridges of a container engine."""
    return any(Path("/sys/class/net").glob("*/bridge"))


def read_tcp_tables() -> dict[str, list[str]]:
    """Return the rows of the kernel's tables `tcp` and `tcp6`."""
    return {one.name: one.read_text().splitlines()[1:] for one in sorted(_PROC.glob("net/tcp*"))}


# -- other processes


def die_with(parent: int) -> Callable[[], None]:
    """Return a function with which a child asks Linux for SIGKILL when `parent` exits.

    The child calls the function between fork and exec. On other systems, workers end when their
    socket to the parent closes, and the next `dev` stops the nodes of a killed one.
    """

    def arm() -> None:
        if IS_LINUX:
            _LIBC.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        if os.getppid() != parent:  # the parent exited before the call of prctl
            os._exit(1)

    return arm


def writes_to(pid: int, path: Path) -> bool:
    """Whether that file is the standard output of a process. Only Linux can tell."""
    try:
        return path.samefile(_PROC / str(pid) / "fd" / "1")
    except OSError:
        return False


def list_descriptors() -> list[int]:
    """Return the open file descriptors of this process. Raises OSError."""
    return [int(name) for name in os.listdir("/dev/fd")]


class Process(NamedTuple):
    """A running process."""

    parent: int
    command: str
    """The arguments, separated by spaces."""


def find_process(pid: int) -> Process | None:
    """Return None if the process has ended, or if this user cannot see it."""
    try:
        if IS_LINUX:
            # The fields follow the process name, which may contain spaces and parentheses.
            state, parent, *_ = (_PROC / f"{pid}/stat").read_bytes().rpartition(b")")[2].split()
            command = (_PROC / f"{pid}/cmdline").read_bytes().replace(b"\0", b" ")
        else:
            ps = ["ps", "-ww", "-o", "stat=", "-o", "ppid=", "-o", "args=", "-p", str(pid)]
            row = subprocess.run(ps, capture_output=True, check=False).stdout
            state, parent, command = row.split(maxsplit=2)
    except OSError, ValueError:
        return None
    if state.startswith(b"Z"):
        return None
    return Process(int(parent), command.decode(errors="replace").strip())


def find_listener(port: int) -> int | None:
    """Return the id of the process that listens on a TCP port, if /proc shows it."""
    sockets = set()
    for table in ("tcp", "tcp6"):
        with contextlib.suppress(OSError):
            for fields in map(str.split, (_PROC / "net" / table).read_text().splitlines()[1:]):
                if fields[3] == _LISTEN and int(fields[1].rpartition(":")[2], 16) == port:
                    sockets.add(f"socket:[{fields[9]}]")
    for folder in _PROC.glob("[0-9]*") if sockets else ():
        with contextlib.suppress(OSError):
            if any(os.readlink(link) in sockets for link in (folder / "fd").iterdir()):
                return int(folder.name)
    return None


def find_lock_holder(path: str) -> int | None:
    """Return the id of the process that holds a file's flock, if /proc shows it."""
    try:
        inode = str(os.stat(path).st_ino)
        locks = (_PROC / "locks").read_text().splitlines()
    except OSError:
        return None
    for fields in map(str.split, locks):
        # Files on different file systems can have the same inode number.
        may_match = fields[1] == "FLOCK" and fields[5].rpartition(":")[2] == inode
        if may_match and _has_open(int(fields[4]), os.path.realpath(path)):
            return int(fields[4])
    return None


def _has_open(pid: int, path: str) -> bool:
    try:
        return any(os.path.realpath(link) == path for link in (_PROC / f"{pid}/fd").iterdir())
    except OSError:
        # The process may belong to another user, so check only that it exists.
        return os.path.exists(_PROC / str(pid))


def boot_id() -> str:
    """Identify the running machine. Without Linux's boot ID, the host name has to do."""
    try:
        return (_PROC / "sys/kernel/random/boot_id").read_text().strip()
    except OSError:
        return socket.gethostname()
