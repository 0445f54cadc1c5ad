"""Remembers the last recovery of each partition, for the replicas that have missed it.

A recovery makes one replica the only voter without asking the others. If that replica's disk is
lost before they hear from it, their logs look complete. The metadata therefore records a recovery
before it begins. Read next: `runtime.recovery.survivors`.
"""

from __future__ import annotations

import uuid
from collections import defaultdict

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.records import Recovery
from quorate_broker.core.metadata.topics.topics import Decision
from quorate_broker.core.raft.quorum_recovery import era_of
from quorate_broker.shared.errors import ErrorCode, KafkaError


def record(image: Image, command: commands.RecordRecoveries) -> Decision:
    """Record the recoveries of the partitions that still exist. The command is idempotent."""
    by_topic: dict[str, dict[int, Recovery]] = defaultdict(dict)
    for topic_id, index, recovery in command.partitions:
        if recovery.member not in image.members:
            message = f"the disk of broker {recovery.member.node_id} has just been retired"
            raise KafkaError(ErrorCode.NOT_CONTROLLER, message)
        topic = image.topics_by_id.get(uuid.UUID(topic_id))
        if topic is not None and topic.recoveries.get(index) != recovery:
            by_topic[topic_id][index] = recovery
    return [records.RecoveriesBegun(*each) for each in by_topic.items()], commands.Done()


def has_missed(recovery: Recovery | None, last_term: int) -> bool:
    """Whether a log that ends with this term is older than the recovery."""
    return recovery is not None and era_of(last_term) <= era_of(recovery.known_term)
