"""Lets the Rust extension (the native data path) throttle clients without calling Python.

The clients that share a quota share an *allowance*. The extension counts their usage in it, and
computes each throttle time from its `Terms`: the time grows with each unit that is used, and
shrinks as time passes. Only Python knows the quota windows. It collects the usage and renews the
terms once a second, and whenever it serves a request of one of these clients. A throttled client
therefore costs the event loop nothing for each request. Next: `quota_manager`,
`runtime.data_path.client_lending`.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple, Protocol

from quorate_broker.core.quotas.quotas import REQUEST_PERCENTAGE, Quota

RENEWAL_MS = 1_000
"""The length of the shortest possible quota window."""
_MICROSECONDS_PER_PERCENT = 10_000


class ClientQuota(NamedTuple):
    """A quota that applies to a client. `key` is its name, such as `producer_byte_rate`."""

    key: str
    quota: Quota
    burst: float
    """The total that may be used within the quota windows without throttling."""

    @property
    def shared_by(self) -> tuple[str, str | None, str | None]:
        return self.key, self.quota.user, self.quota.client_id


class Terms(NamedTuple):
    """How the extension computes throttle times until the next renewal."""

    since_ms: int
    counted: int
    """The part of the allowance's usage that `wait_ms` includes."""
    wait_ms: float
    """The throttle time at `since_ms`. It is negative while the clients are below their quota."""
    ms_per_unit: float
    max_wait_ms: int
    debt_ms: float
    """The value of `rates.Debt` at `since_ms`, which limits the size of Fetch responses."""


class Allowance(Protocol):
    """The extension's account of one quota, in bytes or microseconds."""

    def collect(self) -> tuple[int, int, int]:
        """Returns the usage since the allowance was created, and the number and the sum of the
        throttle times since the last call."""
        ...

    def renew(self, terms: Terms) -> None: ...


@dataclass(slots=True)
class LentQuota:
    """An allowance, and the number of connections that the extension serves with it."""

    applied: ClientQuota
    allowance: Allowance
    renewed_ms: int
    connections: int = 0
    _collected: int = 0

    @property
    def _units(self) -> int:
        return _MICROSECONDS_PER_PERCENT if self.applied.key == REQUEST_PERCENTAGE else 1

    def collect(self) -> tuple[float, int, int]:
        """Returns the usage since the last call in the quota's unit, and the number and the sum of
        the throttle times."""
        before = self._collected
        self._collected, waits, waited_ms = self.allowance.collect()
        return (self._collected - before) / self._units, waits, waited_ms

    def renew(self, wait_ms: float, debt_ms: float, max_wait_ms: int, now_ms: int) -> None:
        """`wait_ms` includes all the usage that `collect` has returned."""
        self.renewed_ms = now_ms
        ms_per_unit = 1000 / (self.applied.quota.limit * self._units)
        terms = Terms(now_ms, self._collected, wait_ms, ms_per_unit, max_wait_ms, debt_ms)
        self.allowance.renew(terms)
