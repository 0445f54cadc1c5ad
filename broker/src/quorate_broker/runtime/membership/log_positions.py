"""Shows that a disk's logs have not moved since the other brokers' snapshots were taken.

If most brokers restart from snapshots, a disk that has run for longer may have entries that their
history lacks. It has none if its logs were already where they are now at the time of each snapshot.
The disk is then as good as a snapshot of that same moment, and its broker may rejoin.

A running broker therefore stores `progress.IdleLogs`: a digest of its logs' positions, and for each
other broker a count that was reached after the logs had last moved. The logs may move again just
before a crash, so the claim counts only after the broker has compared the digest with its files.

A log whose only voter is this broker cannot diverge from another broker's, but it can differ from
an older snapshot of this same disk. These logs therefore have a second digest, with a count of this
broker. It covers only their offsets, because every restart raises their terms. Read next:
`metadata.membership.starts`.
"""

from __future__ import annotations

import functools
import hashlib
import uuid
from collections.abc import Collection, Mapping

from msgspec.structs import replace

from quorate_broker.core.log import vote_journal
from quorate_broker.core.log.batched_sync import run_steps
from quorate_broker.core.log.datadir import DataDir
from quorate_broker.core.log.disk import Disk
from quorate_broker.core.log.log import Log, LogSettings
from quorate_broker.core.log.progress import IdleLogs, Position, Report
from quorate_broker.core.log.recovery.recovery import Group
from quorate_broker.core.raft import membership
from quorate_broker.core.raft.messages import Peer
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager, group_name
from quorate_broker.shared import pacing

REPORTS_TO_SETTLE = 3
"""The last report before a change, and the one that may have been on its way, prove nothing."""


LogEnd = tuple[int, ...]


class _Ends:
    """The ends of some logs, and the brokers' first reports since one of these logs has moved."""

    def __init__(self) -> None:
        self._ends: dict[str, LogEnd] = {}
        self._digest: int | None = None
        self._reports: dict[int, list[Report]] = {}

    def update(self, group: str, end: LogEnd | None) -> None:
        if self._ends.get(group) == end:
            return
        if end is None:
            del self._ends[group]
        else:
            self._ends[group] = end
        self._digest = None
        self._reports.clear()

    def settle(self, heard: Mapping[int, Report]) -> dict[int, Report]:
        """Returns the counts that brokers have certainly reached after the logs had last moved."""
        settled = {}
        for node_id, report in heard.items():
            reports = self._reports.setdefault(node_id, [])
            if len(reports) < REPORTS_TO_SETTLE and report not in reports:
                reports.append(report)
            if len(reports) == REPORTS_TO_SETTLE:
                settled[node_id] = reports[-1]
        return settled

    async def find_digest(self) -> int:
        if self._digest is None:
            self._digest = 0
            async for group, end in pacing.paced(self._ends.items()):
                self._digest ^= _hash(group, end)
        return self._digest


class LogPositions:
    """Follows the positions of the open logs. Idle logs cost no work."""

    def __init__(self, manager: ReplicaManager, me: Peer) -> None:
        self._manager = manager
        self._me = me
        self._replicated = _Ends()
        self._unreplicated = _Ends()

    async def find_rest(self, heard: Mapping[int, Report], own: Report | None) -> IdleLogs | None:
        """Returns None unless the logs have rested for long enough. Call it once for each count."""
        driven = list(self._manager.driven)
        self._manager.driven.clear()
        async for group in pacing.paced(driven):
            self._update(group)
        mine = {} if own is None else {self._me.node_id: own}
        settled = self._replicated.settle(heard)
        counts = [
            *self._replicated.settle(mine).values(),
            *self._unreplicated.settle(mine).values(),
        ]
        if not settled:
            return None
        rest = IdleLogs(await self._replicated.find_digest(), settled)
        if len(counts) < 2:
            return rest
        (run, _), seconds = max(counts)
        digest = await self._unreplicated.find_digest()
        return replace(rest, own=Position(run, seconds), own_digest=digest)

    def _update(self, group: str) -> None:
        replicated: LogEnd | None = None
        unreplicated: LogEnd | None = None
        if (partition := self._manager.by_group(group)) is not None:
            log = partition.log
            if _may_diverge(log.membership[1], self._me):
                replicated = partition.state.term, log.last_term, log.last_index
            else:
                unreplicated = (log.next_offset,)
            if partition.state.loan is not None:  # the native extension appends without Python
                self._manager.driven.add(group)
        self._replicated.update(group, replicated)
        self._unreplicated.update(group, unreplicated)


def confirm(
    rest: IdleLogs, disk: Disk, datadir: DataDir, topic_ids: Collection[uuid.UUID]
) -> IdleLogs | None:
    """Returns the part of the claim that these topics' closed logs bear out. Blocking."""
    me = Peer(datadir.node.node_id, datadir.node.incarnation)
    votes = vote_journal.read_states(disk, datadir.journal_path) or {}
    facts = Group(None, membership.is_replicated)
    digest = own_digest = 0
    for topic_id, index in datadir.groups():
        if topic_id not in topic_ids:
            continue
        path = datadir.group_path(topic_id, index)
        opened = run_steps(disk, Log.open_steps(disk, path, LogSettings(), 0, facts))
        opened.close_unchanged()
        if opened.corrupt is not None:
            return None
        group = group_name(topic_id, index)
        if _may_diverge(opened.membership[1], me):
            term = votes[group].term if group in votes else 0
            digest ^= _hash(group, (term, opened.last_term, opened.last_index))
        else:
            own_digest ^= _hash(group, (opened.next_offset,))
    if digest != rest.digest:
        return None
    return replace(rest, is_confirmed=True, own=rest.own if own_digest == rest.own_digest else None)


@functools.lru_cache(maxsize=1_000)
def _may_diverge(members: bytes, me: Peer) -> bool:
    """The result is cached, because most logs of a broker have one of a few memberships."""
    return membership.decode(members).voter_sets != (frozenset({me}),)


def _hash(group: str, end: LogEnd) -> int:
    text = " ".join((group, *map(str, end)))
    return int.from_bytes(hashlib.blake2b(text.encode(), digest_size=8).digest())
