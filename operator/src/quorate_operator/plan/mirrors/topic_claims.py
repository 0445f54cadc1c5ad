"""Determines which topics a `BrokerTopic` has to leave to a mirror.

A mirror owns the partitions and settings of its topics until they are promoted. It must also create
the topics itself, because it skips a topic that already exists.
"""

from __future__ import annotations

import dataclasses
import fnmatch
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from quorate_operator.facts import DeclaredMirror, TopicChange
from quorate_operator.model.mirror import BrokerMirrorSpec
from quorate_operator.model.mirror_reports import Mirror
from quorate_operator.plan.declared.owners import Problem

LOCAL_PREFIXES: Final = (
    "balancer.",
    "flush.",
    "follower.replication.",
    "leader.replication.",
    "local.retention.",
    "min.insync.replicas",
    "remote.",
    "unclean.leader.",
    "write.caching",
)
"""Settings with these prefixes are not copied, so a `BrokerTopic` can always change them."""
INTERNAL_TOPICS: Final = (
    "__KafkaCruiseControl*",
    "__CruiseControlMetrics",
    "__amazon_msk_canary*",
    "__cluster_metadata",
    "__remote_log_metadata",
    "__strimzi-topic-operator-*",
    "__strimzi_store_topic",
    "_confluent-command",
    "_confluent-controlcenter-*",
    "_confluent-license",
    "_confluent-link-metadata",
    "_confluent-metrics",
    "_confluent-monitoring",
    "_confluent-telemetry-metrics",
    "_confluent-tier-state",
    "_confluent_balancer_*",
    "_discarded-*",
    "_redpanda.*",
)
"""A mirror selects these topics only by a pattern that begins with an underscore."""
NO_ROLE: Final = (
    "The two clusters mirror each other, and neither is the primary yet. Set spec.initialRole to"
    " Primary in the BrokerMirror of exactly one of them."
)


@dataclasses.dataclass(frozen=True, slots=True)
class TopicClaims:
    """The topics that the mirrors of one cluster own, or may still create."""

    owners: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The name of the mirror, for each of its topics that is not promoted."""
    adding: Mapping[str, BrokerMirrorSpec] = dataclasses.field(default_factory=dict)
    """The mirrors that add new topics of their source, by name."""
    undecided: frozenset[str] = frozenset()
    """The mirrors whose source waits for topics too, because neither cluster is the primary."""
    released: frozenset[tuple[str, str]] = frozenset()
    """Each mirror with each topic that it does not copy again, because it was deleted here."""

    def find_creator(self, topic: str) -> str | None:
        """Returns the mirror that creates the topic if its source has one of that name."""
        selecting = (name for name, spec in self.adding.items() if _selects(spec, topic))
        return next((name for name in selecting if (name, topic) not in self.released), None)


def collect(declared: Iterable[DeclaredMirror], mirrors: Mapping[str, Mirror]) -> TopicClaims:
    owners = {
        topic.name: name
        for name, mirror in mirrors.items()
        for topic in mirror.topics
        if topic.state != "promoted"
    }
    adding = {
        resource.name: resource.spec
        for resource in declared
        if resource.spec and _expects_topics(resource.spec, mirrors.get(resource.name))
    }
    undecided = frozenset(name for name, mirror in mirrors.items() if mirror.needs_role)
    released = frozenset(
        (name, topic.name)
        for name, mirror in mirrors.items()
        for topic in mirror.skipped
        if topic.reason == "deleted-here"
    )
    return TopicClaims(owners, adding, undecided, released)


def restrict(
    claims: TopicClaims | None, topic: str, changes: tuple[TopicChange, ...]
) -> tuple[tuple[TopicChange, ...], Problem | None]:
    """Returns the changes that a `BrokerTopic` may make now, and why the others have to wait."""
    if not changes:
        return (), None
    if claims is None:
        return (), Problem("Unseen", "The BrokerMirrors cannot be listed now.", needs_user=False)
    if changes[0].kind == "create" and (creator := claims.find_creator(topic)):
        if creator in claims.undecided:
            return (), Problem("NoPrimary", f"BrokerMirror {creator}: {NO_ROLE}")
        message = (
            f"BrokerMirror {creator} creates the topic when it finds it at the source. To create an"
            " independent topic, add its name to spec.excludeTopics of that BrokerMirror."
        )
        return (), Problem("WaitingForMirror", message, needs_user=False)
    if topic not in claims.owners or (allowed := tuple(_keep_local(changes))) == changes:
        return changes, None
    message = (
        f"The mirror {claims.owners[topic]} copies the partitions and settings of the source. Where"
        " the spec differs from them, it is applied after the topic's promotion."
    )
    return allowed, Problem("Mirrored", message, needs_user=False)


def _keep_local(changes: Iterable[TopicChange]) -> Iterator[TopicChange]:
    for change in changes:
        if change.kind == "alter_configs":
            put = {
                name: text
                for name, text in change.fields["set"].items()
                if name.startswith(LOCAL_PREFIXES)
            }
            drop = [name for name in change.fields["delete"] if name.startswith(LOCAL_PREFIXES)]
            if put or drop:
                yield TopicChange(change.kind, change.name, {"set": put, "delete": drop})
        elif change.kind == "set_replication_factor":
            yield change


def _expects_topics(spec: BrokerMirrorSpec, mirror: Mirror | None) -> bool:
    if mirror is None:
        return True
    if mirror.role:
        return mirror.role == "standby"
    is_paused = bool(mirror.topics_in("paused")) or (spec.paused and not mirror.topics)
    return (mirror.adds_topics or is_paused) and not (mirror.is_primary or mirror.is_promoted)


def _selects(spec: BrokerMirrorSpec, topic: str) -> bool:
    is_internal = _matches(INTERNAL_TOPICS, topic)
    patterns = (one for one in spec.topics if one.startswith("_") or not is_internal)
    return _matches(patterns, topic) and not _matches(spec.exclude_topics, topic)


def _matches(patterns: Iterable[str], topic: str) -> bool:
    return any(fnmatch.fnmatchcase(topic, one.replace("[", "[[]")) for one in patterns)
