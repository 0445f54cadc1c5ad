"""Reads and modifies record batches (format v2) in place.

The broker always handles whole batches: a producer sends a batch, it becomes one Raft entry, a
segment stores it, and a fetch returns it. The broker reads the 61-byte header and overwrites two of
its fields: the base offset and the leader epoch. The CRC does not cover these two fields. The
records after the header stay unchanged.

An *internal entry* belongs to Raft: it records a new term, a membership change, a new log start
offset or an upload. It is a control batch with no records and a last offset delta of -1. It has a
Raft index but no offset, and Kafka's own readers skip it. Next: `records` for the content of a
batch, `compacted` for compacted batches, and `log.log` for the storage of batches.

The fields of the header start at these byte positions:

    0 base offset   8 length   12 leader epoch   16 magic   17 crc   21 attributes
    23 last offset delta   27 base timestamp   35 max timestamp   43 producer id
    51 producer epoch   53 base sequence   57 count   61 records

Source: https://kafka.apache.org/documentation/#recordbatch
"""

from __future__ import annotations

import contextlib
import struct
from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import NamedTuple

import crc32c as crc32c_library
import msgspec

from quorate_broker.core.wire import compression, record_stream
from quorate_broker.core.wire import records as record_codec
from quorate_broker.core.wire.compression import Codec as Codec
from quorate_broker.core.wire.limits import LIMITS
from quorate_broker.core.wire.records import Record as Record
from quorate_broker.core.wire.schema import Buffer as Buffer
from quorate_broker.shared.errors import ErrorCode, KafkaError

HEADER_SIZE = 61
MAGIC = 2
NO_PRODUCER = -1

CODEC_MASK = 0x07
LOG_APPEND_TIME = 0x08
TRANSACTIONAL = 0x10
CONTROL = 0x20
DELETE_HORIZON = 0x40
"""Marks the base timestamp as the time after which the tombstones may be removed (KIP-534)."""

_HEADER = struct.Struct(">qiibIhiqqqhii")
_LENGTH_END = 12  # the length field counts from here
_EPOCH_AT = 12
_CRC_AT = 17
CRC_FROM = 21  # the first byte that the CRC covers
_MAX_TIMESTAMP_AT = 35
_PRODUCER_AT = 43
_COUNT_AT = 57
MIN_LENGTH = HEADER_SIZE - _LENGTH_END
_MAX_SEQUENCE = 2**31 - 1

_INT32 = struct.Struct(">i")
_UINT32 = struct.Struct(">I")
_INT64 = struct.Struct(">q")
_INT16 = struct.Struct(">h")


class BatchError(KafkaError):
    """A record batch is unreadable (CORRUPT_MESSAGE) or invalid (INVALID_RECORD)."""


