"""The rules for metadata whose feature level is below `records.LOWEST_SERVING_LEVEL`.

A broker works together only with the previous release, at that release's highest level. It opens
metadata of a lower level too, but serves only after the cluster has raised the level:

    the cluster at a lower level                    the broker
    has a running broker of an older version        exits, and names the steps of the upgrade
    is new, such as a restored one                  raises the level
    is pinned by feature.level.raise=asked          waits for a request to raise the level
    has a member that has not registered the level  waits for that member, or for such a request
    has registered the level for every member       raises the level

This module performs no I/O. Read next: `node.level_gate`, which applies the rules.
"""

from __future__ import annotations

from collections.abc import Collection

from quorate_broker.core.metadata import records
from quorate_broker.core.metadata.image import Image
from quorate_broker.shared.errors import ErrorCode, KafkaError

LOWEST = records.LOWEST_SERVING_LEVEL
UPGRADE_STEPS = (
    f"Either upgrade all brokers to version {records.PREVIOUS_RELEASE} first and raise the feature "
    f"level to {LOWEST}, or stop all brokers and then start them with this version"
)
_FEATURE = next(name for name, level in records.FEATURES.items() if level == LOWEST)
_REQUEST = f'send {{"state": "active"}} with PUT /v1/features/{_FEATURE} to the Admin API'
_NO_LEADER = (
    "Start all brokers with this version. If most of their disks are lost, run `quorate recover` "
    "with the version that wrote the data"
)


def is_too_low(level: int) -> bool:
    """Whether a broker cannot serve at this level. Level 0 means that no level is known yet."""
    return 0 < level < LOWEST


def list_missing(image: Image) -> list[int]:
    """Return the members that have not registered their support for the lowest serving level."""
    supporting = {one.node_id for one in image.brokers.values() if one.feature_level >= LOWEST}
    return [one.node_id for one in image.members if one.node_id not in supporting]


def describe_level(level: int) -> str:
    return f"the cluster is at feature level {level}, and this version serves from level {LOWEST}"


def refuse_change(level: int) -> None:
    """Raise KafkaError if the level must be raised before the metadata may change otherwise."""
    if is_too_low(level):
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            f"{describe_level(level)}. The log of each broker names the step that raises the level",
        )


def refuse_recovery(level: int) -> None:
    """Raise KafkaError if the level is too low, because a recovery needs open replicas."""
    if is_too_low(level):
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"{describe_level(level)}. {_NO_LEADER}")


def describe_older_brokers(level: int, node_ids: Collection[int]) -> str:
    return (
        f"This broker cannot start, because an older version is running on {_name(node_ids)}: "
        f"{describe_level(level)}. The older version can start on this data directory again. "
        f"{UPGRADE_STEPS}"
    )


def explain_wait(image: Image, has_leader: bool, is_pinned: bool) -> str:
    """Return why the level has not been raised yet, and what an administrator can do."""
    if image.knows < LOWEST:
        return "Remove the setting feature.level.known, and restart the broker"
    if not has_leader:
        return f"The metadata has no leader. {_NO_LEADER}"
    if is_pinned:
        return (
            "The setting feature.level.raise=asked pins the level. To raise it, which cannot be "
            f"undone, {_REQUEST}, or restart the brokers with feature.level.raise=auto"
        )
    if missing := list_missing(image):
        return (
            f"Start {_name(missing)} with this version. A broker with an empty disk joins only "
            "after the level has risen. To raise the level now, which cannot be undone, "
            f"{_REQUEST}"
        )
    return "The cluster leader is raising the level"


def _name(node_ids: Collection[int]) -> str:
    noun = "broker" if len(node_ids) == 1 else "brokers"
    return f"{noun} {', '.join(map(str, sorted(node_ids)))}"
