"""Parses the addresses in the configuration: `host:port` values and seeds.

A seed is a broker that takes part in forming the cluster. It is written as `id@host:port`, with the
broker's node id and RPC address. Read next: `listeners`.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

WILDCARD_HOSTS = frozenset({"0.0.0.0", "::", ""})
SEED = re.compile(r"(?P<id>[0-9]{1,9})@(?P<address>.+)")
PLACEHOLDERS = frozenset({"pod", "node_id", "ordinal"})


@dataclass(frozen=True, slots=True, order=True)
class Address:
    """Host and port."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


@dataclass(frozen=True, slots=True, order=True)
class Seed:
    """A broker node that takes part in forming the cluster, and its inter-broker address."""

    node_id: int
    host: str
    port: int

    @property
    def address(self) -> Address:
        return Address(self.host, self.port)

    def __str__(self) -> str:
        return f"{self.node_id}@{self.address}"


def parse_address(text: str) -> Address:
    """Parse `host:port` or `[v6]:port`. Raises ValueError for anything else."""
    host, colon, port = text.rpartition(":")
    if not colon or not host or not port.isascii() or not port.isdigit():
        raise ValueError(f"must be host:port, not {text!r}")
    if ":" in host and bare(host) == host:
        raise ValueError(f"must be [host]:port for an IPv6 address, not {text!r}")
    if not 1 <= int(port) <= 65535:
        raise ValueError(f"port must be from 1 to 65535, not {port}")
    return Address(bare(host), int(port))


def check_seeds(values: tuple[str, ...]) -> tuple[Seed, ...]:
    """Parse the seeds and sort them by id. Raises ValueError for an invalid or repeated seed."""
    seeds: dict[int, Seed] = {}
    for text in values:
        match = SEED.fullmatch(text)
        if match is None:
            raise ValueError(f"each seed must be id@host:port, not {text!r}")
        address = parse_address(match["address"])
        seed = Seed(int(match["id"]), address.host, address.port)
        if not 1 <= seed.node_id <= 99:
            raise ValueError(f"ids of brokers are 1 to 99, not {seed.node_id}")
        if seed.node_id in seeds:
            raise ValueError(f"id {seed.node_id} appears twice")
        seeds[seed.node_id] = seed
    return tuple(seeds[node_id] for node_id in sorted(seeds))


def bare(host: str) -> str:
    """Removes the brackets around an IPv6 address."""
    return host[1:-1] if host.startswith("[") and host.endswith("]") else host


def fill(template: str, pod: str, node_id: int) -> str:
    """Replace the placeholders of an advertised address. Raises ValueError."""
    names = set(re.findall(r"\{([^{}]*)\}", template))
    if names - PLACEHOLDERS:
        raise ValueError(
            f"advertised supports {{pod}}, {{node_id}} and {{ordinal}}, not {template!r}"
        )
    if "pod" in names and not pod:
        raise ValueError("advertised uses {pod}, but QUORATE_POD_NAME is not set")
    values = {"pod": pod, "node_id": str(node_id), "ordinal": str(node_id - 1)}
    return re.sub(r"\{([^{}]*)\}", lambda found: values[found[1]], template)
