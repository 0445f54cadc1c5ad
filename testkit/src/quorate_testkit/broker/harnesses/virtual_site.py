"""One cluster of `two_clusters`: its machines, its Admin API, and a client."""

from __future__ import annotations

import asyncio
import functools
import math
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

import httpx

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.partition.partition import Partition
from quorate_broker.interfaces.admin import app as admin_app
from quorate_broker.interfaces.client import address, connection
from quorate_broker.interfaces.client.gateway import Gateway
from quorate_broker.interfaces.client.network import Dialer, NetworkTransport
from quorate_broker.node.main import Node
from quorate_broker.shared import waiting
from quorate_broker.shared.clock import Clock
from quorate_testkit.broker.clients.topic_client import TopicClient
from quorate_testkit.broker.simulation.whole.cluster import Cluster
from quorate_testkit.broker.simulation.whole.machine import KAFKA_PORT, Machine

SASL_PORT = 9093
_POLL_S = 0.05


async def until(check: Callable[[], Any], what: str = "", within_s: float = 60.0) -> Any:
    """Waits in virtual time until `check`, which may be asynchronous, returns a true value."""
    now = asyncio.get_running_loop().time
    end_s = now() + within_s
    while True:
        if found := await waiting.for_result(check()):
            return found
        assert now() < end_s, f"{what or 'the condition'}: not within {within_s:g} s"
        await asyncio.sleep(_POLL_S)


async def advance(seconds: float) -> None:
    """Lets virtual time pass."""
    await asyncio.sleep(seconds)


