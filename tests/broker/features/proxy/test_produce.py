"""What log shippers and webhooks send, over a fake port: formats, keys, limits and statuses."""

from __future__ import annotations

import asyncio
import gzip
import itertools
import json
import tracemalloc
import uuid
from collections.abc import AsyncIterator, Sequence
from typing import Any
from urllib.parse import quote

import httpx
import pytest
from hypothesis import given
from hypothesis import strategies as st
from starlette.middleware import Middleware

from quorate_broker.core.quotas.quota_manager import QuotaManager
from quorate_broker.core.quotas.quotas import PRODUCER_BYTE_RATE, Entity
from quorate_broker.core.quotas.rates import Windows
from quorate_broker.core.security.principal import Client
from quorate_broker.features.proxy import app, throttling
from quorate_broker.features.proxy.broker_calls import Opened
from quorate_broker.features.proxy.port import ProxyRecord, RecordResult
from quorate_broker.features.proxy.produce import flaws, handlers, json_values, otlp, slices
from quorate_broker.interfaces.web import json_splitter
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.fakes.stub_node import StubClock

JSON, NDJSON, TEXT = "application/json", "application/x-ndjson", "text/plain"
V2 = "application/vnd.kafka.json.v2+json"
FORM = "application/x-www-form-urlencoded"
EVENT = {"specversion": "1.0", "id": "7", "source": "/shop", "type": "order.paid"}
MAX_BYTES = 300_000


class Proxy:
    """The proxy's app, with this object as its port."""

    def __init__(self, *middleware: Middleware) -> None:
        self.records: list[ProxyRecord] = []
        self.writes: list[int] = []
        self.failing: dict[int, ErrorCode] = {}
        self.error: BaseException | None = None
        self._app = app.build(self, MAX_BYTES, middleware=middleware)  # type: ignore[arg-type]

    async def produce(
        self,
        topic: str,
        records: Sequence[ProxyRecord],
        client: Client,
        judge_each: bool = False,
        journal: object = None,
    ) -> list[RecordResult]:
        if self.error is not None:
            raise self.error
        if topic != "logs":
            return [RecordResult(0, i) for i in range(len(records))]
        self.records += records
        self.writes.append(sum(record.size for record in records))
        return [
            RecordResult(0, i, self.failing.get(i, ErrorCode.NONE)) for i in range(len(records))
        ]

    async def call(self, call: object, client: Client) -> Opened:
        return Opened()

    async def find_id(self, topic: str) -> uuid.UUID:
        return uuid.UUID(int=1)

    def post(
        self, body: Any, kind: str = JSON, path: str = "/records", **more: str
    ) -> httpx.Response:
        headers = {"Content-Type": kind} | {name.replace("_", "-"): more[name] for name in more}
        content = json.dumps(body) if isinstance(body, dict | list) else body
        request = httpx.Request(
            "POST", f"http://q/topics/logs{path}", content=content, headers=headers
        )

        async def send() -> httpx.Response:
            async with httpx.AsyncClient(transport=httpx.ASGITransport(self._app)) as client:
                return await client.send(request)

        return asyncio.run(send())

    @property
    def values(self) -> list[bytes | None]:
        return [record.value for record in self.records]


@pytest.fixture
def proxy() -> Proxy:
    return Proxy()


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    ("kind", "text"),
    [
        (JSON, ' [{"a": "é"},\r\n {"b": 1.10}]\n'),
        (JSON, '{"a":"é"}{"b":1.10}'),
        ("application/vnd.api+json", '{\n  "a": "é"\n}\n{\n  "b": 1.10\n}\n'),
        (NDJSON, '{"a":"é"}\n{"b":1.10}'),
        ("Application/JSONL; charset=utf-8", '\r\n{"a":"é"} \r\n\r\n{"b":1.10}\r\n'),
        (TEXT, '{"a":"é"}\r\n\r\n{"b":1.10}\n'),
    ],
)
def test_each_way_to_write_two_values_stores_the_same_records(
    proxy: Proxy, kind: str, text: str, encoding: str
) -> None:
    answer = proxy.post(gzip.compress(text.encode(encoding)), kind, Content_Encoding="gzip")
    assert (answer.status_code, answer.json()) == (200, {"stored": 2})
    assert proxy.values == ['{"a":"é"}'.encode(), b'{"b":1.10}']


