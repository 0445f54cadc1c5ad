"""The requests and results of searches and surveys, as the Admin API and brokers send them."""

from __future__ import annotations

from typing import Annotated, Literal, TypedDict

import msgspec

from quorate_broker.interfaces.net.peers.calls import Method

MAX_DEAD_CLUSTERS = 100
"""One request need not name more clusters than a backup lists as its ancestors."""

PlaceKind = Literal["brokers", "dead_letters", "deleted_topics", "store", "mirrors"]
HoldingKind = Literal[
    "backups",
    "running_backup",
    "unreadable_backup",
    "backup_without_manifest",
    "no_backup",
    "topics",
    "deleted_topics",
    "no_topic",
    "other_cluster",
    "dead_cluster",
    "bookkeeping",
    "foreign",
]


class KeySearchRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A topic, which need not exist any more, and a key in Base64."""

    topic: Annotated[str, msgspec.Meta(min_length=1, max_length=249)]
    key: bytes

    def __repr__(self) -> str:
        return f"KeySearchRequest({self.topic!r})"


class KeyPlace(TypedDict):
    """One place, and the number of records with the key that it holds. `topic` is empty for records
    whose topic is not known. `note` says why the place is `unknown`, or how the key leaves it."""

    kind: PlaceKind
    where: str
    topic: str
    state: Literal["found", "unknown", "clean"]
    partitions: list[int]
    values: int
    tombstones: int
    note: str


class KeySearchResult(TypedDict):
    """`related_clusters` has the IDs of the clusters from which this cluster mirrors the topic, or
    which may mirror it back, by the mirror's name. The places do not include other clusters."""

    cluster_id: str
    has_topic: bool
    places: list[KeyPlace]
    related_clusters: dict[str, str]


class DiskSearchResult(msgspec.Struct, frozen=True):
    """The places on one broker's disk, and the topics in which it has seen dead letters."""

    places: list[KeyPlace]
    letter_topics: list[str]


DiskSearchRequest = tuple[str, KeySearchRequest]
"""The ID of a search, and what it looks for. The sender repeats it until the search has ended."""


class DiskSearchReply(msgspec.Struct, frozen=True):
    """While the search is running, there is neither an error nor a result."""

    error: str
    result: DiskSearchResult | None


DISK_SEARCH = Method[DiskSearchRequest, DiskSearchReply]("disk-search")


class StoreSurveyRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """`dead_clusters` are the IDs of clusters that will never run again. If `remove` is the `plan`
    of an earlier survey, the objects that nobody owns are removed."""

    dead_clusters: Annotated[tuple[str, ...], msgspec.Meta(max_length=MAX_DEAD_CLUSTERS)] = ()
    remove: str = ""


class StoreHolding(TypedDict):
    """Objects with the same owner and purpose. Data that was deleted or erased before
    `deleted_since` is not in them. That time is null if they hold no deleted data."""

    cluster_id: str
    cluster_name: str
    kind: HoldingKind
    objects: int
    bytes: int
    deleted_since: str | None
    is_unowned: bool
    note: str


class StoreSurveyResult(TypedDict):
    """`cluster_id` is the cluster that has made the survey. `plan` identifies the objects that
    nobody owns, and is empty if there are none. After a removal, `holdings` are what is left."""

    cluster_id: str
    holdings: list[StoreHolding]
    deleted_since: str | None
    plan: str
    removed_objects: int
    removed_bytes: int


class KeySearch(TypedDict):
    """A search that has `failed` has an `error`, and one that is `completed` has a `result`."""

    state: Literal["running", "completed", "failed"]
    error: str
    result: KeySearchResult | None


class StoreSurvey(TypedDict):
    """A survey that has `failed` has an `error`, and one that is `completed` has a `result`."""

    state: Literal["running", "completed", "failed"]
    error: str
    result: StoreSurveyResult | None
