"""The requests and results of searches and surveys, as the Admin API and brokers send them."""

from __future__ import annotations

from typing import Annotated, Literal, TypedDict

import msgspec

from quorate_broker.interfaces.net.peers.calls import Method

MAX_DEAD_CLUSTERS = 100
"""One request need not name more clusters than a backup lists as its ancestors."""

MAX_TOPICS = 1_000
MAX_KEYS = 100
"""Each decoded key of a record is compared with each typed key."""
UNLISTED_VERSIONS = "old versions, if any"
"""The name of the place that is unknown because the store does not list its old versions."""
EARLIER_COPIES = "earlier copies, if any"
"""The name of the place that is unknown because some topics are older than the cluster's links."""
OTHER_TABLES = "other tables, if any"
"""No writer has looked for the tables that the catalog lacks, so this place is unknown."""

_TopicName = Annotated[str, msgspec.Meta(min_length=1, max_length=249)]
PlaceKind = Literal[
    "brokers", "outputs", "dead_letters", "deleted_topics", "store", "tables", "mirrors"
]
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


class KeySearchRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Topics, which need not exist any more, and keys. Each key is searched in each topic.

    `keys` are stored bytes in Base64. `typed_keys` are written as `quorate consume` shows them, and
    match text, numbers, and keys with a schema. `topic` and `key` add one more of each.

    `own_key_topics` are the topics whose keys were chosen for them alone, in this search or in
    another one. A processor's output with other keys is unknown unless it is among them.

    `archives` limits the search to the rows that the tables of these topics have kept of trimmed or
    expired records. With `erases`, a writer of tables also removes the rows that it finds."""

    topics: Annotated[tuple[_TopicName, ...], msgspec.Meta(max_length=MAX_TOPICS)] = ()
    keys: Annotated[tuple[bytes, ...], msgspec.Meta(max_length=MAX_KEYS)] = ()
    typed_keys: Annotated[tuple[str, ...], msgspec.Meta(max_length=MAX_KEYS)] = ()
    topic: _TopicName | None = None
    key: bytes | None = None
    skips_store: bool = False
    own_key_topics: Annotated[tuple[_TopicName, ...], msgspec.Meta(max_length=MAX_TOPICS)] = ()
    archives: Annotated[tuple[_TopicName, ...], msgspec.Meta(max_length=MAX_TOPICS)] = ()
    erases: bool = False

    def __post_init__(self) -> None:
        if not self.list_topics() or not (self.list_keys() or self.typed_keys):
            raise ValueError("a search needs at least one topic and one key")
        if self.erases and not self.archives:
            raise ValueError("a search erases only the rows of archives: name them in `archives`")

    def __repr__(self) -> str:
        return f"KeySearchRequest({self.list_topics()!r})"

    def list_topics(self) -> list[str]:
        return [*self.topics] if self.topic is None else [self.topic, *self.topics]

    def list_keys(self) -> list[bytes]:
        return [*self.keys] if self.key is None else [self.key, *self.keys]


class _Extent(TypedDict, total=False):
    end_offsets: dict[str, int]
    newest_ms: int
    gone_by: str
    is_outdated: bool
    key_names: list[str]


class KeyPlace(_Extent):
    """One place, and the number of records with the keys that it holds. `topic` is empty for
    records whose topic is not known. `note` says why the place is `unknown`, or how the keys leave
    it. `gone_by` is the time by which they do, if one is known. For each partition, `end_offsets`
    has the offset to which a trim must reach. `newest_ms` is the records' latest timestamp.

    A table's place `is_outdated` if only files that the table no longer uses have the keys. In a
    search of archives, `key_names` are the requested keys that were found."""

    kind: PlaceKind
    where: str
    topic: str
    state: Literal["found", "unknown", "clean"]
    partitions: list[int]
    values: int
    tombstones: int
    note: str


class KeySearchResult(TypedDict):
    """`topics` are those that were searched, with their copies. `missing_topics` are the requested
    ones that do not exist, and `has_topic` is true if there are none.

    The places do not include other clusters. `mirroring_clusters` has the IDs of those that have
    mirrored these topics. `related_clusters` has the IDs of the clusters from which this cluster
    mirrors them, or which may mirror them back, by the mirror's name."""

    cluster_id: str
    has_topic: bool
    topics: list[str]
    missing_topics: list[str]
    places: list[KeyPlace]
    related_clusters: dict[str, str]
    mirroring_clusters: list[str]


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


class StoreSurveyRequest(
    msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True
):
    """`dead_clusters` are the IDs of clusters that will never run again. If `remove` is the `plan`
    of an earlier survey, the objects that nobody owns are removed. With `old_versions`, the survey
    also counts or removes what the store keeps of deleted objects with records."""

    dead_clusters: Annotated[tuple[str, ...], msgspec.Meta(max_length=MAX_DEAD_CLUSTERS)] = ()
    remove: str = ""
    old_versions: Literal["ignore", "count", "remove"] = "ignore"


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


class OldVersions(TypedDict):
    """The old versions of objects with records. `problems` say why some cannot be removed."""

    count: int
    bytes: int
    removed: int
    problems: list[str]


class StoreSurveyResult(TypedDict):
    """`cluster_id` is the cluster that has made the survey. `plan` identifies the objects that
    nobody owns, and is empty if there are none. After a removal, `holdings` are what is left."""

    cluster_id: str
    holdings: list[StoreHolding]
    deleted_since: str | None
    plan: str
    removed_objects: int
    removed_bytes: int
    old_versions: OldVersions | None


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
