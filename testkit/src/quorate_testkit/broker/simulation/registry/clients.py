"""The clients of the registry, and the rules that their answers must follow.

Each subject has one writer, so the acknowledged writes determine every answer about it. After a
write with an unknown outcome, the writer abandons the subject.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
from collections.abc import Sequence
from typing import Any

from quorate_broker.core.metadata.topics.topic_names import SCHEMAS_TOPIC
from quorate_broker.features.registry.calls import Backend, Call, Caller, Reply
from quorate_testkit.broker.simulation.backups.probe import Probe
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.broker.simulation.whole.cluster import Cluster
from quorate_testkit.broker.simulation.whole.machine import Machine
from quorate_testkit.broker.simulation.whole.run import STEP
from quorate_testkit.waiting import holds

WRITE_S, READ_S = 4.0, 0.3


class NoAnswer(Exception):
    """The request may or may not have taken effect."""


class Clients:
    def __init__(self, cluster: Cluster, machines: list[Machine]) -> None:
        self.is_stopped = False
        self.settled: dict[int, str | None] = {}
        """The schema that an id has for good, or None if it was permanently deleted."""
        self._cluster = cluster
        self._machines = machines
        self._probe = Probe(cluster.scheduler, machines)
        self._numbers = itertools.count()
        self._given: dict[int, str] = {}

    async def run(self) -> None:
        while not self.is_stopped:
            with contextlib.suppress(NoAnswer):
                await self.use_subject(f"s{next(self._numbers)}")
            await asyncio.sleep(self._cluster.dice.uniform(0.2, 2.0))

    async def use_subject(self, subject: str) -> None:
        ids = [await self.register(subject) for _ in range(2)]
        await self._check_versions(subject, [1, 2])
        deleted = await self.write("DELETE", f"subjects/{subject}/versions/latest")
        must(deleted == 2, f"N: the deletion of the latest version of {subject} ran twice")
        await self._check_versions(subject, [1])
        if self._cluster.dice.random() < 0.5:
            await self.write("DELETE", f"subjects/{subject}")
            await self.check_id(ids[0], self._given[ids[0]])
            await self.write("DELETE", f"subjects/{subject}?permanent=true")
            self.settled |= dict.fromkeys(ids)
            self._cluster.seen["subject purged"] += 1
        else:
            self.settled |= {one: self._given[one] for one in ids}
        await self.check_id(ids[0], self.settled[ids[0]])

    async def register(self, subject: str, machine: Machine | None = None) -> int:
        text = f'{{"type":"string","n":{next(self._numbers)}}}'
        found = await self.write("POST", f"subjects/{subject}/versions", {"schema": text}, machine)
        schema_id: int = found["id"]
        must(schema_id not in self._given, f"N: the id {schema_id} was given twice")
        self._given[schema_id] = found["schema"]
        self._cluster.seen["schema registered"] += 1
        await self.check_id(schema_id, found["schema"])
        return schema_id

    async def purge(self, subject: str, schema_id: int, machine: Machine) -> None:
        """Permanently deletes a subject that has only this schema."""
        for url in (f"subjects/{subject}", f"subjects/{subject}?permanent=true"):
            await self.write("DELETE", url, None, machine)
        self.settled[schema_id] = None

    async def lose_highest_id(self) -> None:
        """Only one broker takes part in the deletion, so the others miss the tombstone."""
        machine = self._machines[0]
        await self.purge("last", await self.register("last", machine), machine)
        for _ in range(16):
            await self.write("PUT", "config/x", {"compatibilityGroup": "x" * 2_048}, machine)
            await asyncio.sleep(1)  # two compactions are needed, each after a checkpoint
            logs = [one.log for _, one in self._probe.replicas(SCHEMAS_TOPIC)]
            stored = (bytes(data) for log in logs for *_, data in log.walk(log.first_index, STEP))
            if not any(b'"last"' in data for data in stored):
                self._cluster.seen["highest id compacted"] += 1
                return

    async def register_past_deposed_leader(self) -> None:
        """Registers a schema with a new leader, before the old leader knows of the election."""
        found = self._probe.leader(SCHEMAS_TOPIC)
        others = [one for one in self._probe.replicas(SCHEMAS_TOPIC) if one != found]
        if found is None or len(others) < 2:
            return
        with self._probe.deposing(SCHEMAS_TOPIC):
            if await holds(lambda: self._probe.leader(SCHEMAS_TOPIC) in others, WRITE_S, 0.01):
                await self.register("deposed", next(one for one, it in others if it.is_leader))

    async def check_all_ids(self) -> None:
        for schema_id, text in self.settled.items():
            if await self.check_id(schema_id, text) < len(self._machines):
                raise NoAnswer

    async def check_id(self, schema_id: int, text: str | None) -> int:
        """Returns the number of brokers that have answered."""
        replies = await self._read_everywhere(f"schemas/ids/{schema_id}")
        for found in (one.get("schema") for one in replies):
            must(text is not None or found is None, f"N: the deleted id {schema_id} is served")
            must(found in (text, None), f"N: the id {schema_id} was given twice")
            must(found == text, f"N: a broker misses a write: the id {schema_id}")
        return len(replies)

    async def _check_versions(self, subject: str, expected: list[int]) -> None:
        for found in await self._read_everywhere(f"subjects/{subject}/versions"):
            must(found == expected, f"N: a broker misses a write: {subject} has {found}")

    async def _read_everywhere(self, path: str) -> list[Any]:
        replies = await self._send(self._machines, Call("GET", tuple(path.split("/"))), READ_S)
        return [json.loads(one.body) for one in replies]

    async def write(
        self, method: str, url: str, body: object = None, machine: Machine | None = None
    ) -> Any:
        path, _, query = url.partition("?")
        pair = query.partition("=")[::2]
        call = Call(method, tuple(path.split("/")), (pair,), json.dumps(body).encode())
        machine = machine or self._cluster.dice.choice(self._machines)
        for reply in await self._send([machine], call, WRITE_S):
            self._cluster.trace(f"{machine.node_id}: {method} {url}: {reply.body[:60]!r}")
            must(reply.status == 200, f"N: {method} {url} was refused or ran twice: {reply.body!r}")
            return json.loads(reply.body)
        self._cluster.seen["no registry answer"] += 1
        raise NoAnswer

    async def _send(self, machines: Sequence[Machine], call: Call, seconds: float) -> list[Reply]:
        """Runs the call in each broker's process, and returns the answers that come in time."""

        async def answer(backend: Backend, future: asyncio.Future[Reply]) -> None:
            try:
                future.set_result(await backend.answer(Caller(), call))
            except Exception as error:  # noqa: BLE001 - fails the run
                self._cluster.troubles.append(f"N: {call} raised {error!r}")

        futures: list[asyncio.Future[Reply]] = []
        for machine in machines:
            if machine.is_serving and machine.loop and machine.node and machine.node.broker:
                futures.append(asyncio.get_running_loop().create_future())
                machine.loop.start(
                    answer(machine.node.broker.features.registry.loader.backend, futures[-1])
                )
        if futures:
            await asyncio.wait(futures, timeout=seconds)
        return [one.result() for one in futures if one.done() and one.result().status < 500]
