"""Measures consumer groups on real brokers: `python tests/bench/groups.py --help`.

1. Many librdkafka consumers subscribe simultaneously to a topic with one partition per consumer.
   The join is complete when each consumer has its partition.
2. Many groups with one member each commit every five seconds, and send a heartbeat in between.
3. The broker that coordinates the most groups is killed with SIGKILL. Each of those groups looks
   for its new coordinator, and retries like Kafka's Java client. A group has failed over when the
   new coordinator accepts a commit of the same generation.

The three brokers have the settings of `quorate-broker dev`, so new groups do not wait for more
members. The results depend on the machine, which also runs the clients. The times are valid only if
the brokers did not have to wait for a CPU core. The second part prints how long they waited.
"""

from __future__ import annotations

import argparse
import asyncio
import collections
import pathlib
import random
import tempfile
import time
from typing import Any

import confluent_kafka
from confluent_kafka.admin import AdminClient, NewTopic
from idle import cpu_seconds

from quorate_broker.errors import ErrorCode
from quorate_broker.wire.messages import (
    find_coordinator,
    heartbeat,
    join_group,
    offset_commit,
    sync_group,
)
from quorate_testkit.broker.clients.kafka_client import KafkaClient
from quorate_testkit.broker.processes import Cluster

TOPIC = "positions"
COMMIT_EVERY_S = 5.0
FIRST_BACKOFF_S, LAST_BACKOFF_S = 0.1, 1.0
PATIENCE_S = 120
LOST = (OSError, EOFError)


def join_at_once(bootstrap: str, count: int, protocol: str) -> float:
    """Returns the seconds until each of `count` consumers is assigned one of `count` partitions."""
    group = {"group.id": f"{protocol}-{random.random()}", "group.protocol": protocol}
    consumers = [
        confluent_kafka.Consumer({"bootstrap.servers": bootstrap, **group}) for _ in range(count)
    ]
    began = time.perf_counter()
    for consumer in consumers:
        consumer.subscribe([TOPIC])
    while any(len(consumer.assignment()) != 1 for consumer in consumers):
        for consumer in consumers:
            consumer.poll(0)
        assert time.perf_counter() < began + PATIENCE_S, "they do not come together"
        time.sleep(0.005)
    took = time.perf_counter() - began
    for consumer in consumers:
        consumer.close()
    return took


class Member:
    """The only member of a group, on a connection of its own."""

    def __init__(self, ports: list[int], group_id: str, partitions: int = 1) -> None:
        self._ports, self._group_id, self._partitions = ports, group_id, partitions
        self._offset = 0
        self.step = 1
        """How far the offsets advance with each commit."""
        self._client: KafkaClient | None = None
        self._member_id, self._generation = "", -1
        self.port = 0
        self.latencies: list[float] = []

    async def _ask(self, request: Any, version: int) -> Any:
        """Sends a request to the group's current coordinator, and returns the response."""
        backoff = FIRST_BACKOFF_S
        while True:
            try:
                if self._client is None:
                    await self._find_coordinator()
                assert self._client is not None
                return await self._client.ask(request, version)
            except LOST:
                await self.disconnect()
            await asyncio.sleep(backoff * random.uniform(0.8, 1.2))
            backoff = min(2 * backoff, LAST_BACKOFF_S)

    async def _find_coordinator(self) -> None:
        """Finds the coordinator. Like Kafka's client, it avoids the broker that just failed."""
        others = [port for port in self._ports if port != self.port]
        asked = await KafkaClient.connect(random.choice(others or self._ports))
        try:
            request = find_coordinator.FindCoordinatorRequest(key=self._group_id)
            found = await asked.ask(request, 3)
        finally:
            await asked.close()
        if found.error_code:
            raise ConnectionError("no coordinator yet")
        self._client, self.port = await KafkaClient.connect(found.port), found.port

    async def disconnect(self) -> None:
        if self._client is not None:
            await self._client.close()
        self._client = None

    async def join(self) -> None:
        protocol = join_group.JoinGroupRequestProtocol(name="range", metadata=b"")
        request = join_group.JoinGroupRequest(
            group_id=self._group_id,
            session_timeout_ms=300_000,
            rebalance_timeout_ms=300_000,
            protocol_type="bench",
            protocols=[protocol],
        )
        while True:
            joined = await self._ask(request, 3)
            if not joined.error_code:
                request.member_id = self._member_id = joined.member_id
                self._generation = joined.generation_id
                sync = sync_group.SyncGroupRequest(
                    group_id=self._group_id,
                    generation_id=self._generation,
                    member_id=self._member_id,
                )
                if not (await self._ask(sync, 3)).error_code:
                    return
            elif joined.error_code == ErrorCode.UNKNOWN_MEMBER_ID:
                request.member_id = ""
            await self.disconnect()  # its coordinator may have moved
            await asyncio.sleep(FIRST_BACKOFF_S)

    async def commit(self) -> None:
        self._offset += self.step
        partitions = [
            offset_commit.OffsetCommitRequestPartition(
                partition_index=index, committed_offset=self._offset
            )
            for index in range(self._partitions)
        ]
        request = offset_commit.OffsetCommitRequest(
            group_id=self._group_id,
            generation_id_or_member_epoch=self._generation,
            member_id=self._member_id,
            topics=[offset_commit.OffsetCommitRequestTopic(name=TOPIC, partitions=partitions)],
        )
        while True:
            reply = await self._ask(request, 9)
            code = ErrorCode(reply.topics[0].partitions[0].error_code)
            if code is ErrorCode.NONE:
                return
            assert code.retriable, code
            await self.disconnect()
            await asyncio.sleep(FIRST_BACKOFF_S)

    async def work(self) -> None:
        """Sends commits and heartbeats until the task is cancelled."""
        beat = heartbeat.HeartbeatRequest(
            group_id=self._group_id, generation_id=self._generation, member_id=self._member_id
        )
        await asyncio.sleep(random.uniform(0, COMMIT_EVERY_S))
        while True:
            began = time.perf_counter()
            await self.commit()
            self.latencies.append(time.perf_counter() - began)
            await asyncio.sleep(COMMIT_EVERY_S / 2)
            assert (await self._ask(beat, 4)).error_code == 0
            await asyncio.sleep(COMMIT_EVERY_S / 2)


