"""Handles the commands that mirrors send to a group coordinator.

Read next: `mirrored_offsets`, `drill_offsets` and `share.copied_states`, which have the rules.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Collection
from dataclasses import dataclass

from quorate_broker.core.groups import drill_offsets, mirrored_offsets, records
from quorate_broker.core.groups.drill_offsets import (
    MAX_RECORDS,
    DrillOffsets,
    Forget,
    ListDrillGroups,
    PutBack,
    SetAside,
)
from quorate_broker.core.groups.mirrored_offsets import CopyOffsets, ListReaders, LowerOffsets
from quorate_broker.core.groups.offsets import Offsets
from quorate_broker.core.groups.outcome_builder import OutcomeBuilder
from quorate_broker.core.groups.protocol import Group, GroupProtocol
from quorate_broker.core.groups.share import copied_states
from quorate_broker.core.groups.share.copied_states import ListChecksums, ReadStates
from quorate_broker.core.groups.share.group import group_record
from quorate_broker.core.groups.share.manager import ShareGroups
from quorate_broker.core.groups.transactional_offsets import TransactionalOffsets
from quorate_broker.shared.errors import ErrorCode, KafkaError

MirrorCommand = (
    CopyOffsets
    | LowerOffsets
    | ListReaders
    | ReadStates
    | ListChecksums
    | ListDrillGroups
    | drill_offsets.Step
)


@dataclass(frozen=True, slots=True)
class MirrorCommands:
    """The parts of one coordinator, for the time of one command."""

    partition_index: int
    result: OutcomeBuilder
    offsets: Offsets
    beneath: DrillOffsets
    in_transactions: TransactionalOffsets
    share: ShareGroups
    find: Callable[[OutcomeBuilder, str], Group | None]
    protocol_of: Callable[[str], GroupProtocol]
    list_of_deleted: Callable[[str], Collection[records.OffsetKey]]

    def handle(self, command: MirrorCommand) -> object:
        """Return the reply. Raises KafkaError."""
        share = self.share
        match command:
            case CopyOffsets():
                records.check_length(command.group_id, ErrorCode.INVALID_GROUP_ID)
                return self._copy_beneath(command) if command.is_beneath else self._copy(command)
            case ReadStates():
                found = copied_states.read(command, self.offsets, share.pages)
                return list(found) if command.group_id in share.groups else []
            case ListChecksums():
                return copied_states.list_checksums(command, share.pages)
            case SetAside() | PutBack() | Forget():
                return self._step(command)
            case _:
                return self.partition_index, self._visit_all(command)

    def _visit_all(self, command: LowerOffsets | ListReaders | ListDrillGroups) -> object:
        if isinstance(command, ListReaders):
            return mirrored_offsets.list_readers(command, self.offsets)
        if isinstance(command, LowerOffsets):
            share = self.share
            return mirrored_offsets.lower(
                self.result, command, self.offsets, share.groups, share.pages
            )
        names = {*self.beneath.list_groups(command.topics), *self.in_transactions.groups()}
        return [(name, self._reads(name, command.topics)) for name in sorted(names)]

    def _reads(self, group_id: str, topics: Collection[str]) -> bool:
        group = self.find(self.result, group_id)
        if group is None or group.is_empty:
            return False
        subscribed = group.subscribed_topics()
        return subscribed is None or any(one in topics for one in subscribed)

    def _copy(self, command: CopyOffsets) -> bool:
        result = self.result
        group_id = command.group_id
        if (group := self.find(result, group_id)) is not None:
            if command.offsets and command.is_share_group != (group_id in self.share.groups):
                return True
            deleted = mirrored_offsets.find_deleted(command, group, self.offsets)
            result.records.extend(records.offset_record(key, None) for key in deleted)
            is_gone = len(deleted) == len(self.offsets.of(group_id)) and not command.offsets
            is_used = self.in_transactions.of(group_id) or self.list_of_deleted(group_id)
            if deleted and is_gone and group.is_empty and not is_used:
                self.protocol_of(group_id).delete(result, group_id)
        is_behind = mirrored_offsets.copy(result, command, group, self.offsets, self.share.pages)
        if command.is_share_group and group is None and result.records:
            result.records.insert(0, group_record(group_id, 1))
        return is_behind

    def _copy_beneath(self, command: CopyOffsets) -> bool:
        kept = self.beneath.offsets
        deleted = mirrored_offsets.find_deleted(command, None, kept)
        self.result.records.extend(drill_offsets.to_record(key, None) for key in deleted)
        return mirrored_offsets.copy(self.result, command, None, kept, self.share.pages)

    def _step(self, command: drill_offsets.Step) -> bool:
        group_id = command.group_id
        match command:
            case SetAside():
                changes = self.beneath.set_aside(command, group_id in self.share.groups)
            case Forget():
                changes = self.beneath.forget(command)
            case PutBack():
                if not self._prepare(command):
                    return False
                changes = self.beneath.put_back(command, self.in_transactions.of(group_id))
        step = [*itertools.islice(changes, MAX_RECORDS)]
        self.result.records.extend(step)
        return len(step) < MAX_RECORDS

    def _prepare(self, command: PutBack) -> bool:
        """Give the group the kind that it had, or delete it if only the drill has used it.

        Return whether that is done. Raises KafkaError while members keep a group of another kind.
        """
        result = self.result
        group_id = command.group_id
        group = self.find(result, group_id)
        has_offsets = self.beneath.has(group_id, command.topics)
        was_share = group_id in self.beneath.share_groups
        if group is None:
            if has_offsets and was_share:
                result.records.append(group_record(group_id, 1))
            return True
        own = self.offsets.of(group_id)
        is_other_kind = has_offsets and was_share != (group_id in self.share.groups)
        if is_other_kind and not group.is_empty:
            message = f"group {group_id[:255]!r} has members of another kind of group: stop them"
            raise KafkaError(ErrorCode.NON_EMPTY_GROUP, message)
        is_of_drill = own and not has_offsets and all(name in command.topics for name, _ in own)
        if not (is_other_kind or (is_of_drill and group.is_empty)):
            return True
        keys = [records.OffsetKey(group_id, *where) for where in own]
        result.records.extend(records.offset_record(key, None) for key in keys)
        self.protocol_of(group_id).delete(result, group_id)
        return False