class Site(TopicClient):
    """`bootstrap` leads to a listener without authentication, and `sasl_bootstrap` to one with."""

    poll_s, response_s = _POLL_S, math.inf

    def __init__(
        self, name: str, cluster: Cluster, clock: Clock, machines: Sequence[Machine] = ()
    ) -> None:
        """`machines` are those of a cluster that already runs. By default, they are new."""
        count = len(machines) or cluster.options.nodes
        self.name = name
        self.cluster = cluster
        self.machines = list(machines) or [_make(cluster, i, count) for i in range(1, count + 1)]
        self.bootstrap = ",".join(f"{one.address}:{KAFKA_PORT}" for one in self.machines)
        self.sasl_bootstrap = ",".join(f"{one.address}:{SASL_PORT}" for one in self.machines)
        self._clock = clock
        self._admin_apis: dict[Node, httpx.ASGITransport] = {}
        super().__init__(self.new_gateway(), min(3, count))

    def new_gateway(self, **limits: int) -> Gateway:
        dialer = Dialer(
            bootstrap=address.parse_list(self.bootstrap),
            connect=functools.partial(connection.connect, context=None, client_id="test"),
            source=self.cluster.dice,
        )
        return Gateway(NetworkTransport(dialer), self._clock, **limits)

    # -- machines

    async def start(self) -> None:
        """Starts the brokers that do not run, and waits until all of them serve clients."""

        def is_ready(machine: Machine) -> bool:
            if not machine.is_up:
                machine.start()
            if machine.node is None or not machine.is_serving:
                return False
            return machine.node.context.image.feature_level == machine.node.context.image.knows

        await until(lambda: min(map(is_ready, self.machines)), f"the start of {self.name}")
        await advance(2 * _POLL_S)  # a machine opens its listeners at its next probe

    def kill(self, *node_ids: int) -> None:
        """Kills these brokers, or all of them."""
        for machine in self.machines:
            if not node_ids or machine.node_id in node_ids:
                machine.kill()

    async def roll(self) -> None:
        """Stops and starts one broker after the other."""
        for machine in self.machines:
            machine.stop()
            await until(lambda one=machine: not one.is_up, f"the stop of {machine.node_id}")  # type: ignore[misc]
            await self.start()

    def cut_off(self, other: Site) -> None:
        """Blocks the network between two clusters. Clients still reach both."""
        self.cluster.fabric.blocked |= self._links_with(other)

    def reconnect(self, other: Site) -> None:
        self.cluster.fabric.blocked -= self._links_with(other)

    def _links_with(self, other: Site) -> set[tuple[str, str]]:
        links = {(a.address, b.address) for a in self.machines for b in other.machines}
        return links | {(b, a) for a, b in links}

    # -- deleted topics

    async def delete_for_now(self, topic: str) -> str:
        """Deletes a topic, and returns the id that `undelete` takes."""
        topic_id = (await self.gateway.topic_ids([topic]))[topic]
        await self.delete(topic)
        return str(topic_id)

    async def undelete(self, topic_id: str, name: str) -> None:
        """Restores a deleted topic under this name, and waits for a leader."""
        await self.call(lambda node: node.context.controller(commands.RestoreTopic(topic_id, name)))
        await self.wait_for(name)

    # -- the inside of brokers

    @property
    def image(self) -> Image:
        """The metadata of the first broker that serves clients."""
        return next(m.node.context.image for m in self.machines if m.node and m.is_serving)

    @property
    def controller(self) -> int:
        """The node id of a broker that leads the metadata, or 0."""
        leading = (m for m in self.machines if m.parts and m.parts.controller.partition.is_leader)
        return next((one.node_id for one in leading), 0)

    def replicas(self, topic: str, partition: int = 0) -> dict[int, Partition]:
        """The open replicas by node id. Use `call` to change them."""
        found = {}
        for machine in self.machines:
            parts = machine.parts
            known = None if parts is None else parts.controller.image.topics.get(topic)
            replica = parts.replica_manager.peek(known.id, partition) if parts and known else None
            if replica is not None and not replica.is_stopped:
                found[machine.node_id] = replica
        return found

    def leader(self, topic: str, partition: int = 0) -> int:
        """The node id of the newest leader, or 0."""
        replicas = self.replicas(topic, partition).items()
        return max(((r.state.term, i) for i, r in replicas if r.is_leader), default=(0, 0))[1]

    def _list_reachable(self) -> Sequence[Machine]:
        return [one for one in self.machines if one.is_serving]

    async def call[T](self, work: Callable[[Node], Awaitable[T]], node_id: int = 0) -> T:
        """Runs `work` in a broker's process. Raises ConnectionError if that process dies."""
        serving = [one for one in self._list_reachable() if node_id in (0, one.node_id)]
        if not serving:
            raise ConnectionRefusedError(f"no such broker of {self.name} is running")
        loop, node = serving[0].loop, serving[0].node
        assert loop is not None
        assert node is not None
        done, now = asyncio.get_running_loop().create_future(), asyncio.get_running_loop().time
        end_s = now() + self.response_s

        async def run() -> T:
            return await work(node)

        task: asyncio.Task[T] = loop.start(run())
        task.add_done_callback(lambda _: done.set_result(task.cancelled() or task.exception()))
        while not task.done():
            if loop.is_closed() or now() > end_s:
                raise ConnectionResetError(f"a broker of {self.name} has died, or does not respond")
            await asyncio.wait([done], timeout=self.poll_s)
        return task.result()

    async def request(
        self, method: str, path: str, body: object = None, node_id: int = 0
    ) -> httpx.Response:
        """Sends a request to the Admin API."""

        async def send(node: Node) -> httpx.Response:
            if node not in self._admin_apis:
                self._admin_apis[node] = httpx.ASGITransport(admin_app.build(node._view))
            request = httpx.Request(method, f"http://localhost{path}", json=body)
            response = await self._admin_apis[node].handle_async_request(request)
            await response.aread()
            return response

        return await self.call(send, node_id)

    async def admin(self, method: str, path: str, body: object = None) -> Any:
        """Like `request`, but expects success, and returns the decoded body."""
        response = await self.request(method, path, body)
        assert response.is_success, f"{method} {path}: {response.text}"
        return response.json() if response.content else None


def _make(cluster: Cluster, node_id: int, count: int) -> Machine:
    machine = Machine(cluster, node_id, count)
    machine.has_faults, machine.clock.wrong_ms = False, 0
    machine.own_settings = (describe_listeners(machine.address),)
    return machine


def describe_listeners(host: str) -> str:
    """Returns the setting that gives a machine both listeners of a `Site`."""
    tables = (
        f"{{name='{name}',host='{host}',port={port},protocol='{kind}',advertised='{host}:{port}'}}"
        for name, port, kind in (
            ("plain", KAFKA_PORT, "PLAINTEXT"),
            ("sasl", SASL_PORT, "SASL_PLAINTEXT"),
        )
    )
    return f"listeners=[{','.join(tables)}]"
