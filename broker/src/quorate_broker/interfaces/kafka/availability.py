"""What the cluster needs before a broker serves an API. Each row of `dispatch` has one of these.

Users can turn some APIs off with Kafka's features (KIP-584), and the telemetry APIs exist only
while somebody has subscribed to metrics. Next: `api_versions`.
"""

from __future__ import annotations

from dataclasses import dataclass

from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.settings import features


@dataclass(frozen=True, slots=True)
class Needs:
    """The conditions of one API."""

    kafka_feature: str = ""
    """The feature with which users can disable the API. The broker still advertises the API."""
    subscription: bool = False
    """Whether the API is advertised only while a client metrics subscription exists. Otherwise
    every librdkafka client would log a needless line about telemetry. Kafka similarly advertises
    these APIs only if a telemetry plug-in is configured."""

    def is_advertised(self, has_subscription: bool) -> bool:
        return has_subscription or not self.subscription

    def is_met(self, image: Image) -> bool:
        """Whether the broker serves the API."""
        return self.is_advertised(bool(image.client_metrics)) and (
            not self.kafka_feature or features.finalized(image, self.kafka_feature) > 0
        )


NOTHING = Needs()
CONSUMER_GROUPS = Needs(features.GROUP_VERSION)
SHARE_GROUPS = Needs(features.SHARE_VERSION)
TELEMETRY = Needs(subscription=True)
