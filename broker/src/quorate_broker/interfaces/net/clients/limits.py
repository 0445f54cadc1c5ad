"""Limits on the resources that Kafka clients may use: every buffer and queue has a limit.

Next: `receive_buffer`, which checks the length of a frame.
"""

from __future__ import annotations

from dataclasses import dataclass

from quorate_broker.core.quotas.connection_rates import NO_RATE_LIMIT
from quorate_broker.shared.tcp.tls import MAX_HANDSHAKES

MIN_IDLE_MS = 1_000
_NEVER_IDLE_MS = 2**63 - 1


@dataclass(frozen=True, slots=True)
class ConnectionLimits:
    """The limits of one Kafka listener. Sizes are in bytes and times in milliseconds."""

    max_frame_bytes: int = 100 * 1024 * 1024
    """socket.request.max.bytes: a longer frame closes its connection before it is buffered."""
    max_in_flight: int = 64
    """The maximum number of concurrent requests per connection. Further requests wait in the
    receive buffer."""
    max_started_per_connection: int = 8
    """The maximum number of requests that a connection starts in one event loop iteration."""
    max_started_per_turn: int = 64
    """The maximum number of requests that the whole listener starts in one event loop iteration."""
    max_unsent_bytes: int = 1024 * 1024
    """A connection starts no further request while its unsent responses exceed this size."""
    max_connections: int = 10_000
    max_connections_per_ip: int = 6_000
    max_creation_rate: int = NO_RATE_LIMIT
    """max.connection.creation.rate: the new connections per second, of all listeners together."""
    max_handshakes: int = MAX_HANDSHAKES
    """The maximum number of TLS handshakes that have begun. Further ones wait."""
    max_unauthenticated: int = 2_000
    """The maximum number of connections that have not authenticated yet, on a SASL listener."""
    max_unauthenticated_per_ip: int = 500
    max_unauthenticated_frame_bytes: int = 64 * 1024
    """The maximum frame length before authentication. It is large enough for big OAuth tokens."""
    authentication_deadline_ms: int = 10_000
    """A client must authenticate within this time after it connects."""
    max_idle_ms: int = 10 * 60 * 1000
    """The idle timeout, connections.max.idle.ms. It also applies if a client stops reading
    responses."""
    frame_deadline_ms: int = 30_000
    """How long a client may be silent in the middle of a frame, or leave its response unread
    while memory is short."""
    min_rate: int = 64 * 1024
    """The minimum rate, in bytes per second, at which a client must send a long frame while other
    clients wait for its memory. The frame has `frame_deadline_ms` in addition."""
    buffer_budget_bytes: int = 256 * 1024 * 1024
    """The total size of all requests, on a listener that shares no `ClientMemory` with others. The
    first `receive_buffer.BASE_BYTES` of each buffer are not counted."""
    close_grace_ms: int = 1_000
    """How long a closing listener waits for requests in progress."""


def choose_max_idle_ms(wanted: int) -> int:
    """Return the idle timeout for a value of `connections.max.idle.ms`.

    A negative value disables the timeout.

    The timeout is at least one second. The server scans all connections four times per timeout, so
    a shorter timeout would waste CPU.
    """
    return _NEVER_IDLE_MS if wanted < 0 else max(MIN_IDLE_MS, wanted)
