"""Creates hosts in private network namespaces, joined by links with a delay and a rate.

Each host has one TUN device and no route to anything else. `forwarder.c` carries the packets,
because not every kernel has netem. A namespace belongs to a thread, so several networks can exist
side by side. The thread that creates a network becomes its host 0, which runs the clients.
"""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import mmap
import os
import pathlib
import struct
import subprocess
from collections.abc import Iterator

SOURCE = pathlib.Path(__file__).with_name("forwarder.c")
MTU = 9_000
QUEUE_S, SMALLEST_QUEUE_BYTES = 0.05, 64 << 10
CLIENTS = 0
DELAY_NS, NARROW_HOST, BYTES_PER_S, QUEUE_NS, OUTBOUND, INBOUND, OTHER = range(7)
"""The positions of the 64-bit words in the file that is shared with the forwarder."""
_CLONE_NEWNET, _TUNSETIFF, _IFF_TUN_NO_PI = 0x40000000, 0x400454CA, 0x1001
_LIBC = ctypes.CDLL(None, use_errno=True)


def address(host: int) -> str:
    return f"10.78.0.{100 + host}"


class Network:
    """Host 0 and `hosts` further hosts, at first without delay or limit."""

    def __init__(self, folder: pathlib.Path, hosts: int, stack: contextlib.ExitStack) -> None:
        """Closing `stack` ends the processes of all hosts, and removes the network."""
        self._folder, self._stack = folder, stack
        self._namespaces: dict[int, int] = {}
        self._processes: list[subprocess.Popen[bytes]] = []
        stack.callback(self.kill_all)
        devices = [self._add_host(host) for host in range(hosts + 1)]
        self._enter(CLIENTS)
        program, shared = folder / "forwarder", folder / "links"
        subprocess.run(["cc", "-O2", "-Wall", "-o", program, SOURCE], check=True)
        shared.write_bytes(bytes(mmap.PAGESIZE))
        with shared.open("r+b") as opened:
            self._words = memoryview(mmap.mmap(opened.fileno(), 0)).cast("q")
        # A link does not slow down when the machine is busy.
        command = ["nice", "-n", "-10", str(program), str(shared), *map(str, devices)]
        self.start(CLIENTS, command, descriptors=tuple(devices))

    def _add_host(self, host: int) -> int:
        """Moves this thread to a new namespace, and returns the descriptor of its device."""
        _check(_LIBC.unshare(_CLONE_NEWNET))
        self._namespaces[host] = self._open("/proc/thread-self/ns/net", os.O_RDONLY)
        device = self._open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(device, _TUNSETIFF, struct.pack("16sH22x", b"uplink", _IFF_TUN_NO_PI))
        commands = (
            "link set lo up",
            f"link set uplink up mtu {MTU} txqueuelen 10000",
            f"address add {address(host)}/24 dev uplink",
        )
        subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)
        # Otherwise a connection would begin with what TCP has learned about an earlier link.
        pathlib.Path("/proc/sys/net/ipv4/tcp_no_metrics_save").write_text("1")
        return device

    def _open(self, path: str, flags: int) -> int:
        descriptor = os.open(path, flags)
        self._stack.callback(os.close, descriptor)
        return descriptor

    def _enter(self, host: int) -> None:
        _check(_LIBC.setns(self._namespaces[host], _CLONE_NEWNET))

    @contextlib.contextmanager
    def on(self, host: int) -> Iterator[None]:
        """Sockets and processes that are created in this block belong to the host."""
        self._enter(host)
        try:
            yield
        finally:
            self._enter(CLIENTS)

    def start(
        self, host: int, command: list[str], descriptors: tuple[int, ...] = ()
    ) -> subprocess.Popen[bytes]:
        """Starts a process on a host. It ends with the calling thread at the latest."""
        with self.on(host), self.log_file(host).open("ab") as log:
            process = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", *command],
                stdout=log,
                stderr=log,
                pass_fds=descriptors,
            )
        self._processes.append(process)
        return process

    def kill_all(self) -> None:
        for process in self._processes:
            process.kill()
        for process in self._processes:
            process.wait()

    def log_file(self, host: int) -> pathlib.Path:
        return self._folder / f"host-{host}.log"

    def delay(self, round_trip_ms: float) -> None:
        """Sets the round-trip time between all hosts except that of the clients."""
        self._words[DELAY_NS] = int(round_trip_ms * 1e6 / 2)

    def limit(self, host: int, bytes_per_s: float) -> None:
        """Limits each direction of this host's link to the other brokers, and of no other host."""
        self._words[QUEUE_NS] = int(1e9 * max(QUEUE_S, SMALLEST_QUEUE_BYTES / bytes_per_s))
        self._words[NARROW_HOST], self._words[BYTES_PER_S] = host, int(bytes_per_s)

    def carried(self, *lanes: int) -> int:
        """Returns the bytes so far, with their TCP and IP headers, of `OUTBOUND`, `INBOUND` or
        `OTHER`. The first two are the directions of the limited link."""
        return sum(self._words[lane] for lane in lanes)


def _check(result: int) -> None:
    if result:
        reason = os.strerror(ctypes.get_errno())
        raise ValueError(f"--kind links cannot use network namespaces ({reason}): run it as root")
