"""The requests about mirrors that the brokers of one cluster send to each other."""

from __future__ import annotations

import uuid
from typing import Literal

import msgspec

from quorate_broker.core.metadata.mirrors import MirrorSpec
from quorate_broker.features.mirroring.rules.shapes import Action, MirrorStatus, Verb
from quorate_broker.interfaces.net.peers.calls import Method


class Put(msgspec.Struct, frozen=True, tag="put-mirror"):
    name: str
    spec: MirrorSpec


class Act(msgspec.Struct, frozen=True, tag="act-on-mirror"):
    name: str
    verb: Verb
    action: Action


class Delete(msgspec.Struct, frozen=True, tag="delete-mirror"):
    name: str


class Describe(msgspec.Struct, frozen=True, tag="describe-mirror"):
    name: str
    has_partitions: bool = False
    plan: Act | None = None
    """Also return the plan of this request."""


class Inspect(msgspec.Struct, frozen=True, tag="inspect-mirrored"):
    """Report on the partitions of these topics that the receiver leads."""

    topic_ids: tuple[uuid.UUID, ...]


class StoreOffsets(msgspec.Struct, frozen=True, tag="store-mirrored-offsets"):
    """Store the source's offsets. The reply lists the groups that stay behind them."""

    groups: dict[str, list[tuple[uuid.UUID, int, int, str]]]
    """The topic id, partition, offset and metadata of each commit."""
    share_groups: list[str]
    metadata_version: int
    complete: dict[str, list[uuid.UUID]] = {}
    """For each group, the topics of which it has no other offsets at the source."""
    pages: dict[str, list[tuple[uuid.UUID, int, dict[int, bytes | None]]]] = {}
    """For each share group, the changes of its partitions' schedules."""


class ListChecksums(msgspec.Struct, frozen=True, tag="list-mirrored-pages"):
    """Run `copied_states.ListChecksums` on the group's coordinator."""

    group_id: str
    partitions: list[tuple[uuid.UUID, int]]


class ListDrillGroups(msgspec.Struct, frozen=True, tag="list-drill-groups"):
    """Run `drill_offsets.ListDrillGroups` on all coordinators of the receiver."""

    topics: dict[str, uuid.UUID]


class MoveDrillOffsets(msgspec.Struct, frozen=True, tag="move-drill-offsets"):
    """Repeat one of the steps of `drill_offsets` for all groups of the receiver."""

    step: Literal["set-aside", "put-back", "forget"]
    topics: dict[str, uuid.UUID]
    metadata_version: int


class ListReaders(msgspec.Struct, frozen=True, tag="list-mirrored-readers"):
    """Run `mirrored_offsets.ListReaders` on all coordinators of the receiver."""

    topic_ids: list[uuid.UUID]


class LowerOffsets(msgspec.Struct, frozen=True, tag="lower-mirrored-offsets"):
    """Run `mirrored_offsets.LowerOffsets` on all coordinators of the receiver."""

    ends: dict[uuid.UUID, tuple[int, ...]]
    validate_only: bool
    metadata_version: int


class ReadReplaced(msgspec.Struct, frozen=True, tag="read-replaced"):
    """Return the batches of a partition from an offset on, or none if it no longer has them."""

    topic_id: uuid.UUID
    index: int
    offset: int
    may_download: bool = False
    """Whether to read records that only the object store has."""
    stored_end: int = 0
    """The partition may delete its records before this offset, which the new copy has on disk."""


class MeasureRebuild(msgspec.Struct, frozen=True, tag="measure-rebuild"):
    """Return the bytes that the receiver lacks to copy its replicas up to these offsets."""

    ends: dict[uuid.UUID, tuple[int, ...]]


UserRequest = Put | Act | Delete | Describe
"""Only the cluster leader serves these requests."""
CoordinatorRequest = (
    StoreOffsets | ListReaders | LowerOffsets | ListChecksums | ListDrillGroups | MoveDrillOffsets
)
Request = UserRequest | Inspect | CoordinatorRequest | ReadReplaced | MeasureRebuild


REQUESTS = Method[Request, object]("mirror")
"""The call as a broker serves it. Each sender declares its request with its type of response."""
ASK_LEADER = Method[Put | Act | Describe, MirrorStatus](REQUESTS.name)
DELETE = Method[Delete, bool](REQUESTS.name)
