"""Validates every batch before it is appended to a partition, whichever API delivered it.

`admit` takes a client's bytes, the topic's rules and the current time, and returns the batch to
append. It raises an error if the batch is invalid. The rules are those of Kafka's LogValidator:
the bytes must hold exactly one batch, with a valid checksum. The number of complete records must
match the count in its header. Each record needs a timestamp within the topic's bounds, and a key if
the topic is compacted. The header's maximum timestamp is always recomputed, because retention and
searches by timestamp depend on it. `admit` also applies the topic's settings: it sets the timestamp
for LogAppendTime, and recompresses the batch for a topic with its own `compression.type`.

This module uses no event loop and no thread. `kafka.produce.batch_appender` calls `admit`, and does
so in a separate thread if the batch is expensive to check. Next: `wire.walker`.

Source: Kafka's LogValidator and UnifiedLog.analyzeAndValidateRecords.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

import msgspec

from quorate_broker.core.metadata.topics.append_rules import AppendRules
from quorate_broker.core.wire import batch, compression, record_stream, walker
from quorate_broker.core.wire import records as record_codec
from quorate_broker.core.wire.batch import HEADER_SIZE, BatchHeader
from quorate_broker.core.wire.compression import Codec
from quorate_broker.core.wire.limits import LIMITS
from quorate_broker.shared.errors import ErrorCode, KafkaError

NO_TIMESTAMP = -1
MAX_ERRORS = 1_000
"""The maximum number of record errors in a response. Clients treat the whole batch as rejected,
however many errors are listed."""
MAX_RENUMBERED = 100_000
"""A batch with non-consecutive offsets is renumbered if it has at most this many records, and
rejected otherwise."""
CHEAP_RECORDS = walker.STEP
CHEAP_BYTES = 64 * 1024
"""The limits for checking a batch on the event loop. `CHEAP_BYTES` applies only to batches that
have to be decompressed or recompressed."""


class RejectedRecords(KafkaError):
    """Records that the topic does not accept. They cause the whole batch to be rejected."""

    def __init__(self, code: ErrorCode, message: str, records: list[tuple[int, str]]) -> None:
        super().__init__(code, message)
        self.records = records
        """The position in the batch and the error message of each invalid record, for up to
        `MAX_ERRORS` records."""


class DecompressionLimitError(Exception):
    """A compressed batch would decompress to more than `max_bytes`."""


class _LongWalkError(Exception):
    """The walk over a batch needs more than one step, because its records have many headers."""


Writable = bytearray | memoryview
Admitted = tuple[Writable, BatchHeader]
"""A validated batch that is ready to be appended, and its header."""


def check_size(size: int, rules: AppendRules) -> None:
    """Raises KafkaError if a batch of this size is too large. Call it before copying the batch."""
    if size > rules.max_message_bytes:
        raise KafkaError(
            ErrorCode.MESSAGE_TOO_LARGE,
            f"The record batch has {size} bytes, more than max.message.bytes "
            f"({rules.max_message_bytes}).",
        )


_CODECS: dict[str, int] = {codec.name.lower(): codec for codec in Codec}
_CODECS["uncompressed"] = Codec.NONE
"""The codec for each `compression.type`. "producer" is absent, because each batch then keeps its
own codec."""


def required_codec(rules: AppendRules) -> int | None:
    """Returns the codec that the topic requires, or None if each batch keeps its own."""
    return _CODECS.get(rules.compression)


def has_default_level(rules: AppendRules) -> bool:
    """Whether the topic leaves the compression level of its codec, if any, at Kafka's default."""
    codec = Codec(_CODECS.get(rules.compression, Codec.NONE))
    return compression.is_default_level(codec, rules.compression_level)


