"""What the brokers report about their mirrors in `/v1/mirrors`."""

from __future__ import annotations

from typing import Any

from quorate_operator.model.base import Model


class Loss(Model):
    """Something that a forced promotion gave up. The partition is -1 for the whole topic."""

    partition: int
    message: str


class MirroredTopic(Model):
    """A topic that a mirror selects. A topic that the mirror skips has no state."""

    name: str
    state: str = ""
    reason: str = ""
    message: str = ""
    lag_records: int | None = None
    lag_ms: int | None = None
    gave_up: tuple[Loss, ...] = ()
    is_drill: bool = False
    is_expected: bool = False
    """Whether the topic is skipped on purpose."""


class SourceCluster(Model):
    """The cluster that a mirror copies from."""

    bootstrap_servers: str
    cluster_id: str


class Mirror(Model):
    """A mirror and its topics. `reason` says why the source cannot be read."""

    name: str
    revision: str
    former_revision: str = ""
    source: SourceCluster
    spec: dict[str, Any]
    adds_topics: bool
    is_deleted: bool
    reason: str
    message: str
    warnings: tuple[str, ...]
    topics: tuple[MirroredTopic, ...]
    skipped: tuple[MirroredTopic, ...]
    role: str = ""
    """`primary` or `standby`, as the brokers have stored it."""
    needs_role: bool = False

    def topics_in(self, *states: str) -> list[MirroredTopic]:
        return [one for one in self.topics if one.state in states]

    @property
    def is_promoted(self) -> bool:
        return bool(self.topics) and all(one.state == "promoted" for one in self.topics)

    @property
    def is_primary(self) -> bool:
        """Whether the source is this cluster's standby, and this mirror has no topics."""
        is_followed = any(one.reason == "both-directions" for one in self.skipped)
        return not self.topics and (self.role == "primary" if self.role else is_followed)


class MirrorListing(Model):
    """All mirrors of a cluster."""

    mirrors: tuple[Mirror, ...]
