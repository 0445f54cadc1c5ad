"""Metadata snapshots, from which a broker starts when the beginning of the log has been deleted.

A snapshot is one msgpack map with a format number. A field that a newer broker adds has a default,
so that older snapshots still load. Read next: `image`, which writes and restores snapshots.
"""

from __future__ import annotations

import msgspec

from quorate_broker.core.metadata.erasures import Erasure, Link
from quorate_broker.core.metadata.mirrors import Mirror, RetentionIncreases, TopicMirror
from quorate_broker.core.metadata.records import (
    OWED_MARKERS,
    BrokerRegistered,
    ClientQuotasChanged,
    CredentialSet,
    Member,
    Recovery,
    Session,
    SettingSources,
    Start,
    StoreClaim,
    TopicSource,
)
from quorate_broker.core.security.acls import Acl

FORMAT = 1


class StoredPartition(msgspec.Struct, frozen=True, array_like=True):
    """The stored form of `PartitionInfo`, without the partition index."""

    voters: tuple[Member, ...]
    target: tuple[Member, ...] | None = None
    former: tuple[Member, ...] = ()
    moves: int = 0
    is_first_move: bool = False


class StoredTopic(msgspec.Struct, frozen=True):
    """The stored form of `Topic`."""

    name: str
    topic_id: str
    partitions: tuple[StoredPartition, ...]
    config: dict[str, str]
    internal: bool
    request: str = ""
    source: TopicSource | None = None
    restored_ms: int = 0
    mirror: TopicMirror | msgspec.UnsetType = msgspec.UNSET
    pending_factor: int | msgspec.UnsetType = msgspec.UNSET
    raises: RetentionIncreases | msgspec.UnsetType = msgspec.UNSET
    former_name: str | msgspec.UnsetType = msgspec.UNSET
    recoveries: dict[int, Recovery] | msgspec.UnsetType = msgspec.UNSET
    has_automatic_factor: bool | msgspec.UnsetType = msgspec.UNSET
    created_ms: int | msgspec.UnsetType = msgspec.UNSET
    erasures: dict[int, Erasure] | msgspec.UnsetType = msgspec.UNSET
    sequence_resets: int | msgspec.UnsetType = msgspec.UNSET


class StoredDeletedTopic(msgspec.Struct, frozen=True):
    """The stored form of `DeletedTopic`."""

    topic: StoredTopic
    deleted_ms: int


class State(msgspec.Struct, frozen=True, kw_only=True):
    """The stored form of `Image`."""

    format: int = FORMAT
    cluster_id: str
    feature_level: int
    members: tuple[Member, ...]
    retired: dict[str, int] = {}
    draining: tuple[int, ...] = ()
    filling: tuple[int, ...] = ()
    departed: tuple[int, ...] = ()
    maintenance: tuple[int, ...] = ()
    addresses: dict[int, tuple[str, int]] = {}
    brokers: tuple[BrokerRegistered, ...]
    topics: tuple[StoredTopic, ...]
    next_producer_id: int
    version: int
    settings: dict[int, dict[str, str]] = {}
    settings_version: int = 0
    defaults: int = 1
    acls: tuple[Acl, ...] = ()
    client_quotas: tuple[ClientQuotasChanged, ...] = ()
    credentials: tuple[CredentialSet, ...] = ()
    decoy_key: bytes = b""
    user_managers: dict[str, str] = {}
    features: dict[str, int] = {}
    group_configs: dict[str, dict[str, str]] = {}
    client_metrics: dict[str, dict[str, str]] = {}
    deleted_users: dict[str, int] = {}
    deleted_topics: tuple[StoredDeletedTopic, ...] = ()
    store_claim: StoreClaim = StoreClaim()
    purged_topics: tuple[str, ...] = ()
    mirrors: tuple[Mirror, ...] | msgspec.UnsetType = msgspec.UNSET
    active_ranges: tuple[Acl, ...] | msgspec.UnsetType = msgspec.UNSET
    """Those of the `acls` whose address range is in effect."""
    starts: tuple[tuple[Member, tuple[Start, ...]], ...] | msgspec.UnsetType = msgspec.UNSET
    user_groups: dict[str, tuple[str, ...]] | msgspec.UnsetType = msgspec.UNSET
    sessions: tuple[Session, ...] | msgspec.UnsetType = msgspec.UNSET
    joined: tuple[int, ...] | msgspec.UnsetType = msgspec.UNSET
    departures: dict[int, int] | msgspec.UnsetType = msgspec.UNSET
    setting_sources: SettingSources | msgspec.UnsetType = msgspec.UNSET
    links: tuple[Link, ...] | msgspec.UnsetType = msgspec.UNSET
    is_whole: bool | msgspec.UnsetType = msgspec.UNSET
    """Set in every complete snapshot from feature level 16 on. A snapshot of such a level without
    this mark comes from a program that has skipped the level's records, and counts as damaged."""

    def __repr__(self) -> str:
        return f"State(cluster_id={self.cluster_id!r}, version={self.version})"


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(State)


def encode(state: State) -> bytes:
    is_whole = True if state.feature_level >= OWED_MARKERS else msgspec.UNSET
    return _encoder.encode(msgspec.structs.replace(state, is_whole=is_whole))


def decode(content: bytes) -> State:
    """Decode a snapshot. Raises ValueError if `content` is not a snapshot in this format."""
    try:
        state = _decoder.decode(content)
    except msgspec.MsgspecError as error:
        raise ValueError(f"not a snapshot of the metadata: {error}") from error
    if state.format != FORMAT:
        raise ValueError(
            f"the snapshot has format {state.format}, but this version reads format {FORMAT}"
        )
    if state.feature_level >= OWED_MARKERS and state.is_whole is not True:
        raise ValueError(
            f"the snapshot may lack records, because a version that does not support feature level "
            f"{state.feature_level} has written it"
        )
    return state
