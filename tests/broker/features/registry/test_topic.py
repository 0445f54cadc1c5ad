"""The registry and its topic: the record format, moving in, and several brokers."""

import asyncio
import json
import random

import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.core.security.principal import UNKNOWN
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.transaction_marker import TransactionMarker
from quorate_broker.features.registry.errors import RegistryError
from quorate_broker.features.registry.state import State
from quorate_broker.interfaces.admin.metrics import metrics
from quorate_testkit.broker.harnesses.registry import Registry, avro, on_brokers


def key(keytype: str, subject: str | None, **more: int) -> bytes:
    fields = {"keytype": keytype, "subject": subject, **more, "magic": len(more)}
    return json.dumps(fields, separators=(",", ":")).encode()


def stored(subject: str, version: int, schema_id: int, **more: object) -> tuple[bytes, bytes]:
    value = {"subject": subject, "version": version, "id": schema_id, "deleted": False}
    text = '{ "type": "long" }'
    return key("SCHEMA", subject, version=version), json.dumps(
        {**value, "schema": text, **more}
    ).encode()


async def create_topic(r: Registry, partitions: int = 1) -> None:
    new = commands.NewTopic("_schemas", partitions)
    await r.broker.context.controller(commands.CreateTopics((new,)))


def replay(r: Registry, compacts: bool) -> State:
    records, state = r.records(), State()
    last = {one.key: one for one in records}
    for one in records:
        if not compacts or (last[one.key] is one and one.value):
            state.apply(one)
    return state


@on_brokers()
async def test_records_have_the_format_of_other_registries(r: Registry) -> None:
    assert "_schemas" not in r.broker.context.image.topics
    await r.register("s", '"int"')
    guid = (await r.get("/schemas/ids/1"))["guid"]
    await r.put("/config", compatibility="FULL")
    await r.put("/mode/t", mode="IMPORT")
    await r.delete("/subjects/s")
    value = {"subject": "s", "version": 1, "id": 1, "schema": '"int"', "deleted": False}
    assert {one.key: json.loads(one.value or b"") for one in r.records()} == {
        b'{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}': {**value, "guid": guid},
        b'{"keytype":"CONFIG","subject":null,"magic":0}': {"compatibilityLevel": "FULL"},
        b'{"keytype":"MODE","subject":"t","magic":0}': {"subject": "t", "mode": "IMPORT"},
        b'{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}': {"subject": "s", "version": 1},
    }


@on_brokers()
async def test_a_copy_of_another_topic_moves_its_schemas_in(r: Registry) -> None:
    await create_topic(r)
    await r.produce(
        (b'{"keytype":"NOOP","magic":0}', None),
        stored("a", 3, 40, ts=7, references=[], metadata=None),
        stored("gone", 1, 90),
        (key("SCHEMA", "gone", version=1), None),
        stored("cleared", 1, 41, deleted=True),
        (key("CLEAR_SUBJECT", "cleared"), b'{"subject":"cleared"}'),
        stored("old", 1, 42, schema="not Avro"),
        (key("DELETE_SUBJECT", "old"), b'{"subject":"old","version":1}'),
        (key("CONFIG", None), b'{"compatibilityLevel":"NONE"}'),
        (key("ASSOC", "a"), b"{}"),
        (None, b"?"),
        (b"\xff", b"?"),
        (key("SCHEMA", "broken", version=1), b'{"id":"one"}'),
    )
    assert await r.get("/subjects?deleted=true") == ["a", "old"]
    assert r.broker.context.image.topics["_schemas"].config == {"cleanup.policy": "compact"}
    assert (await r.get("/schemas/ids/42"))["schema"] == "not Avro"
    assert await r.post("/subjects/old?deleted=true", schema='"long"') == 40403
    assert [await r.register("a", one) for one in ('"long"', '"string"')] == [40, 91]
    await r.delete("/subjects/a/versions/3")
    assert json.loads(r.records()[-1].value or b"")["ts"] == 7
    await r.produce(stored("late", 1, 200))
    assert await r.register("a", '"bytes"') == 201


@on_brokers()
async def test_compaction_does_not_change_the_state(r: Registry) -> None:
    await create_topic(r)
    other_spelling = b'{"subject": "odd", "version": 1, "magic": 1, "keytype": "SCHEMA"}'
    await r.produce((other_spelling, stored("odd", 1, 5)[1]))
    await r.purge("odd")
    dice = random.Random(1)
    for _ in range(200):
        subject, flag = dice.choice(("a", "b", ":.c:a")), dice.choice(("", "?permanent=true"))
        match dice.randrange(5):
            case 0:
                await r.delete(f"/subjects/{subject}{flag}")
            case 1:
                await r.delete(f"/subjects/{subject}/versions/latest{flag}")
            case 2:
                await r.put(f"/config/{subject}", compatibility="FULL")
            case _:
                await r.register(subject, avro(n=("int", dice.randrange(6))))
        whole, compacted = replay(r, compacts=False), replay(r, compacts=True)
        assert whole.by_subject._groups == compacted.by_subject._groups
        for name in ("configs", "highest_ids", "size_bytes"):
            assert getattr(whole, name) == getattr(compacted, name)


