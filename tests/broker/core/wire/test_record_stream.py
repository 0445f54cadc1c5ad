"""The streaming reader agrees with the plain decoder, wherever the chunks end."""

import itertools
import random

import pytest

from quorate_broker.core.wire import record_stream, records
from quorate_broker.core.wire.record_stream import Outline
from quorate_broker.core.wire.records import Record, RecordError


def make_records(source: random.Random) -> list[Record]:
    def field() -> bytes | None:
        size = source.choice([None, 0, 3, 200, 5_000, 70_000])
        return None if size is None else source.randbytes(size)

    return [
        Record(field(), field(), (("h", field()),) * source.randint(0, 2), -at, at)
        for at in range(source.randint(1, 6))
    ]


def cut(plain: bytes, source: random.Random) -> list[bytes]:
    ends = sorted(source.choices(range(len(plain) + 1), k=20) + source.sample(range(12), 5))
    return [plain[begin:end] for begin, end in zip([0, *ends], [*ends, len(plain)], strict=True)]


def test_records_outlines_and_copies_equal_what_was_encoded():
    for seed in range(100):
        source = random.Random(seed)
        made = make_records(source)
        chunks = cut(bytes(records.encode(made)), source)
        assert list(record_stream.read(chunks, len(made), 1 << 20)) == made
        assert [(one.key, one.value) for one in record_stream.outlines(chunks, len(made))] == [
            (one.key and record_stream.identify(one.key), one.value and b"") for one in made
        ]
        copied = record_stream.rewrite(chunks, len(made), lambda at, *old: old if at % 2 else None)
        assert b"".join(copied) == records.encode_in_place(made[1::2])


def test_damage_is_an_error_of_the_record_and_never_another_exception():
    for seed in range(300):
        source = random.Random(seed)
        made = make_records(source)
        plain = records.encode(made)
        with pytest.raises(RecordError):
            list(record_stream.outlines([bytes(plain[: source.randrange(len(plain))])], len(made)))
        plain[source.randrange(min(12, len(plain)))] = source.randrange(256)
        try:
            expected = records.decode(bytes(plain), len(made))
        except RecordError:
            with pytest.raises(RecordError):
                list(record_stream.read(cut(bytes(plain), source), len(made), 1 << 30))
        else:
            assert list(record_stream.read([bytes(plain)], len(made), 1 << 30)) == expected


def test_the_loop_over_usual_records_accepts_exactly_what_the_plain_decoder_accepts():
    sizes = [None, 0, 1, 63, 64, 200, 8_191, 8_192]
    numbers = [0, 1, -1, 63, 64, -64, -65, 8_191, 8_192, -8_193, 1 << 40]
    for seed in range(2_000):
        source = random.Random(seed)
        fields = [size and source.randbytes(size) for size in source.choices(sizes, k=9)]
        fields = [b"" if one == 0 else one for one in fields]
        made = [
            Record(key, value, (("h", third),) * source.randint(0, 1), *source.sample(numbers, 2))
            for key, value, third in itertools.batched(fields, 3, strict=True)
        ]
        plain = records.encode_in_place(made)
        assert records.split(bytes(plain), 0, 3, 1 << 20, 1 << 20)[:2] == (made, len(plain))
        plain[source.randrange(min(16, len(plain)))] = source.randrange(256)
        found, end, _ = records.split(bytes(plain), 0, 3, 1 << 20, 1 << 20)
        assert found == records.decode(bytes(plain[:end]), len(found))


def test_headers_count_towards_the_limit_of_a_record():
    made = [Record(b"k", None, (("", None),) * count) for count in (5_000, 9_000)]
    fits, too_large = record_stream.read([bytes(records.encode(made))], 2, 1 << 20)
    assert fits == made[0]
    assert too_large == Outline(b"k", False, 0, 1, 18_009)
    assert "too many headers" in too_large.explain(1 << 20)


def test_a_step_is_short_whether_records_are_many_or_large():
    made = [Record(None, None)] * 600 + [Record(None, bytes(3 << 20))]
    steps = list(record_stream.in_steps([bytes(records.encode(made))], len(made), 0))
    assert [len(step) for step in steps] == [250, 250, 100, *[0] * 13, 1]


@pytest.mark.parametrize("seed", range(5))
def test_a_reader_can_skip_any_number_of_records(seed: int) -> None:
    source = random.Random(seed)
    sizes = [0, 57, 58, 200, 8_182, 8_183, 8_184, 70_000]
    made = [Record(None, bytes(source.choice(sizes)), offset_delta=i) for i in range(20)]
    chunks = cut(bytes(records.encode(made)), source)
    for skipped in range(len(made) + 1):
        steps = record_stream.in_steps(chunks, len(made), 1 << 20, skipped)
        assert [record for step in steps for record in step] == made[skipped:]


@pytest.mark.parametrize("payload", [b"\x01\x00\x00", b"\x81\x01\x00", b"\x10\x00\x00"])
def test_a_skipped_record_needs_a_valid_length(payload: bytes) -> None:
    good = bytes(records.encode([Record(None, None)]))
    with pytest.raises(RecordError):
        list(record_stream.in_steps([good + payload], 2, 1 << 20, 2))


def test_the_headers_of_large_records_equal_what_was_encoded():
    for seed in range(30):
        source = random.Random(seed)
        names = source.choices(["", "h", "\udcff", "n" * 63, "n" * 64], k=100)
        values = source.choices([None, b"", b"\x01", bytes(63), bytes(64)], k=100)
        headers = tuple(zip(names, values, strict=True))
        made = [Record(None, b"v", headers[at:], 0, at) for at in range(4)]
        large = record_stream.LargeRecords(cut(bytes(records.encode(made)), source))
        for at in 0, 2, 3:
            fields: list[bytes | None] = []
            for part in filter(None, large.pieces(at)):
                if isinstance(part, record_stream.ShortHeaders):
                    fields += flatten(part.headers)
                else:
                    fields.append(None if part.size < 0 else part.data)
            assert fields == [None, b"v", *flatten(made[at].headers)]


def flatten(headers: records.Headers) -> list[bytes | None]:
    pairs = ((name.encode(errors="surrogateescape"), value) for name, value in headers)
    return [*itertools.chain.from_iterable(pairs)]