def admit_cheap(buf: Writable, rules: AppendRules, now_ms: int) -> Admitted | None:
    """Like `admit`, but returns None if the check would take more than a millisecond or two.

    The caller then calls `admit` in a separate thread. The uncompressed size of a batch and its
    headers are not known in advance, so this function may return None after it has started.
    """
    if len(buf) < HEADER_SIZE:
        return admit(buf, rules, now_ms)
    codec = batch.codec_of(buf)
    is_rewritten = _CODECS.get(rules.compression, codec) != codec
    if batch.count_of(buf) > CHEAP_RECORDS:
        return None
    if (codec != Codec.NONE or is_rewritten) and len(buf) > CHEAP_BYTES:
        return None
    max_bytes = CHEAP_BYTES if is_rewritten else 8 * CHEAP_BYTES
    try:
        return admit(buf, rules, now_ms, max_bytes, _refuse_to_pause)
    except DecompressionLimitError, _LongWalkError:
        return None


def _refuse_to_pause() -> None:
    raise _LongWalkError


def admit(
    buf: Writable,
    rules: AppendRules,
    now_ms: int,
    max_bytes: int = LIMITS.decompressed_bytes,
    pause: Callable[[], object] | None = None,
) -> Admitted:
    """Validates `buf` and returns the batch to append. It may modify `buf`.

    Raises KafkaError for an invalid batch. The caller can set `max_bytes` below the broker's
    general limit. A batch that decompresses to more than this lower limit raises
    DecompressionLimitError.
    """
    header = batch.validate_produced(buf)
    _check_attributes(header)
    seen = _walk(buf, header, max_bytes, pause, rules.checks_natively)
    _check_records(buf, header, rules, seen, now_ms)
    if rules.max_record_bytes is not None and header.codec != Codec.NONE:
        _check_record_sizes(buf, header, rules.max_record_bytes)
    codec = _CODECS.get(rules.compression, header.codec)
    if codec != header.codec or not seen.in_order:
        buf = _rewritten(buf, header, Codec(codec), seen.in_order, rules)
        header = batch.parse_header(buf)
    if rules.log_append_time:
        batch.stamp_append_time(buf, now_ms)
        return buf, batch.parse_header(buf)
    newest_ms = max(NO_TIMESTAMP, header.base_timestamp + seen.greatest_delta)
    if newest_ms != header.max_timestamp:
        batch.stamp_max_timestamp(buf, newest_ms)
        return buf, batch.parse_header(buf)
    return buf, header


def _check_attributes(header: BatchHeader) -> None:
    if header.attributes & batch.LOG_APPEND_TIME:
        raise KafkaError(
            ErrorCode.INVALID_TIMESTAMP,
            "Invalid timestamp type: producers do not set it to LogAppendTime.",
        )
    if header.attributes & batch.DELETE_HORIZON:
        raise KafkaError(
            ErrorCode.INVALID_RECORD,
            "The record batch has a delete horizon, which only compaction sets.",
        )
    if header.count > LIMITS.batch_records:
        raise KafkaError(
            ErrorCode.MESSAGE_TOO_LARGE,
            f"The record batch has {header.count} records, more than {LIMITS.batch_records}.",
        )


# ------------------------------------------------------------------------------------ the records


def read_chunks(
    buf: Writable, header: BatchHeader, max_bytes: int = LIMITS.decompressed_bytes
) -> Iterator[bytes]:
    """Yields the decompressed records, split at any positions."""
    with memoryview(buf) as view, view[HEADER_SIZE:] as payload:
        yield from compression.decompressed(header.codec, payload, max_bytes)


def _walk(
    buf: Writable,
    header: BatchHeader,
    max_bytes: int,
    pause: Callable[[], object] | None,
    natively: bool,
) -> walker.Walk:
    cap = max_bytes
    if cap > LIMITS.window_bytes and _has_large_window(buf, header):
        cap = LIMITS.window_bytes
    try:
        if header.codec == Codec.NONE:
            return walker.walk((buf,), header.count, HEADER_SIZE, pause, natively)
        return walker.walk(read_chunks(buf, header, cap), header.count, 0, pause, natively)
    except compression.TooLongError as error:
        if cap < max_bytes:
            raise KafkaError(
                ErrorCode.MESSAGE_TOO_LARGE,
                f"a compressed batch {error}, and its zstd window is larger than that too; "
                "send smaller batches, or use a compression level up to 20",
            ) from error
        if max_bytes < LIMITS.decompressed_bytes:
            raise DecompressionLimitError from error
        raise KafkaError(ErrorCode.MESSAGE_TOO_LARGE, f"a compressed batch {error}") from error
    except compression.CompressionError as error:
        raise KafkaError(ErrorCode.INVALID_RECORD, f"a batch cannot be read: {error}") from error
    except walker.InvalidRecordError as error:
        reason = str(error)
        raise RejectedRecords(ErrorCode.INVALID_RECORD, reason, [(error.index, reason)]) from error
    except record_codec.RecordError as error:
        raise KafkaError(ErrorCode.INVALID_RECORD, str(error)) from error