@pytest.mark.parametrize(
    ("kind", "body", "values"),
    [
        (JSON, b"[ ]", []),
        (NDJSON, b"", []),
        (TEXT, b"a\rb\r", [b"a", b"b"]),
        (NDJSON, b"[1, 2]\nnull\n3", [b"[1,2]", b"null", b"3"]),
        (TEXT, b" caf\xe9\rx \n", [b" caf\xe9\rx "]),
        ("application/octet-stream", b"\x1f\x8b\n\0", [b"\x1f\x8b\n\0"]),
        (V2, b'{"records": [{"value": 1}]}', [b"1"]),
    ],
)
def test_the_content_type_decides_what_a_record_is(
    proxy: Proxy, kind: str, body: bytes, values: list[bytes]
) -> None:
    assert proxy.post(body, kind).json() == {"stored": len(values)}
    assert proxy.values == values


VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(-1e30, 1e30) | st.text('[]{},"\\\né😀 '),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(max_size=2), inner),
    max_leaves=4,
)


def split(text: bytes, split_array: bool) -> list[bytes]:
    return [value for step in json_splitter.values(text, split_array) for value in step or ()]


@given(st.lists(VALUES, max_size=4), st.sampled_from([None, 1]))
def test_splitting_finds_the_values_that_were_joined(values: list[Any], indent: int | None) -> None:
    array = json.dumps(values, indent=indent).encode()
    lines = "\n".join(json.dumps(one, indent=indent, ensure_ascii=False) for one in values).encode()
    for text, is_array in ((array, True), (lines, False)):
        assert [json.loads(value) for value in split(text, is_array)] == values


def test_an_array_is_split_without_decoding_all_of_it() -> None:
    text = b"[" + b"0," * 500_000 + b"0]"
    tracemalloc.start()
    try:
        assert next(json_splitter.elements(text)) == [b"0"]
        assert tracemalloc.get_traced_memory()[1] < len(text)
    finally:
        tracemalloc.stop()


def flaw_of(record: ProxyRecord) -> bytes:
    return (dict(record.headers).get(flaws.HEADER) or b"").partition(b":")[0]


ODD = [
    (b'{"m": "caf\xe9"}', b"invalid_utf8"),
    (b'{"m": "cut \xf0\x9f"}', b"invalid_utf8"),
    (rb'{"m": "\"],} \ud83d"}', b"invalid_json"),
    (b'{"m": [NaN, {}]}', b"invalid_json"),
    (b'{"m": "\x1b[0m"}', b"invalid_json"),
    pytest.param(b'{"m":' + b"[" * 100_000 + b"]" * 100_000 + b"}", b"invalid_json", id="deep"),
]
OTLP = b'{"resourceLogs":[{"scopeLogs":[{"logRecords":[%b]}]}]}'


@pytest.mark.parametrize(("odd", "flaw"), ODD)
@pytest.mark.parametrize(
    ("kind", "query", "body", "each"),
    [
        (NDJSON, "", b"%b\r\n%b\r\n%b\r\n", b"%b"),
        (JSON, "", b"[%b, %b,\n%b]", b"%b"),
        (JSON, "", b"%b%b%b", b"%b"),
        (JSON, "?split=otlp_logs", OTLP % b"%b,%b,%b", OTLP),
    ],
)
def test_an_odd_value_is_kept_as_it_came_between_its_neighbours(
    proxy: Proxy, kind: str, query: str, body: bytes, each: bytes, odd: bytes, flaw: bytes
) -> None:
    answer = proxy.post(body % (b'{"a": 1}', odd, b'{"b": 2}'), kind, f"/records{query}")
    assert (answer.status_code, answer.json()["stored"], answer.json()["flawed"]) == (200, 3, 1)
    assert proxy.values == [each % value for value in (b'{"a":1}', odd, b'{"b":2}')]
    assert list(map(flaw_of, proxy.records)) == [b"", flaw, b""]


@pytest.mark.parametrize(("levels", "flaw"), [(10_000, b""), (10_001, b"invalid_json")])
def test_brackets_in_strings_do_not_count_as_levels(proxy: Proxy, levels: int, flaw: bytes) -> None:
    value = b"[" * levels + rb'"[[\"{","\\","",""' + b"]" * levels
    proxy.post(value, NDJSON)
    assert (proxy.values, list(map(flaw_of, proxy.records))) == ([value], [flaw])


@pytest.mark.parametrize(
    "odd", [b'{"m":', b'{"m":"cut', b"404 not found", b"\0\0\0\0{}", b"\0a", b"]"]
)
def test_a_line_that_is_no_json_does_not_swallow_the_next_line(proxy: Proxy, odd: bytes) -> None:
    assert proxy.post(b"%b\n{}\n%b\n{}\n" % (odd, odd), NDJSON).json()["flawed"] == 2
    assert proxy.values == [odd, b"{}"] * 2


