"""Stops a former primary that has deleted records which its successor still has to keep.

Until it is reversed, a former primary applies its outdated retention, and accepts trims. A copy
only appends, so it would never get those records back. Read next: `promoter`.
"""

from __future__ import annotations

from collections.abc import Sequence

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.mirrors import Reason
from quorate_broker.features.mirroring.copying import rules
from quorate_broker.features.mirroring.rules import promotion, transitions
from quorate_broker.features.mirroring.rules.source_view import SourceTopic
from quorate_broker.features.mirroring.rules.transitions import state_of
from quorate_broker.features.mirroring.service.link import Link, counterparts
from quorate_broker.features.mirroring.source import source_topics
from quorate_broker.interfaces.client.offsets import EARLIEST
from quorate_broker.shared.clock import MAX_CLOCK_SKEW_MS


async def stop_incomplete(link: Link, topics: Sequence[Topic]) -> str:
    """Fail the topics that lack such records, and return a message that names one of them.

    Call this after the settings have been copied, because the source's retention decides.
    """
    former = [one for one in topics if link.mirror.is_quorate and state_of(one).was_primary]
    reports = await link.local.inspect(former)
    sources = counterparts(link.view, former)
    starts = await source_topics.read_ends(link.source, sources, EARLIEST)
    changes = []
    for topic in (one for one in former if one.name in sources):
        own = reports[topic.name]
        source = sources[topic.name]
        current = link.local.image.topics.get(topic.name, topic)
        limits = rules.of_topic(current, link.local.settings)
        if not promotion.find_deleted_here(own, kept := starts[topic.name], limits.retention_bytes):
            continue
        if limits.retention_ms >= 0:
            kept = await _read_unexpired(link, topic.name, source, limits.retention_ms)
        if why := promotion.find_deleted_here(own, kept, limits.retention_bytes):
            message = f"{why}. {transitions.COPY_AGAIN}"
            state = transitions.fail(state_of(topic), Reason.RECORDS_MISSED, message)
            changes.append((topic, state))
    await link.local.store(link.name, changes)
    return next((f"topic {one.name} has failed: see its message" for one, _ in changes), "")


async def _read_unexpired(
    link: Link, name: str, source: SourceTopic, retention_ms: int
) -> tuple[int, ...]:
    """Return the offsets of the source's first records that have not expired."""
    young_ms = max(0, link.local.clock.wall_ms() + MAX_CLOCK_SKEW_MS - retention_ms)
    return (await source_topics.read_ends(link.source, {name: source}, young_ms))[name]
