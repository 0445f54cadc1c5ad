"""What a partition accepts: valid records, within the topic's limits, with correct times."""

from __future__ import annotations

import dataclasses
import struct
from typing import Any

import msgspec
import pytest
from crc32c import crc32c
from hypothesis import given
from hypothesis import strategies as st

from quorate_broker.core.metadata.topics.append_rules import AppendRules, append_rules
from quorate_broker.core.partition import admission
from quorate_broker.core.partition.admission import RejectedRecords
from quorate_broker.core.wire import batch, compression
from quorate_broker.core.wire import records as record_codec
from quorate_broker.core.wire.batch import Record
from quorate_broker.core.wire.compression import Codec
from quorate_broker.shared import config
from quorate_broker.shared.errors import ErrorCode, KafkaError

NAMES = ("uncompressed", "gzip", "snappy", "lz4", "zstd")
NOW_MS = 1_700_000_000_000
RULES = append_rules(
    config.Settings(),
    config.TopicConfig.resolve(
        config.Settings(), {"message.timestamp.after.max.ms": str(2**63 - 1)}
    ),
)
SOME = [Record(b"k", b"v" * 50, timestamp_delta=delta) for delta in (0, 7, 3)]


def rules(**changes: Any) -> AppendRules:
    return dataclasses.replace(RULES, **changes)


def built(records: list[Record] = SOME, payload: bytes | None = None, **header: Any) -> bytearray:
    """A batch as a client would send it, with any fields of its header changed, and a sound CRC."""
    sent = batch.build(records, timestamp_ms=NOW_MS, attributes=header.get("attributes", 0))
    body = bytes(sent[61:]) if payload is None else payload
    changed = msgspec.structs.replace(batch.parse_header(sent), length=49 + len(body), **header)
    return batch.assemble(changed, body)


def refused(sent: bytearray, by: AppendRules = RULES) -> KafkaError:
    with pytest.raises(KafkaError) as refusal:
        admission.admit(sent, by, NOW_MS)
    return refusal.value


# ------------------------------------------------------------------------------------------ times


@pytest.mark.parametrize("codec", list(Codec))
@pytest.mark.parametrize("claimed", [-1, 0, NOW_MS, NOW_MS + 999])
def test_the_max_timestamp_is_computed_and_not_taken_from_the_header(
    codec: Codec, claimed: int
) -> None:
    """Sarama wrote -1 there, and retention deleted such a batch as too old."""
    sent = built(attributes=codec, max_timestamp=claimed)
    taken, header = admission.admit(sent, RULES, NOW_MS)
    assert header.max_timestamp == NOW_MS + 7
    assert batch.validate_produced(taken) == header
    assert batch.records(taken) == [at(record, offset) for offset, record in enumerate(SOME)]


def at(record: Record, offset: int) -> Record:
    return msgspec.structs.replace(record, offset_delta=offset)


def test_a_batch_whose_records_have_no_time_has_none() -> None:
    sent = built([Record(b"k", b"v")], base_timestamp=-1, max_timestamp=5)
    by = rules(max_behind_ms=1_000, max_ahead_ms=1_000)
    assert admission.admit(sent, by, NOW_MS)[1].max_timestamp == -1


@pytest.mark.parametrize("codec", list(Codec))
def test_a_topic_with_append_time_has_the_brokers_time(codec: Codec) -> None:
    sent = built(attributes=codec, base_timestamp=-(2**60), max_timestamp=-1)
    taken, header = admission.admit(sent, rules(log_append_time=True, max_ahead_ms=0), NOW_MS)
    assert header.append_time_ms == header.max_timestamp == NOW_MS
    assert header.attributes == codec | batch.LOG_APPEND_TIME
    assert batch.verify_crc(taken, header)


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.ZSTD])
def test_records_too_far_from_now_are_named(codec: Codec) -> None:
    records = [Record(b"k", b"v", timestamp_delta=delta) for delta in (0, -2_000, 1, 2_001, -1_999)]
    by = rules(max_behind_ms=1_999, max_ahead_ms=2_000)
    error = refused(built(records, attributes=codec), by)
    assert isinstance(error, RejectedRecords)
    assert error.code is ErrorCode.INVALID_TIMESTAMP
    assert [index for index, _ in error.records] == [1, 3]
    assert "is out of range" in error.records[0][1]


