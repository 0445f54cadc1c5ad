"""Schema ids in records, as Confluent's Python client writes them."""

import uuid

import pytest
from confluent_kafka.schema_registry.serde import SchemaId

from quorate_broker.features.registry.schemas import framing

GUID = uuid.UUID(int=2**100)
PREFIX = SchemaId("PROTOBUF", 70_000, str(GUID), [1, 0])


def test_a_record_starts_with_an_id_or_a_guid() -> None:
    assert framing.join(70_000, b"\4\2\0") == PREFIX.id_to_bytes()
    assert framing.split(PREFIX.id_to_bytes() + b"x") == framing.Framed(70_000, b"\4\2\0x")
    assert framing.split(PREFIX.guid_to_bytes() + b"x") == framing.Framed(GUID, b"\4\2\0x")


def test_a_header_has_precedence_and_contains_the_message_indexes() -> None:
    headers = [("__key_schema_id", PREFIX.guid_to_bytes())]
    assert framing.split(bytes(5), headers, is_key=True) == framing.Framed(GUID, b"\4\2" + bytes(6))
    assert framing.split(bytes(5), headers) == framing.Framed(0, b"")


@pytest.mark.parametrize("data", [None, b"", bytes(4), b"\1short", b"plain text"])
def test_other_data_names_no_schema(data: bytes | None) -> None:
    assert framing.split(data, [("__value_schema_id", None)]) is None


def test_many_records_are_split_like_single_ones() -> None:
    parts = [b"", b"\0", b"\1" * 5, b"\1" * 20, b"{}", framing.join(7, b"a"), framing.join(8, b"")]
    headers = [(), ((framing.VALUE_HEADER, framing.write_prefix(7)),), (("other", None),)]
    records = [(data, listed) for data in parts for listed in headers] * 2
    expected: dict[object, dict[int, bytes]] = {}
    for at, (data, listed) in enumerate(records):
        frame = framing.split(data, listed) or framing.Framed(None, data)
        expected.setdefault(frame.schema, {})[at] = frame.payload
    assert framing.split_all(*zip(*records, strict=True), is_key=False) == expected
