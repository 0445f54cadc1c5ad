"""The objects of a backup, their keys and their checksums. This module performs no I/O.

    manifests/NAME.json                a small summary; a backup exists once this object exists
    data/CLUSTER/RUN/contents          the cluster metadata, and the extents of every partition
    data/CLUSTER/RUN/NUMBER.batches    record batches of one partition, unchanged
    progress/CLUSTER/TIME-RUN-NUMBER   see `store.progress`
    leases/KIND-RANDOM                 see `leases`
    unknown-backup-objects             see `tiering.store.unknown_objects`

An *extent* is a byte range of a data object that holds consecutive batches of one partition. It
is usually the whole object, but partitions may share one. Each backup lists all its extents,
including those that earlier backups have uploaded, so deleting one backup never affects another.
RUN is random, so a key below data/ is never reused.

The manifest stores the checksum of the `contents` object, and that object stores the checksum of
each extent. Readers ignore unknown fields. A change that older readers must not ignore needs a new
`FORMAT`. Read next: `reading`.
"""

from __future__ import annotations

import hashlib
import itertools
import re
from collections.abc import Iterable, Iterator
from typing import Annotated

import msgspec

from quorate_broker.core.metadata.membership.genesis import Ancestor
from quorate_broker.core.security.open_copies import Protection
from quorate_broker.core.wire import batch, ranges

FORMAT = 1
INCOMPLETE_FORMAT = 2
"""The format of an incomplete backup's manifest. A reader of format 1 must refuse it."""
UNKNOWN_OBJECTS = "unknown-backup-objects"
MANIFESTS = "manifests/"
DATA = "data/"
PROGRESS = "progress/"
DATA_KEY = re.compile(rf"{DATA}[^/]+/[^/]+/(contents|[^/]+\.batches)")
"""Matches the keys that backups write. Objects with other keys are never deleted."""
MAX_MANIFEST_BYTES = 64 << 10
MAX_ANCESTORS = 100

_Count = Annotated[int, msgspec.Meta(ge=0, le=2**62)]


class BackupError(Exception):
    """A backup cannot be taken, found or read."""


class DamagedObjectError(BackupError):
    """An object of a backup is missing, or differs from what was written."""

    def __init__(self, key: str, problem: str) -> None:
        super().__init__(f"the object {key} {problem}")
        self.key = key


class LostRecordsError(BackupError):
    """The records with these offsets are in an object that is missing or damaged."""

    def __init__(self, message: str, offsets: range) -> None:
        super().__init__(message)
        self.offsets = offsets


