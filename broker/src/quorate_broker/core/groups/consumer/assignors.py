"""Server-side assignors, which decide which member should own which partition.

`uniform` gives every member the same number of partitions, plus or minus one, as far as
subscriptions allow. `range` divides each topic evenly among its subscribers, which supports joins
of co-partitioned topics. Both keep as much as possible of the previous assignment, and are
deterministic: they process members in the order of their ids.

The assignors have the same names and guarantees as Kafka's assignors, but may give a particular
partition to a different member than Kafka would. Next: `manager`, which stores the result.
"""

from __future__ import annotations

import bisect
import collections
import functools
import itertools
import math
import operator
import uuid
from collections.abc import Callable, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import dataclass

from quorate_broker.core.groups.consumer.member import Partition


@dataclass(frozen=True, slots=True)
class Subscriptions:
    """The input of an assignor."""

    members: Mapping[str, AbstractSet[uuid.UUID]]
    """Member id -> ids of the existing topics that the member subscribes to."""
    partitions: Mapping[uuid.UUID, int]
    """Topic id -> number of partitions."""


Place = tuple[int, int]
"""A partition, as (number of its topic, partition index)."""
Assignment = dict[str, frozenset[Partition]]
Assignor = Callable[[Subscriptions, Mapping[str, AbstractSet[Partition]]], Assignment]
"""A function that computes a new assignment from the subscriptions and the previous assignment."""


def assign_uniform(
    subscriptions: Subscriptions, previous: Mapping[str, AbstractSet[Partition]]
) -> Assignment:
    """Give all members an equal number of partitions."""
    if not subscriptions.members:
        return {}
    numbered = _Numbered(subscriptions, previous)
    taken = set().union(*numbered.owned)
    unassigned = [
        (topic, index)
        for topic, count in enumerate(numbered.counts)
        for index in range(count)
        if (topic, index) not in taken
    ]
    if len(set(numbered.subscribers)) == 1 and numbered.subscribers[0] == numbered.everyone:
        _fill_quotas(numbered.owned, unassigned)
    else:
        loads = _Loads(numbered.owned)
        _place_on_least_loaded(numbered.subscribers, loads, unassigned)
        _balance(numbered.subscribers, loads)
    return numbered.name(numbered.owned)


def assign_range(
    subscriptions: Subscriptions, previous: Mapping[str, AbstractSet[Partition]]
) -> Assignment:
    """Give each subscriber an equal share of every topic.

    Topics with the same subscribers and partition count are divided alike, whatever the previous
    assignment was. They follow the topic that has the most previous owners.
    """
    numbered = _Numbered(subscriptions, previous)
    kept: list[dict[int, list[int]]] = [{} for _ in numbered.counts]
    for member, places in enumerate(numbered.owned):
        for topic, index in sorted(places):
            kept[topic].setdefault(member, []).append(index)
    result: list[set[Place]] = [set() for _ in numbered.owned]
    list_members = functools.cache(_list_members)
    alike: dict[tuple[int, int], list[int]] = {}
    for topic, count in enumerate(numbered.counts):
        alike.setdefault((count, numbered.subscribers[topic]), []).append(topic)
    for (count, subscribers), topics in alike.items():
        members = list_members(subscribers)
        owners = max((kept[one] for one in topics), key=len)
        if count < len(members):  # only so many members can get a partition
            members = sorted({*members[:count], *owners})
        shares = _share_topic(count, {one: owners.get(one, []) for one in members})
        for member, indexes in shares.items():
            result[member].update((topic, index) for topic in topics for index in indexes)
    return numbered.name(result)


ASSIGNORS: dict[str, Assignor] = {"uniform": assign_uniform, "range": assign_range}
"""The assignors by name. The first one is the default."""


class _Numbered:
    """An assignor's input, with members and topics numbered in the order of their ids.

    Python hashes and compares numbers much faster than UUIDs. A set of members is an integer with
    one bit for each member.
    """

    def __init__(
        self, subscriptions: Subscriptions, previous: Mapping[str, AbstractSet[Partition]]
    ) -> None:
        self._member_ids = sorted(subscriptions.members)
        self.everyone = (1 << len(self._member_ids)) - 1
        alike: dict[frozenset[uuid.UUID], int] = collections.defaultdict(int)
        for member, member_id in enumerate(self._member_ids):
            alike[frozenset(subscriptions.members[member_id])] |= 1 << member
        self._topic_ids = sorted(frozenset().union(*alike), key=lambda topic_id: topic_id.int)
        numbers = {topic_id.int: topic for topic, topic_id in enumerate(self._topic_ids)}
        self.counts = [subscriptions.partitions[topic_id] for topic_id in self._topic_ids]
        self.subscribers = [0] * len(self.counts)
        """The members that subscribe to each topic."""
        for topic_ids, members in alike.items():
            for topic_id in topic_ids:
                self.subscribers[numbers[topic_id.int]] |= members
        self.owned = [
            {
                (topic, index)
                for topic_id, index in previous.get(member_id, ())
                if (topic := numbers.get(topic_id.int)) is not None
                and index < self.counts[topic]
                and self.subscribers[topic] >> member & 1
            }
            for member, member_id in enumerate(self._member_ids)
        ]
        """The previous partitions of each member, as far as it may keep them."""

    def name(self, owned: list[set[Place]]) -> Assignment:
        return {
            member_id: frozenset((self._topic_ids[topic], index) for topic, index in places)
            for member_id, places in zip(self._member_ids, owned, strict=True)
        }