class BatchHeader(msgspec.Struct, frozen=True):
    """The 61-byte header of a batch.

    A header is parsed for every produced batch, so this is a msgspec struct, which is fast to
    create.
    """

    base_offset: int
    length: int
    """The number of bytes after the length field."""
    leader_epoch: int
    magic: int
    crc: int
    attributes: int
    last_offset_delta: int
    base_timestamp: int
    max_timestamp: int
    producer_id: int
    producer_epoch: int
    base_sequence: int
    count: int

    @property
    def size(self) -> int:
        """The size of the whole batch in bytes."""
        return _LENGTH_END + self.length

    @property
    def last_offset(self) -> int:
        return self.base_offset + self.last_offset_delta

    @property
    def next_offset(self) -> int:
        return self.base_offset + self.last_offset_delta + 1

    @property
    def is_control(self) -> bool:
        return self.attributes & CONTROL != 0

    @property
    def is_internal(self) -> bool:
        """Whether this is an internal entry, which has a Raft index but no offset."""
        return self.last_offset_delta == -1 and self.count == 0 and self.is_control

    @property
    def is_transactional(self) -> bool:
        return self.attributes & TRANSACTIONAL != 0

    @property
    def codec(self) -> int:
        return self.attributes & CODEC_MASK

    @property
    def newest_ms(self) -> int:
        """The greatest timestamp of the records according to the header, or -1 if there is none.

        Some producers omit the max timestamp (Sarama before 1.45.1), and earlier Quorate releases
        stored such batches. For those batches, the first record's timestamp is used instead.
        """
        if self.attributes & (CONTROL | DELETE_HORIZON) or self.max_timestamp != -1:
            return -1 if self.attributes & CONTROL else self.max_timestamp
        return self.base_timestamp

    @property
    def omits_time(self) -> bool:
        """Whether only the records can show the greatest timestamp; see `newest_ms`."""
        return self.max_timestamp == -1 != self.newest_ms and self.count > 0

    @property
    def append_time_ms(self) -> int:
        """The append time if the batch uses LogAppendTime, otherwise -1."""
        return self.max_timestamp if self.attributes & LOG_APPEND_TIME else -1

    def time_of(self, timestamp_delta: int) -> int:
        """Return the timestamp that consumers see for a record of this batch."""
        appended_ms = self.append_time_ms
        return appended_ms if appended_ms >= 0 else self.base_timestamp + timestamp_delta

    @property
    def delete_horizon_ms(self) -> int | None:
        """The time after which tombstones may be removed; None until compaction has found a
        tombstone in the batch."""
        return self.base_timestamp if self.attributes & DELETE_HORIZON else None

    @property
    def last_sequence(self) -> int:
        """The last record's sequence number (it wraps from 2^31 - 1 to 0), or -1 if the batch has
        no sequence numbers."""
        if self.base_sequence < 0:
            return -1
        return (self.base_sequence + self.last_offset_delta) & _MAX_SEQUENCE


class InternalKind(IntEnum):
    """The kind of an internal entry."""

    TERM_START = 1
    MEMBERSHIP = 2
    LOG_START = 3
    REMOTE_LOG = 4
    MIRROR = 5
    SEQUENCE_RESET = 6


class InternalEntry(msgspec.Struct, frozen=True):
    """The content of an internal entry."""

    kind: InternalKind
    index: int
    """The Raft index of the entry."""
    internals: int
    """The number of internal entries in the log, up to and including this one."""
    content: bytes


# ---------------------------------------------------------------------------------------- reading


def unpack_header(buf: Buffer, at: int) -> BatchHeader:
    """Return the fields of a complete header, without checking them."""
    return BatchHeader(*_HEADER.unpack_from(buf, at))


def parse_header(buf: Buffer, at: int = 0) -> BatchHeader:
    """Parse the header at position `at`. The records after it need not be in the buffer yet.

    Raises BatchError if the header is truncated, is not v2, or has an invalid field.
    """
    try:
        header = BatchHeader(*_HEADER.unpack_from(buf, at))
    except struct.error:
        raise BatchError(ErrorCode.CORRUPT_MESSAGE, "a batch header is cut short") from None
    if header.magic != MAGIC:
        raise BatchError(
            ErrorCode.INVALID_RECORD, f"record format {header.magic}; only version 2 is supported"
        )
    if not MIN_LENGTH <= header.length <= LIMITS.batch_bytes:
        raise BatchError(ErrorCode.CORRUPT_MESSAGE, f"invalid batch length: {header.length} bytes")
    if header.base_offset < 0 or header.count < 0:
        raise BatchError(ErrorCode.CORRUPT_MESSAGE, "a batch with a negative offset or count")
    if header.last_offset_delta < 0 and not header.is_internal:
        raise BatchError(ErrorCode.INVALID_RECORD, "the batch has a negative last offset delta")
    return header


def headers(buf: Buffer, partial_ok: bool = False) -> Iterator[tuple[int, BatchHeader]]:
    """Yield the position and header of each batch in `buf`.

    A truncated last batch raises BatchError, or ends the iteration if `partial_ok` is set.
    """
    at = 0
    end = len(buf)
    while at < end:
        if partial_ok and end - at < HEADER_SIZE:
            return
        header = parse_header(buf, at)
        if at + header.size > end:
            if partial_ok:
                return
            raise BatchError(ErrorCode.CORRUPT_MESSAGE, "a batch is cut short")
        yield at, header
        at += header.size


def has_more(buf: Buffer) -> bool:
    """Whether any bytes follow the first batch."""
    return len(buf) > HEADER_SIZE and _INT32.unpack_from(buf, 8)[0] + _LENGTH_END < len(buf)