def seconds_without_core(pid: int) -> float:
    """Returns how long the event loop of a process has waited for a CPU core."""
    _, waited_ns, _ = pathlib.Path(f"/proc/{pid}/schedstat").read_text().split()
    return int(waited_ns) / 1e9


async def commit_in_groups(cluster: Cluster, count: int, seconds: float) -> None:
    ports = {node_id: node.ports["port"] for node_id, node in cluster.nodes.items()}
    members = [Member(list(ports.values()), f"group-{number}") for number in range(count)]
    for first in range(0, count, 50):
        await asyncio.gather(*(member.join() for member in members[first : first + 50]))
    working = {member: asyncio.create_task(member.work()) for member in members}
    await asyncio.sleep(COMMIT_EVERY_S)  # until all have begun
    for member in members:
        member.latencies.clear()
    brokers = [cluster.pid(node_id) for node_id in ports]
    used, waited = -sum(map(cpu_seconds, brokers)), -sum(map(seconds_without_core, brokers))
    await asyncio.sleep(seconds)
    used += sum(map(cpu_seconds, brokers))
    waited += sum(map(seconds_without_core, brokers))
    latencies = [one for member in members for one in member.latencies]
    show("commit", latencies, 1000, "ms")
    print(f"CPU of the three brokers: {used / len(latencies) * 1000:.2g} ms for each commit")
    share = waited / len(brokers) / seconds
    print(f"each broker was ready but had no core for {share:.0%} of the time")

    port, _ = collections.Counter(member.port for member in members).most_common(1)[0]
    affected = [member for member in members if member.port == port]
    await stop([working.pop(member) for member in affected])
    began = time.perf_counter()
    cluster.kill(next(node_id for node_id, one in ports.items() if one == port))

    async def fail_over(member: Member) -> float:
        await member.disconnect()
        await member.commit()
        return time.perf_counter() - began

    took = await asyncio.gather(*(fail_over(member) for member in affected))
    show(f"failover of {len(affected)} groups", took, 1, "s")
    await stop(list(working.values()))
    await asyncio.gather(*(member.disconnect() for member in members))


async def stop(tasks: list[asyncio.Task[None]]) -> None:
    for task in tasks:
        task.cancel()
    for result in await asyncio.gather(*tasks, return_exceptions=True):
        assert isinstance(result, asyncio.CancelledError), result


def show(what: str, values: list[float], factor: int, unit: str) -> None:
    ordered = sorted(value * factor for value in values)
    p50, p99 = (ordered[int(len(ordered) * part)] for part in (0.5, 0.99))
    print(f"{what}: p50 {p50:.3g} {unit}, p99 {p99:.3g} {unit}, longest {ordered[-1]:.3g} {unit}")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--members", type=int, default=50)
    parser.add_argument("--groups", type=int, default=1000)
    parser.add_argument("--seconds", type=float, default=30)
    parser.add_argument("--rounds", type=int, default=3, help="how often the members join")
    options = parser.parse_args()
    cluster = Cluster(pathlib.Path(tempfile.mkdtemp(prefix="groups-")), 3)
    try:
        cluster.start()
        cluster.wait_ready()
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        admin.create_topics([NewTopic(TOPIC, options.members, 3)])[TOPIC].result(60)
        for protocol in ("classic", "consumer"):
            for _ in range(options.rounds):
                took = join_at_once(cluster.bootstrap, options.members, protocol)
                print(f"{options.members} members join ({protocol}): {took:.1f} s")
        asyncio.run(commit_in_groups(cluster, options.groups, options.seconds))
    finally:
        cluster.stop()


if __name__ == "__main__":
    main()
