"""Commits the offsets of this cluster's consumer groups on Kafka."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from quorate_broker.client import offsets
from quorate_broker.client.gateway import Gateway, Partition
from quorate_broker.migration import lookups
from quorate_broker.migration.topic_pairs import TopicPair


class Plan(NamedTuple):
    """The offsets to commit for each group, and the reasons why they cannot be committed yet."""

    commits: dict[str, dict[Partition, offsets.Committed]]
    obstacles: list[str]


async def plan(
    kafka: Gateway, local: Gateway, topics: Mapping[str, TopicPair], selects: Callable[[str], bool]
) -> Plan:
    """Raises KafkaError."""
    here = await lookups.groups(local, topics, selects, require_stable=True)
    there = await lookups.groups(kafka, topics, here.__contains__)
    found = Plan({}, [])
    for name, group in here.items():
        old = there.get(name, lookups.Group(False, {}))
        changed = {
            one: new
            for one, new in group.offsets.items()
            if _replaces(new, old.offsets.get(one), topics[one.topic].promoted_at(one.number))
        }
        if group.has_members and group.offsets:
            found.obstacles.append(f"group {name} has members on this cluster")
        elif old.has_members and changed:
            found.obstacles.append(f"group {name} has members on Kafka")
        elif changed:
            found.commits[name] = changed
    return found


def _replaces(new: offsets.Committed, old: offsets.Committed | None, promoted_at: int) -> bool:
    """An offset beyond the promotion shows that the group has already returned to Kafka."""
    return old is None or (old != new and old.offset <= max(new.offset, promoted_at))


async def commit(kafka: Gateway, planned: Plan) -> None:
    """Raises KafkaError."""
    for group, committed in planned.commits.items():
        await offsets.commit(
            kafka,
            offsets.Committer(group),
            {one: value.offset for one, value in committed.items()},
            metadata={one: value.metadata for one, value in committed.items()},
        )
