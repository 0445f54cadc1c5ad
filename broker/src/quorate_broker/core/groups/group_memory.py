"""Limits the memory of all groups that one broker coordinates.

A committed offset is data, so none is deleted to make room, and existing groups go on committing.
Only *new* groups are refused. Above the limit, that affects the large families of group ids
(`shared.families`), so an application that abandons groups stops only itself. At one and a half
times the limit, it affects all.

Members, with their subscriptions and assignments, have a limit of their own with the same rule, so
that abandoned offsets never keep a member out. A refused member retries. Next: `coordinator`.
"""

from __future__ import annotations

import weakref
from collections import Counter
from collections.abc import Collection, Iterable

from quorate_broker.core.groups.commands import Protocol
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.families import LARGE_PARTS, find_family, gives_way

DEFAULT_BYTES = 1 << 30
GROUP_BYTES = 2_000
"""The memory of a group without members and offsets."""
OFFSET_BYTES = 250
"""The memory of a committed offset, without its metadata. It takes 180 bytes if other groups read
the same partition, and 300 otherwise."""
MEMBER_BYTES = 1_000
"""The memory of a member and its timers, without a subscription and an assignment."""
PARTITION_BYTES = 300
"""The memory of an assigned partition, unless the assignment is opaque as in a classic group."""
_NAME_BYTES = 100
"""The memory of a string in a set, without its characters."""


def measure_topics(topics: Collection[str]) -> int:
    """Returns the memory of the names in a subscription."""
    return len(topics) * _NAME_BYTES + sum(map(len, topics))


def measure_protocols(protocols: Iterable[Protocol]) -> int:
    """Returns the memory of a subscription in the classic protocol."""
    return sum(len(protocol.name) + len(protocol.metadata) for protocol in protocols)


class Account:
    """The memory of one coordinator's groups."""

    def __init__(self) -> None:
        self.used_bytes = 0
        self.by_family: Counter[int] = Counter()
        self._groups: set[tuple[type, str]] = set()
        self.member_bytes = 0
        self.members_by_family: Counter[int] = Counter()
        self._members: dict[tuple[str, str], int] = {}

    def record_members(self, type_name: str, group_id: str, size: int) -> None:
        """Counts the current size of all members of a group."""
        if change_bytes := size - self._members.pop((type_name, group_id), 0):
            self.member_bytes += change_bytes
            self.members_by_family[find_family(group_id)] += change_bytes
        if size:
            self._members[type_name, group_id] = size

    def add(self, group_id: str, change_bytes: int) -> None:
        if change_bytes:
            self.used_bytes += change_bytes
            self.by_family[find_family(group_id)] += change_bytes

    def record_group(self, key: object, group_id: str, exists: bool) -> None:
        """Counts the record that defines a group, or its tombstone."""
        before = len(self._groups)
        (self._groups.add if exists else self._groups.discard)((type(key), group_id))
        self.add(group_id, (len(self._groups) - before) * GROUP_BYTES)

    def check_count(self, group_id: str, count: int, most: int) -> None:
        """Raises KafkaError, unless the last tenth of a coordinator's places is for such an id."""
        is_large = self.by_family[find_family(group_id)] > self.used_bytes // LARGE_PARTS
        if is_large and count >= most - most // 10:
            raise _refuse(group_id, f"its coordinator has {count} groups, many with similar ids")


class GroupMemory:
    """The accounts of a broker's coordinators. An account ends with its coordinator."""

    def __init__(self, limit_bytes: int = DEFAULT_BYTES) -> None:
        self.limit_bytes = limit_bytes
        self.member_limit_bytes = limit_bytes
        """It does not shrink in a full process, where members still have to be replaced."""
        self._accounts: weakref.WeakSet[Account] = weakref.WeakSet()
        self.last_refused = ""
        """The id of the last refused group, until a new group finds room again."""
        self.last_refused_member = ""
        """The id of the last group in which a member was refused."""

    @property
    def used_bytes(self) -> int:
        return sum(account.used_bytes for account in self._accounts)

    @property
    def member_bytes(self) -> int:
        return sum(account.member_bytes for account in self._accounts)

    def open_account(self) -> Account:
        self._accounts.add(account := Account())
        return account

    def check_new(self, group_id: str) -> None:
        """Raises KafkaError if there is no room for a further group with such an id."""
        if (used := self.used_bytes) < self.limit_bytes:
            self.last_refused = ""
            return
        family = find_family(group_id)
        own = sum(account.by_family[family] for account in self._accounts)
        if gives_way(own, used, self.limit_bytes):
            self.last_refused = group_id
            raise _refuse(
                group_id,
                f"the groups on its broker take {used >> 10} KiB of the {self.limit_bytes >> 10}"
                f" KiB that its memory allows, and those with similar ids {own >> 10} KiB",
            )

    def check_member(self, group_id: str, *, has_begun: bool = False) -> None:
        """Raises a retriable KafkaError if the members of such a group may not grow."""
        limit = self.member_limit_bytes
        if (used := self.member_bytes) < limit:
            return
        family = find_family(group_id)
        own = sum(account.members_by_family[family] for account in self._accounts)
        if gives_way(own, used, limit, has_begun=has_begun):
            self.last_refused_member = group_id
            raise KafkaError(
                ErrorCode.COORDINATOR_NOT_AVAILABLE,
                f"A member of the group {group_id!r} has to wait, because the members on its"
                f" broker take {used >> 10} KiB of {limit >> 10} KiB. Raise the memory limit.",
            )


def _refuse(group_id: str, reason: str) -> KafkaError:
    message = f"The new group {group_id!r} is refused, because {reason}. Delete unused groups."
    return KafkaError(ErrorCode.GROUP_MAX_SIZE_REACHED, message)
