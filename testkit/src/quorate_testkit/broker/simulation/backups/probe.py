"""A fast pipeline that makes small errors in a cut visible.

It acts directly on the newest leaders, like a client that is never out of date. It registers a
schema, writes a record that names the newest schema to a topic with write caching, and commits the
ends of both topics as the offsets of a group. Next: `checks`.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from unittest import mock

from quorate_broker.core.groups.commands import CommittedOffset, OffsetCommit
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.wire import batch
from quorate_broker.features.backups.rules.cut import OFFSETS_TOPIC, SCHEMAS_TOPIC
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.simulation.clock import EPOCH_MS, Scheduler
from quorate_testkit.broker.simulation.whole.machine import Machine

CACHED = "cached"
GROUP = "probe"
_INTERVAL_US = 40_000


class Probe:
    """The pipeline. It runs only around the steps of a cut, which saves CPU time."""

    def __init__(self, scheduler: Scheduler, machines: list[Machine]) -> None:
        self.active_until_us = 0
        self._scheduler = scheduler
        self._machines = machines
        self._schemas = 0
        self._committed_schemas = 0
        self._position = CommittedOffset(CACHED, 0, 0)

    def replicas(self, topic: str) -> Iterator[tuple[Machine, Partition]]:
        """The open replicas of the topic's first partition."""
        for machine in self._machines:
            parts = machine.parts
            found = None if parts is None else parts.controller.image.topics.get(topic)
            partition = parts.replica_manager.peek(found.id, 0) if parts and found else None
            if partition is not None and not partition.is_stopped:
                yield machine, partition

    def leader(self, topic: str) -> tuple[Machine, Partition] | None:
        leaders = (one for one in self.replicas(topic) if one[1].is_leader)
        return max(leaders, key=lambda one: one[1].state.term, default=None)

    def on_leader(self, topic: str, act: Callable[[Partition], object]) -> None:
        """Calls `act` in the next turn of the newest leader's process."""

        def call(partition: Partition) -> None:
            with contextlib.suppress(KafkaError):
                if partition.is_leader:
                    act(partition)

        if (found := self.leader(topic)) and found[0].loop is not None:
            found[0].loop.call_soon(call, found[1])

    @contextlib.contextmanager
    def deposing(self, topic: str) -> Iterator[None]:
        """Lets the followers elect a new leader, while the old one receives no Raft messages."""
        found = self.leader(topic)
        assert found is not None
        old, leader = found
        assert old.node is not None
        with (
            mock.patch.object(leader, "receive", _drop),
            mock.patch.object(old.node.broker, "receive", _drop),
        ):
            for machine, partition in self.replicas(topic):
                if machine is not old and machine.loop is not None:
                    machine.loop.call_soon(partition.peer_lost, old.node_id)
            yield

    def tick(self) -> None:
        self._scheduler.after(_INTERVAL_US, self.tick)
        if self._scheduler.now_us < self.active_until_us:
            self.on_leader(SCHEMAS_TOPIC, self._register)
            self.on_leader(CACHED, self._write)
            if (found := self.leader(OFFSETS_TOPIC)) and found[0].loop is not None:
                found[0].loop.start(self._commit(found[0]))

    def purge(self) -> None:
        """Deletes the records that the group has consumed, as Kafka Streams does."""

        async def delete_records(machine: Machine, partition: Partition, offset: int) -> None:
            assert machine.node is not None
            context = machine.node.context
            await context.before_purge(context.image.topics[SCHEMAS_TOPIC].id, 0, offset)
            with contextlib.suppress(KafkaError):
                await partition.move_start(offset)

        if (found := self.leader(SCHEMAS_TOPIC)) and found[0].loop is not None:
            found[0].loop.start(delete_records(*found, self._committed_schemas))

    def _register(self, partition: Partition) -> None:
        partition.refresh()
        self._schemas = max(self._schemas, partition.state.high_watermark)
        self._append(partition)

    def _write(self, partition: Partition) -> None:
        if end := partition.state.high_watermark:
            self._position = CommittedOffset(CACHED, 0, end, partition.state.epoch_at(end - 1))
        self._append(partition)

    def _append(self, partition: Partition) -> None:
        now_ms = EPOCH_MS + self._scheduler.now_us // 1_000
        data = batch.build([batch.Record(None, b"%d" % self._schemas)], timestamp_ms=now_ms)
        partition.append(memoryview(data), batch.parse_header(data), 0, 0).exception()

    async def _commit(self, machine: Machine) -> None:
        assert machine.node is not None
        schemas = CommittedOffset(SCHEMAS_TOPIC, 0, self._schemas)
        command = OffsetCommit(GROUP, (self._position, schemas))
        with contextlib.suppress(KafkaError):
            if set(await machine.node.context.coordinate(GROUP, command)) == {ErrorCode.NONE}:
                self._committed_schemas = max(self._committed_schemas, schemas.offset)


def _drop(*_: object) -> None:
    """Loses a message."""
