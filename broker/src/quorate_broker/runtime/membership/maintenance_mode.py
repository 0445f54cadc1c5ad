"""Maintenance mode: a broker leads no partitions, so that it can restart without disruption.

The metadata records which broker is in maintenance mode (`core.metadata.membership.members`), so
the mode survives restarts. A broker in maintenance mode transfers its leaderships to in-sync
replicas, and does so again if it wins an election later. The other brokers transfer no leaderships
back to it (`replicas.fitness`). Replicas are not moved. Every broker can report the progress, since
all brokers know the leaders. Read next: `replicas.hand_over`.
"""

from __future__ import annotations

from collections.abc import Iterator

from quorate_broker.interfaces.admin.view import MaintenanceStatus
from quorate_broker.interfaces.net.peers.peers import Peers
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.replica_manager import METADATA_GROUP


def status(
    controller: Controller, leaders: Leaders, peers: Peers, node_id: int
) -> MaintenanceStatus:
    """Return the progress of a broker in maintenance mode, as this broker sees it."""
    partitions = 0
    can_move = 0
    cannot_move = 0
    for group, replicas in _replica_sets(controller):
        if node_id not in replicas:
            continue
        partitions += 1
        lead = leaders.get(group)
        if lead.leader_id == node_id and len(replicas) > 1:
            if any(peers.alive(one) for one in lead.isr if one != node_id):
                can_move += 1
            else:
                cannot_move += 1
    return MaintenanceStatus(
        partitions=partitions, eligible=can_move + cannot_move, failed=cannot_move
    )


def _replica_sets(controller: Controller) -> Iterator[tuple[str, tuple[int, ...]]]:
    """Yield the name of each Raft group, and the ids of the brokers that have its replicas."""
    image = controller.image
    yield METADATA_GROUP, controller.voter_ids
    for topic in image.topics.values():
        for info in topic.partitions:
            yield topic.groups[info.index], info.replicas
