"""The pointers and the state of tables, through the Admin API of three simulated brokers."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from quorate_broker.core.metadata import commands
from quorate_broker.shared.errors import KafkaError
from quorate_testkit.broker.harnesses.two_clusters import World
from quorate_testkit.broker.harnesses.virtual_site import Site, advance, until
from quorate_testkit.broker.harnesses.virtual_terminal import quorate

WORK = "/v1/table_writers/tables"


def run(story: Callable[[Site], Awaitable[None]], brokers: int = 3) -> None:
    world = World()
    site = world.add_site("cluster", brokers)
    world.run(lambda: story(site))


async def enable(site: Site, topic: str = "orders", partitions: int = 1) -> str:
    await site.create(topic, partitions, table_enable="true")
    await advance(0.5)
    return str(site.image.topics[topic].id)


async def swap(site: Site, topic_id: str, expected: str, location: str, node_id: int = 0) -> bool:
    metadata = json.dumps({"format-version": 2, "location": location})
    pointer = {"metadata_location": location, "metadata": metadata}
    body = {"expected": expected, "pointer": pointer}
    response = await site.request("PUT", f"{WORK}/{topic_id}", body, node_id)
    assert response.is_success, response.text
    return response.json()["is_swapped"]


async def report(site: Site, *tables: dict[str, Any], error: str = "") -> None:
    body = {"writer": "w", "tables": tables, "error": error}
    await site.admin("POST", "/v1/table_writers/reports", body)


async def describe(site: Site, *fields: str) -> list[Any]:
    table = await site.admin("GET", "/v1/tables/orders")
    return [table[field] for field in fields]


async def list_findings(site: Site, node_id: int = 0) -> list[str]:
    found = await site.request("GET", "/v1/cluster/findings", node_id=node_id)
    return [one["kind"] for one in found.json()["findings"] if one["kind"].startswith("table")]


async def read_metrics(site: Site) -> list[str]:
    await advance(6)
    pages = [await site.request("GET", "/metrics", node_id=one.node_id) for one in site.machines]
    return [
        one for page in pages for one in page.text.split("\n") if one.startswith("quorate_table")
    ]


def test_one_of_several_swaps_wins_and_the_pointer_survives_every_broker() -> None:
    async def story(site: Site) -> None:
        topic_id = await enable(site)
        assert await site.admin("GET", f"{WORK}/{topic_id}") == {"pointer": None}
        assert await swap(site, topic_id, "", "first")
        rivals = [swap(site, topic_id, "first", f"by-{one}", one) for one in (1, 2, 3)]
        results = await asyncio.gather(*rivals)
        assert sorted(results) == [False, False, True]
        winner = f"by-{results.index(True) + 1}"
        for killed in (site.leader("_tables"),), ():
            site.kill(*killed)
            await advance(3)
            await site.start()
            await advance(3)
            pointer = (await site.admin("GET", f"{WORK}/{topic_id}"))["pointer"]
            assert pointer["metadata_location"] == winner
            assert json.loads(pointer["metadata"])["location"] == winner
        assert not await swap(site, topic_id, "", "again")

    run(story)


def test_compaction_keeps_the_last_pointer_of_each_table() -> None:
    async def story(site: Site) -> None:
        idle = await enable(site, "idle")
        busy = await enable(site)
        await swap(site, idle, "", "only")
        await site.configure("_tables", segment_bytes=1_024)
        await until(lambda: site.replicas("_tables")[1].log.settings.segment_bytes == 1_024)
        await swap(site, busy, "", "0")
        for number in range(40):
            assert await swap(site, busy, str(number), str(number + 1))
        await until(lambda: site.replicas("_tables")[1].log.clean_to > 30, within_s=200)
        await site.roll()
        tables = (await site.admin("GET", WORK))["tables"]
        assert sorted(one["metadata_location"] for one in tables) == ["40", "only"]

    run(story, brokers=1)


def test_a_leader_that_is_cut_off_neither_shows_nor_moves_a_pointer() -> None:
    async def story(site: Site) -> None:
        topic_id = await enable(site)
        await swap(site, topic_id, "", "first")
        await advance(1)
        site.kill(*{1, 2, 3} - {site.leader("_tables")})
        assert (await site.request("GET", f"{WORK}/{topic_id}")).status_code == 503
        found = await site.admin("GET", "/v1/tables")
        assert not found["is_complete"]
        assert await describe(site, "state", "lag", "error_rows") == ["unknown", None, None]
        await advance(15)
        assert await list_findings(site) == ["table_state_unknown"]

    run(story)


def test_a_table_follows_its_topic_and_is_listed_until_a_writer_drops_it() -> None:
    async def story(site: Site) -> None:
        async def list_work() -> list[tuple[str, str, str]]:
            tables = (await site.admin("GET", WORK))["tables"]
            return [(one["topic"], one["state"], one["metadata_location"]) for one in tables]

        await site.create("plain")
        topic_id = await enable(site, partitions=2)
        await site.write("orders", b"1", b"2", b"3")
        await site.trim("orders", 1)
        (wanted,) = (await site.admin("GET", WORK))["tables"]
        assert wanted["settings"]["cleanup_policy"] == "delete"
        assert [tuple(one.values()) for one in wanted["partitions"]] == [(1, 3), (0, 0)]
        await swap(site, topic_id, "", "first")
        await site.configure("orders", table_enable="false")
        assert await list_work() == [("orders", "disabled", "first")]
        await site.configure("orders", table_enable="true")
        await site.delete("orders")
        await enable(site)
        assert await list_work() == [("orders", "deleted", "first"), ("orders", "enabled", "")]
        await site.admin("DELETE", f"/v1/deleted_topics/{topic_id}")
        assert (await list_work())[0] == ("orders", "purged", "first")
        for expected, is_dropped in ("other", False), ("first", True):
            answer = await site.admin("DELETE", f"{WORK}/{topic_id}?expected={expected}")
            assert answer == {"is_swapped": is_dropped}
        await report(site, {"topic_id": topic_id})
        assert await list_work() == [("orders", "enabled", "")]

    run(story, brokers=1)


def test_a_missing_or_failing_writer_is_a_finding_of_every_broker() -> None:
    async def story(site: Site) -> None:
        assert (await site.admin("GET", "/v1/tables"))["tables"] == []
        assert await read_metrics(site) == []
        topic_id = await enable(site)
        await site.write("orders", b"1", b"2", b"3")
        assert await describe(site, "state", "lag", "error_rows") == ["starting", 3, None]
        listed = await quorate(site, "tables")
        assert listed.out.split()[6:] == ["orders", "starting", "3", "unknown", "unknown", "-"]
        await advance(55)
        assert "_tables" not in site.image.topics
        for node_id in 1, 2, 3:
            assert await list_findings(site, node_id) == ["table_writer_missing"]

        await report(site, {"topic_id": topic_id, "offsets": {"0": 2}, "error_rows": 1})
        assert await describe(site, "state", "lag", "error_rows") == ["ok", 1, 1]
        assert await read_metrics(site) == [
            f'quorate_table_{name}{{topic="orders"}} 1.0'
            for name in ("up", "lag_records", "error_rows")
        ]
        assert await list_findings(site) == []

        await report(site, {"topic_id": topic_id, "error": "the store is full"})
        assert await describe(site, "state", "message", "lag") == [
            "failing",
            "the store is full",
            1,
        ]
        assert 'quorate_table_up{topic="orders"} 0.0' in await read_metrics(site)
        assert await list_findings(site) == ["table_failing"]
        assert "quorate tables describe orders" in (await quorate(site, "status")).out
        assert "the store is full" in (await quorate(site, "tables", "describe", "orders")).out

        await report(site, {"topic_id": topic_id})
        await site.write("orders", b"4")
        await advance(40)
        site.kill(site.leader("_tables"))
        await advance(12)
        assert await describe(site, "state", "lag") == ["no_writer", 2]
        assert await list_findings(site) == ["table_writer_missing"]

    run(story)


def test_the_advice_for_a_cluster_without_a_writer_ends_the_finding() -> None:
    async def story(site: Site) -> None:
        topic_id = await enable(site)
        await report(site, {"topic_id": topic_id, "location": "/tables/orders"})
        await swap(site, topic_id, "", "/tables/orders/first")
        forget = "tables", "forget", "orders", "--yes"
        assert "is left over" in (await quorate(site, *forget)).err
        await site.configure("orders", table_enable="false")
        await until(lambda: list_findings(site))
        assert await describe(site, "state", "location") == ["no_writer", "/tables/orders"]
        assert "/tables/orders" in (await quorate(site, *forget)).out
        with pytest.raises(KafkaError, match="POLICY_VIOLATION"):
            await site.delete("_tables")
        await advance(6)
        assert await list_findings(site) == []

    run(story, brokers=1)


def test_an_archive_is_given_up_only_by_name() -> None:
    async def story(site: Site) -> None:
        await enable(site)
        await site.configure("orders", table_retention_ms="-1")
        for change in (
            "--set table.enable=false",
            "--unset table.enable",
            "--unset table.retention.ms",
        ):
            done = await quorate(site, "topics", "alter", "orders", *change.split())
            assert "To confirm this, also set table.retention.ms=0" in done.err
        await site.configure("orders", table_enable="false", table_retention_ms="0")

    run(story, brokers=1)


def test_clients_cannot_harm_the_topic_with_the_pointers() -> None:
    async def story(site: Site) -> None:
        await swap(site, await enable(site), "", "first")
        for change, reason in (
            (lambda: site.delete("_tables"), "POLICY_VIOLATION"),
            (lambda: site.configure("_tables", cleanup_policy="delete"), "INVALID_CONFIG"),
            (lambda: site.configure("_tables", table_enable="true"), "INVALID_CONFIG"),
            (lambda: site.add_partitions("_tables", 2), "POLICY_VIOLATION"),
            (lambda: site.write("_tables", b"x"), "INVALID_TOPIC"),
            (lambda: site.trim("_tables", 1), "POLICY_VIOLATION"),
        ):
            with pytest.raises(KafkaError, match=reason):
                await change()

    run(story, brokers=1)


def test_a_topic_of_a_client_is_not_taken_for_the_pointers() -> None:
    async def story(site: Site) -> None:
        await site.create("_tables")
        await enable(site)
        refused = await site.request("POST", "/v1/table_writers/reports", {"writer": "w"})
        assert "a client has created a topic of that name" in refused.text
        assert await describe(site, "state") == ["unknown"]
        assert await site.read("_tables") == []
        await site.call(lambda node: node.context.controller(commands.DeleteTopics(("_tables",))))
        await report(site)
        assert site.image.topics["_tables"].internal

    run(story, brokers=1)


def test_metadata_that_the_catalog_could_not_serve_is_refused() -> None:
    async def story(site: Site) -> None:
        path = f"{WORK}/{await enable(site)}"
        valid = '{"format-version": 2, "location": "x"}'
        for metadata, status in ("{}", 400), (valid + ",", 400), (valid + " " * (4 << 20), 413):
            body = {"expected": "", "pointer": {"metadata_location": "x", "metadata": metadata}}
            assert (await site.request("PUT", path, body)).status_code == status
        assert (await site.request("GET", f"{WORK}/orders")).status_code == 400

    run(story, brokers=1)


def test_a_cluster_without_tables_has_no_topic_and_no_catalog() -> None:
    async def story(site: Site) -> None:
        await site.create("orders")
        await advance(60)
        assert list(site.image.topics) == ["orders"]
        assert site.machines[0].node.features.tables._catalog is None
        assert "set table.enable=true" in (await quorate(site, "tables", "describe", "orders")).err

    run(story, brokers=1)