@pytest.mark.parametrize("kind", [NDJSON, TEXT])
@pytest.mark.parametrize("odd", [b"\xff\xfeodd", b"\xfe\xffodd", b"\x1f\x8b\x08"])
def test_a_first_line_that_begins_like_utf_16_or_gzip_costs_no_other_line(
    proxy: Proxy, kind: str, odd: bytes
) -> None:
    proxy.post(b'%b\n{"a":1}\n{"b":2}\n' % odd, kind)
    assert proxy.values == [odd, b'{"a":1}', b'{"b":2}']


@pytest.mark.parametrize("text", ["上のおかしなところ", "ગુજરાતી"])
def test_utf_16_whose_characters_contain_the_byte_of_a_line_feed_is_converted(
    proxy: Proxy, text: str
) -> None:
    proxy.post(text.encode("utf-16"), TEXT)
    assert proxy.values == [text.encode()]


@pytest.mark.parametrize("odd", [b'{"m":"5" disk"}', b'{"m":"cut', b'{"l":[{},{}],"m":"\\"}'])
def test_an_element_without_an_end_does_not_swallow_the_rest_of_its_array(
    proxy: Proxy, odd: bytes
) -> None:
    values = [b'{"a":1}', odd, b'{"b":2}', b'{"c":3}']
    assert proxy.post(b"[%b]" % b",".join(values)).json()["flawed"] == 1
    assert proxy.values == values


@pytest.mark.parametrize("kind", [NDJSON, JSON])
def test_concatenated_files_may_each_have_a_byte_order_mark(proxy: Proxy, kind: str) -> None:
    body = '\ufeff{"k":"a"}\r\n\ufeff{"k":"b"}\r\n'.encode()
    assert proxy.post(body, kind, "/records?key_field=k").json() == {"stored": 2}
    assert proxy.records == [ProxyRecord(b"a", b'{"k":"a"}'), ProxyRecord(b"b", b'{"k":"b"}')]


def test_an_array_of_otlp_requests_is_split(proxy: Proxy) -> None:
    body = b"[%b,{},%b]" % (OTLP % b"1,2", OTLP % b"3")
    assert proxy.post(body, JSON, "/records?split=otlp_logs").json() == {"stored": 3}
    assert proxy.values == [OTLP % value for value in (b"1", b"2", b"3")]


def test_a_malformed_document_of_several_lines_stays_one_record(proxy: Proxy) -> None:
    proxy.post(b'{\n  "a": NaN,\n  "b": 1\n}\n')
    assert proxy.values == [b'{\n  "a": NaN,\n  "b": 1\n}']


@given(st.text('[]{},:"\\\n 1ax', max_size=12), st.booleans())
def test_splitting_drops_nothing_but_separators(text: str, split_array: bool) -> None:
    kept = b"".join(split(text.encode(), split_array))
    assert kept.translate(None, b"[]}, \n") == text.encode().translate(None, b"[]}, \n")


@pytest.mark.parametrize(
    ("body", "reason"),
    [
        (b'{"records": [{"value": 1}, {"value": "caf\xe9"}]}', "not UTF-8"),
        (rb'{"records": [{"value": 1}, {"value": "\ud800"}]}', "half of a surrogate pair"),
    ],
)
@pytest.mark.parametrize("path", ["", "/records"])
def test_an_invalid_v2_body_stores_nothing(
    proxy: Proxy, path: str, body: bytes, reason: str
) -> None:
    answer = proxy.post(body, V2, path)
    assert (answer.status_code, proxy.records) == (422, [])
    assert reason in answer.json()["message"]


def test_a_compressed_body_without_its_header_is_refused(proxy: Proxy) -> None:
    assert "Content-Encoding: gzip" in proxy.post(gzip.compress(b"{}")).json()["message"]
    assert proxy.records == []


def test_a_line_that_does_not_match_its_charset_is_kept(proxy: Proxy) -> None:
    proxy.post(b"\x80\n\x81\n", f"{TEXT}; charset=windows-1252")
    assert proxy.values == ["€".encode(), b"\x81"]
    assert list(map(flaw_of, proxy.records)) == [b"", b"invalid_utf8"]


