"""Says which topics have an Iceberg table, and protects the topic that holds their pointers."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

from quorate_broker.core.metadata import erasures
from quorate_broker.core.metadata.commands import NewTopic
from quorate_broker.core.metadata.topics.topic_names import TABLES_TOPIC
from quorate_broker.shared.config.definitions.topic_config import TABLE_ENABLE, TABLE_RETENTION
from quorate_broker.shared.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from quorate_broker.core.metadata.image import Image, Topic

NEW_TOPIC = NewTopic(
    TABLES_TOPIC,
    1,
    config={"cleanup.policy": "compact", "segment.bytes": str(8 << 20)},
    internal=True,
)


def has_table(topic: Topic) -> bool:
    return topic.config.get(TABLE_ENABLE) == "true"


def list_enabled(image: Image) -> Iterator[Topic]:
    return filter(has_table, image.topics.values())


def is_used(image: Image) -> bool:
    ledger = image.topics.get(TABLES_TOPIC)
    return (ledger is not None and ledger.internal) or any(list_enabled(image))


def may_have_files(image: Image) -> bool:
    """Whether a table may have this cluster's records. A backup does not say which tables its
    cluster has written afterwards, so that is always true of a restored cluster, and after the
    restore of another cluster's topic. A topic that is older than links may be such a one."""
    if is_used(image) or any(erasures.mark_foreign(key) in own for key, own in image.links.items()):
        return True
    topics = [*image.topics.values(), *(one.topic for one in image.deleted_topics.values())]
    return any(one.restored_ms and not (one.source and one.created_ms) for one in topics)


def check_settings(name: str, is_internal: bool, own: Mapping[str, str]) -> None:
    """Raises KafkaError if a topic may not have these settings."""
    if is_internal and own.get(TABLE_ENABLE) == "true":
        raise KafkaError(ErrorCode.INVALID_CONFIG, f"The internal topic {name} cannot be a table.")
    if is_internal and name == TABLES_TOPIC and own.get("cleanup.policy") != "compact":
        message = f"The topic {name} must keep cleanup.policy=compact, or it could lose tables."
        raise KafkaError(ErrorCode.INVALID_CONFIG, message)


def check_archive(topic: Topic, own: Mapping[str, str]) -> None:
    """Raises KafkaError if these new settings give up an archive without saying so."""
    if not has_table(topic) or topic.config.get(TABLE_RETENTION, "0") == "0":
        return
    stays = own.get(TABLE_ENABLE) == "true" and TABLE_RETENTION in own
    if not stays and own.get(TABLE_RETENTION) != "0":
        raise KafkaError(
            ErrorCode.INVALID_CONFIG,
            f"The table of topic {topic.name} is an archive, and this change would delete the rows "
            f"that the topic no longer has. To confirm this, also set {TABLE_RETENTION}=0.",
        )


def check_deletion(topic: Topic) -> None:
    """Raises KafkaError if the cluster would forget its tables, or that it has ever had any."""
    if topic.internal and topic.name == TABLES_TOPIC:
        raise KafkaError(
            ErrorCode.POLICY_VIOLATION,
            f"The topic {topic.name} cannot be deleted, because a check of an erasure would then "
            f"overlook the files of tables. To give up a table, unset {TABLE_ENABLE}. If no writer "
            "deletes it, run `quorate tables forget`.",
        )
