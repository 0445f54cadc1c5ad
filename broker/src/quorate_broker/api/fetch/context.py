"""The interface through which the Fetch handler accesses the broker."""

from __future__ import annotations

from typing import Protocol

from quorate_broker.api.context import PartitionContext
from quorate_broker.api.fetch.fetch_sessions import FetchSessions


class FetchContext(PartitionContext, Protocol):
    """Extends the context with the fetch sessions."""

    @property
    def fetch_sessions(self) -> FetchSessions: ...
