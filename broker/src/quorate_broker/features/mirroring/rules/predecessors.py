"""A new copy remembers the topics that it has replaced, so that it can continue their table.

This module performs no I/O. Read next: `features.tables.upkeep.succession`.
"""

from __future__ import annotations

from quorate_broker.core.metadata.image import Image, Topic
from quorate_broker.core.metadata.mirrors import Mirror, Predecessor, TopicMirror
from quorate_broker.core.metadata.topics import table_topics
from quorate_broker.features.mirroring.rules import transitions

MAX_PREDECESSORS = 8
"""Only a topic that is replaced several times while no writer runs needs more than one."""


def list_for_copy(replaced: Topic, shared_ends: tuple[int, ...]) -> tuple[Predecessor, ...]:
    if replaced.mirror is None or not table_topics.has_table(replaced):
        return ()
    earlier = (one.limit(shared_ends) for one in replaced.mirror.predecessors)
    return (Predecessor(str(replaced.id), shared_ends), *earlier)[:MAX_PREDECESSORS]


def find(image: Image, mirror: Mirror, name: str, new: TopicMirror) -> tuple[Predecessor, ...]:
    """A user may have given up a diverged topic for this new copy. That topic is deleted, unless it
    lends its records to the copy under another name."""
    if lender := mirror.reused.get(name):
        return lender.predecessors if lender.source_topic_id == new.source_topic_id else ()
    named = (one for one in image.deleted_topics.values() if one.topic.name == name)
    if (last := max(named, key=lambda one: one.deleted_ms, default=None)) is None:
        return ()
    state = last.topic.mirror
    if state and state.discards and transitions.is_related(state.history, new.history):
        return list_for_copy(last.topic, state.diverged_at)
    return ()
