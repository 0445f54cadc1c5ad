"""Pages of records and their filters, over partitions that are lists of batches."""

import random
import uuid
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest
from starlette.exceptions import HTTPException

from quorate_broker.core.wire import batch
from quorate_broker.core.wire.records import Record
from quorate_broker.features.dashboard import merging
from quorate_broker.features.dashboard.questions import Log
from quorate_broker.features.dashboard.scan import Scan
from quorate_broker.features.dashboard.views import records
from quorate_broker.features.registry.client import Found
from quorate_broker.features.registry.decoding import NO_SCHEMAS, RecordDecoder
from quorate_broker.features.registry.schemas.engine import InProcessEngine
from quorate_broker.features.registry.schemas.model import Schema, SchemaType
from quorate_broker.features.search.matcher import Candidate, Criteria, Matcher
from quorate_broker.features.search.worker import SearchWorker
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.harnesses import large_batches


class Topic:
    """A topic that also stands in for the user who reads it."""

    name, may_change = "t", False

    def __init__(self, partitions: int) -> None:
        self.id, self.survey, self.start, self.is_down = uuid.uuid4(), self, 0, False
        self.partitions: list[list[Any]] = [[] for _ in range(partitions)]
        self.written: list[tuple[int, int]] = []
        self.require_enabled = self.decoder = lambda *_, **__: None
        self.topic = lambda *_: self
        self.allowed_fetches = 10**9
        self.backend = SimpleNamespace(search_worker=SearchWorker())

    def write(self, index: int, count: int = 1, value: bytes = b"v", gap: int = 0) -> None:
        base = self._log(index).end + gap
        data = batch.build([Record(None, value)] * count, timestamp_ms=len(self.written))
        data[:8] = base.to_bytes(8)
        ((_, header),) = batch.headers(memoryview(data))
        self.partitions[index].append((header, memoryview(data)[batch.HEADER_SIZE :], None))
        self.written += [(index, base + delta) for delta in range(count)]

    def _log(self, index: int) -> Log:
        batches = self.partitions[index]
        last = batches[-1][0] if batches else SimpleNamespace(next_offset=0, max_timestamp=-1)
        size = sum(one[0].size for one in batches)
        return Log(self.start, last.next_offset, size, newest_ms=last.max_timestamp)

    async def logs(self, names: list[str]) -> Any:
        return {"t": {index: self._log(index) for index in range(len(self.partitions))}}

    def page(self: Any, **query: Any) -> Any:
        return virtual_time.run(records.Search(self, records.Query("t", **query)).read_next())

    def step(self: Any, last: Any, take: Any, **query: Any) -> Any:
        step = records.Step(
            take, **{name: last[name] for name in ("cursor", "ends", "is_narrow") if last}
        )
        return virtual_time.run(records.Search(self, records.Query("t", **query), step).read_next())


@pytest.fixture(autouse=True)
def fetch_from_lists(monkeypatch: pytest.MonkeyPatch) -> None:
    async def fetch(scan: Any, max_bytes: int) -> Any:
        if scan.topic.is_down:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        scan.topic.allowed_fetches -= 1
        if scan.topic.allowed_fetches < 0:
            raise KafkaError(ErrorCode.THROTTLING_QUOTA_EXCEEDED)
        batches = scan.topic.partitions[scan.partition]
        return [one for one in batches if one[0].next_offset > scan.offset][:3]

    monkeypatch.setattr(Scan, "_fetch", fetch)


def places(page: Any) -> list[tuple[int, int]]:
    return [(row["partition"], row["offset"]) for row in page["rows"]]