def is_empty(buf: Buffer) -> bool:
    """Whether compaction has removed all records of the batch, leaving only its offset range."""
    return buf[_COUNT_AT:HEADER_SIZE] == b"\0\0\0\0"


def codec_of(buf: Buffer) -> int:
    """Returns the codec of a batch, without parsing the rest of the header."""
    return buf[CRC_FROM + 1] & CODEC_MASK


def is_transactional(buf: Buffer) -> bool:
    """Whether the batch belongs to a transaction, according to its header."""
    return bool(buf[CRC_FROM + 1] & TRANSACTIONAL)


def count_of(buf: Buffer) -> int:
    """Return the record count from the header of a batch."""
    return int.from_bytes(buf[_COUNT_AT:HEADER_SIZE], "big")


def crc_of(buf: Buffer, header: BatchHeader, at: int = 0) -> int:
    """Compute the CRC-32C of a batch, from the attributes to the end of the last record."""
    with memoryview(buf) as view, view[at + CRC_FROM : at + header.size] as covered:
        return crc32c_library.crc32c(covered)


def verify_crc(buf: Buffer, header: BatchHeader, at: int = 0) -> bool:
    """Whether the batch is complete and its CRC is correct."""
    return at + header.size <= len(buf) and crc_of(buf, header, at) == header.crc


def validate_produced(buf: Buffer) -> BatchHeader:
    """Validate the data that a producer sent for one partition; return the batch header.

    The data must be exactly one batch of format v2 (as in Kafka since 4.0), with consistent counts
    and a correct CRC. `partition.admission` validates the records. Raises KafkaError.
    """
    if len(buf) < HEADER_SIZE:
        raise BatchError(ErrorCode.INVALID_RECORD, f"no record batch, only {len(buf)} bytes")
    header = parse_header(buf)
    if header.size > len(buf):
        raise BatchError(ErrorCode.INVALID_RECORD, "the batch is cut short")
    if header.size < len(buf):
        raise BatchError(ErrorCode.INVALID_RECORD, "more than one record batch")
    if not verify_crc(buf, header):
        raise BatchError(ErrorCode.CORRUPT_MESSAGE, "the checksum of the batch does not match")
    reason = _explain_not_producible(header)
    if reason is not None:
        raise BatchError(ErrorCode.INVALID_RECORD, reason)
    return header


def _explain_not_producible(header: BatchHeader) -> str | None:
    if header.is_control:
        return "clients must not write control batches"
    if header.base_offset != 0:
        return "the base offset of a produced batch must be 0"
    if header.count < 1 or header.count != header.last_offset_delta + 1:
        return "the number of records does not match the offsets of the batch"
    if header.codec > Codec.ZSTD:
        return f"unknown codec {header.codec}"
    has_producer = header.producer_id >= 0
    if has_producer and (header.base_sequence < 0 or header.producer_epoch < 0):
        return "a batch with a producer id must have an epoch and a sequence number"
    if header.is_transactional and not has_producer:
        return "a transactional batch must have a producer id"
    return None


def newest_ms(header: BatchHeader, buf: Buffer) -> int:
    """Like `header.newest_ms`, but read the records if the header omits the max timestamp.

    The records are read only if the whole batch is in `buf`.
    """
    if header.omits_time and len(buf) >= header.size:
        with contextlib.suppress(BatchError):  # a stored record may be malformed
            return header.base_timestamp + max(one.timestamp_delta for one in outlines(buf))
    return header.newest_ms


def unpack(header: BatchHeader, payload: memoryview) -> Iterator[bytes]:
    """Yield the decompressed records in chunks, for `record_stream`. Raises CompressionError."""
    return compression.decompressed(header.codec, payload, LIMITS.decompressed_bytes)


