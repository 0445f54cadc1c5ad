"""The walk over records: what it sees, what it refuses, and that chunks make no difference."""

from __future__ import annotations

import functools
import itertools
from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate_broker.core.wire import records, walker
from quorate_broker.core.wire.records import Record
from quorate_broker.shared import native
from quorate_testkit.broker.fuzzing.targets import summarize_walk

sizes = st.sampled_from([0, 1, 63, 64, 100, 8191, 8192, 9000])
fields = st.none() | st.binary(max_size=5) | sizes.map(bytes)
header_lists = st.lists(st.tuples(st.text(max_size=3), fields), max_size=3).map(tuple)
record_lists = st.lists(
    st.builds(
        Record, fields, fields, header_lists, st.integers(-(2**62), 2**62) | st.integers(0, 99_999)
    ),
    min_size=1,
    max_size=8,
)


Walker = Callable[..., walker.Walk]


@pytest.fixture(
    scope="module", params=["python", pytest.param("native", marks=pytest.mark.needs("extension"))]
)
def walk(request: pytest.FixtureRequest) -> Walker:
    return functools.partial(walker.walk, natively=request.param == "native")


def cut(payload: bytes, places: list[int]) -> list[bytes]:
    ends = sorted({place % (len(payload) + 1) for place in places} | {0, len(payload)})
    return [payload[begin:end] for begin, end in itertools.pairwise(ends)]


def damage(some: list[Record], data: st.DataObject) -> tuple[bytearray, int]:
    """Their bytes with a few changed, and about their number."""
    payload = records.encode(some)
    for _ in range(data.draw(st.integers(1, 3))):
        payload[data.draw(st.integers(0, len(payload) - 1))] = data.draw(st.integers(0, 255))
    return payload, data.draw(st.sampled_from([len(some), len(some) - 1, len(some) + 1]))


@given(record_lists, st.lists(st.integers(0, 2**20), max_size=5))
def test_it_sees_the_same_however_the_bytes_are_cut(
    walk: Walker, some: list[Record], places: list[int]
) -> None:
    payload = bytes(records.encode(some))
    seen = walk(cut(payload, places), len(some))
    deltas = [record.timestamp_delta for record in some]
    assert seen.greatest_delta == max(deltas)
    assert seen.least_delta <= min(deltas)
    assert seen.has_keyless == any(record.key is None for record in some)
    assert seen.in_order
    each = [(record.timestamp_delta, record.key is not None) for record in some]
    assert list(walker.each_record(cut(payload, places), len(some))) == each


@given(record_lists, st.data())
def test_what_it_lets_through_can_be_read(
    walk: Walker, some: list[Record], data: st.DataObject
) -> None:
    payload, count = damage(some, data)
    try:
        seen = walk([payload], count)
    except records.RecordError:
        with pytest.raises(records.RecordError):
            list(walker.each_record([payload], count))
        return
    found = records.decode(bytes(payload), count)
    assert seen.in_order == all(record.offset_delta == i for i, record in enumerate(found))
    assert list(walker.each_record([payload], count)) == [
        (record.timestamp_delta, record.key is not None) for record in found
    ]


@pytest.mark.parametrize("count", [1, 63, 64, 65, 8_191, 8_192, 8_193, 20_000])
def test_offsets_of_every_length_are_followed(walk: Walker, count: int) -> None:
    payload = records.encode([Record(b"k", b"v")] * count)
    assert walk([payload], count).in_order
    moved = records.encode_in_place([Record(b"k", b"v", offset_delta=i // 2) for i in range(count)])
    assert walk([moved], count).in_order == (count == 1)


@functools.cache
def encode_empty_records(count: int) -> bytearray:
    return records.encode([Record(None, None)] * count)


def test_more_than_a_million_records_are_followed(walk: Walker) -> None:
    count = (1 << 20) + 3
    assert walk([encode_empty_records(count)], count).in_order


@pytest.mark.parametrize(
    ("payload", "count", "index"),
    [
        (b"", 1, 0),  # nothing there
        (b"\x0c\0\0\0\x01\x01\0" + b"\x0c\0\0\x02\x01\x01", 2, 1),  # cut short
        (b"\x0e\0\0\0\x01\x01\0\0", 1, 0),  # a byte behind its headers
        (b"\x01", 1, 0),  # of negative length
        (b"\x0c\0\0\0\x01\x01\x01", 1, 0),  # -1 headers
        (b"\x10\0\0\0\x01\x01\x02\x01\x01", 1, 0),  # a header without a name
        (b"\x0c\0\0\0\x02\x01\0", 1, 0),  # a key that ends behind the record
        (b"\x82\x80\x80\x80\x80\0" + bytes(9), 1, 0),  # a length of six bytes
    ],
)
def test_the_record_at_fault_is_named(walk: Walker, payload: bytes, count: int, index: int) -> None:
    with pytest.raises(walker.InvalidRecordError) as refusal:
        walk([payload], count)
    assert refusal.value.index == index


def test_bytes_behind_the_last_record_are_refused(walk: Walker) -> None:
    payload = bytes(records.encode([Record(b"k", b"v")] * 3))
    for chunks in ([payload], [payload, b"", b"x"], [payload + b"x"]):
        with pytest.raises(records.RecordError):
            walk(chunks, 2 if len(chunks) == 1 else 3)


def test_a_long_walk_pauses(walk: Walker) -> None:
    pauses: list[None] = []
    count = 3 * walker.STEP + 1
    payload = records.encode([Record(b"k", b"v")] * count)
    walk([payload], count, pause=lambda: pauses.append(None))
    assert len(pauses) == 3


@pytest.mark.needs("extension")
@given(record_lists, st.data())
def test_the_native_walk_and_its_reference_agree_on_damaged_records(
    some: list[Record], data: st.DataObject
) -> None:
    payload, count = damage(some, data)
    assert summarize_walk(payload, count, True) == summarize_walk(payload, count, False)


@pytest.mark.needs("extension")
@given(record_lists)
def test_the_native_walk_leaves_no_valid_record_to_python(some: list[Record]) -> None:
    payload = records.encode(some)
    skipped = native.extension.skip_records(payload, 0, 0, len(some))
    at, index, least = skipped.at, skipped.index, skipped.least_delta
    assert (at, index) == (len(payload), len(some))
    assert least == min(record.timestamp_delta for record in some)


@pytest.mark.parametrize("value", [None, b"short", bytes(64)])
def test_a_walk_pauses_within_the_headers_of_records(walk: Walker, value: bytes | None) -> None:
    pauses: list[None] = []
    made = [Record(b"k", b"v", (("name", value),) * (walker.STEP // 2 + 1))] * 6
    payload = bytes(records.encode(made))
    chunks = [payload[at : at + 1_001] for at in range(0, len(payload), 1_001)]
    walk(chunks, len(made), pause=lambda: pauses.append(None))
    assert len(pauses) == 3
