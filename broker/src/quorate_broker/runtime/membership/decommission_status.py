"""Reports the progress of a broker's decommission, based on the local metadata.

Read next: `membership_reconciler`, which removes a broker from the cluster once it is empty.
"""

from __future__ import annotations

from quorate_broker.core.metadata.image import Image, PartitionInfo, Topic
from quorate_broker.core.metadata.replicas import reassignment
from quorate_broker.core.partition.replica_state import NO_LEADER
from quorate_broker.interfaces.admin.view import Decommission, RemainingPartition
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager, group_name
from quorate_broker.shared import pacing

NAMESPACE = "kafka"


async def status(
    image: Image, replica_manager: ReplicaManager, leaders: Leaders, node_id: int
) -> Decommission | None:
    """See `admin.context.AdminView.decommission_status`."""
    member = image.member(node_id)
    if member is None:
        if node_id in image.retired.values():
            return Decommission(finished=True)
        raise KeyError(node_id)
    if node_id not in image.draining:
        return None
    unmovable = pacing.paced(reassignment.find_unmovable(image))
    stuck = [f"{NAMESPACE}/{name}/{index}" async for name, index in unmovable]

    def describe(topic: Topic, info: PartitionInfo) -> RemainingPartition:
        local = replica_manager.get(topic.id, info.index)
        return RemainingPartition(
            namespace=NAMESPACE,
            topic=topic.name,
            partition=info.index,
            moving_to=info.adding,
            size_bytes=local.state.size_bytes if local is not None else 0,
            is_lost=info.has_lost_majority(image.members) and _is_leaderless(leaders, topic, info),
        )

    every = pacing.paced(image.list_partitions())
    remaining = [describe(topic, info) async for topic, info in every if member in info.holders]
    return Decommission(finished=False, partitions=tuple(remaining), stuck=tuple(stuck))


def _is_leaderless(leaders: Leaders, topic: Topic, info: PartitionInfo) -> bool:
    """Whether the partition has no leader.

    The metadata alone cannot prove that a partition has lost a majority of its replicas, because
    the list of voters in the metadata may be stale.
    """
    return leaders.get(group_name(topic.id, info.index)).leader_id == NO_LEADER