class Extent(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The batches of one partition from `base_offset` up to, but excluding, `next_offset`."""

    key: str
    position: _Count
    size: _Count
    sha256: bytes
    base_offset: _Count
    next_offset: _Count
    max_timestamp: int
    last_batch: tuple[int, int]
    """The leader epoch and the CRC of the last batch. They show whether a log continues this
    extent."""
    first_batch_end: _Count = 0
    """The offset after the first batch, or 0 if the backup does not store it."""

    @property
    def latest_start(self) -> int:
        """The highest log start offset at which a log is known to have all these batches."""
        return max(self.base_offset, self.first_batch_end - 1)


class PartitionContents(msgspec.Struct, frozen=True):
    """The backed-up part of one partition. Its first extent may begin before `start_offset`."""

    topic_id: str
    index: _Count
    start_offset: _Count
    end_offset: _Count
    leader_epoch: _Count
    extents: tuple[Extent, ...] = ()
    local_start_offset: _Count = 0
    """The records before this offset were only in tiered storage. The extents include them."""
    problem: str = ""
    """Why the backup lacks records of this partition. Only then may the extents have gaps."""
    sequence_resets: _Count = 0
    reset_offset: _Count = 0
    """The number and the offset of the log's last entry of `partition.sequence_resets`."""

    @property
    def size(self) -> int:
        return sum(extent.size for extent in self.extents)

    @property
    def gaps(self) -> list[range]:
        return list_gaps(self.extents, self.start_offset, self.end_offset)

    @property
    def is_valid(self) -> bool:
        """Whether the extents hold each offset of the partition once, apart from declared gaps."""
        ends = [self.start_offset, *(extent.next_offset for extent in self.extents)]
        return (
            all(a < b for a, b in itertools.pairwise(ends))
            and ends[-1] <= self.end_offset
            and all(a.next_offset <= b.base_offset for a, b in itertools.pairwise(self.extents))
            and bool(self.problem or not self.gaps)
        )


def list_gaps(extents: Iterable[Extent], start_offset: int, end_offset: int) -> list[range]:
    """Return those of the offsets that these sorted extents lack."""
    gaps = []
    for extent in extents:
        gaps.append(range(start_offset, extent.base_offset))
        start_offset = extent.next_offset
    return [gap for gap in (*gaps, range(start_offset, end_offset)) if gap]


class Contents(msgspec.Struct, frozen=True):
    """Everything that a restore needs besides the records."""

    metadata: bytes
    """A snapshot of the cluster metadata (`core.metadata.snapshot`). It includes password
    verifiers."""
    partitions: tuple[PartitionContents, ...]
    drilled_topics: tuple[str, ...] = ()
    """The topics that were in a standby's drill, which the metadata no longer shows."""
    protection: Protection | None = None
    """How the cluster protected its topics, which only the brokers' files say."""

    def __repr__(self) -> str:
        return f"Contents({len(self.partitions)} partitions)"

    def extents(self) -> Iterator[Extent]:
        for partition in self.partitions:
            yield from partition.extents


class Manifest(msgspec.Struct, frozen=True, kw_only=True):
    """The summary of a finished backup. Times are wall-clock milliseconds."""

    name: str
    cluster_id: str
    started_ms: _Count
    cut_ms: _Count
    """The point in time whose state the backup contains."""
    completed_ms: _Count
    topics: _Count
    partitions: _Count
    """Like `topics`, this count excludes internal topics."""
    size_bytes: _Count
    uploaded_bytes: _Count
    """The size of the records that no earlier backup had stored."""
    contents_key: str
    contents_sha256: str
    cluster_name: str = ""
    ancestors: tuple[Ancestor, ...] = ()
    """The clusters from which this cluster was restored, the parent first."""
    verified: bool = False
    """Whether all objects were read back before this manifest was written."""
    missing: str = ""
    """What an incomplete backup lacks, and why. It is empty for a complete backup."""


class _ManifestFile(msgspec.Struct, frozen=True):
    format: int
    sha256: str
    backup: msgspec.Raw


_contents_decoder = msgspec.msgpack.Decoder(Contents)
_UNREADABLE = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)


def manifest_key(name: str) -> str:
    return f"{MANIFESTS}{name}.json"


def cluster_folder(cluster_id: str) -> str:
    """The prefix of all data objects of one cluster."""
    return f"{DATA}{cluster_id}/"


def is_contents_key(key: str) -> bool:
    return key.endswith("/contents") and DATA_KEY.fullmatch(key) is not None


def run_folder(key: str) -> str:
    """The prefix of all objects that were uploaded together with this one."""
    return key[: key.rindex("/") + 1]


def checksum(*pieces: batch.Buffer | msgspec.Raw) -> bytes:
    digest = hashlib.sha256()
    for piece in pieces:
        digest.update(piece)
    return digest.digest()


def encode_manifest(manifest: Manifest) -> bytes:
    body = msgspec.json.encode(manifest)
    version = INCOMPLETE_FORMAT if manifest.missing else FORMAT
    return msgspec.json.encode(_ManifestFile(version, checksum(body).hex(), msgspec.Raw(body)))