@pytest.mark.parametrize("seed", range(8))
@pytest.mark.parametrize(("start", "toward"), [("newest", "older"), ("oldest", "newer")])
@pytest.mark.parametrize("is_starved", [False, True])
def test_the_pages_show_each_record_once_despite_gaps_and_limits(
    seed: int, start: str, toward: str, is_starved: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(merging, "MAX_WINDOW_BYTES", 2_000)
    if is_starved:
        monkeypatch.setattr(records, "MAX_BYTES", 5_000)
    dice, topic = random.Random(seed), Topic(1 + seed)
    for _ in range(60):
        count, size = dice.choice([(1, 1), (1, 3_000), (3, 1), (3, 1), (70, 1)])
        topic.write(dice.randrange(1 + seed), count, b"v" * size, dice.choice([0, 0, 5, 10**9]))
    pages = [topic.page(start=start)]
    while pages[-1][toward] and len(pages) < 500:
        pages.append(topic.page(start=start, cursor=pages[-1][toward], toward=toward))
    shown = [place for page in pages for place in places(page)]
    assert sorted(shown) == sorted(topic.written)
    if not any(page["notes"] for page in pages):
        assert shown == topic.written[:: -1 if start == "newest" else 1]
    if not is_starved:
        assert all(page["is_full"] and not page["notes"] for page in pages[:-1])
        back = "newer" if toward == "older" else "older"
        assert places(topic.page(start=start, cursor=pages[2][back], toward=back)) == places(
            pages[1]
        )


def test_the_newest_of_many_large_records_come_first(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(records, "MAX_BYTES", 320_000)
    topic = Topic(12)
    for number in range(600):
        topic.write(number % 12, value=bytes(1_000))
    assert places(topic.page()) == topic.written[:-51:-1]


def holding(data: bytes) -> Topic:
    topic = Topic(1)
    stored = batch.parse_header(data), memoryview(data)[batch.HEADER_SIZE :], None
    topic.partitions[0].append(stored)
    return topic


@pytest.mark.parametrize(("start", "first"), [("newest", 3_002), ("oldest", 0)])
def test_a_page_is_read_from_a_large_batch_in_bounded_memory(start: str, first: int) -> None:
    topic = holding(large_batches.many_records())
    with large_batches.bounded_memory():
        page = topic.page(start=start)
    assert (places(page)[0], page["is_full"], page["notes"]) == ((0, first), True, [])


@pytest.mark.parametrize(("start", "toward"), [("newest", "older"), ("oldest", "newer")])
def test_the_large_matches_of_one_batch_are_spread_over_pages(start: str, toward: str) -> None:
    made = [Record(None, bytes(3 << 20))] * 20
    topic = holding(bytes(batch.build(made, timestamp_ms=1, attributes=batch.Codec.ZSTD)))
    with large_batches.bounded_memory(48 << 20):
        pages = [topic.page(start=start)]
        while pages[-1][toward] and len(pages) < 20:
            pages.append(topic.page(start=start, cursor=pages[-1][toward], toward=toward))
    assert sorted(offset for page in pages for _, offset in places(page)) == list(range(20))


@pytest.mark.parametrize(
    ("shape", "field"), [(large_batches.one_record, "value"), (large_batches.one_key, "key")]
)
def test_a_page_shows_the_start_of_a_record_that_is_too_large(shape: Any, field: str) -> None:
    topic = holding(shape())
    with large_batches.bounded_memory():
        page = topic.page(start="oldest")
    assert (places(page), page["notes"]) == ([(0, 0), (0, 1), (0, 2)], [])
    assert page["rows"][1][field] == {"base64": b"x" * (64 << 10), "size": 60 << 20}
    with pytest.raises(HTTPException, match="read it with quorate consume"):
        topic.page(start="offset", offset=1, whole=True)


def test_a_search_covers_all_of_a_record_that_is_too_large(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorate_broker.features.dashboard.scan.MAX_RECORD_BYTES", 10_000)
    value = b"1" * ((64 << 10) - 3) + b"needle" + bytes(600_000) + b"end"
    headers = (("other", b"trace"),) * 100 + (("last", b"trace"),)
    topic = holding(bytes(batch.build([Record(b"k", value, headers)], timestamp_ms=1)))
    for query in {"value": "needle"}, {"value": "end", "key": "k"}, {"header": "last=trace"}:
        assert [row["header_count"] for row in topic.page(**query)["rows"]] == [101]
    for query in {"value": "trace"}, {"value": "end", "key": "needle"}, {"header": "last=end"}:
        assert topic.page(**query)["rows"] == []


def test_the_pieces_of_a_large_value_are_not_formatted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorate_broker.features.dashboard.scan.MAX_RECORD_BYTES", 10_000)
    values = (b"\x1b[31mred\x1b[0m alert" + b"." * size for size in (1 << 19, 1 << 21))
    topic = holding(bytes(batch.build([Record(None, one) for one in values], timestamp_ms=1)))
    assert places(topic.page(start="oldest", value="red alert")) == [(0, 0)]
    assert places(topic.page(start="oldest", value=" alert")) == [(0, 0), (0, 1)]


def test_the_newest_records_of_a_thousand_partitions_are_found() -> None:
    topic = Topic(1_000)
    for index in range(1_000):
        topic.write(index)
    first = topic.page()
    assert places(first) + places(topic.page(cursor=first["older"])) == topic.written[:-101:-1]


@pytest.mark.parametrize("start", ["newest", "oldest"])
@pytest.mark.parametrize("take", ["rows", "count"])
def test_a_search_reaches_the_end_of_all_partitions_despite_producers_and_an_outage(
    start: str, take: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(records, "MAX_BYTES", 10_000)
    dice, topic = random.Random(1), Topic(records.MAX_PARTITIONS + 44)
    wanted = []
    for index in [*range(300), *range(300)]:
        topic.write(index, value=(value := dice.choice([b"needle", b"hay", b"hay"])))
        wanted += topic.written[-1:] if value == b"needle" else []
    total = len(topic.written)
    steps: list[Any] = [topic.step({}, take, start=start, value="needle")]
    while not steps[-1]["is_last"] and len(steps) < 200:
        topic.write(299, value=b"needle")
        topic.is_down = len(steps) == 2
        steps.append(topic.step(steps[-1], take, start=start, value="needle"))
    assert [bool(one["gap"]) for one in steps[:4]] == [False, False, True, False]
    assert sum(one["passed"] for one in steps) == total
    assert sum(one["found"] for one in steps) == len(wanted)
    assert take == "count" or sorted(x for one in steps for x in places(one)) == sorted(wanted)


@pytest.mark.parametrize("start", ["newest", "oldest"])
def test_a_search_ends_although_its_quota_allows_one_fetch_in_two_steps(start: str) -> None:
    topic = Topic(2)
    for number in range(20):
        topic.write(number % 2)
    steps: list[Any] = [{}]
    while not steps[-1].get("is_last"):
        assert len(steps) < 100
        topic.allowed_fetches = len(steps) % 2
        steps.append(topic.step(steps[-1], "count", start=start, value="v"))
    assert sum(one["found"] for one in steps[1:]) == 20


@pytest.mark.parametrize("start", ["newest", "oldest"])
def test_a_count_reads_each_batch_once_however_many_records_match(start: str) -> None:
    topic = Topic(2)
    for index in 0, 1, 0, 1:
        topic.write(index, count=2 * records.MAX_STEP_ROWS)
    stored_bytes = sum(header.size for batches in topic.partitions for header, *_ in batches)
    step = topic.step({}, "count", start=start, value="v")
    assert (step["found"], step["is_last"]) == (len(topic.written), True)
    assert step["read_bytes"] == stored_bytes


def search_first_page(topic: Topic, start: str) -> tuple[list[tuple[int, int]], set[str]]:
    """Returns the matches and the notes, as the page collects them."""
    steps: list[Any] = [topic.step({}, "rows", start=start, value="needle")]
    while sum(one["found"] for one in steps) < 50 and not steps[-1]["is_last"]:
        assert len(steps) < 100
        steps.append(topic.step(steps[-1], "rows", start=start, value="needle"))
    found = [place for one in steps for place in places(one)]
    return found[:50], {note for one in steps for note in one["notes"]}


@pytest.mark.parametrize("start", ["newest", "oldest"])
def test_the_first_match_comes_first_although_it_takes_many_steps_to_find(
    start: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(records, "MAX_BYTES", 100_000)
    monkeypatch.setattr(records, "FIRST_WINDOW_BYTES", 1_000)
    order = -1 if start == "newest" else 1
    topic = Topic(2)
    in_search_order = [(0, b"hay"), *[(1, bytes(1_000))] * 500, (1, b"needle")]
    for index, value in [*in_search_order, *[(0, b"needle")] * 60][::order]:
        topic.write(index, value=value)
    assert search_first_page(topic, start) == (topic.written[::order][501:551], set())


@pytest.mark.parametrize(("partitions", "max_bytes"), [(40, 2_000), (300, 10**6)])
def test_a_search_that_cannot_compare_all_partitions_warns_of_its_order(
    partitions: int, max_bytes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(records, "MAX_BYTES", max_bytes)
    topic = Topic(partitions)
    for number in range(2 * partitions):
        topic.write(number % partitions, value=b"needle")
    found, notes = search_first_page(topic, "oldest")
    assert (len(found), notes) == (50, {records.OUT_OF_ORDER})


def test_a_search_warns_of_its_order_while_a_partition_cannot_be_read() -> None:
    topic = Topic(2)
    for index in range(2):
        topic.write(index, value=b"needle")
    topic.allowed_fetches = 1
    step = topic.step({}, "rows", value="needle")
    assert (step["found"], step["notes"]) == (1, [records.OUT_OF_ORDER])


def test_a_live_view_waits_for_a_leader_and_reports_what_it_leaves_out() -> None:
    topic, pages = Topic(1), [{"cursor": ""}]

    def update(count: int) -> tuple[list[int], Any]:
        topic.write(0, count)
        pages.append(topic.page(start="live", cursor=pages[-1]["cursor"]))
        return [offset for _, offset in places(pages[-1])], pages[-1]["has_gap"]

    assert update(1) == ([0], False)
    topic.is_down = True
    assert update(1) == ([], False)
    topic.is_down = False
    assert update(1) == ([2, 1], False)
    assert update(60) == (list(range(62, 12, -1)), True)
    topic.start = 64
    assert update(2) == ([64], True)
    assert "deleted" in pages[-1]["notes"][0]
    topic = Topic(1)
    assert update(2) == ([1, 0], False)
    assert pages[-1]["is_new_topic"]


@pytest.mark.parametrize(
    ("stored", "text", "is_found"),
    [
        (b'{"item":"tea","n":1}', '"item": "tea"', True),
        (b'{"item":"tea","n":1}', '{ "item": "tea",   "n": 1 }', True),
        (b'{"item" : "tea"}', '"item":"tea"', True),
        (b'{"item":"a,b"}', "a, b", False),
        (rb'{"city":"M\u00fcnchen \ud83c\udf75"}', '"city": "München 🍵', True),
        (rb'"M\\u00fcnchen"', "München", False),
        (rb'"say \"a\/b\""', 'say "a/b"', True),
        (b"\x1b[31mERROR\x1b[0m\tdeclined", "ERROR declined", True),
        (b"caf\xe9 au lait", "caf\ufffd", True),
        (b"\xff\x00", "ff 00", True),
        (b"A", "41", False),
        (None, "null", True),
        (None, "n", False),
    ],
)
def test_a_filter_finds_what_the_page_displays(
    stored: bytes | None, text: str, is_found: bool
) -> None:
    record = Record(stored, stored, (("name", stored),))
    for criteria in (Criteria(key=text), Criteria(value=text), Criteria(header=f"name: {text}")):
        wanted = Matcher(criteria, SearchWorker())
        (verdict,) = virtual_time.run(wanted.select([Candidate(0, record, NO_SCHEMAS)]))
        is_parsed = wanted.may_be_in(b"name" + (stored or b""), is_decoded=False)
        assert (is_parsed and verdict) == is_found


async def test_a_condition_compares_typed_values_and_the_page_warns_of_a_missing_path() -> None:
    nested = (
        "map<int32, int32> m = 1; message A { int64 total_cents = 1; } message B { bool b = 1; }"
    )
    schema = Schema(SchemaType.PROTOBUF, f'syntax = "proto3"; message M {{ {nested} }}')

    async def by_id(schema_id: int, subject: str) -> Found:
        return Found(schema_id, schema)

    topic = Topic(1)
    registry = SimpleNamespace(by_id=by_id)
    topic.decoder = lambda **options: RecordDecoder(registry, InProcessEngine(), **options)
    for payload in b"\4\0\0\x08\x14", b"\4\0\2\x08\xfa\1":
        topic.write(0, value=b"\0\0\0\0\1" + payload)
    query = records.Query("t", where="@.total_cents > 100 || @.totl")
    try:
        page = await records.Search(topic, query).read_next()
    finally:
        await topic.backend.search_worker.close()
    assert [row["offset"] for row in page["rows"]] == [1]
    missing, ambiguous = page["notes"]
    assert page["condition_warnings"] == [missing]
    assert "has @.totl." in missing
    assert "they can be M.B or M.A" in ambiguous


def test_records_with_many_headers_are_searched_in_steps_and_in_one_further_pass(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    many = (("a", b"b"),) * 10_000
    made = [Record(None, b"v", (*many, ("last", value))) for value in (b"no", b"trace", b"no")]
    topic = holding(bytes(batch.build(made, timestamp_ms=1)))
    unpack = mock.Mock(wraps=batch.unpack)
    monkeypatch.setattr(batch, "unpack", unpack)
    (row,) = topic.page(start="oldest", header="last=trace")["rows"]
    assert (row["offset"], row["header_count"], len(row["headers"])) == (1, 10_001, 32)
    assert unpack.call_count == 2
    with pytest.raises(HTTPException, match="more than 10,000 headers"):
        topic.page(start="offset", offset=1, whole=True)
