"""Limits the memory of all groups that one broker coordinates.

A committed offset is data, so none is deleted to make room, and existing groups go on committing.
Only *new* groups are refused. Above the limit, that affects the large families of group ids
(`shared.families`), so an application that abandons groups stops only itself. At one and a half
times the limit, it affects all.

The subscriptions of classic groups can have any size. They have a limit of their own with the same
rule, so that abandoned offsets never keep a member out. Next: `coordinator`.
"""

from __future__ import annotations

import weakref
from collections import Counter

from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.families import find_family

DEFAULT_BYTES = 1 << 30
GROUP_BYTES = 2_000
"""The memory of a group without members and offsets."""
OFFSET_BYTES = 250
"""The memory of a committed offset, without its metadata. It takes 180 bytes if other groups read
the same partition, and 300 otherwise."""
_LARGE_PARTS = 16


class Account:
    """The memory of one coordinator's groups."""

    def __init__(self) -> None:
        self.used_bytes = 0
        self.by_family: Counter[int] = Counter()
        self._groups: set[tuple[type, str]] = set()
        self.subscription_bytes = 0
        self.subscriptions_by_family: Counter[int] = Counter()
        self._subscriptions: dict[str, int] = {}

    def record_subscriptions(self, group_id: str, size: int) -> None:
        """Counts the current size of all subscriptions in a classic group."""
        if change_bytes := size - self._subscriptions.pop(group_id, 0):
            self.subscription_bytes += change_bytes
            self.subscriptions_by_family[find_family(group_id)] += change_bytes
        if size:
            self._subscriptions[group_id] = size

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
        is_large = self.by_family[find_family(group_id)] > self.used_bytes // _LARGE_PARTS
        if is_large and count >= most - most // 10:
            raise _refuse(group_id, f"its coordinator has {count} groups, many with similar ids")


class GroupMemory:
    """The accounts of a broker's coordinators. An account ends with its coordinator."""

    def __init__(self, limit_bytes: int = DEFAULT_BYTES) -> None:
        self.limit_bytes = limit_bytes
        self.subscription_limit_bytes = limit_bytes
        """It does not shrink in a full process, where members still have to be replaced."""
        self._accounts: weakref.WeakSet[Account] = weakref.WeakSet()
        self.last_refused = ""
        """The id of the last refused group, until a new group finds room again."""

    @property
    def used_bytes(self) -> int:
        return sum(account.used_bytes for account in self._accounts)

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
        if _gives_way(own, used, self.limit_bytes):
            self.last_refused = group_id
            raise _refuse(
                group_id,
                f"the groups on its broker take {used >> 10} KiB of the {self.limit_bytes >> 10}"
                f" KiB that its memory allows, and those with similar ids {own >> 10} KiB",
            )

    def check_subscription(self, group_id: str) -> None:
        """Raises KafkaError if there is no room for a further subscription in such a group."""
        limit = self.subscription_limit_bytes
        if (used := sum(account.subscription_bytes for account in self._accounts)) < limit:
            return
        family = find_family(group_id)
        own = sum(account.subscriptions_by_family[family] for account in self._accounts)
        if _gives_way(own, used, limit):
            raise KafkaError(
                ErrorCode.GROUP_MAX_SIZE_REACHED,
                f"A member of the group {group_id!r} is refused, because the subscriptions on its"
                f" broker take {used >> 10} KiB of {limit >> 10} KiB. Raise the memory limit.",
            )


def _gives_way(own_bytes: int, used_bytes: int, limit_bytes: int) -> bool:
    """Whether a family with `own_bytes` is refused, once the limit is reached."""
    return own_bytes >= limit_bytes // _LARGE_PARTS or used_bytes >= limit_bytes * 3 // 2


def _refuse(group_id: str, reason: str) -> KafkaError:
    message = f"The new group {group_id!r} is refused, because {reason}. Delete unused groups."
    return KafkaError(ErrorCode.GROUP_MAX_SIZE_REACHED, message)
