"""Counts the records of some topics that a group has not read, for the status of processors.

Unlike `lag_monitor`, this module also counts partitions without a committed offset, so a processor
that has never run shows its backlog. Read next: `processors.routes`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection

from quorate_broker.features.consumer_lag.group_explanation import GroupExplainer
from quorate_broker.features.consumer_lag.unread_records import Query
from quorate_broker.shared.errors import ErrorCode, KafkaError

TIMEOUT_S = 2.0


async def measure(explainer: GroupExplainer, group_id: str, names: Collection[str]) -> int | None:
    """Return the group's lag, or None if a topic is missing or a broker does not answer."""
    topics = [explainer.context.image.topics.get(name) for name in sorted(set(names))]
    if not topics or None in topics:
        return None
    try:
        async with asyncio.timeout(TIMEOUT_S):
            committed = await _committed(explainer, group_id)
            queries = [
                Query(
                    str(topic.id), partition.index, committed.get((topic.name, partition.index), 0)
                )
                for topic in filter(None, topics)
                for partition in topic.partitions
            ]
            unread = await explainer.unread.ask(queries)
    except (KafkaError, TimeoutError):
        return None
    if len(unread) < len(queries):
        return None
    return sum(one.behind(query.offset) for query, one in unread.items())


async def _committed(explainer: GroupExplainer, group_id: str) -> dict[tuple[str, int], int]:
    try:
        found = await explainer.explain(group_id, with_trends=False)
    except KafkaError as error:
        if error.code is ErrorCode.GROUP_ID_NOT_FOUND:
            return {}
        raise
    return {(one.topic, one.partition): one.offset for one in found.partitions}
