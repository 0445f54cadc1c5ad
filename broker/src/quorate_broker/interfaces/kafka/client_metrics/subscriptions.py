"""Determines from the stored subscriptions which metrics a client must push. Next: `collector`."""

from __future__ import annotations

import uuid
import zlib
from collections.abc import Mapping
from dataclasses import dataclass

from quorate_broker.interfaces.kafka.client_metrics import settings
from quorate_broker.interfaces.kafka.client_metrics.settings import MATCH, METRICS
from quorate_broker.shared.text import format_uuid

Stored = Mapping[str, Mapping[str, str]]
"""The settings of each subscription, by its name."""


@dataclass(frozen=True, slots=True)
class Client:
    """A client that sends telemetry requests, with the attributes that `match` can select on."""

    instance_id: uuid.UUID
    """The zero UUID until the broker has assigned an id to the client."""
    client_id: str
    software_name: str
    software_version: str
    address: str
    port: int

    @property
    def instance_text(self) -> str:
        """The instance id in the format that Kafka clients use (URL-safe Base64)."""
        return format_uuid(self.instance_id)

    @property
    def attributes(self) -> Mapping[str, str]:
        """The client's attributes, by the names in `settings.CLIENT_ATTRIBUTES`."""
        return {
            "client_instance_id": self.instance_text,
            "client_id": self.client_id,
            "client_software_name": self.software_name,
            "client_software_version": self.software_version,
            "client_source_address": self.address,
            "client_source_port": str(self.port),
        }


@dataclass(frozen=True, slots=True)
class Subscription:
    """The result of merging all subscriptions that match one client."""

    id: int
    """The id changes when the metrics or the interval change. The client must then request its
    subscription again."""
    metrics: tuple[str, ...]
    """Prefixes of metric names. `*` alone means all metrics, and an empty tuple means none."""
    interval_ms: int


def find(stored: Stored, client: Client) -> Subscription:
    """Merges all subscriptions that match the client into one."""
    attributes = client.attributes
    matching = [
        own
        for own in stored.values()
        if all(one.applies(attributes) for one in settings.selectors(own.get(MATCH, "")))
    ]
    names = {name for own in matching for name in settings.split(own.get(METRICS, ""))}
    metrics = (settings.ALL_METRICS,) if settings.ALL_METRICS in names else tuple(sorted(names))
    interval_ms = min(map(settings.interval_ms, matching or ({},)))
    asked = f"{metrics} {interval_ms} {client.instance_id}"
    return Subscription(_signed(zlib.crc32(asked.encode())), metrics, interval_ms)


def _signed(number: int) -> int:
    """Reinterpret an unsigned 32-bit number as a signed 32-bit number."""
    return number - (1 << 32) if number >> 31 else number
