"""The settings that govern the copy of one topic. Read next: `partition_copy`."""

from __future__ import annotations

from typing import NamedTuple

from quorate_broker.cluster.image import Topic
from quorate_broker.config import Settings

_HOUR_MS = 3_600_000


class Rules(NamedTuple):
    may_end_with_hole: bool
    delete_retention_ms: int
    accepts_loss: bool
    start_delay_ms: int
    """How long the copy keeps records that the source has deleted."""


def of_topic(topic: Topic, settings: Settings) -> Rules:
    config, delay_ms = topic.effective_config(settings), settings.mirror_log_start_delay_ms
    # A long delay would multiply the size of a topic that keeps little. The hour remains in any
    # case, because the short retention may itself be the mistake.
    if config.deletes and config.retention_bytes >= 0:
        delay_ms = min(delay_ms, _HOUR_MS)
    elif config.deletes and config.retention_ms >= 0:
        delay_ms = min(delay_ms, max(_HOUR_MS, config.retention_ms // 4))
    accepts_loss = topic.mirror is not None and topic.mirror.accepts_loss
    return Rules(config.compacts, config.delete_retention_ms, accepts_loss, delay_ms)