@pytest.mark.parametrize(
    ("sent", "stored"),
    [(b"caf\xe9", "café"), (b"caf%E9", "caf%E9"), (b"100%based", "100%based")],
)
def test_the_headers_of_a_cloud_event_are_always_utf_8(
    proxy: Proxy, sent: Any, stored: str
) -> None:
    required = {f"ce_{name}": value for name, value in EVENT.items()}
    proxy.post(b"{}", path="/records?header=ce-subject", **required, ce_subject=sent)
    headers = {name: value.decode() for name, value in proxy.records[0].headers}
    assert headers["ce_subject"] == headers["ce-subject"] == stored
    assert flaw_of(proxy.records[0]) == b"invalid_utf8"


def test_the_text_format_stores_strings_without_quotes(proxy: Proxy) -> None:
    text = "application/vnd.kafka.text.v2+json"
    assert proxy.post({"records": [{"key": "k", "value": 'a "é"'}]}, text, "").status_code == 200
    assert proxy.post({"records": [{"value": 1}]}, text, "").status_code == 422
    assert proxy.records == [ProxyRecord(b"k", 'a "é"'.encode())]


@pytest.mark.parametrize(
    ("errors", "status"),
    [
        ({1: ErrorCode.MESSAGE_TOO_LARGE}, 200),
        ({0: ErrorCode.INVALID_RECORD, 1: ErrorCode.INVALID_RECORD}, 200),
        ({0: ErrorCode.INVALID_RECORD, 1: ErrorCode.REQUEST_TIMED_OUT}, 503),
        ({1: ErrorCode.TOPIC_AUTHORIZATION_FAILED}, 503),
        (dict.fromkeys((0, 1), ErrorCode.TOPIC_AUTHORIZATION_FAILED), 403),
        (dict.fromkeys((0, 1), ErrorCode.INVALID_TIMESTAMP), 503),
    ],
)
def test_no_status_makes_a_shipper_drop_or_repeat_in_vain(
    proxy: Proxy, errors: dict[int, ErrorCode], status: int
) -> None:
    proxy.failing = errors
    assert proxy.post([1, 2]).status_code == status


def test_a_single_refused_record_is_an_error_only_for_a_webhook(proxy: Proxy) -> None:
    proxy.failing = {0: ErrorCode.MESSAGE_TOO_LARGE}
    assert proxy.post({}).status_code == 413
    assert proxy.post({}, NDJSON).json()["refused"] == 1
    answer = proxy.post(OTLP % b"{}", path="/records?split=otlp_logs")
    assert answer.json()["partialSuccess"].keys() == {"errorMessage"}, "no line is dropped"
    answer = proxy.post([EVENT, EVENT], "application/cloudevents-batch+json")
    assert (answer.status_code, answer.headers["Quorate-Refused-Records"]) == (204, "1")


def test_a_key_is_taken_from_a_field_whose_names_may_contain_dots(proxy: Proxy) -> None:
    body = [{"a": {"b": {"c": "é"}}}, {"a.b": {"c": 7}}, {"a": {"b.c": [1]}}, {"a": 1}, {}, "a"]
    proxy.post(body, path="/records?key_field=a.b.c")
    proxy.post(b'{"a": "x"}\n{oops', TEXT, "/records?key_field=a")
    assert [one.key for one in proxy.records] == [
        "é".encode(),
        b"7",
        b"[1]",
        None,
        None,
        None,
        b"x",
        None,
    ]


@pytest.mark.parametrize("kind", [JSON, FORM, ""])
def test_a_webhook_keeps_its_bytes_and_its_signature(proxy: Proxy, kind: str) -> None:
    query = "split=false&key_header=X-Id&header=X-Signature&header=Absent&partition=2"
    proxy.post(b"[1, 2]\n", kind, f"/records?{query}", x_id="7", x_signature="abc")
    assert proxy.records == [ProxyRecord(b"7", b"[1, 2]\n", 2, (("X-Signature", b"abc"),))]


@pytest.mark.parametrize(
    "query",
    [
        *("keyfield=a", "key=a&key=b", "key=a&key_field=b", "partition=-1", "split=maybe"),
        *("key_field=", "key_field=$.a", "key_field=a%22", "key_field=a" + ".a" * 8),
        *("header=Authorization", "key_header=cookie", "header=%E2%82%AC", "header=a&" * 17),
    ],
)
def test_an_invalid_query_is_400(proxy: Proxy, query: str) -> None:
    assert (proxy.post({}, path=f"/records?{query}").status_code, proxy.records) == (400, [])


@pytest.mark.parametrize("kind", [FORM, "", "application/vnd.kafka.avro.v2+json"])
def test_an_unknown_content_type_is_415(proxy: Proxy, kind: str) -> None:
    assert proxy.post({}, kind).status_code == 415