@contextlib.contextmanager
def opened(buf: Buffer, at: int = 0) -> Iterator[tuple[Iterator[bytes], int]]:
    """Provide the chunks and the count of the records in the batch at `at`, for `record_stream`.

    The block raises BatchError if they are malformed.
    """
    header = parse_header(buf, at)
    if at + header.size > len(buf):
        raise BatchError(ErrorCode.CORRUPT_MESSAGE, "the batch is cut short")
    payload = memoryview(buf)[at + HEADER_SIZE : at + header.size]
    try:
        yield iter(()) if header.is_internal else unpack(header, payload), header.count
    except compression.CompressionError as error:
        raise BatchError(ErrorCode.CORRUPT_MESSAGE, str(error)) from error
    except record_codec.RecordError as error:
        raise BatchError(ErrorCode.INVALID_RECORD, str(error)) from error


def records(buf: Buffer, at: int = 0) -> list[Record]:
    """Decode a whole batch that a broker has built. Raises BatchError.

    The records of a client's batch may not fit into memory together, so `stream` reads those.
    """
    with opened(buf, at) as (chunks, count):
        return record_codec.decode(b"".join(chunks), count)


def stream(buf: Buffer, max_bytes: int, at: int = 0) -> Iterator[Record | record_stream.Outline]:
    """Apply `record_stream.read` to the batch at `at`. Raises BatchError."""
    with opened(buf, at) as (chunks, count):
        yield from record_stream.read(chunks, count, max_bytes)


def outlines(buf: Buffer) -> Iterator[Record]:
    """Apply `record_stream.outlines` to the first batch. Raises BatchError."""
    with opened(buf) as (chunks, count):
        yield from record_stream.outlines(chunks, count)


# ---------------------------------------------------------------------------------------- writing


def stamp(buf: bytearray | memoryview, base_offset: int, leader_epoch: int) -> None:
    """Write the base offset and the leader epoch in place. The CRC covers neither field."""
    _INT64.pack_into(buf, 0, base_offset)
    _INT32.pack_into(buf, _EPOCH_AT, leader_epoch)


def stamp_producer(buf: bytearray | memoryview, producer_id: int) -> None:
    """Write the producer id in place, and update the CRC."""
    _INT64.pack_into(buf, _PRODUCER_AT, producer_id)
    _UINT32.pack_into(buf, _CRC_AT, crc_of(buf, parse_header(buf)))


def stamp_append_time(buf: bytearray | memoryview, timestamp_ms: int) -> None:
    """Set the LogAppendTime of all records to `timestamp_ms` in place, and update the CRC."""
    header = parse_header(buf)
    _INT16.pack_into(buf, CRC_FROM, header.attributes | LOG_APPEND_TIME)
    stamp_max_timestamp(buf, timestamp_ms)


def stamp_max_timestamp(buf: bytearray | memoryview, timestamp_ms: int) -> None:
    """Write the max timestamp in place, and update the CRC."""
    _INT64.pack_into(buf, _MAX_TIMESTAMP_AT, timestamp_ms)
    _UINT32.pack_into(buf, _CRC_AT, crc_of(buf, parse_header(buf)))


class Draft(NamedTuple):
    """An encoded batch without a producer and a CRC, which `assemble` can complete."""

    header: BatchHeader
    payload: bytes | bytearray


def draft(
    records: Sequence[record_codec.Content],
    deltas: Sequence[int],
    timestamp_ms: int,
    base_delta: int = 0,
    attributes: int = 0,
) -> Draft:
    """Encode at least one record, with these timestamp deltas. The rest is as in `build`."""
    count = len(records)
    assert count, "a batch needs at least one record"
    plain = record_codec.encode_timed(records, deltas, base_delta)
    codec = attributes & CODEC_MASK
    payload = compression.compress(Codec(codec), bytes(plain)) if codec else plain
    header = BatchHeader(
        base_offset=0,
        length=MIN_LENGTH + len(payload),
        leader_epoch=-1,
        magic=MAGIC,
        crc=0,
        attributes=attributes,
        last_offset_delta=count - 1,
        base_timestamp=timestamp_ms,
        max_timestamp=timestamp_ms + max(deltas) - base_delta,
        producer_id=NO_PRODUCER,
        producer_epoch=-1,
        base_sequence=-1,
        count=count,
    )
    return Draft(header, payload)