def test_a_time_that_no_header_can_hold_is_refused() -> None:
    sent = built([Record(b"k", b"v", timestamp_delta=2**62)], base_timestamp=2**62 + 2**61)
    assert refused(sent).code is ErrorCode.INVALID_TIMESTAMP


# ------------------------------------------------------------------------------- what is no batch


@pytest.mark.parametrize("codec", [codec for codec in Codec if codec])
def test_a_codec_that_is_not_the_payloads_is_refused(codec: Codec) -> None:
    plain = bytes(record_codec.encode(SOME))
    assert refused(built(payload=plain, attributes=codec)).code is ErrorCode.INVALID_RECORD
    packed = compression.compress(codec, plain)
    for payload in (packed[:-1], packed[: len(packed) // 2], b""):
        assert refused(built(payload=payload, attributes=codec)).code is ErrorCode.INVALID_RECORD


@pytest.mark.parametrize("codec", list(Codec))
@pytest.mark.parametrize("count", [1, 2, 4, 1_000])
def test_a_count_that_is_not_the_records_is_refused(codec: Codec, count: int) -> None:
    error = refused(built(attributes=codec, count=count, last_offset_delta=count - 1))
    assert error.code is ErrorCode.INVALID_RECORD


def test_an_invalid_record_is_listed_in_the_error() -> None:
    plain = record_codec.encode(SOME)
    plain[len(record_codec.encode(SOME[:1]))] += 2
    error = refused(built(payload=bytes(plain)))
    assert isinstance(error, RejectedRecords)
    assert [index for index, _ in error.records] == [1]


@pytest.mark.parametrize(
    ("attributes", "code"),
    [
        (batch.LOG_APPEND_TIME, ErrorCode.INVALID_TIMESTAMP),
        (batch.DELETE_HORIZON, ErrorCode.INVALID_RECORD),
        (batch.CONTROL, ErrorCode.INVALID_RECORD),
        (5, ErrorCode.INVALID_RECORD),
    ],
)
@pytest.mark.parametrize("by", [RULES, rules(log_append_time=True)])
def test_what_only_brokers_set_is_refused(
    attributes: int, code: ErrorCode, by: AppendRules
) -> None:
    plain = bytes(record_codec.encode(SOME))
    sent = built()
    changed = msgspec.structs.replace(batch.parse_header(sent), attributes=attributes)
    assert refused(batch.assemble(changed, plain), by).code is code


def test_a_batch_that_is_too_large_uncompressed_is_refused_before_it_is_in_memory() -> None:
    """The limit is for all batches; a smaller one only says that this is not for the loop."""
    bomb = built([Record(b"k", bytes(1 << 20))] * 200, attributes=Codec.ZSTD)
    assert len(bomb) < 100_000
    assert refused(bomb).code is ErrorCode.MESSAGE_TOO_LARGE
    with pytest.raises(admission.DecompressionLimitError):
        admission.admit(bomb, RULES, NOW_MS, 1_000)


def test_a_batch_with_a_million_records_too_many_is_refused_unread() -> None:
    count = 2**31 - 1
    sent = built(count=count, last_offset_delta=count - 1)
    assert refused(sent).code is ErrorCode.MESSAGE_TOO_LARGE


# ------------------------------------------------------------------------------------------- keys


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.LZ4])
def test_a_compacted_topic_names_the_records_without_a_key(codec: Codec) -> None:
    keys = (b"k", None, b"", None)
    sent = built([Record(key, b"v") for key in keys], attributes=codec)
    error = refused(bytearray(sent), rules(needs_keys=True))
    assert isinstance(error, RejectedRecords)
    assert error.code is ErrorCode.INVALID_RECORD
    assert [index for index, _ in error.records] == [1, 3]
    assert admission.admit(sent, RULES, NOW_MS)


def test_a_response_lists_a_limited_number_of_invalid_records() -> None:
    error = refused(built([Record(None, b"v")] * 5_000), rules(needs_keys=True))
    assert isinstance(error, RejectedRecords)
    assert len(error.records) == admission.MAX_ERRORS


# ---------------------------------------------------------------------------------- written anew


