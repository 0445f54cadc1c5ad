"""Stores the offsets that a mirror copies from the groups of its source.

A copied offset has the leader epoch `offsets.COPIED`, and any commit of a client replaces that
mark. The coordinator can therefore tell, even after a restart, that a group has moved to this
cluster, and never rewinds it. Next: `mirroring.service.group_offsets`.
"""

from __future__ import annotations

import dataclasses
import enum
import functools
import uuid
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass

import msgspec

from quorate_broker.core.groups import drill_offsets, records
from quorate_broker.core.groups.commands import CommittedOffset, GroupCommand
from quorate_broker.core.groups.offsets import COPIED, Offsets, Partition
from quorate_broker.core.groups.outcome_builder import OutcomeBuilder
from quorate_broker.core.groups.protocol import Group
from quorate_broker.core.groups.records import OffsetKey, OffsetValue
from quorate_broker.core.groups.share import copied_states, stored_pages
from quorate_broker.core.groups.share.schedule import Changes
from quorate_broker.core.groups.share.stored_pages import SharePartitionKey, StoredPages
from quorate_broker.core.wire import batch

RENEW_MS = 3_600_000
"""An unchanged offset is written again after this time, so that it does not expire."""


class Rule(enum.Enum):
    """Which offsets of a topic the source's offsets replace."""

    FOLLOW = enum.auto()
    """Copied offsets move in both directions, and commits of clients stay."""
    OVERTAKE = enum.auto()
    """Commits of clients also move, because the group has left this cluster. Those that were made
    since the topic follows the source move only forward."""
    FINISH = enum.auto()
    """Only copied offsets move, and only forward, because the topic has been promoted."""


@dataclass(frozen=True, slots=True)
class CopyOffsets(GroupCommand[bool]):
    """Store the source's offsets. The reply is whether the group misses a change of the source."""

    group_id: str
    offsets: tuple[tuple[CommittedOffset, Rule], ...]
    is_share_group: bool
    following_ms: Mapping[str, int] = dataclasses.field(default_factory=dict)
    """When each formerly writable topic began to follow the source, by name."""
    complete: Collection[uuid.UUID] = ()
    """The topics for which the source has no offsets of this group besides `offsets`."""
    pages: Mapping[Partition, Changes] = dataclasses.field(default_factory=dict)
    """The changes of a share group's schedules. A partition that is not listed has none."""
    is_beneath: bool = False
    """Whether the topics are in a drill, so that the offsets go to `drill_offsets`."""


@dataclass(frozen=True, slots=True)
class ListReaders(GroupCommand[tuple[int, list[tuple[str, uuid.UUID]]]]):
    """The reply has the coordinator's partition, and the groups with offsets of these topics."""

    topic_ids: Collection[uuid.UUID]


@dataclass(frozen=True, slots=True)
class LowerOffsets(GroupCommand[tuple[int, list[tuple[OffsetKey, int]]]]):
    """Lower all offsets that are above the ends of their partitions.

    The reply has the coordinator's partition, and the offsets that were too high.
    """

    ends: Mapping[uuid.UUID, tuple[int, ...]]
    validate_only: bool


def copy(
    result: OutcomeBuilder,
    command: CopyOffsets,
    group: Group | None,
    kept: Offsets,
    pages: StoredPages,
) -> bool:
    subscribed = _list_subscribed(group)
    beneath = functools.partial(drill_offsets.to_record, is_share=command.is_share_group)
    write = beneath if command.is_beneath else records.offset_record
    is_behind = False
    for wanted, rule in command.offsets:
        before = kept.of(command.group_id).get((wanted.topic, wanted.partition))
        if before is not None and before.topic_id.int not in (0, wanted.topic_id.int):
            before = None
        metadata = wanted.metadata
        if command.is_share_group:
            metadata = copied_states.to_metadata(wanted.offset, metadata)
        is_read_here = subscribed is None or wanted.topic in subscribed
        since_ms = command.following_ms.get(wanted.topic, 0)
        is_outdated = before is not None and before.commit_wall_ms < since_ms and not is_read_here
        if not (is_outdated or _replaces(before, wanted.offset, rule, is_read_here)):
            is_behind |= rule is Rule.OVERTAKE or (
                rule is Rule.FOLLOW and (before is None or before.offset < wanted.offset)
            )
            continue
        if command.is_share_group:
            result.records += _copy_pages(command, wanted, pages)
        if (
            before is None
            or (before.offset, before.metadata) != (wanted.offset, metadata)
            or before.leader_epoch != COPIED
            or result.wall_ms - before.commit_wall_ms >= RENEW_MS
        ):
            key = OffsetKey(command.group_id, wanted.topic, wanted.partition)
            value = OffsetValue(
                wanted.offset, COPIED, metadata, result.wall_ms, topic_id=wanted.topic_id
            )
            result.records.append(write(key, value))
    return is_behind