@pytest.mark.parametrize("kind", [TEXT, FORM, "multipart/form-data; boundary=x", ""])
def test_another_web_site_cannot_write_without_a_preflight(proxy: Proxy, kind: str) -> None:
    path = "/records?split=false"
    assert proxy.post(b"a", kind, path, Origin="http://other.test").status_code == 403
    assert proxy.post(b"b", kind, path, Origin="http://q").status_code == 200
    assert proxy.values == [b"b"]


def test_structured_cloud_events_are_stored_whole(proxy: Proxy) -> None:
    keyed = EVENT | {"partitionkey": "k", "data": [1]}
    assert proxy.post(keyed, "application/cloudevents+json", ce_id="7").status_code == 204
    assert proxy.post([EVENT, keyed], "application/cloudevents-batch+json").status_code == 204
    assert [json.loads(value) for value in proxy.values] == [keyed, EVENT, keyed]
    assert [one.key for one in proxy.records] == [b"k", None, b"k"]
    content_type = ("content-type", b"application/cloudevents+json; charset=UTF-8")
    assert {one.headers for one in proxy.records} == {(content_type,)}


def test_the_attributes_of_a_binary_cloud_event_become_headers(proxy: Proxy) -> None:
    required = {f"ce_{name}": value for name, value in EVENT.items()}
    answer = proxy.post(b"[1, 2]", **required, Ce_Subject=r'"a \"b"', ce_partitionkey="%C3%A9+")
    (record,) = proxy.records
    assert (answer.status_code, record.key, record.value) == (204, "é+".encode(), b"[1, 2]")
    assert {name: value.decode() for name, value in record.headers} == required | {
        "ce_subject": 'a "b',
        "ce_partitionkey": "é+",
        "content-type": JSON,
    }


def store_event(proxy: Proxy, **attributes: str) -> dict[str, str]:
    proxy.post(b"{}", **{f"ce_{name}": value for name, value in (EVENT | attributes).items()})
    return {name: value.decode() for name, value in proxy.records[-1].headers}


@pytest.mark.parametrize(
    "attributes",
    [
        {"source": "https://files.example.com/Shared%20Documents", "subject": "a%20b.txt"},
        {"source": "/caf%C3%A9/a%2Fb?q=%23", "dataschema": "http://[::1]:80/a%20b#c"},
        {"source": "urn:shop:1", "dataschema": "https://example.com/order%201"},
        {"subject": "reports/a%2Fb"},
        {"subject": "50% of 100%25", "time": "2026-03-01T12:00:00.123456789Z"},
    ],
)
def test_an_event_from_an_sdk_that_escapes_nothing_is_stored_as_it_came(
    proxy: Proxy, attributes: dict[str, str]
) -> None:
    stored = store_event(proxy, **attributes)
    assert {name: stored[f"ce_{name}"] for name in attributes} == attributes
    assert flaws.HEADER not in stored


@pytest.mark.parametrize("safe", [":/+", "/", ""])
def test_an_event_from_an_sdk_that_escapes_is_decoded_once(proxy: Proxy, safe: str) -> None:
    meant = {"source": "https://h/a%20b", "subject": "é 5%", "time": "2026-03-01T12:00:00+01:00"}
    stored = store_event(proxy, **{name: quote(text, safe) for name, text in meant.items()})
    assert {name: stored[f"ce_{name}"] for name in meant} == meant
    assert flaws.HEADER not in stored


@pytest.mark.parametrize(
    ("name", "sent", "header", "value"),
    [
        ("source", "my app/5%/[a]#b#c", "ce_source", "my%20app/5%25/%5Ba%5D#b%23c"),
        ("source", "10.0.0.1:80", "ce_source", "10.0.0.1%3A80"),
        ("time", "2026-02-30T12:00:00Z", "quorate.ce_time", "2026-02-30T12:00:00Z"),
        ("time", "2026-03-01T12:00:00", "quorate.ce_time", "2026-03-01T12:00:00"),
        ("subject", "", "quorate.ce_subject", ""),
        ("my-tenant", "a", "quorate.ce_my-tenant", "a"),
    ],
)
def test_an_attribute_on_which_an_sdk_would_throw_is_mended_or_set_aside(
    proxy: Proxy, name: str, sent: str, header: str, value: str
) -> None:
    stored = store_event(proxy, **{name: sent})
    assert {key: text for key, text in stored.items() if key.endswith(name)} == {header: value}
    assert stored[flaws.HEADER].startswith("invalid_event: ")


