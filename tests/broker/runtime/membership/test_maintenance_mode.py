"""A broker in maintenance mode reports the leaderships that it has left."""

from __future__ import annotations

import uuid

from quorate_broker.core.metadata import records
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.raft.messages import Peer
from quorate_broker.interfaces.admin.view import MaintenanceStatus
from quorate_broker.runtime.membership import maintenance_mode
from quorate_broker.runtime.replicas.leaders import LeaderClaim, Leaders
from quorate_broker.runtime.replicas.replica_manager import METADATA_GROUP, group_name

ONE, TWO, THREE = (Member(number, f"disk-{number}") for number in (1, 2, 3))
TOPIC = uuid.UUID(int=7)


class Node:
    """Broker 1 leads every partition of a topic, and metadata."""

    def __init__(self, partitions: int) -> None:
        self.me = Peer(1, "disk-1")
        self.up = {1, 2, 3}
        self.voter_ids = (1, 2, 3)
        self.leaders = Leaders()
        self.image = Image()
        self.image.apply(records.ClusterFormed("c", (ONE, TWO, THREE), 2))
        rows = ((ONE, TWO, THREE),) * partitions
        self.image.apply(records.TopicCreated(str(TOPIC), "t", rows, {}, False))
        groups = [METADATA_GROUP, *(group_name(TOPIC, index) for index in range(partitions))]
        for group in groups:
            self.leaders.update_from_leader(LeaderClaim(group, 1, 1, (1, 2, 3)))

    def alive(self, node_id: int) -> bool:
        return node_id in self.up


def test_the_status_counts_what_it_leads_and_what_nobody_else_can_lead() -> None:
    node = Node(2)

    def status() -> MaintenanceStatus:
        return maintenance_mode.status(node, node.leaders, node, 1)

    assert status() == MaintenanceStatus(partitions=3, eligible=3, failed=0)
    node.leaders.update_from_leader(LeaderClaim(METADATA_GROUP, 2, 2, (1, 2, 3)))
    node.leaders.update_from_leader(LeaderClaim(group_name(TOPIC, 0), 1, 1, (1,)))
    assert status() == MaintenanceStatus(partitions=3, eligible=2, failed=1)
    node.leaders.update_from_leader(LeaderClaim(group_name(TOPIC, 0), 2, 3, (1, 3)))
    node.leaders.update_from_leader(LeaderClaim(group_name(TOPIC, 1), 2, 3, (1, 3)))
    assert status() == MaintenanceStatus(partitions=3, eligible=0, failed=0)
