"""Measures the clients' quota usage, and computes their throttle times.

Each broker has one manager. As in Kafka, quotas apply per broker: a client can use its whole quota
on every broker. Clients that share a quota share a `Usage`. Clients can make up any number of
client ids, so the number of `Usage` entries is limited. When the limit is reached, the least
recently used entry is evicted. A new entry starts with an unused quota.

Every request is recorded. If the client then exceeds its quota, the broker stops reading from the
client's connection for the time that `throttle` returns (KIP-219).

The Rust extension (the native data path) serves some connections without calling Python. For these
connections, the manager gives the extension an allowance, with which the extension throttles the
clients itself. Next: `net.clients.throttling`, which pauses the connection.
"""

from __future__ import annotations

import itertools
import math
import sys
from collections import OrderedDict
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from quorate_broker.core.quotas import quotas
from quorate_broker.core.quotas.allowances import RENEWAL_MS, Allowance, ClientQuota, LentQuota
from quorate_broker.core.quotas.connection_rates import ConnectionRates
from quorate_broker.core.quotas.mutation_rates import MutationRates
from quorate_broker.core.quotas.quotas import Limits, Quota, Quotas
from quorate_broker.core.quotas.rates import MAX_WAIT_MS, Debt, Rate, Windows, choose_fetch_ms
from quorate_broker.shared.bounded_map import BoundedMap

MAX_USAGES = 10_000
MAX_REPORTED = 100
MAX_REPORTED_NAME = 256
"""The longest name that is reported as a metric label. Client ids may have 32,767 characters."""
_MAX_RESOLVED = 4 * MAX_USAGES

_UsageKey = tuple[str, str | None, str | None]


@dataclass(frozen=True, slots=True)
class UsageReport:
    """The current usage of the clients that share a quota."""

    key: str
    user: str
    """The user name, or an empty string if all users share the quota."""
    client_id: str
    """The client id, or an empty string if all client ids share the quota."""
    rate: float
    throttle_ms: float
    """The average throttle time in the current windows."""

    @property
    def has_short_names(self) -> bool:
        return max(len(self.user), len(self.client_id)) <= MAX_REPORTED_NAME


@dataclass(frozen=True, slots=True)
class QuotaReport:
    """The quota metrics of one broker."""

    throttled_seconds: Mapping[str, float]
    """The total throttle time since the broker started, by kind of quota."""
    usages: tuple[UsageReport, ...] = ()
    """The usage of recently active clients that have a quota; at most `MAX_REPORTED` entries."""


class Usage:
    """The measured usage of the clients that share a quota."""

    __slots__ = ("debt", "key", "quota", "rate", "waits")

    def __init__(self, key: str, quota: Quota, windows: Windows) -> None:
        self.key = key
        self.quota = quota
        self.rate = Rate(windows)
        self.waits = Rate(windows)
        """The throttle times, in milliseconds."""
        self.debt = Debt(windows)

    def record(self, amount: float, now_ms: int, took_ms: int = 0) -> None:
        self.rate.record(amount, now_ms, took_ms=took_ms)
        if self.key != quotas.REQUEST_PERCENTAGE:  # as in Kafka, time is forgiven
            self.debt.record(amount, self.quota.limit, now_ms)

    def is_idle(self, now_ms: int) -> bool:
        return self.rate.is_idle(now_ms) and self.debt.find_ms(self.quota.limit, now_ms) <= 0

    def report(self, now_ms: int) -> UsageReport:
        return UsageReport(
            self.key,
            self.quota.user or "",
            self.quota.client_id or "",
            self.rate.per_second(now_ms),
            self.waits.mean(now_ms),
        )


