"""All tables share one budget, and a buffer writes nothing before its commit."""

import json
import random
from pathlib import Path

import pytest
from msgspec.structs import replace

from quorate_broker.features.registry.calls import Call, Caller, Reply
from quorate_broker.features.registry.client import RegistryClient
from quorate_broker.features.registry.errors import Code, RegistryError
from quorate_broker.features.registry.schemas import framing
from quorate_broker.features.registry.schemas.engine import InProcessEngine
from quorate_broker.features.tables.columns import converter
from quorate_broker.features.tables.columns.converter import Converter
from quorate_broker.features.tables.iceberg.table import Change
from quorate_broker.features.tables.shapes import TopicState, Wanted, WantedPartition
from quorate_broker.features.tables.writer import late_schemas
from quorate_broker.features.tables.writer.buffer import Budget, Buffer
from quorate_broker.features.tables.writer.late_schemas import LateSchemas
from quorate_broker.interfaces.client.reader import Fetched
from quorate_testkit.broker.harnesses.partition_harness import ManualClock
from quorate_testkit.broker.kept_table import DEFAULTS
from quorate_testkit.broker.tables import NAME, create_table, read_rows

LOCAL = Wanted(topic_id=NAME.topic_id, topic=NAME.topic, state=TopicState.ENABLED)
MIRRORED = replace(LOCAL, is_mirrored=True, partitions=(WantedPartition(end_offset=10),))
NO_WAIT = LateSchemas(lambda: LOCAL, ManualClock())


def record(offset: int, size: int) -> Fetched:
    return Fetched("orders", 0, offset, 0, None, random.Random(offset).randbytes(size), ())


async def test_only_the_large_buffer_gives_way(tmp_path: Path) -> None:
    table = await create_table(tmp_path)
    budget = Budget(200_000)
    small, large = (Buffer(table, Converter(None), budget, NO_WAIT) for _ in range(2))
    await small.add([record(0, 100)], 100)
    await large.add([record(1, 60_000)], 60_000)
    assert not large.is_full
    await large.add([record(2, 60_000)], 60_000)
    assert (small.is_full, large.is_full) == (False, True)
    assert await table.files.store.list(f"{table.prefix}data/") == ()

    assert [file.record_count for file in await large.write()] == [2]
    assert (large.is_empty, large.is_full) == (True, False)
    small.close()
    assert budget.held == {large: 0}


async def test_large_rows_are_converted_in_smaller_steps(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(converter, "MAX_STEP_BYTES", 500)
    table = await create_table(tmp_path)
    buffer = Buffer(table, Converter(None), Budget(200_000), NO_WAIT)
    records = [record(offset, size) for offset, size in enumerate([100] * 9 + [900, 100])]
    await buffer.add(list(records), 1_900)
    (file,) = await buffer.write()
    groups = [rows["_value"].to_pylist() async for rows in table.read(file)]
    assert [value for group in groups for value in group] == [one.value for one in records]
    assert all(len(group) == 1 or len(b"".join(group)) <= 500 for group in groups)


class LateRegistry:
    """Gets its schema after it has been asked for it twice."""

    misses = 0

    async def answer(self, caller: Caller, call: Call) -> Reply:
        is_by_id = call.path[0] == "schemas"
        if is_by_id and self.misses == 2:
            return Reply(200, json.dumps({"id": 1, "schema": '"int"'}).encode())
        self.misses += is_by_id
        return Reply.refusing(RegistryError(Code.SCHEMA_NOT_FOUND, "no"))


@pytest.mark.parametrize(("wanted", "value"), [(MIRRORED, 7), (LOCAL, None)])
async def test_a_mirrored_record_waits_for_its_schema(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, wanted: Wanted, value: int | None
) -> None:
    monkeypatch.setattr(late_schemas, "RETRY_S", 0)
    table = await create_table(tmp_path)
    columns = Converter(RegistryClient(LateRegistry(), Caller()), InProcessEngine())
    buffer = Buffer(table, columns, Budget(200_000), LateSchemas(lambda: wanted, ManualClock()))
    await buffer.add([replace(record(0, 0), value=framing.join(1, framing.write_zigzag(7)))], 6)
    await table.commit(Change(added=await buffer.write(), schema=buffer.schema))
    assert [row.get("value") for row in await read_rows(table)] == [value]


class LateSubject:
    """Gets the subject's next version after it has been asked for the newest one twice."""

    def __init__(self, fields: dict[str, str] | None) -> None:
        self.fields = fields
        self.asked = 0

    async def answer(self, caller: Caller, call: Call) -> Reply:
        self.asked += call.path[-1] == "latest"
        fields = self.fields if self.asked <= 2 else {"amount": "integer"}
        if fields is None or call.path[-1] != "latest":
            return Reply.refusing(RegistryError(Code.SUBJECT_NOT_FOUND, "no"))
        schema = json.dumps({"properties": {name: {"type": kind} for name, kind in fields.items()}})
        found = {"subject": "orders-value", "version": 1, "id": self.asked, "schemaType": "JSON"}
        return Reply(200, json.dumps(found | {"schema": schema}).encode())


@pytest.mark.parametrize(
    ("fields", "value", "asked", "amount"),
    [
        (None, b' {"amount": 3}', 3, 3),
        ({"item": "string"}, b'{"amount": 3}', 3, 3),
        ({"amount": "boolean"}, b'{"amount": 3}', 3, 3),
        ({"amount": "integer"}, b'{"amount": 3}', 1, 3),
        (None, b"2027-01-01 a line of text", 1, None),
    ],
)
async def test_mirrored_plain_json_waits_for_a_version_that_has_its_fields(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fields, value, asked, amount
) -> None:
    monkeypatch.setattr(late_schemas, "RETRY_S", 0)
    table = await create_table(tmp_path)
    registry = LateSubject(fields)
    columns = Converter(RegistryClient(registry, Caller()), InProcessEngine())
    buffer = Buffer(table, columns, Budget(200_000), LateSchemas(lambda: MIRRORED, ManualClock()))
    await buffer.add([replace(record(0, 0), value=value)], len(value))
    await table.commit(Change(added=await buffer.write(), schema=buffer.schema))
    (row,) = await read_rows(table)
    assert (registry.asked, row.get("amount")) == (asked, amount)


def test_the_wait_fits_into_a_short_deadline() -> None:
    clock = ManualClock()
    settings = replace(DEFAULTS, cleanup_policy="compact", max_compaction_lag_ms=60_000)
    late = LateSchemas(lambda: replace(MIRRORED, settings=settings), clock)
    assert late.may_arrive([record(0, 1)])
    clock.now_ms += 5_000
    assert not late.may_arrive([record(0, 1)])


def test_one_wait_counts_for_all_records_that_the_log_had() -> None:
    clock = ManualClock()
    late = LateSchemas(lambda: MIRRORED, clock)
    assert late.may_arrive([record(0, 1)])
    clock.now_ms += late_schemas.WAIT_MS - 1
    assert late.may_arrive([record(0, 1)])
    clock.now_ms += 1
    assert not late.may_arrive([record(0, 1), record(9, 1)])
    assert late.may_arrive([record(9, 1), record(10, 1)])
