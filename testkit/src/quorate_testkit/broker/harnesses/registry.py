"""The schema registry of whole nodes on virtual time, reached through the apps of their ports."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from typing import Any

import httpx

from quorate_broker.core.metadata.topics.topic_names import SCHEMAS_TOPIC
from quorate_broker.core.wire import batch
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.harnesses.in_process_cluster import InProcessCluster


def avro(name: str = "Order", /, **fields: object) -> str:
    """An Avro record. A tuple is a field's type and its default."""
    described = [
        {"name": field, "type": kind[0], "default": kind[1]}
        if isinstance(kind, tuple)
        else {"name": field, "type": kind}
        for field, kind in fields.items()
    ]
    return json.dumps({"type": "record", "name": name, "fields": described}, separators=(",", ":"))


class Registry:
    """One node's registry. A request returns the response's JSON, or else its error code."""

    def __init__(self, cluster: InProcessCluster, node_id: int = 1) -> None:
        self.cluster = cluster
        self.broker = broker = cluster.broker(node_id)
        transport = httpx.ASGITransport(broker.features.registry.loader.build_app(None))
        self.http = httpx.AsyncClient(transport=transport, base_url="http://localhost")
        self.message = ""
        """The message of the last error."""

    async def request(self, method: str, url: str, body: object = None) -> Any:
        response = await self.http.request(method, url, json=body)
        found = response.json()
        if response.is_success:
            return found
        assert str(found["error_code"]).startswith(str(response.status_code))
        self.message = found["message"]
        return found["error_code"]

    async def get(self, url: str) -> Any:
        return await self.request("GET", url)

    async def delete(self, url: str) -> Any:
        return await self.request("DELETE", url)

    async def put(self, url: str, **body: object) -> Any:
        return await self.request("PUT", url, body)

    async def post(self, url: str, **body: object) -> Any:
        return await self.request("POST", url, body)

    async def register(self, subject: str, schema: str, **more: object) -> int:
        """Returns the id, or the error code."""
        found = await self.post(f"/subjects/{subject}/versions", schema=schema, **more)
        return found if isinstance(found, int) else int(found["id"])

    async def purge(self, subject: str) -> None:
        await self.delete(f"/subjects/{subject}")
        assert isinstance(await self.delete(f"/subjects/{subject}?permanent=true"), list)

    async def produce(self, *records: tuple[bytes | None, bytes | None]) -> None:
        """Writes one compressed batch to the topic, as a Kafka client does."""
        context = self.cluster.nodes[await self.leader()].context
        made = [batch.Record(*one) for one in records]
        built = batch.build(made, timestamp_ms=context.clock.wall_ms(), attributes=1)
        topic = context.image.topics[SCHEMAS_TOPIC]
        await context.batch_appender.append(context, topic, 0, built, -1, 5_000, None)

    async def copy_in(self, subject: str, schema_id: int, **fields: object) -> None:
        """Writes a subject's first version, as the copy of another registry's topic does."""
        await self.get("/subjects")  # creates the topic
        place = {"subject": subject, "version": 1}
        key, value = (
            {"keytype": "SCHEMA", **place, "magic": 1},
            {**place, "id": schema_id, **fields},
        )
        await self.produce((json.dumps(key).encode(), json.dumps(value).encode()))

    async def leader(self) -> int:
        return await self.cluster.leader(SCHEMAS_TOPIC, list(self.cluster.nodes))

    def records(self) -> list[batch.Record]:
        log = self.cluster.contents(SCHEMAS_TOPIC)[0]
        return [one for at, _ in batch.headers(log) for one in batch.records(log, at)]


def run(test: Callable[[Registry], Awaitable[None]], nodes: int = 1, *settings: str) -> None:
    async def main() -> None:
        async with InProcessCluster(nodes, "registry.enable=true", *settings).serving() as cluster:
            await test(Registry(cluster))

    virtual_time.run(main())


def on_brokers(
    nodes: int = 1, *settings: str
) -> Callable[[Callable[[Registry], Awaitable[None]]], Callable[[], None]]:
    """Turns a coroutine function into a test that gets the registry of a new cluster."""

    def decorate(test: Callable[[Registry], Awaitable[None]]) -> Callable[[], None]:
        def wrapper() -> None:
            run(test, nodes, *settings)

        return wrapper

    return decorate
