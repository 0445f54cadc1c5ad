"""Validates the tiered storage settings of a topic, by the rules of KIP-405 and KIP-950.

The rules apply to the effective values, so they take the cluster's defaults into account.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from quorate_broker.core.metadata.image import Topic
from quorate_broker.shared.config import Settings, TopicConfig
from quorate_broker.shared.config.definitions.topic_config import SAME_AS_TOTAL
from quorate_broker.shared.errors import ErrorCode, KafkaError

ENABLE = "remote.storage.enable"
DELETE_ON_DISABLE = "remote.log.delete.on.disable"
CLUSTER_SETTINGS = (
    "log.cleanup.policy",
    "log.local.retention.bytes",
    "log.local.retention.ms",
    "log.retention.bytes",
    "log.retention.hours",
    "log.retention.ms",
    "remote.log.storage.system.enable",
)
"""The dynamic broker settings that the rules depend on."""


def is_tiered(topic: Topic) -> bool:
    return topic.config.get(ENABLE) == "true"


def check(
    settings: Settings,
    before: Mapping[str, str],
    after: Mapping[str, str],
    is_internal: bool,
) -> None:
    """Raises KafkaError unless a topic's own settings may change from `before` to `after`."""
    if ENABLE not in before and ENABLE not in after:
        return
    old = TopicConfig.resolve(settings, before)
    new = TopicConfig.resolve(settings, after)
    problems: list[str] = []
    if new.remote_storage_enable and not old.remote_storage_enable:
        problems += _check_enabling(settings, is_internal)
    if new.remote_storage_enable:
        problems += _check_values(new)
    elif old.remote_storage_enable and not new.remote_log_delete_on_disable:
        problems.append(
            "Disabling tiered storage deletes the topic's records in the object store. To confirm "
            "this, also set remote.log.delete.on.disable=true. To keep the records and only stop "
            f"uploading, leave {ENABLE}=true and set remote.log.copy.disable=true."
        )
    if problems:
        raise KafkaError(ErrorCode.INVALID_CONFIG, " ".join(problems))


def _check_enabling(settings: Settings, is_internal: bool) -> Iterator[str]:
    if not settings.object_store_url:
        yield f"{ENABLE}=true requires an object store. Set object.store.url on all brokers."
    if not settings.remote_log_storage_system_enable:
        yield f"{ENABLE}=true requires the broker setting remote.log.storage.system.enable=true."
    if is_internal:
        yield "Internal topics cannot use tiered storage."


def _check_values(topic: TopicConfig) -> Iterator[str]:
    if topic.compacts:
        yield (
            f"Compacted topics cannot use tiered storage: cleanup.policy={topic.cleanup_policy} "
            f"conflicts with {ENABLE}=true."
        )
    limits = (
        ("retention.bytes", topic.retention_bytes, topic.local_retention_bytes),
        ("retention.ms", topic.retention_ms, topic.local_retention_ms),
    )
    for name, total, local in limits:
        if local in (SAME_AS_TOTAL, total):
            continue
        if total >= 0 and not 0 <= local <= total:
            yield f"local.{name} must be between 0 and {name} ({total}), or -2, but is {local}."
        if topic.remote_log_copy_disable:
            yield (
                "Local retention does not apply while remote.log.copy.disable=true. Change "
                f"local.{name} from {local} to -2, or to the value of {name} ({total})."
            )