def _has_large_window(buf: Writable, header: BatchHeader) -> bool:
    with memoryview(buf) as view, view[HEADER_SIZE:] as payload:
        return compression.measure_window(header.codec, payload) > LIMITS.window_bytes


def _check_records(
    buf: Writable, header: BatchHeader, rules: AppendRules, seen: walker.Walk, now_ms: int
) -> None:
    """Checks keys and timestamps. The batch is read again only if it may have invalid records."""
    earliest_ms, latest_ms = _accepted_timestamps(rules, now_ms)
    base_ms = header.base_timestamp
    if (
        earliest_ms <= base_ms + seen.least_delta
        and base_ms + seen.greatest_delta <= latest_ms
        and not (rules.needs_keys and seen.has_keyless)
    ):
        return
    errors: list[tuple[int, str]] = []
    code = ErrorCode.INVALID_RECORD
    chunks = read_chunks(buf, header)
    for index, (delta, has_key) in enumerate(walker.each_record(chunks, header.count, seen.pause)):
        time_ms = base_ms + delta
        if rules.needs_keys and not has_key:
            reason = "Compacted topic cannot accept message without key."
        elif time_ms != NO_TIMESTAMP and not earliest_ms <= time_ms <= latest_ms:
            code = ErrorCode.INVALID_TIMESTAMP
            reason = (
                f"Timestamp {time_ms} is out of range. It should be within "
                f"[{earliest_ms}, {latest_ms}]."
            )
        else:
            continue
        errors.append((index, reason))
        if len(errors) == MAX_ERRORS:
            break
    if errors:
        raise RejectedRecords(code, f"{errors[0][1]} The whole batch is refused.", errors)


def _check_record_sizes(buf: Writable, header: BatchHeader, max_bytes: int) -> None:
    largest = max(walker.sizes(read_chunks(buf, header), header.count))
    if largest > max_bytes:
        raise KafkaError(
            ErrorCode.INVALID_RECORD,
            f"A record has {largest} bytes after decompression, more than "
            f"max.decompressed.message.bytes ({max_bytes}).",
        )


def _accepted_timestamps(rules: AppendRules, now_ms: int) -> tuple[int, int]:
    """Returns the range of accepted timestamps, which is unlimited with LogAppendTime."""
    if rules.log_append_time:
        return -(2**80), 2**80
    return now_ms - rules.max_behind_ms, min(now_ms + rules.max_ahead_ms, 2**63 - 1)


# --------------------------------------------------------------------------------------- rewriting


def _rewritten(
    buf: Writable, header: BatchHeader, codec: Codec, is_in_order: bool, rules: AppendRules
) -> bytearray:
    """Recompresses the batch with `codec`, and renumbers its records if their offsets are not
    consecutive. Kafka does the same."""
    chunks = read_chunks(buf, header)
    if not is_in_order:
        if header.count > MAX_RENUMBERED:
            reason = "the offsets of the records in a batch are not consecutive"
            raise KafkaError(ErrorCode.INVALID_RECORD, reason)
        chunks = record_stream.rewrite(chunks, header.count, lambda at, delta, _: (delta, at))
    payload = bytearray()
    for piece in compression.compressed(codec, chunks, rules.compression_level):
        payload += piece
        check_size(HEADER_SIZE + len(payload), rules)
    changed = msgspec.structs.replace(
        header,
        length=batch.MIN_LENGTH + len(payload),
        attributes=header.attributes & ~batch.CODEC_MASK | codec,
    )
    return batch.assemble(changed, payload)