def test_a_structured_event_with_an_invalid_attribute_is_mended(proxy: Proxy) -> None:
    events = [EVENT | {"source": "my app"}, EVENT | {"time": 5}, EVENT | {"source": "/a%20b"}]
    proxy.post(events, "application/cloudevents-batch+json")
    mended = [EVENT | {"source": "my%20app"}, EVENT, events[2]]
    assert [json.loads(value) for value in proxy.values] == mended
    source, time, _ = (dict(record.headers) for record in proxy.records)
    assert (source["quorate.ce_source"], time["quorate.ce_time"]) == (b"my app", b"5")
    assert list(map(flaw_of, proxy.records)) == [b"invalid_event", b"invalid_event", b""]
    assert all("content-type" in dict(record.headers) for record in proxy.records)


def test_a_cloud_event_without_a_required_attribute_is_not_stored_as_an_event(proxy: Proxy) -> None:
    assert "needs the header ce-id" in proxy.post(b"", ce_specversion="1.0").text
    proxy.post([{"id": "1"}, EVENT], "application/cloudevents-batch+json")
    assert list(map(flaw_of, proxy.records)) == [b"invalid_event", b""]
    assert "content-type" not in dict(proxy.records[0].headers)


def test_each_otlp_log_record_keeps_its_resource_and_scope(proxy: Proxy) -> None:
    def resource(name: str, *lines: str) -> dict[str, object]:
        scope = {
            "scope": {"name": name},
            "logRecords": [{"body": {"stringValue": one}} for one in lines],
        }
        return {"resource": {"attributes": [{"key": name}]}, "scopeLogs": [scope], "schemaUrl": "u"}

    path = "/records?split=otlp_logs"
    proxy.post({"resourceLogs": [resource("a", "1", "2"), {}, resource("b", "3")]}, path=path)
    assert [json.loads(value) for value in proxy.values] == [
        {"resourceLogs": [resource(*pair)]} for pair in ("a1", "a2", "b3")
    ]
    assert proxy.post({"resourceSpans": []}, path=path).status_code == 422
    assert proxy.post(b"", "application/x-protobuf", path).status_code == 415


def export_request(lines: int, resource_bytes: int) -> dict[str, object]:
    scope = {"logRecords": [{"n": number} for number in range(lines)]}
    return {"resourceLogs": [{"resource": {"a": "x" * resource_bytes}, "scopeLogs": [scope]}]}


def list_lines(proxy: Proxy) -> list[int]:
    requests = (json.loads(value)["resourceLogs"][0] for value in proxy.values)
    return [one["scopeLogs"][0]["logRecords"][0]["n"] for one in requests]


