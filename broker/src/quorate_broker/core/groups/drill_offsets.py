"""Keeps the source's group offsets beneath a drill, in which test instances commit their own.

    the drill begins   `SetAside` copies the offsets and share states of its topics
    meanwhile          the mirror stores the source's offsets there (`mirrored_offsets`)
    the drill ends     `PutBack` replaces all offsets of its topics, and `Forget` deletes the copies

The copies are offset records of the same group, under keys that no topic can have. No request of a
client reaches them, not even the group's deletion. They name their topic by its name, because the
end of a drill may replace the topic. Each command takes one step towards its result, and replies
whether it has reached it. Next: `mirroring.service.drill_offsets`.
"""

from __future__ import annotations

import functools
import itertools
import uuid
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass

from msgspec.structs import replace

from quorate_broker.core.groups import records
from quorate_broker.core.groups.commands import GroupCommand
from quorate_broker.core.groups.offsets import COPIED, Offsets, Partition
from quorate_broker.core.groups.records import OffsetKey, OffsetValue
from quorate_broker.core.groups.share import copied_states, stored_pages
from quorate_broker.core.groups.share.stored_pages import Pages, SharePartitionKey, StoredPages
from quorate_broker.core.wire import batch

PREFIX = "drill/"
MAX_RECORDS = 200
"""The most records of one step."""
_SHARE = "s"
_CONSUMER = "c"
"""The first letter of a copy's metadata says to which kind of group it belongs."""

Topics = Mapping[str, uuid.UUID]
_Wanted = Mapping[Partition, tuple[OffsetValue, Pages]]
_Write = Callable[[OffsetKey, OffsetValue | None], batch.Record]


@dataclass(frozen=True, slots=True)
class ListDrillGroups(GroupCommand[tuple[int, list[tuple[str, bool]]]]):
    """List the groups with offsets of these topics or beneath any drill, and whether each has
    members that read one of the topics. The reply also has the coordinator's partition."""

    topics: Topics


@dataclass(frozen=True, slots=True)
class SetAside(GroupCommand[bool]):
    group_id: str
    topics: Topics


@dataclass(frozen=True, slots=True)
class PutBack(GroupCommand[bool]):
    group_id: str
    topics: Topics
    ends: Mapping[str, tuple[int, ...]]
    """The ends of the topics that are about to be written. No offset may lie beyond them."""
    new_ids: Mapping[uuid.UUID, uuid.UUID]
    """The successor of each topic that was replaced."""


@dataclass(frozen=True, slots=True)
class Forget(GroupCommand[bool]):
    group_id: str
    needed: Collection[str]
    """The topics that are still in a drill."""


Step = SetAside | PutBack | Forget


def is_beneath(key: OffsetKey) -> bool:
    return key.topic.startswith(PREFIX)


@functools.lru_cache(maxsize=4_096)
def id_beneath(topic: str) -> uuid.UUID:
    """Return the topic id of the copies, which also keeps their pages apart."""
    return uuid.uuid5(uuid.NAMESPACE_URL, PREFIX + topic)


def to_record(key: OffsetKey, value: OffsetValue | None, is_share: bool = False) -> batch.Record:
    if value is not None:
        value = replace(value, metadata=(_SHARE if is_share else _CONSUMER) + value.metadata)
    return records.offset_record(key._replace(topic=PREFIX + key.topic), value)


class DrillOffsets:
    """The copies on one coordinator. `live` has the offsets that clients see."""

    def __init__(self, live: Offsets, pages: StoredPages) -> None:
        self.offsets = Offsets()
        self.share_groups: set[str] = set()
        self._live = live
        self._pages = pages

    def replay(self, key: OffsetKey, value: OffsetValue | None) -> None:
        is_share = key.group_id in self.share_groups
        if value is not None:
            is_share = value.metadata.startswith(_SHARE)
            value = replace(value, metadata=value.metadata[1:])
        self.offsets.replay(key._replace(topic=key.topic.removeprefix(PREFIX)), value)
        if is_share and key.group_id in self.offsets:
            self.share_groups.add(key.group_id)
        else:
            self.share_groups.discard(key.group_id)

    def list_groups(self, topics: Topics) -> list[str]:
        readers = itertools.chain.from_iterable(map(self._live.list_readers, topics.values()))
        return [*dict.fromkeys((*readers, *self.offsets))]

    def has(self, group_id: str, topics: Topics) -> bool:
        return any(topic in topics for topic, _ in self.offsets.of(group_id))

    def set_aside(self, command: SetAside, is_share: bool) -> Iterator[batch.Record]:
        group_id = command.group_id
        wanted = {
            where: (
                replace(value, topic_id=id_beneath(where[0]), expire_wall_ms=-1),
                self._find_pages(group_id, where, value),
            )
            for where, value in self._live.of(group_id).items()
            if where[0] in command.topics
            and value.topic_id.int in (0, command.topics[where[0]].int)
        }
        write = functools.partial(to_record, is_share=is_share)
        return self._change(group_id, self.offsets, command.topics, wanted, write)

    def put_back(self, command: PutBack, pending: Iterable[OffsetKey]) -> Iterator[batch.Record]:
        """`pending` has the group's offsets in open transactions, which must never take effect."""
        group_id = command.group_id
        wanted = {
            where: self._revive(command, where, value)
            for where, value in self.offsets.of(group_id).items()
            if where[0] in command.topics
        }
        for key in pending:
            if key.topic in command.topics:  # a later record for the same key supersedes it
                yield records.offset_record(key, self._live.of(group_id).get(key[1:]))
        yield from self._change(group_id, self._live, command.topics, wanted, records.offset_record)

    def forget(self, command: Forget) -> Iterator[batch.Record]:
        ended = {topic for topic, _ in self.offsets.of(command.group_id)}.difference(command.needed)
        return self._change(command.group_id, self.offsets, ended, {}, to_record)

    def _revive(
        self, command: PutBack, where: Partition, value: OffsetValue
    ) -> tuple[OffsetValue, Pages]:
        topic, index = where
        pages = self._find_pages(command.group_id, where, value)
        ends = command.ends.get(topic)
        end = None if ends is None else (*ends[index : index + 1], 0)[0]
        epoch = COPIED if value.leader_epoch == COPIED else -1  # a new topic has other epochs
        value = replace(value, topic_id=command.topics[topic], leader_epoch=epoch)
        if command.group_id not in self.share_groups:
            return value if end is None else replace(value, offset=min(value.offset, end)), {}
        text = value.metadata.partition(" ")[2]
        text = copied_states.rename_topics(text, lambda old: command.new_ids.get(old, old))
        value = replace(value, metadata=copied_states.to_metadata(value.offset, text))
        return (value, pages) if end is None else copied_states.cut(value, pages, end)

    def _find_pages(self, group_id: str, where: Partition, value: OffsetValue) -> Pages:
        return self._pages.of_state(SharePartitionKey(group_id, value.topic_id, where[1]), value)

    def _change(
        self, group_id: str, kept: Offsets, topics: Collection[str], wanted: _Wanted, write: _Write
    ) -> Iterator[batch.Record]:
        """Yield the records after which `kept` has exactly the wanted offsets of these topics."""
        before = kept.of(group_id)
        for where in before:
            if where[0] in topics and where not in wanted:
                yield write(OffsetKey(group_id, *where), None)
        for where, (value, pages) in wanted.items():
            owner = SharePartitionKey(group_id, value.topic_id, where[1])
            changes = stored_pages.find_changes(self._pages.of(owner), pages)
            yield from stored_pages.copy_records(owner, changes)
            if before.get(where) != value:
                yield write(OffsetKey(group_id, *where), value)
