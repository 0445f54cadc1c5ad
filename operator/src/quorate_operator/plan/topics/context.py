"""The inputs of one reconcile pass over the topics of a cluster."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import ClassVar

from quorate_operator import model
from quorate_operator.facts import DeclaredTopic, Topic
from quorate_operator.plan.declared import declarations
from quorate_operator.plan.declared.context import DeclaredContext
from quorate_operator.plan.mirrors.topic_claims import TopicClaims


@dataclasses.dataclass(frozen=True, slots=True)
class TopicsContext(DeclaredContext[DeclaredTopic]):
    """The inputs for planning the topics of one cluster."""

    KIND: ClassVar[str] = model.TOPIC_KIND
    NOUN: ClassVar[str] = "topic"

    topics: Mapping[str, Topic] | None = None
    """The topics on the brokers by name, or None if the brokers did not respond."""
    brokers: int = 0
    """How many brokers can take new partitions."""
    claims: TopicClaims | None = dataclasses.field(default_factory=TopicClaims)
    """The topics of the cluster's mirrors, or None if the `BrokerMirror`s could not be listed."""

    def prefixes(self, namespace: str) -> tuple[str, ...]:
        assert self.spec is not None
        return declarations.find_allowed(self.spec, self.key.namespace, namespace).topics
