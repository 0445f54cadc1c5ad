"""Decides which settings a mirrored topic gets from its source. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from quorate_broker.core.metadata.mirrors import is_local_setting
from quorate_broker.interfaces.client.configs import TopicSettings
from quorate_broker.shared.config import topic_settings
from quorate_broker.shared.config.definitions.topic_config import TOPIC_SETTINGS
from quorate_broker.shared.config.setting import MAX_INT64
from quorate_broker.shared.errors import KafkaError

DISK_LAYOUT = ("index.interval.bytes", "segment.bytes")
"""The defaults of these settings have to suit each cluster's disks. No client can notice them."""
INHERITED = tuple(
    name for name in TOPIC_SETTINGS if name not in DISK_LAYOUT and not is_local_setting(name)
)
"""These settings are copied even if the source's topic only inherits them from its brokers. With
another default, the promoted topic would delete, keep or refuse other records than the source."""
FIXED_DEFAULTS = {"remote.storage.enable": "false", "unclean.leader.election.enable": "false"}
"""The defaults that no broker setting of Quorate changes."""
_GUARANTEES = ("min.insync.replicas", *FIXED_DEFAULTS)
"""The settings that stay with each cluster, although an application may rely on them."""
_TIMESTAMP_DIFFERENCE = "message.timestamp.difference.max.ms"
_TIMESTAMP_LIMITS = ("message.timestamp.after.max.ms", "message.timestamp.before.max.ms")


class Carried(NamedTuple):
    """The settings of the copy, and for each other setting of the source the reason."""

    kept: dict[str, str]
    dropped: dict[str, str]


def carry(source: TopicSettings, defaults: Mapping[str, str]) -> Carried:
    """`defaults` has the values of a topic of this cluster that overrides nothing."""
    values = source.values | _translate_timestamps(source.values)
    found = Carried({}, {})
    own = {name: values[name] for name in source.overrides if name != _TIMESTAMP_DIFFERENCE}
    inherited = {
        name: values[name]
        for name in (*INHERITED, *_GUARANTEES)
        if name in values and name in defaults and values[name] != defaults[name]
    }
    for name, text in (inherited | own).items():
        if is_local_setting(name):
            found.dropped[name] = "each cluster has its own value"
            continue
        try:
            found.kept.update(topic_settings.check([(name, text)]))
        except KafkaError as error:
            found.dropped[name] = error.message or ""
        except topic_settings.BadTopicSetting as error:
            found.dropped[name] = str(error)
    return found


def _translate_timestamps(values: Mapping[str, str]) -> dict[str, str]:
    """Kafka 3 applies one limit in both directions, where the newer limits are unset (KIP-937)."""
    if (limit := values.get(_TIMESTAMP_DIFFERENCE)) is None:
        return {}
    unset = str(MAX_INT64)
    return {name: limit for name in _TIMESTAMP_LIMITS if values.get(name, unset) == unset}
