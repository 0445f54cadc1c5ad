"""What the cluster needs before a broker serves an API. Each row of `dispatch` has one of these.

While the cluster is below an API's feature level (the version of the cluster metadata), the broker
neither advertises nor serves the API. The cluster reaches a level only when all of its brokers
support it. An API needs a level if it writes data that an older broker would ignore, or sends
requests that an older broker does not support. Next: `api_versions`.
"""

from __future__ import annotations

from dataclasses import dataclass

from quorate_broker.core.metadata import records
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.settings import features


@dataclass(frozen=True, slots=True)
class Needs:
    """The conditions of one API."""

    level: int = 0
    kafka_feature: str = ""
    """The feature with which users can disable the API. The broker still advertises the API."""
    subscription: bool = False
    """Whether the API is advertised only while a client metrics subscription exists. Otherwise
    every librdkafka client would log a needless line about telemetry. Kafka similarly advertises
    these APIs only if a telemetry plug-in is configured."""

    def is_advertised(self, feature_level: int, has_subscription: bool) -> bool:
        return feature_level >= self.level and (has_subscription or not self.subscription)

    def is_met(self, image: Image) -> bool:
        """Whether the broker serves the API."""
        return self.is_advertised(image.feature_level, bool(image.client_metrics)) and (
            not self.kafka_feature or features.finalized(image, self.kafka_feature) > 0
        )


NOTHING = Needs()
KAFKA_API = Needs(records.KAFKA_API)
CONSUMER_GROUPS = Needs(records.KAFKA_API, features.GROUP_VERSION)
SHARE_GROUPS = Needs(records.SHARE_GROUPS, features.SHARE_VERSION)
SHARE_OFFSETS = Needs(records.SHARE_GROUPS)
TELEMETRY = Needs(records.CLIENT_METRICS, subscription=True)
