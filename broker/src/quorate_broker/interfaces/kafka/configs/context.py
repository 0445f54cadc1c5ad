"""The interface through which the handlers of the configuration APIs access the broker."""

from __future__ import annotations

from typing import Protocol

from quorate_broker.core.metadata.image import Topic
from quorate_broker.interfaces.kafka.context import ControllerContext
from quorate_broker.shared import config


class ConfigContext(ControllerContext, Protocol):
    """Extends the context with the sources of the broker's settings."""

    @property
    def dynamic_config(self) -> config.DynamicConfig:
        """The current settings, together with the source of each value."""
        ...

    def list_compacted_ms(self, topic: Topic) -> dict[int, int]:
        """By partition: the time before which the local replica has compacted all records."""
        ...