def build(  # noqa: PLR0913 - the fields of a header, by name
    records: Sequence[Record],
    *,
    base_offset: int = 0,
    leader_epoch: int = -1,
    timestamp_ms: int,
    producer_id: int = NO_PRODUCER,
    producer_epoch: int = -1,
    base_sequence: int = -1,
    attributes: int = 0,
    base_delta: int = 0,
) -> bytearray:
    """Build a complete batch, including its CRC, from at least one record.

    Offset deltas are numbered from 0, and timestamp deltas are taken from the records, less
    `base_delta`. `attributes` determines the codec.
    """
    deltas = [record.timestamp_delta for record in records]
    drafted = draft(records, deltas, timestamp_ms, base_delta, attributes)
    header = msgspec.structs.replace(
        drafted.header,
        base_offset=base_offset,
        leader_epoch=leader_epoch,
        producer_id=producer_id,
        producer_epoch=producer_epoch,
        base_sequence=base_sequence,
    )
    return assemble(header, drafted.payload)


def with_producer(drafted: Draft, producer_id: int, base_sequence: int) -> bytearray:
    """Complete a batch for an idempotent producer with epoch 0."""
    header = msgspec.structs.replace(
        drafted.header, producer_id=producer_id, producer_epoch=0, base_sequence=base_sequence
    )
    return assemble(header, drafted.payload)


def assemble(header: BatchHeader, payload: bytes | bytearray) -> bytearray:
    """Serialize a batch and compute its CRC. The header must have the correct length."""
    out = bytearray(HEADER_SIZE)
    _HEADER.pack_into(
        out,
        0,
        header.base_offset,
        header.length,
        header.leader_epoch,
        header.magic,
        header.crc,
        header.attributes,
        header.last_offset_delta,
        header.base_timestamp,
        header.max_timestamp,
        header.producer_id,
        header.producer_epoch,
        header.base_sequence,
        header.count,
    )
    out += payload
    _UINT32.pack_into(out, _CRC_AT, crc_of(out, header))
    return out


# ------------------------------------------------------------------------------- internal entries

# The payload's prefix: layout version, kind, Raft index, and number of internal entries so far.
_INTERNAL = struct.Struct(">BBqq")
_INTERNAL_VERSION = 1


def build_internal(  # noqa: PLR0913 - the fields of an entry, by name
    *,
    base_offset: int,
    leader_epoch: int,
    index: int,
    internals: int,
    kind: InternalKind,
    content: bytes,
    timestamp_ms: int,
) -> bytearray:
    """Build an internal entry at Raft index `index`.

    The entry uses up no offset, so the next record still gets `base_offset`.
    """
    assert index >= 0, "the Raft index must not be negative"
    assert internals >= 1, "`internals` must include this entry"
    assert base_offset == index - (internals - 1), "index = offset + internal entries before it"
    payload = _INTERNAL.pack(_INTERNAL_VERSION, kind, index, internals) + content
    return assemble(
        BatchHeader(
            base_offset=base_offset,
            length=MIN_LENGTH + len(payload),
            leader_epoch=leader_epoch,
            magic=MAGIC,
            crc=0,
            attributes=CONTROL,
            last_offset_delta=-1,
            base_timestamp=timestamp_ms,
            max_timestamp=timestamp_ms,
            producer_id=NO_PRODUCER,
            producer_epoch=-1,
            base_sequence=-1,
            count=0,
        ),
        payload,
    )


def parse_internal(buf: Buffer, at: int = 0) -> InternalEntry:
    """The content of the internal entry at `at`; raises BatchError."""
    header = parse_header(buf, at)
    if not header.is_internal:
        raise BatchError(ErrorCode.INVALID_RECORD, "not an internal entry")
    end = at + header.size
    content_at = at + HEADER_SIZE + _INTERNAL.size
    if content_at > end or end > len(buf):
        raise BatchError(ErrorCode.CORRUPT_MESSAGE, "an internal entry is cut short")
    version, kind, index, internals = _INTERNAL.unpack_from(buf, at + HEADER_SIZE)
    if version != _INTERNAL_VERSION or kind not in _KINDS:
        raise BatchError(
            ErrorCode.CORRUPT_MESSAGE, f"unknown internal entry: kind {kind}, layout {version}"
        )
    return InternalEntry(InternalKind(kind), index, internals, bytes(buf[content_at:end]))


_KINDS = frozenset(InternalKind)