@on_brokers(1, "registry.enable=false")
async def test_a_disabled_registry_leaves_the_topic_to_another_registry(r: Registry) -> None:
    await create_topic(r)
    await r.produce(stored("a", 1, 1))
    with pytest.raises(RegistryError, match=r"registry\.enable"):
        r.broker.features.registry.loader.client_for(UNKNOWN)
    topic = r.broker.context.image.topics["_schemas"]
    assert (topic.internal, topic.config, len(r.records())) == (False, {}, 1)


@on_brokers()
async def test_a_topic_with_several_partitions_is_refused(r: Registry) -> None:
    await create_topic(r, partitions=3)
    assert await r.get("/subjects") == 50001
    assert "3 partitions" in r.message


@on_brokers(1, "topic.delete.retention.ms=3600000")
async def test_a_deleted_topic_is_not_replaced_while_it_can_be_restored(r: Registry) -> None:
    await r.register("a", '"int"')
    control, topic_id = (
        r.broker.context.controller,
        str(r.broker.context.image.topics["_schemas"].id),
    )
    await control(commands.DeleteTopics(ids=(topic_id,)))
    assert await r.register("b", '"long"') == 50001
    await control(commands.RestoreTopic(topic_id))
    assert await r.register("b", '"long"') == 2
    await control(commands.DeleteTopics(ids=(topic_id,)))
    await control(commands.PurgeTopics((topic_id,)))
    assert await r.get("/subjects") == []


@on_brokers()
async def test_the_numbers_of_contexts_and_ids_are_limited(r: Registry) -> None:
    await create_topic(r)
    await r.produce(*(stored(f":.c{n}:a", 1, (1 << 31) - 1) for n in range(1_000)))
    for subject, words in ((":.more:a", "1000 contexts"), (":.c1:b", "highest possible id")):
        assert (await r.register(subject, '"int"'), words in r.message) == (42205, True)


@on_brokers()
async def test_only_committed_transactions_take_effect(r: Registry) -> None:
    await r.get("/subjects")
    partition = r.cluster.replicas("_schemas")[1]
    for sequence, subject in enumerate(("aborted", "committed")):
        built = batch.build(
            [batch.Record(*stored(subject, 1, 9 - sequence))],
            timestamp_ms=r.cluster.clock.wall_ms(),
            producer_id=7,
            producer_epoch=0,
            base_sequence=sequence,
            attributes=batch.TRANSACTIONAL,
        )
        partition._feed(partition._replica.propose, built, batch.parse_header(built))
        assert await r.register("own", '"int"') == 50002
        assert "transaction" in r.message
        assert await r.get("/subjects") == []
        await partition.end_transaction(TransactionMarker(7, 0, subject == "committed"), 0)
    assert await r.get("/subjects") == ["committed"]
    assert await r.register("own", '"int"') == 9


@on_brokers(4)
async def test_brokers_that_write_at_once_take_turns(r: Registry) -> None:
    async def write(node_id: int) -> list[int]:
        own = Registry(r.cluster, node_id)
        assert await own.register("same", '"int"') == 1
        return [
            await own.register(f"s{node_id}", avro(f"R{node_id}", n=("int", n))) for n in range(10)
        ]

    for node_id in r.cluster.nodes:
        await Registry(r.cluster, node_id).get("/subjects")
    began_ms = r.cluster.clock.monotonic_ms()
    given = await asyncio.gather(*map(write, r.cluster.nodes))
    assert sorted(one for ids in given for one in ids) == list(range(2, 42))
    assert max(ids[0] for ids in given) < 10
    assert r.cluster.clock.monotonic_ms() - began_ms < 1_000, "no turn had to expire"


@on_brokers(3)
async def test_an_isolated_leader_fails_instead_of_answering_from_old_state(r: Registry) -> None:
    await r.register("a", '"int"')
    leader = await r.leader()
    isolated, other = Registry(r.cluster, leader), Registry(r.cluster, leader % 3 + 1)
    assert await isolated.get("/subjects") == ["a"]
    for node_id in r.cluster.nodes:
        r.cluster.network.cut(leader, node_id)
    assert await other.register("b", '"long"') == 2
    assert await asyncio.gather(*(isolated.get("/subjects") for _ in range(50))) == [50004] * 50
    r.cluster.network.heal()
    assert await isolated.get("/subjects") == ["a", "b"]


@on_brokers()
async def test_metrics_count_requests_and_schemas(r: Registry) -> None:
    await r.register("a", '"int"')
    await r.get("/schemas/ids/2")
    text = metrics.render(metrics.gather(r.cluster.nodes[1]._view))
    assert 'quorate_registry_requests_total{status="404"} 1.0' in text
    assert "quorate_registry_schemas 1.0" in text