class QuotaManager:
    """All quotas on one broker."""

    def __init__(self, max_usages: int = MAX_USAGES) -> None:
        self.is_active = False
        """Whether any quota exists for users or client ids."""
        self.measures_time = False
        """Whether any `request_percentage` quota exists."""
        self.connections = ConnectionRates()
        self.mutations = MutationRates()
        self._all_quotas: Quotas = {}
        self._windows = Windows()
        self._limits: dict[str, Limits] = {}
        self._usages: BoundedMap[_UsageKey, Usage] = BoundedMap(max_usages)
        """The usage of each quota, with the least recently used entry first."""
        self._throttled_ms = dict.fromkeys(quotas.CLIENT_QUOTA_KEYS, 0)
        self._resolved: BoundedMap[tuple[str, str, str], Quota | None] = BoundedMap(_MAX_RESOLVED)
        """A cache of quota lookups."""
        self._lent: OrderedDict[_UsageKey, LentQuota] = OrderedDict()
        """The allowances, in the order of their last renewal."""

    def configure(self, all_quotas: Quotas, windows: Windows) -> None:
        """Apply new quotas. Earlier usage counts against the new quotas, unless the quota windows
        change."""
        if all_quotas is self._all_quotas and windows == self._windows:
            return
        if windows != self._windows:
            self._windows = windows
            self._usages.clear()
        self._all_quotas = all_quotas
        every = {key: quotas.limits_of(all_quotas, key) for key in quotas.CLIENT_QUOTA_KEYS}
        self._limits = {key: limits for key, limits in every.items() if limits}
        self._resolved.clear()
        self.is_active = bool(self._limits)
        self.measures_time = quotas.REQUEST_PERCENTAGE in self._limits
        self.connections.configure(all_quotas, windows.full_ms)
        self.mutations.configure(all_quotas, windows.full_ms)

    def find_client_quota(self, key: str, user: str, client_id: str) -> ClientQuota | None:
        """Returns the quota of this kind that applies to the client, if any."""
        quota = self._find(key, user, client_id)
        burst = 0.0 if quota is None else quota.limit * self._windows.full_ms / 1000
        return None if quota is None else ClientQuota(key, quota, burst)

    def lend(self, applied: ClientQuota, create: Callable[[], Allowance], now_ms: int) -> Allowance:
        """Return the allowance for a connection, which may use it until `take_back` is called.

        Connections that share a quota get the same allowance.
        """
        lent = self._lent.get(applied.shared_by) or LentQuota(applied, create(), now_ms)
        self._lent[applied.shared_by] = lent
        lent.applied = applied
        lent.connections = lent.connections + 1
        self._count(applied.key, applied.quota, 0, now_ms)
        return lent.allowance

    def take_back(self, applied: ClientQuota, now_ms: int) -> None:
        """Record that a connection no longer uses its allowance.

        This happens when the connection closes, or when Python serves the connection again.
        """
        lent = self._lent[applied.shared_by]
        self._count(applied.key, lent.applied.quota, 0, now_ms)
        lent.connections -= 1
        if not lent.connections:
            del self._lent[applied.shared_by]

    def renew_allowances(self, now_ms: int) -> None:
        """Record the usage of the allowances that are due, and renew them."""
        while lent := next(iter(self._lent.values()), None):
            if now_ms - lent.renewed_ms < RENEWAL_MS:
                return
            self._count(lent.applied.key, lent.applied.quota, 0, now_ms)

    def record(self, key: str, user: str, client_id: str, amount: float, now_ms: int) -> None:
        """Add `amount` to the client's usage of the quota named `key`, if such a quota applies."""
        quota = self._find(key, user, client_id)
        if quota is not None:
            self._count(key, quota, amount, now_ms)

    def throttle(self, key: str, user: str, client_id: str, amount: float, now_ms: int) -> int:
        """Count `amount`, and return how many milliseconds the client has to wait from now on."""
        quota = self._find(key, user, client_id)
        if quota is None:
            return 0
        usage = self._count(key, quota, amount, now_ms)
        window_ms = usage.rate.wait_ms(quota.limit, now_ms, self._max_wait_ms(key))
        wait_ms = max(window_ms, round(usage.debt.find_ms(quota.limit, now_ms)))
        self._count_waits(usage, 1, wait_ms, now_ms)
        return wait_ms

    def find_fetch_room(
        self, user: str, client_id: str, times_withheld: int, now_ms: int
    ) -> int | None:
        """Returns the bytes that a Fetch response may have now, or None without a quota.

        With 0, the response has no records. Otherwise its first batch may be larger.
        """
        quota = self._find(quotas.CONSUMER_BYTE_RATE, user, client_id)
        if quota is None:
            return None
        usage = self._count(quotas.CONSUMER_BYTE_RATE, quota, 0, now_ms)
        room_ms = choose_fetch_ms(usage.debt.find_ms(quota.limit, now_ms), times_withheld)
        return math.ceil(min(room_ms * quota.limit / 1000, sys.maxsize))

    def _max_wait_ms(self, key: str) -> int:
        """As in Kafka, a client that exceeds `request_percentage` waits for at most one window."""
        is_time = key == quotas.REQUEST_PERCENTAGE
        return min(self._windows.size_ms, MAX_WAIT_MS) if is_time else MAX_WAIT_MS

    def _count_waits(self, usage: Usage, count: int, total_ms: int, now_ms: int) -> None:
        if total_ms:
            usage.waits.record(total_ms, now_ms, count)
            self._throttled_ms[usage.key] += total_ms

    def burst(self, key: str, user: str, client_id: str) -> float | None:
        """The largest amount that one request may record without throttling; None if unlimited."""
        applied = self.find_client_quota(key, user, client_id)
        return None if applied is None else applied.burst

    def report(self, now_ms: int) -> QuotaReport:
        """Return the quota metrics of at most `MAX_REPORTED` clients, most throttled first."""
        for lent in tuple(self._lent.values()):
            self._count(lent.applied.key, lent.applied.quota, 0, now_ms)
        latest = itertools.islice(reversed(self._usages.values()), 10 * MAX_REPORTED)
        reports = [usage.report(now_ms) for usage in latest if not usage.rate.is_idle(now_ms)]
        # After quotas have changed, an old and a new usage may have the same labels. Keep the
        # newest.
        distinct = {(one.key, one.user, one.client_id): one for one in reversed(reports)}
        shown = [one for one in distinct.values() if one.has_short_names]
        shown.sort(key=lambda report: report.throttle_ms, reverse=True)
        waits = self._throttled_ms | {
            quotas.CONNECTION_CREATION_RATE: self.connections.throttled_ms,
            quotas.CONTROLLER_MUTATION_RATE: self.mutations.throttled_ms,
        }
        return QuotaReport(
            {key: wait_ms / 1000 for key, wait_ms in waits.items()}, tuple(shown[:MAX_REPORTED])
        )

    def _find(self, key: str, user: str, client_id: str) -> Quota | None:
        limits = self._limits.get(key)
        if limits is None:
            return None
        client = key, user, client_id
        if client not in self._resolved:
            self._resolved[client] = quotas.find(limits, user, client_id)
        return self._resolved[client]

    def _count(self, key: str, quota: Quota, amount: float, now_ms: int) -> Usage:
        """Record `amount` plus the native data path's usage, and renew the allowance."""
        usage = self._usage(key, quota, now_ms)
        lent = self._lent.get((key, quota.user, quota.client_id))
        if lent is not None:
            used, waits, waited_ms = lent.collect()
            if used:
                usage.record(used, now_ms, took_ms=now_ms - lent.renewed_ms)
            self._count_waits(usage, waits, waited_ms, now_ms)
        if amount:
            usage.record(amount, now_ms)
        if lent is not None:
            limit = lent.applied.quota.limit
            debt_ms = usage.debt.find_ms(limit, now_ms)
            excess_ms = max(usage.rate.excess_ms(limit, now_ms), debt_ms)
            lent.renew(excess_ms, debt_ms, self._max_wait_ms(key), now_ms)
            self._lent.move_to_end(lent.applied.shared_by)
        return usage

    def _usage(self, key: str, quota: Quota, now_ms: int) -> Usage:
        shared_by = key, quota.user, quota.client_id
        usage = self._usages.get(shared_by)
        if usage is None:
            self._usages.evict_while(lambda oldest: oldest.is_idle(now_ms))
            usage = self._usages[shared_by] = Usage(key, quota, self._windows)
        else:
            usage.quota = quota
            self._usages.move_to_end(shared_by)
        return usage
