"""Decides whether a broker's metadata is too old to serve clients with. This module does no I/O.

A broker cannot tell from its own log that it lacks a change, such as an ACL that denies access.
Brokers that follow a cluster leader therefore announce how far they have applied the log, and the
others pass that `Report` on. A broker is *outdated* once it has lacked a reported change for
`MAX_LAG_MS`, and stays so until it has caught up.

Only time with reports counts. Without a cluster leader nothing can change, nobody reports, and the
brokers keep serving. A broker that hears no report cannot know whether the cluster has no leader or
is out of its reach, so `unheard_ms` is left to a setting. Read next: `fence`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable

from quorate_broker.runtime.replicas.leaders import Report

MAX_LAG_MS = 10_000
CAUGHT_UP_MS = 2_000
"""An outdated broker has caught up when it lacks no older change. A busy log is always ahead."""
MAX_HOPS = 4
"""How often a report is passed on. Without a limit, brokers would repeat it to each other after the
cluster has lost its leader."""
REPORT_MS = 1_500
"""How long a report counts. A broker sends one every 500 ms."""
MAX_STEP_MS = 1_000
"""A longer time between two reviews was a pause of this broker, in which it served nobody."""


class Freshness:
    """Call `review` several times a second."""

    def __init__(self, now_ms: int) -> None:
        self.is_outdated = False
        self.report: Report | None = None
        """What this broker announces, or None if it knows of no cluster leader."""
        self.unheard_ms = 0
        """For how long no report has shown that the cluster has a leader."""
        self._reviewed_ms = now_ms
        self._heard_ms = 0
        """A clock that runs only while reports arrive."""
        self._lacking: deque[tuple[int, Report]] = deque()
        """The reports that are ahead of this broker, each with the first time that it was heard."""

    def review(
        self, now_ms: int, own: Report, has_leader: bool, heard: Iterable[tuple[Report, int]]
    ) -> None:
        """`heard` has the last report of each other broker, with its time."""
        step_ms = min(now_ms - self._reviewed_ms, MAX_STEP_MS)
        self._reviewed_ms = now_ms
        reports = [
            report._replace(hops=report.hops + 1)
            for report, at_ms in heard
            if now_ms - at_ms < REPORT_MS and 0 <= report.hops < MAX_HOPS
        ]
        if has_leader:
            reports.append(own)
        self.report = best = max(
            reports, key=lambda report: (*report[:2], -report.hops), default=None
        )
        self.unheard_ms = self.unheard_ms + step_ms if best is None else 0
        lacking = self._lacking
        while lacking and not lacking[0][1].is_ahead_of(own):
            lacking.popleft()
        if best is not None and best.is_ahead_of(own):
            self._heard_ms += step_ms
            if not lacking or best.is_ahead_of(lacking[-1][1]):
                lacking.append((self._heard_ms, best))
        while len(lacking) > 1 and self._heard_ms - lacking[1][0] >= MAX_LAG_MS:
            lacking.popleft()
        limit_ms = CAUGHT_UP_MS if self.is_outdated else MAX_LAG_MS
        self.is_outdated = bool(lacking) and self._heard_ms - lacking[0][0] >= limit_ms