def _list_members(members: int) -> list[int]:
    return [member for member, bit in enumerate(reversed(f"{members:b}")) if bit == "1"]


class _Loads:
    """Moves partitions, and finds the member with the fewest without visiting each member."""

    def __init__(self, owned: list[set[Place]]) -> None:
        self.owned = owned
        self._members: dict[int, int] = {}
        """The members that have each number of partitions."""
        self._loads: list[int] = []
        """The keys of `_members`, sorted."""
        for member in range(len(owned)):
            self._toggle(member)

    def find_least(self, among: int, below: float = math.inf) -> int | None:
        """The first of these members with the fewest partitions, if it has fewer than `below`."""
        for load in self._loads:
            if load >= below:
                break
            if found := self._members[load] & among:
                return (found & -found).bit_length() - 1
        return None

    def change(self, member: int, place: Place) -> None:
        """Gives the partition to the member, or takes it away if the member has it."""
        self._toggle(member)
        self.owned[member] ^= {place}
        self._toggle(member)

    def _toggle(self, member: int) -> None:
        load = len(self.owned[member])
        if load not in self._members:
            bisect.insort(self._loads, load)
        if members := self._members.pop(load, 0) ^ 1 << member:
            self._members[load] = members
        else:
            self._loads.remove(load)


def _largest_first(owned: list[set[Place]]) -> list[int]:
    return sorted(range(len(owned)), key=lambda member: -len(owned[member]))


def _fill_quotas(owned: list[set[Place]], unassigned: list[Place]) -> None:
    """Balance members that all subscribe to the same topics.

    If the partitions do not divide evenly, the members that already own the most partitions keep
    the extra partitions.
    """
    quota, extra = divmod(len(unassigned) + sum(map(len, owned)), len(owned))
    ranked = enumerate(_largest_first(owned))
    quotas = {member: quota + 1 if rank < extra else quota for rank, member in ranked}
    for member, places in enumerate(owned):
        if len(places) > quotas[member]:
            surplus = sorted(places)[quotas[member] :]
            places.difference_update(surplus)
            unassigned.extend(surplus)
    left = iter(unassigned)
    for member, places in enumerate(owned):
        places.update(itertools.islice(left, quotas[member] - len(places)))
    assert next(left, None) is None, "a partition was left unassigned"


def _place_on_least_loaded(subscribers: list[int], loads: _Loads, unassigned: list[Place]) -> None:
    """Give each unassigned partition to the subscriber with the fewest partitions. Topics with the
    fewest subscribers go first, because they leave the least choice."""
    choices = [members.bit_count() for members in subscribers]
    for place in sorted(unassigned, key=lambda place: choices[place[0]]):
        member = loads.find_least(subscribers[place[0]])
        assert member is not None, "each topic has a subscriber"
        loads.change(member, place)


def _balance(subscribers: list[int], loads: _Loads) -> None:
    """Move a partition whenever its owner has at least two partitions more than another subscriber.

    The loop terminates because each move makes the members' partition counts more even.
    """
    anyone = functools.reduce(operator.or_, subscribers, 0)
    moved = True
    while moved:
        moved = False
        for giver in _largest_first(loads.owned):
            places = loads.owned[giver]
            if loads.find_least(anyone, len(places) - 1) is None:
                continue
            for place in sorted(places, key=lambda place: (place[0], -place[1])):
                if (taker := loads.find_least(subscribers[place[0]], len(places) - 1)) is not None:
                    loads.change(giver, place)
                    loads.change(taker, place)
                    moved = True


def _share_topic(count: int, kept: dict[int, list[int]]) -> dict[int, list[int]]:
    """Divide a topic's `count` partitions evenly among its subscribers.

    Each subscriber keeps as many of its previous partitions (`kept`) as possible. The remaining
    partitions are assigned in ascending order.
    """
    quota, extra = divmod(count, len(kept))
    shares: dict[int, list[int]] = {}
    for member, indexes in kept.items():
        if len(indexes) > quota and extra > 0:
            extra -= 1
            shares[member] = indexes[: quota + 1]
        else:
            shares[member] = indexes[:quota]
    taken = {index for indexes in shares.values() for index in indexes}
    free = iter([index for index in range(count) if index not in taken])
    for indexes in shares.values():
        size = quota
        if len(indexes) <= quota and extra > 0:
            extra -= 1
            size += 1
        while len(indexes) < size:
            indexes.append(next(free))
    return shares