def test_an_otlp_batch_that_grows_beyond_the_limit_is_written_in_slices(
    proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(slices, "SLICE_BYTES", MAX_BYTES)
    answer = proxy.post(export_request(1_000, 4_000), path="/records?split=otlp_logs")
    assert answer.json() == {"stored": 1_000}
    assert list_lines(proxy) == list(range(1_000))
    assert max(proxy.writes) <= MAX_BYTES < sum(proxy.writes) // 10


def test_the_retry_of_an_otlp_batch_continues_in_the_slice_that_failed(
    proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(slices, "SLICE_BYTES", MAX_BYTES)
    produce = proxy.produce
    calls = itertools.count()

    async def fail_once(*arguments: Any) -> list[RecordResult]:
        if next(calls) == 3:
            raise KafkaError(ErrorCode.BROKER_NOT_AVAILABLE)
        return await produce(*arguments)

    monkeypatch.setattr(proxy, "produce", fail_once)
    body = export_request(1_000, 4_000)
    assert proxy.post(body, path="/records?split=otlp_logs").status_code == 503
    assert proxy.post(body, path="/records?split=otlp_logs").json() == {"stored": 1_000}
    assert list_lines(proxy) == list(range(1_000))


def test_no_slice_of_an_invalid_or_boundless_otlp_batch_is_written(proxy: Proxy) -> None:
    path = "/records?split=otlp_logs"
    assert proxy.post([export_request(1_000, 4_000), {"a": 1}], path=path).status_code == 422
    assert proxy.post(export_request(1_000, 40_000), path=path).status_code == 413
    assert proxy.records == []


def test_v2_records_take_headers_and_a_timestamp(proxy: Proxy) -> None:
    headers = [{"key": "a:", "value": "eA=="}, {"key": "a:", "value": None}]
    records = [
        {"value": 1, "headers": headers, "timestamp": 0},
        {"value": 2, "headers": None, "timestamp": None},
    ]
    assert proxy.post({"records": records}, JSON, "/partitions/3").status_code == 200
    assert proxy.records == [
        ProxyRecord(None, b"1", 3, (("a:", b"x"), ("a:", None)), 0),
        ProxyRecord(None, b"2", 3),
    ]


@pytest.mark.parametrize(
    "fields",
    [
        {"timestamp": -1},
        {"timestamp": "today"},
        {"headers": {"a": "eA=="}},
        {"headers": [{"key": "a", "value": "x"}]},
        {"headers": [{"key": "a"}] * 101},
    ],
)
def test_invalid_v2_headers_and_timestamps_are_422(proxy: Proxy, fields: dict[str, Any]) -> None:
    answer = proxy.post({"records": [{"value": 1} | fields]}, V2, "")
    assert answer.status_code == 422
    assert next(iter(fields)) in answer.json()["message"]


def test_a_v2_chunk_of_more_than_ten_thousand_records_gets_all_its_offsets(proxy: Proxy) -> None:
    answer = proxy.post({"records": [{"value": 1}] * 10_001}, V2, "")
    assert [one["offset"] for one in answer.json()["offsets"]] == list(range(10_001))


@pytest.mark.parametrize(("kind", "path"), [(V2, "/records"), (V2, "/partitions/0"), (JSON, "")])
@pytest.mark.parametrize(
    ("errors", "status"),
    [
        ([ErrorCode.REQUEST_TIMED_OUT], 503),
        ([ErrorCode.KAFKA_STORAGE_ERROR], 503),
        ([ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.NOT_ENOUGH_REPLICAS], 503),
        ([ErrorCode.MESSAGE_TOO_LARGE], 413),
        ([ErrorCode.INVALID_RECORD], 422),
    ],
)
def test_one_failed_record_fails_the_request(
    proxy: Proxy, kind: str, path: str, errors: list[ErrorCode], status: int
) -> None:
    proxy.failing = dict(enumerate(errors, start=1))
    answer = proxy.post({"records": [{"value": 1}] * 3}, kind, path)
    assert answer.status_code == status
    assert answer.headers.get("Retry-After") == ("1" if status == 503 else None)
    assert answer.json()["message"].startswith(f"record {len(errors) + 1} of 3: ")


@pytest.mark.parametrize(
    "error", [KafkaError(ErrorCode.REQUEST_TIMED_OUT), asyncio.CancelledError()]
)
def test_a_timeout_or_a_stopping_node_asks_for_a_retry(proxy: Proxy, error: BaseException) -> None:
    proxy.error = error
    answer = proxy.post({})
    assert (answer.status_code, answer.headers["Retry-After"]) == (503, "1")


def test_a_stalled_body_asks_for_a_retry(proxy: Proxy, monkeypatch: pytest.MonkeyPatch) -> None:
    async def stalling() -> AsyncIterator[bytes]:
        yield b"["
        await asyncio.Event().wait()

    monkeypatch.setattr(handlers, "BODY_SECONDS", 0.01)
    assert proxy.post(stalling()).status_code == 503


def test_a_small_body_cannot_grow_without_limit(
    proxy: Proxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(slices, "MAX_RECORDS", 100)
    monkeypatch.setattr(slices, "MAX_TOTAL_HEADERS", 150)
    answers = {
        "body is longer": proxy.post(gzip.compress(b" " * 2 * MAX_BYTES), Content_Encoding="gzip"),
        "100 records": proxy.post([0] * 101),
        "150 record headers": proxy.post([0] * 100, path="/records?header=host&header=host"),
        "600000 bytes": proxy.post([0] * 100, path="/records?key=" + "k" * 7_000),
    }
    for reason, answer in answers.items():
        assert answer.status_code == 413
        assert reason in answer.text
    assert proxy.post([0] * 100).json() == {"stored": len(proxy.records)} == {"stored": 100}


def test_the_quota_counts_the_uncompressed_records() -> None:
    quotas = QuotaManager()
    quotas.configure({Entity("ANONYMOUS"): {PRODUCER_BYTE_RATE: 1000.0}}, Windows(1, 1000))
    proxy = Proxy(throttling.middleware(quotas, StubClock(), app.error_response))
    assert proxy.post(gzip.compress(b"x" * 50_000), TEXT, Content_Encoding="gzip").is_success
    answer = proxy.post({})
    assert (answer.status_code, answer.headers["Retry-After"]) == (429, "50")


@pytest.mark.parametrize(
    ("charset", "encoding", "word"),
    [
        ("utf-16le", "utf-16-le", "上海"),
        ('"UTF-16BE"', "utf-16-be", "上海"),
        ("utf-16", "utf-16", "Köln"),
        ("utf-32be", "utf-32-be", "Köln"),
        ("ISO-8859-1", "latin-1", "Köln"),
        ("ISO-8859-1", "utf-8-sig", "Köln"),
        ("windows-1252", "cp1252", "5 €"),
        ("Shift_JIS", "shift_jis", "表示"),
        ("unknown", "ascii", "plain"),
    ],
)
def test_text_in_the_declared_charset_is_stored_as_utf_8(
    proxy: Proxy, charset: str, encoding: str, word: str
) -> None:
    for kind, path, text in (
        (TEXT, "/records", f'"{word}"\r\n'),
        (JSON, "/records", f'["{word}"]'),
        (V2, "", f'{{"records": [{{"value": "{word}"}}]}}'),
    ):
        proxy.post(text.encode(encoding), f"{kind}; Charset={charset}", path)
    assert proxy.values == [f'"{word}"'.encode()] * 3


@pytest.mark.parametrize(
    ("charset", "body", "status"),
    [
        ("utf-16le", b"a\0b", 400),
        ("utf-16", "一月".encode("utf-16-le"), 400),
        ("utf-16", "Köln".encode("utf-16-le"), 400),
        ("zlib", b"\xe9", 415),
    ],
)
def test_text_that_cannot_be_converted_is_refused(
    proxy: Proxy, charset: str, body: bytes, status: int
) -> None:
    answer = proxy.post(body, f"{TEXT};charset={charset}")
    assert (answer.status_code, charset in answer.text, proxy.values) == (status, True, [])


def test_a_charset_changes_neither_a_whole_body_nor_json_in_utf_8(proxy: Proxy) -> None:
    proxy.post(b"\xe9", f"{TEXT}; charset=latin1", "/records?split=false")
    proxy.post('"é"'.encode(), f"{JSON}; charset=latin1")
    assert proxy.values == [b"\xe9", '"é"'.encode()]


def test_each_line_of_a_step_gets_its_own_key() -> None:
    keys = {
        b'{"a":{"b":"nested"}}': b"nested",
        b'{"a":1}': None,
        b'{"a.b":"dotted","a":{"b":"nested"}}': b"dotted",
        b'{"a":{"b":': None,
        b'{"a.b":null,"a":{"b":7}}': b"7",
        b'{"a":{"b":"caf\xe9"}}': None,
        b'{"a":{"b":"caf\\u00e9"}}': "café".encode(),
    }
    assert json_values.find_keys(list(keys), "a.b") == list(keys.values())


_OTLP_MEMBERS = st.sampled_from(
    [
        '"schemaUrl":"u"',
        '"schemaUrl":null',
        '"other":1',
        '"resource":{ "a": "ö" }',
        '"scope":null',
        '"scope":{"b":[1, 2]}',
        '"logRecords":null',
        '"scopeLogs":[]',
        '"schema\\u0055rl":"v"',
    ]
)


def otlp_objects(name: str, elements: st.SearchStrategy[str]) -> st.SearchStrategy[str]:
    listed = st.lists(elements, max_size=3).map(lambda some: f'"{name}": [{" , ".join(some)}]')
    members = st.lists(listed | _OTLP_MEMBERS, max_size=3)
    return members.map(lambda some: "{" + ",\n".join(some) + "}")


_LOG_RECORDS = st.sampled_from(['{"n": 1.50}', '{"s":"a, \\"b"}', "{}", "null", '{"n":NaN}'])
_RESOURCES = otlp_objects("scopeLogs", otlp_objects("logRecords", _LOG_RECORDS))


@given(st.lists(_RESOURCES, max_size=3), st.sampled_from([0, 100]))
def test_otlp_has_the_same_records_whether_it_is_decoded_or_taken_apart(
    resources: list[str], decoded_bytes: int
) -> None:
    body = f'{{"resourceLogs": [{",".join(resources)}]}}'.encode()
    decoded = [record for step in otlp.log_records(body) for record in step]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(otlp, "_DECODED_BYTES", decoded_bytes)
        assert decoded == [record for step in otlp.log_records(body) for record in step]


def test_an_otlp_list_that_is_given_twice_loses_no_record(proxy: Proxy) -> None:
    body = OTLP % b'1],"logRecords":[2'
    assert proxy.post(body, JSON, "/records?split=otlp_logs").json()["flawed"] == 1
    assert proxy.values == [body]
