"""The state of a share group, which is built from its records in `__consumer_offsets`.

The assignments, member epochs and turns are kept in memory only, and are reset when the coordinator
changes. Next: `manager`.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from quorate_broker.core.groups import group_memory
from quorate_broker.core.groups.consumer.member import Partition
from quorate_broker.core.groups.share import added_partitions
from quorate_broker.core.wire import batch, codec
from quorate_broker.core.wire.messages import group_records
from quorate_broker.core.wire.messages import share_group_records as wire


@dataclass(frozen=True, slots=True)
class ShareMember:
    """A member of a share group, stored under its member id."""

    rack_id: str | None = None
    client_id: str = ""
    client_host: str = ""
    topics: frozenset[str] = frozenset()


class ShareGroup:
    """The state of one group; implements `groups.protocol.Group`."""

    __slots__ = (
        "_topic_bytes",
        "assigned_ms",
        "assigned_version",
        "epoch",
        "epochs",
        "first_counts",
        "group_id",
        "members",
        "sent",
        "targets",
        "turns",
    )

    protocol_type = "share"
    emptied_wall_ms = None

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.epoch = 0
        """The group epoch, which increases when members, subscriptions or topics change."""
        self.first_counts: added_partitions.FirstCounts = {}
        self.members: dict[str, ShareMember] = {}
        self._topic_bytes = 0
        self.targets: dict[str, frozenset[Partition]] = {}
        self.assigned_version = -1
        """The version of the cluster's topics for which `targets` was computed."""
        self.assigned_ms: int | None = None
        """The monotonic time at which `targets` was computed."""
        self.sent: dict[str, frozenset[Partition]] = {}
        """The assignment that was last sent to each member."""
        self.epochs: dict[str, int] = {}
        self.turns: dict[str, tuple[Partition, int]] = {}
        """For each member, the partition that has its turn (see `TakeTurn`), and until when."""

    @property
    def state_name(self) -> str:
        return "Stable" if self.members else "Empty"

    @property
    def is_empty(self) -> bool:
        return not self.members

    @property
    def is_disposable(self) -> bool:
        """Always False: a share group is never removed automatically.

        Removing the group would cause acknowledged records to be delivered again.
        """
        return False

    def subscribed_topics(self) -> frozenset[str]:
        return frozenset().union(*(member.topics for member in self.members.values()))

    @property
    def is_deleted(self) -> bool:
        """Whether all records of the group have been deleted."""
        return not (self.epoch or self.members)

    @property
    def member_bytes(self) -> int:
        partitions = sum(len(self.targets.get(member_id, ())) for member_id in self.members)
        assigned_bytes = partitions * group_memory.PARTITION_BYTES
        return len(self.members) * group_memory.MEMBER_BYTES + self._topic_bytes + assigned_bytes

    def take_turn(self, member_id: str, where: Partition, now_ms: int, duration_ms: int) -> bool:
        holder, until_ms = self.turns.get(member_id, (where, 0))
        if holder != where and now_ms < until_ms:
            return False
        if member_id in self.members:
            self.turns[member_id] = where, now_ms + duration_ms
        return True

    def replay(self, key: wire.Key, value: Any, header: bytes | None) -> None:
        """Apply one record; a value of None deletes its key. `header` has the first counts."""
        if isinstance(key, wire.ShareGroupMetadataKey):
            self.epoch = 0 if value is None else value.epoch
            self.first_counts = added_partitions.decode(header)
            return
        if (before := self.members.get(key.member_id)) is not None:
            self._topic_bytes -= group_memory.measure_topics(before.topics)
        if value is None:
            self.members.pop(key.member_id, None)
            self.sent.pop(key.member_id, None)
            self.epochs.pop(key.member_id, None)
            self.turns.pop(key.member_id, None)
        else:
            member = self.members[key.member_id] = ShareMember(
                value.rack_id,
                value.client_id,
                value.client_host,
                frozenset(value.subscribed_topic_names),
            )
            self._topic_bytes += group_memory.measure_topics(member.topics)


def group_record(
    group_id: str, epoch: int | None, counts: added_partitions.FirstCounts | None = None
) -> batch.Record:
    """Return the record that stores a group's epoch, or a tombstone if `epoch` is None."""
    value = None if epoch is None else wire.ShareGroupMetadataValue(epoch=epoch)
    record = _record(wire.ShareGroupMetadataKey(group_id=group_id), value)
    headers = ((added_partitions.HEADER, added_partitions.encode(counts)),) if counts else ()
    return batch.Record(record.key, record.value, headers)


def member_record(group_id: str, member_id: str, member: ShareMember | None) -> batch.Record:
    """Return the record that stores a member, or a tombstone if `member` is None."""
    value = None
    if member is not None:
        value = wire.ShareGroupMemberMetadataValue(
            rack_id=member.rack_id,
            client_id=member.client_id,
            client_host=member.client_host,
            subscribed_topic_names=sorted(member.topics),
        )
    key = wire.ShareGroupMemberMetadataKey(group_id=group_id, member_id=member_id)
    return _record(key, value)


def _record(key: wire.Key, value: object | None) -> batch.Record:
    raw = None if value is None else codec.encode_versioned(value, 0)
    return batch.Record(key=group_records.encode_key(key), value=raw)
