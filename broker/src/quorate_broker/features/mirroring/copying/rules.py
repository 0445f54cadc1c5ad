"""The settings that govern the copy of one topic. Read next: `partition_copy`."""

from __future__ import annotations

from typing import NamedTuple

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.mirrors import TopicMirror
from quorate_broker.features.mirroring.rules import selection
from quorate_broker.shared.config import Settings

_HOUR_MS = 3_600_000


class Rules(NamedTuple):
    """A retention of -1 means no limit."""

    delete_retention_ms: int
    retention_ms: int = -1
    retention_bytes: int = -1
    compacts: bool = False
    follows_trims: bool = False
    """Whether DeleteRecords is routine at the source, and applies to the copy too."""
    accepts_loss: bool = False
    was_primary: bool = False
    complete_ms: int = 0
    """When a former primary last had all records of the source, according to its history."""
    known_raises: int = 0
    follows_resets: bool = False
    """Whether the source can have `sequence_resets`, and all brokers here can read their entry."""

    def may_be_overtaken(self, is_first_copy: bool) -> bool:
        """Whether the copy continues after records that the source has deleted before their copy.

        A first copy begins with records that are about to expire, and Kafka Streams trims records
        just after it has read them. In a compacted topic, the records could be tombstones.
        """
        expires = max(self.retention_ms, self.retention_bytes) >= 0
        is_routine = self.follows_trims or (is_first_copy and expires)
        return self.accepts_loss or (is_routine and not self.compacts)

    def limit_delay_ms(self, delay_ms: int) -> int:
        """Return how long the copy keeps records that the source has deleted.

        A long delay would multiply the size of a topic that keeps little. The hour remains in any
        case, because the short retention may itself be a mistake.
        """
        if self.retention_bytes >= 0:
            return min(delay_ms, _HOUR_MS)
        if self.retention_ms >= 0:
            return min(delay_ms, max(_HOUR_MS, self.retention_ms // 4))
        return delay_ms


def of_topic(topic: Topic, settings: Settings) -> Rules:
    config = topic.effective_config(settings)
    state = topic.mirror or TopicMirror("", "")
    limits_ms = config.delete_retention_ms, state.least_delete_retention_ms
    return Rules(
        delete_retention_ms=min(one for one in limits_ms if one >= 0),
        retention_ms=config.retention_ms if config.deletes else -1,
        retention_bytes=config.retention_bytes if config.deletes else -1,
        compacts=config.compacts,
        follows_trims=selection.matches(settings.mirror_trimmed_topics, topic.name),
        accepts_loss=state.accepts_loss,
        was_primary=state.was_primary,
        complete_ms=state.complete_ms,
        known_raises=state.known_raises,
    )
