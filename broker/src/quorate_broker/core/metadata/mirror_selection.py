"""Decides which topics and groups a mirror selects. This module performs no I/O."""

from __future__ import annotations

import fnmatch
from collections.abc import Iterable, Sequence

from quorate_broker.core.metadata.mirrors import Mirror, MirrorSpec, PairRole
from quorate_broker.core.metadata.topics.topic_names import HTTP_REQUESTS_TOPIC, SCHEMAS_TOPIC

COORDINATOR_TOPICS = (
    "__consumer_offsets",
    "__transaction_state",
    "__share_group_state",
    HTTP_REQUESTS_TOPIC,
)
"""A mirror never copies the records of these topics. It copies groups through the coordinators."""
INTERNAL_TOPICS = (
    "__KafkaCruiseControl*",
    "__CruiseControlMetrics",
    "__amazon_msk_canary*",
    "__cluster_metadata",
    "__remote_log_metadata",
    "__strimzi-topic-operator-*",
    "__strimzi_store_topic",
    "_confluent-command",
    "_confluent-controlcenter-*",
    "_confluent-license",
    "_confluent-link-metadata",
    "_confluent-metrics",
    "_confluent-monitoring",
    "_confluent-telemetry-metrics",
    "_confluent-tier-state",
    "_confluent_balancer_*",
    "_discarded-*",
    "_redpanda.*",
)
"""The topics in which brokers and their management tools describe their own cluster. The catalog of
tables needs no entry, because Quorate marks it as internal. A user's topic may have its name."""


def matches(patterns: Sequence[str], name: str) -> bool:
    return name in patterns or any(
        fnmatch.fnmatchcase(name, one.replace("[", "[[]")) for one in patterns
    )


def selects_topic(spec: MirrorSpec, name: str) -> bool:
    """An internal topic needs a pattern that begins with an underscore."""
    if name in COORDINATOR_TOPICS or matches(spec.exclude_topics, name):
        return False
    if name == SCHEMAS_TOPIC:
        return spec.schemas
    if name.startswith("_") and matches(INTERNAL_TOPICS, name):
        return matches([one for one in spec.topics if one.startswith("_")], name)
    return matches(spec.topics, name)


def is_left_out_as_internal(spec: MirrorSpec, name: str) -> bool:
    """Whether the mirror would select this topic, if the topic were not an internal one."""
    is_wanted = matches(spec.topics, name) and not matches(spec.exclude_topics, name)
    return is_wanted and matches(INTERNAL_TOPICS, name) and not selects_topic(spec, name)


def selects_group(spec: MirrorSpec, group_id: str) -> bool:
    return matches(spec.groups, group_id) and not matches(spec.exclude_groups, group_id)


def list_selecting(mirrors: Iterable[Mirror], name: str, is_group: bool) -> list[str]:
    """Return the ids of the source clusters from which this topic or group would be copied."""
    selects = selects_group if is_group else selects_topic
    active = (one for one in mirrors if not one.is_deleted)
    return sorted({one.source_cluster_id for one in active if selects(one.spec, name)})


def is_left_to_primary(mirrors: Iterable[Mirror], name: str) -> bool:
    """Whether this cluster is a standby, and would copy a topic of this name from its primary."""
    return any(
        mirror.role is PairRole.STANDBY
        and not mirror.is_deleted
        and selects_topic(mirror.spec, name)
        for mirror in mirrors
    )
