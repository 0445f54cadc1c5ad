"""Parses Kafka's lists of listeners, with the defaults of its images (KIP-103)."""

from __future__ import annotations

import re
from dataclasses import dataclass

from quorate_broker.cli.kafka_image.translation.properties import Properties, normalize, split
from quorate_broker.shared import config
from quorate_broker.shared.config.listeners import PROTOCOLS
from quorate_broker.shared.config.network import WILDCARD_HOSTS, bare

_ENTRY = re.compile(r"([\w-]+)://(\[[^]]+\]|[^:/]*):([0-9]{1,5})")
_MAP = "listener.security.protocol.map"


@dataclass(frozen=True, slots=True)
class Listener:
    name: str
    address: config.Address
    advertised: config.Address
    protocol: str
    is_controller: bool

    @property
    def prefix(self) -> str:
        """The beginning of the properties that apply only to this listener."""
        return f"listener.name.{normalize(self.name)}."


def read(given: Properties, host_name: str) -> list[Listener]:
    """Raises ConfigError."""
    bound = _parse(given, "listeners")
    advertised = _parse(given, "advertised.listeners")
    if not advertised and bound.keys() <= {"PLAINTEXT"}:
        advertised = _read_old_address(given)
        if advertised and not bound:
            bound = {"PLAINTEXT": config.Address("", _take_port(given, "port"))}
    if not bound:
        advertised = advertised or {"PLAINTEXT": config.Address("localhost", 9092)}
        bound = {name: config.Address("", one.port) for name, one in advertised.items()}
    if unknown := sorted(advertised.keys() - bound.keys()):
        raise given.refuse(
            "advertised.listeners", f"add {unknown[0]} to {given.origin('listeners')}"
        )
    controllers = split(given.take("controller.listener.names").upper())
    protocols = dict.fromkeys(controllers, "PLAINTEXT") | {one: one for one in PROTOCOLS}
    for name, _, protocol in (one.partition(":") for one in split(given.take(_MAP).upper())):
        protocols[name.strip()] = protocol.strip()
    found = []
    for name, address in bound.items():
        if protocols.get(name) not in PROTOCOLS:
            raise given.refuse(_MAP, f"map the listener {name} to one of {', '.join(PROTOCOLS)}")
        shown = advertised.get(name, address)
        if shown.host in WILDCARD_HOSTS:
            shown = config.Address(host_name, shown.port)
        local = config.Address(address.host or "0.0.0.0", address.port)
        found.append(Listener(name, local, shown, protocols[name], name in controllers))
    return found


def _read_old_address(given: Properties) -> dict[str, config.Address]:
    """Kafka had these settings until version 3.0."""
    if not (host := given.take("advertised.host.name")):
        return {}
    return {"PLAINTEXT": config.Address(host, _take_port(given, "advertised.port", "port"))}


def _take_port(given: Properties, *names: str) -> int:
    if not (text := given.take(*names) or "9092").isdecimal():
        raise given.refuse(names[0], f"must be a number, not {text!r}")
    return int(text)


def _parse(given: Properties, name: str) -> dict[str, config.Address]:
    found = {}
    for text in split(given.take(name)):
        if (match := _ENTRY.fullmatch(text)) is None:
            raise given.refuse(name, f"each listener must be NAME://HOST:PORT, not {text!r}")
        if match[1].upper() in found:
            raise given.refuse(name, f"the listener {match[1]} appears twice")
        found[match[1].upper()] = config.Address(bare(match[2]), int(match[3]))
    return found
