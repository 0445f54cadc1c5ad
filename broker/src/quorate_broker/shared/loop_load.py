"""Measures how busy the event loop is, and which traffic and clients keep it busy.

The loop is *busy* whenever it does not wait for events. This is elapsed time instead of CPU time,
because a loop that waits for a core or for Python's global lock delays Raft just as much. The code
that serves a client charges its time to an `Account`. Work that many clients share, such as
replication, belongs to no account. Clients can make up any number of client ids, so only the
heaviest accounts are kept. Read next: `runtime.loop_watch`, which reports a loop that stays busy.
"""

from __future__ import annotations

import asyncio
import enum
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

KEPT_ACCOUNTS = 500
"""When there are twice as many accounts, only this number of the heaviest ones is kept."""


class Traffic(enum.StrEnum):
    """The kinds of traffic. Each value is also a value of the metrics' label `traffic`."""

    PRODUCE = "produce"
    RECOMPRESSION = "recompression"
    FETCH = "fetch"
    OBJECT_STORE = "object_store"
    TRANSACTIONS = "transactions"
    SHARE_GROUPS = "share_groups"
    COMMITS = "commits"
    HEARTBEATS = "heartbeats"
    REBALANCES = "rebalances"
    OFFSET_LOOKUPS = "offset_lookups"
    METADATA = "metadata"
    CONNECTIONS = "connections"
    ADMINISTRATION = "administration"


class Account(NamedTuple):
    """One kind of traffic of one client. As with quotas, connections belong to an address, and all
    other traffic belongs to a user and a client id."""

    traffic: Traffic
    user: str = ""
    client_id: str = ""
    address: str = ""


class Totals(NamedTuple):
    """The seconds since the loop was created."""

    elapsed_s: float
    busy_s: float
    cpu_s: float
    traffic_s: Mapping[Traffic, float]


Shares = Sequence[tuple[Account, float]]
"""Accounts with their shares of the elapsed time, the largest share first."""


@dataclass(frozen=True, slots=True)
class LoadReport:
    """The figures for metrics."""

    totals: Totals
    blamed: Shares


class LoopLoad:
    """Keeps the figures of one event loop. Only the loop's thread may use it."""

    def __init__(self, cpu_s: Callable[[], float], now_s: Callable[[], float]) -> None:
        self._cpu_s = cpu_s
        self.now_s = now_s
        self._began_s = now_s()
        self._began_cpu_s = cpu_s()
        self.waited_s = 0.0
        """The time for which the loop has waited for events. Its selector adds to it."""
        self.blamed: Shares = ()
        """The heaviest accounts, while the loop is reported as busy."""
        self._charged_s = 0.0
        self._traffic_s = dict.fromkeys(Traffic, 0.0)
        self._accounts: dict[Account, float] = {}

    def charge(self, account: Account, seconds: float) -> None:
        self._charged_s += seconds
        self._traffic_s[account.traffic] += seconds
        accounts = self._accounts
        accounts[account] = accounts.get(account, 0.0) + seconds
        if len(accounts) >= 2 * KEPT_ACCOUNTS:
            self._accounts = dict(
                sorted(accounts.items(), key=lambda entry: -entry[1])[:KEPT_ACCOUNTS]
            )

    def measure(self, account: Account, work: Callable[[], None]) -> None:
        """Calls `work`, and charges the time that `work` has not charged to other accounts."""
        began_s = self.now_s() - self._charged_s
        work()
        self.charge(account, max(0.0, self.now_s() - self._charged_s - began_s))

    def take_accounts(self) -> Mapping[Account, float]:
        """Returns the seconds of the heaviest accounts since the last call."""
        accounts = self._accounts
        self._accounts = {}
        return accounts

    def totals(self) -> Totals:
        elapsed_s = self.now_s() - self._began_s
        cpu_s = self._cpu_s() - self._began_cpu_s
        return Totals(elapsed_s, elapsed_s - self.waited_s, cpu_s, dict(self._traffic_s))


def find() -> LoopLoad | None:
    """Returns the figures of the running event loop. A simulated loop has none."""
    load: LoopLoad | None = getattr(asyncio.get_running_loop(), "load", None)
    return load


def report() -> LoadReport | None:
    return None if (load := find()) is None else LoadReport(load.totals(), load.blamed)


def measure_connection(address: str, work: Callable[[], None]) -> None:
    """Calls `work`, which sets up a connection from `address`."""
    if (load := find()) is None:
        work()
    else:
        load.measure(Account(Traffic.CONNECTIONS, address=address), work)
