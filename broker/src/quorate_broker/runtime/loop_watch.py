"""Reports an event loop that stays busy, with the traffic and the clients that fill it.

The loop also runs Raft. Queues grow quickly as it nears its limit, so the report comes well before
that. Read next: `shared.loop_load`, which measures; `interfaces.admin.findings.reported`.
"""

from __future__ import annotations

import logging
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping

from quorate_broker.core.metadata.conditions import Condition, Conditions, Trouble
from quorate_broker.shared import loop_load, text, waiting
from quorate_broker.shared.loop_load import Account, LoopLoad, Shares, Totals, Traffic

log = logging.getLogger("quorate_broker.loop_watch")

WINDOW_S = 5
"""The length of a window, which is the period of one measurement of the loop's load."""
JUDGED_WINDOWS = 4
"""The number of recent windows whose load is averaged. The average evens out a single burst or a
garbage collection, and finds a client that fills the loop with short pauses."""
BUSY_SHARE = 0.7
"""The share of the time for which the loop must be busy before the broker reports it."""
CALM_SHARE = 0.5
"""The report ends once the loop is busy for less than this share of the time."""
REWORD_WINDOWS = 12
"""The number of windows between two updates of the report's text. Updates are rare, because all
brokers pass on each of them."""
NAMED_KINDS = 2
NAMED_CLIENTS = 3
LEAST_NAMED_SHARE = 0.05
"""A kind of traffic with a lower share of the time is not a cause, so its clients are not named."""
LEAST_OF_HEAVIEST = 0.1
"""A client with a lower part of the heaviest client's time is a bystander, and is not named."""
STARVED_SHARE = 0.75
"""A loop lacks CPU time if it runs for less than this share of the time in which it is busy."""
SHOWN_LENGTH = 40


class LoopWatch:
    """Sets and clears the condition `event_loop_busy` of one broker."""

    def __init__(self, load: LoopLoad, conditions: Conditions) -> None:
        self._load = load
        self._conditions = conditions
        self._totals = deque([load.totals()], JUDGED_WINDOWS + 1)
        self._accounts: deque[Mapping[Account, float]] = deque(maxlen=JUDGED_WINDOWS)
        self._reported_windows = 0

    def end_window(self) -> None:
        self._totals.append(self._load.totals())
        self._accounts.append(self._load.take_accounts())
        span = _subtract(self._totals[-1], self._totals[0])
        least_share = CALM_SHARE if self._reported_windows else BUSY_SHARE
        if len(self._accounts) < JUDGED_WINDOWS or span.busy_s < least_share * span.elapsed_s:
            self._reported_windows = 0
            self._load.blamed = ()
            self._conditions.clear(Trouble.EVENT_LOOP_BUSY)
            return
        if self._reported_windows % REWORD_WINDOWS == 0:
            self._load.blamed = _blame(span, self._accounts)
            reason = _describe(span, self._load.blamed)
            self._conditions.report(Condition(Trouble.EVENT_LOOP_BUSY, reason))
            if not self._reported_windows:
                log.warning("The event loop is near its limit: %s", reason)
        self._reported_windows += 1


async def run(
    conditions: Conditions, changes: waiting.Changes, is_serving: Callable[[], bool]
) -> None:
    """Watches the running event loop, if it is measured.

    The watch begins once the broker serves, because a starting broker is expected to be busy.
    """
    if (load := loop_load.find()) is None:
        return
    await changes.until(is_serving)
    await waiting.every(WINDOW_S, LoopWatch(load, conditions).end_window)


def _subtract(now: Totals, before: Totals) -> Totals:
    return Totals(
        now.elapsed_s - before.elapsed_s,
        now.busy_s - before.busy_s,
        now.cpu_s - before.cpu_s,
        {kind: seconds - before.traffic_s[kind] for kind, seconds in now.traffic_s.items()},
    )


def _find_heaviest(span: Totals) -> dict[Traffic, float]:
    """Returns the kinds of traffic that the report names, with their shares of the time."""
    kinds = sorted(span.traffic_s.items(), key=lambda entry: entry[1], reverse=True)[:NAMED_KINDS]
    shares = {kind: seconds / span.elapsed_s for kind, seconds in kinds}
    return {kind: share for kind, share in shares.items() if share >= LEAST_NAMED_SHARE}


def _blame(span: Totals, windows: Iterable[Mapping[Account, float]]) -> Shares:
    kinds = _find_heaviest(span)
    shares: defaultdict[Account, float] = defaultdict(float)
    for accounts in windows:
        for account, seconds in accounts.items():
            if account.traffic in kinds:
                shares[account] += seconds / span.elapsed_s
    heaviest = sorted(shares.items(), key=lambda entry: entry[1], reverse=True)[:NAMED_CLIENTS]
    return [one for one in heaviest if one[1] >= LEAST_OF_HEAVIEST * heaviest[0][1]]


def _describe(span: Totals, blamed: Shares) -> str:
    """Returns the report's text. The clients come last, because a long text is cut off."""
    load = f"it is busy {span.busy_s / span.elapsed_s:.0%} of the time"
    if span.cpu_s < STARVED_SHARE * span.busy_s:
        load += f", but gets only {span.cpu_s / span.elapsed_s:.0%} of a core"
    if not blamed:
        return f"{load}. The requests of Kafka clients are not the cause"
    kinds = " and ".join(f"{kind} ({share:.0%})" for kind, share in _find_heaviest(span).items())
    clients = ", ".join(f"{_name(account)} ({share:.0%})" for account, share in blamed)
    return f"{load}. The heaviest traffic is {kinds}, led by {clients}"


def _name(account: Account) -> str:
    if account.address:
        return f"address {account.address}"
    return name_client(account.user, account.client_id)


def name_client(user: str, client_id: str) -> str:
    return f'client "{_shorten(client_id)}" of user "{_shorten(user)}"'


def _shorten(name: str) -> str:
    shown = text.escape(name)
    return shown if len(shown) <= SHOWN_LENGTH else f"{shown[: SHOWN_LENGTH - 1]}…"