def _list_subscribed(group: Group | None) -> Collection[str] | None:
    return () if group is None or group.is_empty else group.subscribed_topics()


def _copy_pages(
    command: CopyOffsets, wanted: CommittedOffset, pages: StoredPages
) -> Iterator[batch.Record]:
    owner = SharePartitionKey(command.group_id, wanted.topic_id, wanted.partition)
    changes = command.pages.get((wanted.topic, wanted.partition), dict.fromkeys(pages.of(owner)))
    return stored_pages.copy_records(owner, changes)


def find_deleted(command: CopyOffsets, group: Group | None, kept: Offsets) -> list[OffsetKey]:
    """Return the offsets that the source has deleted. A group that has moved here keeps its own."""
    subscribed = _list_subscribed(group)
    if not command.complete or subscribed is None:
        return []
    own = kept.of(command.group_id)
    in_use = set(subscribed)
    for (topic, _), value in own.items():
        is_outdated = value.commit_wall_ms < command.following_ms.get(topic, 0)
        if value.leader_epoch != COPIED and not is_outdated:
            in_use.add(topic)
    wanted = {(one.topic, one.partition) for one, _ in command.offsets}
    return [
        OffsetKey(command.group_id, *where)
        for where, value in own.items()
        if where not in wanted and where[0] not in in_use and value.topic_id in command.complete
    ]


def list_readers(command: ListReaders, kept: Offsets) -> list[tuple[str, uuid.UUID]]:
    return [(group_id, one) for one in command.topic_ids for group_id in kept.list_readers(one)]


def _replaces(before: OffsetValue | None, offset: int, rule: Rule, is_read_here: bool) -> bool:
    if is_read_here and rule is not Rule.OVERTAKE:
        return False
    if before is None:
        return rule is not Rule.FINISH
    if before.leader_epoch == COPIED:
        return rule is not Rule.FINISH or offset > before.offset
    return rule is Rule.OVERTAKE and offset >= before.offset


def lower(
    result: OutcomeBuilder,
    command: LowerOffsets,
    kept: Offsets,
    share_groups: Collection[str],
    pages: StoredPages,
) -> list[tuple[OffsetKey, int]]:
    found = []
    written: list[batch.Record] = []
    for group_id in kept:
        for (topic, index), value in kept.of(group_id).items():
            ends = command.ends.get(value.topic_id, ())
            if index >= len(ends):
                continue
            key = OffsetKey(group_id, topic, index)
            if value.offset > ends[index]:
                found.append((key, value.offset))
            if group_id in share_groups:
                written += cut_share_state(key, value, pages, ends[index])
            elif value.offset > ends[index]:
                lowered = msgspec.structs.replace(value, offset=ends[index])
                written.append(records.offset_record(key, lowered))
    if not command.validate_only:
        result.records += written
    return found


def cut_share_state(
    key: OffsetKey, value: OffsetValue, pages: StoredPages, end: int
) -> Iterator[batch.Record]:
    """Yield the records after which a share state knows nothing of the offsets from `end` on."""
    owner = SharePartitionKey(key.group_id, value.topic_id, key.partition)
    before = pages.of_state(owner, value)
    lowered, after = copied_states.cut(value, before, end)
    if lowered != value:
        yield from stored_pages.copy_records(owner, stored_pages.find_changes(before, after))
        yield records.offset_record(key, lowered)
