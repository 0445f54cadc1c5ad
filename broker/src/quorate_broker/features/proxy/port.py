"""The interface between the HTTP Proxy and the cluster, implemented by `local` and `remote`."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

import msgspec

from quorate_broker.core.security.principal import Client
from quorate_broker.core.wire.records import Headers
from quorate_broker.features.proxy.produce.producers import Producer
from quorate_broker.shared.errors import ErrorCode

MAX_HEADERS = 100
"""The maximum number of headers that a record of a request can have."""


class ProxyRecord(msgspec.Struct, frozen=True, gc=False):
    """A record to produce. `partition` is set only if the request specifies a partition."""

    key: bytes | None
    value: bytes | None
    partition: int | None = None
    headers: Headers = ()
    timestamp_ms: int | None = None
    flaw: str | None = None
    """The value of the header that says what is wrong with the record."""
    unconfirmed: Producer | None = None
    """The producer that has sent the record before, in a batch that may be in the log."""

    @property
    def cost(self) -> int:
        """The work of handling the record, as a number of items for `pacing`."""
        return 2 * (1 + len(self.headers)) + self.size // 128

    @property
    def size(self) -> int:
        size = len(self.key or b"") + len(self.value or b"")
        for name, value in self.headers:
            size += len(name.encode()) + len(value or b"")
        return size


@dataclass(frozen=True, slots=True)
class RecordResult:
    """The partition and offset of a record, or an error with offset -1."""

    partition: int
    offset: int
    error: ErrorCode = ErrorCode.NONE
    reason: str | None = dataclasses.field(default=None, compare=False)
    """The error message, if any."""
    unconfirmed: Producer | None = dataclasses.field(default=None, compare=False)
    """The producer of the record's batch, if that batch may be in the log despite the error."""


class ProxyPort(Protocol):
    """The cluster operations that the HTTP Proxy needs. No operation creates a topic."""

    @property
    def ready(self) -> bool: ...

    async def topics(self) -> list[str]:
        """Names of the topics that are not internal, sorted. Raises KafkaError."""
        ...

    async def brokers(self) -> list[int]:
        """Node ids of the brokers that are alive, sorted."""
        ...

    async def produce(
        self, topic: str, records: Sequence[ProxyRecord], client: Client, judge_each: bool = False
    ) -> list[RecordResult]:
        """Append the records for `client` with acks=all; return one result per record, in order.

        With `judge_each`, a record that the topic refuses does not keep others from being stored.
        Raises KafkaError if nothing was appended, for example UNKNOWN_TOPIC_OR_PARTITION.
        """
        ...

    async def may_read(self, topic: str) -> bool:
        """Whether the brokers let this port's user read the topic. On a broker, the app's
        authorizer decides instead. Raises KafkaError."""
        ...