@pytest.mark.parametrize("target", list(Codec))
@pytest.mark.parametrize("source", list(Codec))
def test_a_batch_is_stored_in_the_topics_codec(source: Codec, target: Codec) -> None:
    records = [Record(b"k%d" % i, b"v" * 1_000, (("h", b"x"),), i) for i in range(300)]
    fields = {"producer_id": 7, "producer_epoch": 1, "base_sequence": 5, "attributes": source}
    sent = built(records, **fields)
    taken, header = admission.admit(bytearray(sent), rules(compression=NAMES[target]), NOW_MS)
    assert header.codec == target
    assert batch.validate_produced(taken) == header
    assert (header.producer_id, header.base_sequence, header.count) == (7, 5, 300)
    assert batch.records(taken) == batch.records(sent)
    if source == target:
        assert taken == sent


def test_a_batch_that_is_too_large_in_the_topics_codec_is_refused() -> None:
    sent = built([Record(b"k", bytes(1_000))] * 100, attributes=Codec.ZSTD)
    by = rules(compression="uncompressed", max_message_bytes=50_000)
    assert refused(sent, by).code is ErrorCode.MESSAGE_TOO_LARGE


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.GZIP])
def test_offsets_out_of_order_are_put_in_order(codec: Codec) -> None:
    """As Kafka does; consumers would skip records, or read some twice."""
    wrong = [at(record, 0) for record in SOME]
    payload = compression.compress(codec, bytes(record_codec.encode_in_place(wrong)))
    taken, header = admission.admit(built(payload=payload, attributes=codec), RULES, NOW_MS)
    assert [record.offset_delta for record in batch.records(taken)] == [0, 1, 2]
    assert batch.validate_produced(taken) == header
    assert header.max_timestamp == NOW_MS + 7


# ----------------------------------------------------------------------------------- on the loop


def test_only_cheap_checks_run_on_the_event_loop() -> None:
    small = built([Record(b"k", b"v" * 100)] * 100)
    for codec in Codec:
        assert admission.admit_cheap(built(SOME, attributes=codec), RULES, NOW_MS) is not None
    assert admission.admit_cheap(bytearray(small), RULES, NOW_MS) is not None
    many = built([Record(b"k", b"v")] * (admission.CHEAP_RECORDS + 1))
    bomb = built([Record(b"k", bytes(1 << 20))], attributes=Codec.ZSTD)
    long = built([Record(b"k", bytes(range(256)) * 300)])
    assert admission.admit_cheap(many, RULES, NOW_MS) is None
    assert admission.admit_cheap(bomb, RULES, NOW_MS) is None
    assert admission.admit_cheap(bytearray(long), rules(compression="gzip"), NOW_MS) is None
    assert admission.admit_cheap(bytearray(long), RULES, NOW_MS) is not None
    for size in (0, 10, 60):
        with pytest.raises(KafkaError):
            admission.admit_cheap(small[:size], RULES, NOW_MS)


@given(st.integers(21, 57), st.binary(min_size=1, max_size=8), st.sampled_from(list(Codec)))
def test_whatever_the_header_says_what_is_taken_can_be_read(
    place: int, noise: bytes, codec: Codec
) -> None:
    sent = built(attributes=codec)
    sent[place : place + len(noise)] = noise
    sent = sent[: len(built(attributes=codec))]
    struct.pack_into(">I", sent, 17, crc32c(bytes(sent[21:])))
    try:
        taken, header = admission.admit(sent, RULES, NOW_MS)
    except KafkaError:
        return
    times = [header.base_timestamp + record.timestamp_delta for record in batch.records(taken)]
    assert header.max_timestamp == max(-1, *times)


@pytest.mark.parametrize(("key", "natively"), [(b"k", False), (None, RULES.checks_natively)])
def test_many_headers_are_not_walked_on_the_event_loop(key: bytes | None, natively: bool) -> None:
    """The extension is fast enough, but Python walks again to name a record without a key."""
    data = built([Record(key, b"v", (("a", b"b"),) * 5_000)])
    chosen = rules(needs_keys=True, checks_natively=natively)
    assert admission.admit_cheap(data, chosen, NOW_MS) is None
    assert admission.admit(data, RULES, NOW_MS)[1].count == 1


def test_a_batch_with_the_most_cheap_records_is_checked_on_the_event_loop() -> None:
    data = built([Record(b"k", b"v", (("a", b"b"),) * 5)] * admission.CHEAP_RECORDS)
    assert admission.admit_cheap(data, rules(checks_natively=False), NOW_MS) is not None