def decode_manifest(key: str, data: bytes) -> Manifest:
    """Verify and decode a manifest. Raises BackupError if it is damaged or has a newer format."""
    try:
        file = msgspec.json.decode(data, type=_ManifestFile)
        if file.format not in (FORMAT, INCOMPLETE_FORMAT):
            raise BackupError(
                f"the manifest {key} has format {file.format}, but this version reads the formats "
                f"up to {INCOMPLETE_FORMAT}: use a newer version"
            )
        _compare(key, file.backup, file.sha256)
        manifest = msgspec.json.decode(file.backup, type=Manifest)
    except _UNREADABLE as error:
        raise DamagedObjectError(key, f"is not a manifest: {error}") from error
    if manifest_key(manifest.name) != key:
        raise DamagedObjectError(key, f"is the manifest of the backup {manifest.name!r}")
    return manifest


def encode_contents(contents: Contents) -> bytes:
    assert all(one.is_valid for one in contents.partitions), "a backup must declare its gaps"
    return msgspec.msgpack.encode(contents)


def decode_contents(manifest: Manifest, data: bytes) -> Contents:
    """Verify and decode the contents of a backup. Raises DamagedObjectError."""
    _compare(manifest.contents_key, data, manifest.contents_sha256)
    return parse_contents(manifest.contents_key, data)


def parse_contents(key: str, data: bytes) -> Contents:
    """Decode contents without a manifest. Raises DamagedObjectError."""
    try:
        contents = _contents_decoder.decode(data)
    except _UNREADABLE as error:
        raise DamagedObjectError(key, f"cannot be decoded: {error}") from error
    for partition in contents.partitions:
        if not partition.is_valid:
            raise DamagedObjectError(
                key, f"lacks offsets of partition {partition.topic_id}-{partition.index}"
            )
    return contents


def check_extent(extent: Extent, data: batch.Buffer) -> None:
    """Raise DamagedObjectError unless `data` is exactly the batches of the extent."""
    if len(data) != extent.size:
        end = extent.position + extent.size
        raise DamagedObjectError(extent.key, f"is damaged: it has fewer than {end} bytes")
    _compare(extent.key, data, extent.sha256.hex())
    check_batches(extent, data)


def check_batches(extent: Extent, data: batch.Buffer) -> None:
    """Raise DamagedObjectError unless `data` is valid batches with the offsets of the extent."""
    offset = extent.base_offset
    try:
        for run in ranges.split(data, ranges.VERIFIED):
            if run.base_offset != offset or run.is_internal:
                raise DamagedObjectError(extent.key, f"has an invalid batch at offset {offset}")
            offset = run.next_offset
    except batch.BatchError as error:
        raise DamagedObjectError(extent.key, f"has an invalid batch at offset {offset}") from error
    if offset != extent.next_offset:
        raise DamagedObjectError(extent.key, f"ends at offset {offset}, not {extent.next_offset}")


def _compare(key: str, data: batch.Buffer | msgspec.Raw, sha256: str) -> None:
    if checksum(data).hex() != sha256:
        raise DamagedObjectError(key, "is damaged: its checksum does not match")


def needed_keys(manifest: Manifest, contents: Contents) -> set[str]:
    """The objects below data/ that must be kept as long as this backup exists."""
    return {manifest.contents_key, *(extent.key for extent in contents.extents())}


def age_order(manifest: Manifest) -> tuple[int, str]:
    return manifest.cut_ms, manifest.name


def only_complete(manifests: Iterable[Manifest]) -> list[Manifest]:
    return [manifest for manifest in manifests if not manifest.missing]


def newest(
    manifests: Iterable[Manifest], before_ms: int | None = None, cluster_id: str = ""
) -> Manifest | None:
    """The backup with the latest cut, optionally at or before a time, or of one cluster."""
    matching = (
        manifest
        for manifest in manifests
        if (before_ms is None or manifest.cut_ms <= before_ms)
        and cluster_id in ("", manifest.cluster_id)
    )
    return max(matching, key=age_order, default=None)
