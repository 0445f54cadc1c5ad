"""Decides which of a container's variables may change the settings of an existing cluster.

In Kafka, a variable affects one broker, and a value that an administrator sets overrides it. Here a
setting has one value for all brokers, and a container does not know the variables of the others.
"""

from __future__ import annotations

import dataclasses
import math
from dataclasses import dataclass

from quorate_broker.cli.kafka_image.translation.properties import split
from quorate_broker.shared import config
from quorate_broker.shared.config.definitions import time_units
from quorate_broker.shared.config.dynamic_config import ClusterConfig, Texts, text_of

_MS = "log.retention.ms"
_POLICY = "log.cleanup.policy"
RETENTION = (
    *(_MS, _POLICY, "log.retention.bytes", "log.cleaner.delete.retention.ms"),
    *("log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"),
    *("offsets.retention.minutes", "topic.delete.retention.ms", "restore.retention.hold.ms"),
)
"""The settings that determine which data is deleted."""


@dataclass(slots=True)
class Changes:
    remembered: dict[str, str]
    """The next start's `before`. It includes removed variables that are still in effect."""
    put: dict[str, str] = dataclasses.field(default_factory=dict)
    drop: list[str] = dataclasses.field(default_factory=list)
    warnings: list[str] = dataclasses.field(default_factory=list)


def decide(before: Texts, wanted: Texts, stored: Texts, *, is_alone: bool) -> Changes:
    """Compare the variables of the last start and of this one with the cluster's settings."""
    found = Changes(dict(wanted))
    current = _resolve(stored)
    proposed = _resolve(wanted)
    for name in sorted({time_units.list_synonyms(one)[0] for one in (*before, *wanted)}):
        old, new, actual = (_select(name, texts) for texts in (before, wanted, stored))
        if new == actual or name not in config.SETTINGS:
            continue
        is_own = actual == old
        if name not in RETENTION:
            applies = is_own and (is_alone or bool(new))
        elif _keeps_as_much(name, proposed, current):
            applies = is_own or bool(new and new != old)
        else:
            applies = is_own and is_alone and bool(new)
        if applies:
            found.put |= new
            found.drop += sorted(actual.keys() - new.keys())
        elif is_own and not new:
            found.remembered |= old
            found.warnings.append(_explain(name, new, actual))
        elif new and current[name] != proposed[name] and not _is_pinned(name):
            found.warnings.append(_explain(name, new, actual))
    return found


def _select(name: str, texts: Texts) -> dict[str, str]:
    """The settings that give one time change together, because one overrides the others."""
    return {one: texts[one] for one in time_units.list_synonyms(name) if one in texts}


def _resolve(texts: Texts) -> config.Settings:
    resolved = config.DynamicConfig(config.Settings())
    resolved.restore(ClusterConfig(1, texts))
    return resolved.current


def _is_pinned(name: str) -> bool:
    """Whether the variable applies to its own broker, whatever the cluster's value is."""
    return config.SETTINGS[name].scope is config.Scope.BROKER


def _keeps_as_much(name: str, proposed: config.Settings, current: config.Settings) -> bool:
    texts = text_of(proposed[name]), text_of(current[name])
    if name == _POLICY:
        return {*split(texts[0])} <= {*split(texts[1])}
    new, old = (math.inf if int(text) < 0 else int(text) for text in texts)
    return new >= old


def _explain(name: str, new: Texts, actual: Texts) -> str:
    asked, kept = (" ".join(map("=".join, texts.items())) for texts in (new, actual))
    steps = [f"`quorate settings set {asked}`"] if new else []
    if obsolete := sorted(actual.keys() - new.keys()):
        steps.append(f"`quorate settings unset {' '.join(obsolete)}`")
    return (
        f"The cluster keeps {kept or 'its default'}, although this container has "
        f"{asked or 'no such variable any more'}. To change it for all brokers"
        f"{', which may delete data' if name in RETENTION else ''}, run {' and '.join(steps)}"
    )
