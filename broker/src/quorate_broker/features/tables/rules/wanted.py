"""Lists the topics that want a table, or whose table is left over. Read next: `health`."""

from __future__ import annotations

import uuid
from collections.abc import Iterator

import msgspec
from msgspec.structs import replace

from quorate_broker.core.metadata.image import Image, Topic
from quorate_broker.core.metadata.mirrors import Predecessor
from quorate_broker.core.metadata.topics import table_topics
from quorate_broker.features.tables.calls import StoredDrop, Summary
from quorate_broker.features.tables.rules import policy
from quorate_broker.features.tables.shapes import TableSettings, TopicState, Wanted
from quorate_broker.shared.config import Settings


def find_topic(image: Image, topic_id: str) -> tuple[Topic | None, TopicState]:
    """Return the topic, even if it is deleted, and its state. `topic_id` must be a UUID."""
    key = uuid.UUID(topic_id)
    if (topic := image.topics_by_id.get(key)) is not None:
        return topic, TopicState.ENABLED if table_topics.has_table(topic) else TopicState.DISABLED
    if (deleted := image.deleted_topics.get(key)) is None:
        return None, TopicState.PURGED
    has_table = table_topics.has_table(deleted.topic)
    return deleted.topic, TopicState.DELETED if has_table else TopicState.DISABLED


def list_all(image: Image, settings: Settings, summary: Summary) -> list[Wanted]:
    """Return the tables without their partitions. Those that the ledger knows come first."""
    enabled = [str(one.id) for one in table_topics.list_enabled(image)]
    ids = dict.fromkeys((*summary.pointers, *summary.reports, *enabled))
    tables = {topic_id: _describe(image, settings, summary, topic_id) for topic_id in ids}
    promised = {one.topic_id for earlier in _list_promised(image) for one in earlier}
    _hand_over(tables, summary, promised)
    return list(tables.values())


def plan_drops(image: Image, summary: Summary, topic_id: str) -> dict[str, StoredDrop | None]:
    """Return what the ledger must remember when it drops a table, and what it can forget.

    A successor's entry stays for as long as the metadata leads through it to an older table.
    """
    topics = [*image.topics.values(), *(one.topic for one in image.deleted_topics.values())]
    copies = {str(one.id): one.mirror.predecessors for one in topics if one.mirror}
    successors = {key for key, earlier in copies.items() if earlier}
    for earlier in (*copies.values(), *_list_promised(image)):
        successors.update(one.topic_id for one in earlier[:-1])
    drops: dict[str, StoredDrop | None] = dict.fromkeys(sorted(summary.drops.keys() - successors))
    if topic_id in successors:
        drops[topic_id] = StoredDrop()
    return drops


def _list_promised(image: Image) -> Iterator[tuple[Predecessor, ...]]:
    """Yield the predecessors of each new copy that a mirror has yet to create."""
    for mirror in (one for one in image.mirrors.values() if not one.is_deleted):
        rebuilds = mirror.drill.rebuilds if mirror.drill else {}
        planned = {name: one.predecessors for name, one in mirror.reused.items()}
        planned |= {name: one.state.predecessors for name, one in rebuilds.items()}
        yield from (planned[name] for name in planned.keys() - image.topics.keys())


def _has_begun(summary: Summary, topic_id: str) -> bool:
    """Whether the topic has ever had a table with a position. Rows may have been erased from that
    table, which the tables of its predecessors still have. So nothing may copy those any more."""
    stored = summary.reports.get(topic_id)
    return topic_id in summary.drops or (stored is not None and stored.report.offsets is not None)


def _end_at_begun(summary: Summary, earlier: tuple[Predecessor, ...]) -> tuple[Predecessor, ...]:
    begun = (at for at, one in enumerate(earlier) if _has_begun(summary, one.topic_id))
    return earlier[: next(begun, len(earlier)) + 1]


def _hand_over(tables: dict[str, Wanted], summary: Summary, promised: set[str]) -> None:
    """A replaced topic's table stays, even through a purge, until the new archive has its rows.

    It takes no more rows meanwhile. Its log gives up the records that have moved, so it would skip
    offsets that the new archive can still read.
    """
    needed = set(promised)
    awaited: set[str] = set()
    copied: set[str] = set()
    for topic_id, table in tables.items():
        if not table.predecessors:
            continue
        if _has_begun(summary, topic_id):
            copied.update(one.topic_id for one in table.predecessors)
            tables[topic_id] = replace(table, predecessors=())
        else:
            earlier = _end_at_begun(summary, table.predecessors)
            tables[topic_id] = replace(table, predecessors=earlier)
            ids = [one.topic_id for one in earlier]
            needed.update(ids)
            awaited.update(ids if table.state is TopicState.ENABLED else ())
    for topic_id in tables.keys() & (needed | copied):
        table = tables[topic_id]
        is_frozen = table.state is TopicState.ENABLED and topic_id in awaited
        if (is_frozen or table.state is TopicState.PURGED) and topic_id not in copied:
            tables[topic_id] = replace(table, state=TopicState.DELETED)
        elif table.state is TopicState.DELETED and topic_id in copied:
            tables[topic_id] = replace(table, state=TopicState.DISABLED)


def _list_predecessors(topic: Topic, table_settings: TableSettings) -> tuple[Predecessor, ...]:
    """Any other table than an archive gets all its rows from the log."""
    is_archive = table_topics.has_table(topic) and policy.is_archive(
        table_settings.table_retention_ms
    )
    if topic.mirror is None or not is_archive:
        return ()
    if not (own_starts := topic.mirror.copied_ends):
        return topic.mirror.predecessors
    # The copy may have been promoted before it was complete.
    return tuple(one.limit(own_starts) for one in topic.mirror.predecessors)


def _describe(image: Image, settings: Settings, summary: Summary, topic_id: str) -> Wanted:
    topic, state = find_topic(image, topic_id)
    pointer = summary.pointers.get(topic_id)
    stored = summary.reports.get(topic_id)
    mirror = topic.mirror if topic else None
    table_settings = None
    if topic is None:
        name = (stored or summary.pointers[topic_id]).topic
    else:
        name = topic.name
        config = topic.effective_config(settings)
        table_settings = msgspec.convert(config, TableSettings, from_attributes=True)
    return Wanted(
        topic_id=topic_id,
        topic=name,
        state=state,
        settings=table_settings,
        metadata_location=pointer.metadata_location if pointer else "",
        location=(stored.report.location or "") if stored else "",
        is_mirrored=topic is not None and not topic.is_writable,
        former_topic=topic.former_name if topic else "",
        drill_starts=mirror.copied_ends if mirror and mirror.hides_source else (),
        predecessors=_list_predecessors(topic, table_settings) if topic and table_settings else (),
        tokens=stored.tokens if stored else (),
    )
