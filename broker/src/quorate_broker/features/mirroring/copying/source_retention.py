"""Reads how long the source has kept tombstones. The copy's own setting may be outdated."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping

import msgspec

from quorate_broker.core.metadata.mirrors import RAISES_KEY, TOMBSTONE_SETTING, RetentionIncreases
from quorate_broker.interfaces.client import configs
from quorate_broker.interfaces.client.gateway import ANY_BROKER, Gateway


async def read(
    source: Gateway, known_raises: Mapping[str, int | None], node_id: int = ANY_BROKER
) -> dict[str, int]:
    """Return each topic's lowest `delete.retention.ms` since it had its `known_raises`.

    Without that number, or from Kafka, the result is the current value. It omits the topics whose
    setting cannot be read. Raises KafkaError.
    """
    keys = [TOMBSTONE_SETTING, RAISES_KEY]
    found = {}
    for result in await configs.describe(source, configs.TOPIC, list(known_raises), keys, node_id):
        name = result.resource_name
        values = configs.parse(result).values
        if not (text := values.get(TOMBSTONE_SETTING, "")).isdecimal():
            continue
        found[name] = int(text)
        with contextlib.suppress(msgspec.MsgspecError):
            raises = msgspec.json.decode(values.get(RAISES_KEY, ""), type=RetentionIncreases)
            if (known := known_raises.get(name)) is not None and raises.count > known:
                found[name] = min(found[name], raises.least_ms)
    return found
