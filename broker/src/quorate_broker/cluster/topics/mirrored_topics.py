"""Stores the changes of mirrors and of their topics.

A decision about a mirror takes several requests to other brokers, and a user may act in the
meantime. A change is therefore stored only if the state on which it was based is still current.
Read next: `mirroring.transitions`.
"""

from __future__ import annotations

import uuid

from quorate_broker.cluster import commands, records
from quorate_broker.cluster.image import Image
from quorate_broker.cluster.mirrors import Mirror, TopicMirror
from quorate_broker.errors import ErrorCode, KafkaError


def change(
    image: Image, command: commands.ChangeMirror
) -> tuple[list[records.MetadataRecord], commands.Reply]:
    """Raises KafkaError if the mirror or one of the topics has changed in the meantime."""
    written: list[records.MetadataRecord] = []
    if command.mirror and _is_news(image.mirrors.get(command.name), command.mirror):
        written.append(records.MirrorChanged(command.name, command.mirror))
    for topic_id, state in command.topics.items():
        topic = image.topics_by_id.get(uuid.UUID(topic_id))
        if topic is not None and _is_news(topic.mirror, state):
            written.append(records.TopicMirrorChanged(topic_id, state))
    return written, commands.Done()


def _is_news(old: Mirror | TopicMirror | None, new: Mirror | TopicMirror) -> bool:
    if new == old:
        return False
    if new.version != (old.version + 1 if old else 0):
        message = f"mirror {new.name} was changed by another request; try again"
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, message)
    return True
