"""Exchanges the shared heartbeats with the other brokers, and finds out which are reachable.

A broker that is reached only through a third one is unreachable here, and its link is reported.
Read next: `raft.shared_heartbeats` for their meaning, and `scheduler` for what a change causes.
"""

from __future__ import annotations

from quorate_broker.core.metadata.conditions import Condition, Conditions, Trouble
from quorate_broker.interfaces.net.peers.peers import Peers
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.scheduler import Scheduler
from quorate_broker.runtime.settings.component_settings import topic_raft
from quorate_broker.shared.config import Settings

MAX_INTERVAL_MS = 100
"""The longest pause between two ticks, by which a broker's timeout may be noticed late."""
HEARTBEATS_PER_TIMEOUT = 4
"""Several heartbeats fit into a timeout, so that one late heartbeat causes no election."""


class Liveness:
    """Keeps a broker's `BrokerContacts` up to date. Call `tick` every `interval_ms`."""

    def __init__(
        self,
        scheduler: Scheduler,
        peers: Peers,
        leaders: Leaders,
        conditions: Conditions,
        settings: Settings,
    ) -> None:
        self._scheduler = scheduler
        self._peers = peers
        self._leaders = leaders
        self._conditions = conditions
        self._timeout_ms = topic_raft(settings).contact_timeout_ms
        self.interval_ms = min(MAX_INTERVAL_MS, -(-self._timeout_ms // HEARTBEATS_PER_TIMEOUT))

    def tick(self, now_ms: int) -> None:
        peers = self._peers
        scheduler = self._scheduler
        scheduler.subtract_pause(now_ms)
        scheduler.health.tick_due_ms = now_ms + self.interval_ms
        peers.send_heartbeats()
        peers.backlogs.adjust(now_ms)
        frames_ms = peers.find_last_frames_ms()
        usable = frames_ms.keys() - self._leaders.hung
        since_ms = now_ms - self._timeout_ms * scheduler.health.timeout_factor
        if changed := scheduler.contacts.update(frames_ms, usable, since_ms):
            scheduler.contacts_changed(changed)
        scheduler.review(now_ms)
        if detoured := tuple(peers.detoured):
            self._conditions.report(Condition(Trouble.LINK_BROKEN, brokers=detoured))
        else:
            self._conditions.clear(Trouble.LINK_BROKEN)
