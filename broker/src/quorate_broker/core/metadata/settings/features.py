"""Kafka's features: protocol versions that apply to the whole cluster (KIP-584).

Clients read the finalized levels from ApiVersions, and use them to choose the transaction protocol.
`kafka-features` shows and changes the levels.

Quorate also has its own feature level, which is the version of the cluster's metadata. Each Kafka
feature requires a certain Quorate feature level, and is disabled below it. From that level on, the
Kafka feature defaults to its highest supported level.

`metadata.version` names the Kafka version that the cluster is compatible with, and has no other
effect. The format of the metadata depends on `records.FEATURE_LEVEL` instead.
Read next: `state_machine`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate_broker.core.metadata import commands, records
from quorate_broker.shared.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from quorate_broker.core.metadata.image import Image

METADATA_VERSION = "metadata.version"
GROUP_VERSION = "group.version"
"""Level 1 enables the consumer group protocol (KIP-848)."""
SHARE_VERSION = "share.version"
"""Level 1 enables share groups (KIP-932), and level 2 their dead letters (KIP-1191)."""
TRANSACTION_VERSION = "transaction.version"
"""At level 2, each transaction has its own epoch, and brokers add partitions to the transaction on
the producer's behalf (KIP-890)."""
KAFKA_4_3 = 30
"""Kafka's level number for `4.3-IV0`."""
KAFKA_4_4 = 33
"""Kafka's level number for `4.4-IV2`."""

RELEASE_LEVELS: Mapping[str, int] = {
    "eligible.leader.replicas.version": 1,
    "kraft.version": 1,
    "streams.version": 1,
}
"""The features of Kafka 4.4 that Quorate does not have, with their levels in Kafka 4.4.

`kafka-features upgrade --release-version 4.4` requests them together with `metadata.version`, and
the response has one result for all features. Rejecting them would fail the whole upgrade, so they
are accepted without effect.
"""

# Kafka's codes for the upgrade type of an update.
UPGRADE = 1
SAFE_DOWNGRADE = 2
UNSAFE_DOWNGRADE = 3


@dataclass(frozen=True, slots=True)
class Feature:
    """The range of levels that this broker supports for one Kafka feature."""

    lowest: int
    highest: int
    in_kafka_4_3: int | None = None
    """The highest level in Kafka 4.3, if it differs."""


FEATURES: Mapping[str, Feature] = {
    METADATA_VERSION: Feature(KAFKA_4_3, KAFKA_4_4, in_kafka_4_3=KAFKA_4_3),
    GROUP_VERSION: Feature(0, 1),
    SHARE_VERSION: Feature(0, 2, in_kafka_4_3=1),
    TRANSACTION_VERSION: Feature(0, 2),
}


def finalized(image: Image, name: str) -> int:
    """The feature's finalized level in the cluster; 0 if the feature is disabled."""
    return image.features.get(name, FEATURES[name].highest)


def has_dead_letters(image: Image) -> bool:
    return finalized(image, SHARE_VERSION) >= 2


def without_effect(levels: Mapping[str, int]) -> list[str]:
    """Returns the requested features whose level is accepted but changes nothing.

    As in Kafka, a feature that the cluster does not have may be set to 0.
    """
    accepted = RELEASE_LEVELS if METADATA_VERSION in levels else {}
    return [
        name
        for name, level in levels.items()
        if name not in FEATURES and level in (0, accepted.get(name))
    ]


def update(
    image: Image, command: commands.UpdateFeatures
) -> tuple[list[records.MetadataRecord], commands.Reply]:
    """Apply all updates, or raise KafkaError and apply none."""
    chosen = dict(image.features)
    ignored = without_effect({one.name: one.level for one in command.updates})
    for wanted in command.updates:
        if wanted.name in ignored or _is_surpassed(image, wanted):
            continue
        problem = _find_problem(image, wanted)
        if problem:
            raise KafkaError(
                ErrorCode.INVALID_UPDATE_VERSION,
                f"Invalid update version {wanted.level} for feature {wanted.name}. {problem}",
            )
        if wanted.level != finalized(image, wanted.name):
            chosen[wanted.name] = wanted.level
    if command.validate_only or chosen == image.features:
        return [], commands.Done()
    return [records.FeaturesFinalized(chosen)], commands.Done()


def _is_surpassed(image: Image, update: commands.FeatureUpdate) -> bool:
    """Whether an upgrade asks for a level of Kafka 4.3, which the cluster has passed.

    Kafka would refuse it. Here the levels rise without a request, so a script cannot know them.
    """
    feature = FEATURES.get(update.name)
    is_former = feature is not None and update.level == feature.in_kafka_4_3
    return is_former and update.kind == UPGRADE and update.level < finalized(image, update.name)


def _find_problem(image: Image, wanted: commands.FeatureUpdate) -> str:
    feature = FEATURES.get(wanted.name)
    if feature is None:
        return "The cluster does not support this feature."
    if wanted.kind not in (UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE):
        return "The controller does not support the given upgrade type."
    if not feature.lowest <= wanted.level <= feature.highest:
        return f"The cluster only supports versions {feature.lowest}-{feature.highest}."
    now = finalized(image, wanted.name)
    if wanted.level < now and wanted.kind == UPGRADE:
        return (
            "Can't downgrade the version of this feature without setting the upgrade type to "
            "either safe or unsafe downgrade."
        )
    if wanted.level > now and wanted.kind != UPGRADE:
        return "Can't downgrade to a newer version."
    return ""
