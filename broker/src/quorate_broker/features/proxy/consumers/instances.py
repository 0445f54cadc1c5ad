"""Holds the consumer instances that this node has created, limits them and expires them.

The owner is a part of an instance's key. Users therefore cannot see or use each other's instances,
and cannot take each other's names. Read next: `operations`.
"""

from __future__ import annotations

import asyncio
import logging
from dataclasses import dataclass
from typing import NamedTuple

from quorate_broker.features.proxy import payload
from quorate_broker.features.proxy.consumers import calls, operations
from quorate_broker.features.proxy.consumers.calls import Call, Reply
from quorate_broker.features.proxy.consumers.instance import Instance
from quorate_broker.features.proxy.consumers.shapes import Options
from quorate_broker.features.proxy.payload import Refusal
from quorate_broker.features.proxy.reading.fetching import Access
from quorate_broker.features.proxy.reading.service import Reading
from quorate_broker.shared import waiting
from quorate_broker.shared.errors import KafkaError

log = logging.getLogger("quorate_broker.proxy.consumers.instances")

MAX_INSTANCES = 200
MAX_INSTANCES_PER_USER = 100
MAX_PARTITIONS = 20_000
"""The maximum number of partitions across all instances of a node. Each instance keeps the metadata
of its topics' partitions in memory."""
TICK_S = 1.0
STOP_S = 3.0


class Key(NamedTuple):
    owner: str
    group: str
    name: str


@dataclass(slots=True)
class _Entry:
    instance: Instance
    used_ms: int
    requests: int = 0


def exists(key: Key) -> Refusal:
    problem = f"group {key.group} already has a consumer instance {key.name}"
    return Refusal(40902, f"{problem}: delete it, or choose another name")


class Registry:
    def __init__(self, reading: Reading) -> None:
        self._reading = reading
        self._now_ms = reading.backend.clock.monotonic_ms
        self._entries: dict[Key, _Entry] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    def __contains__(self, key: Key) -> bool:
        return key in self._entries

    def add(self, key: Key, options: Options, access: Access) -> None:
        """Create an instance. Raises Refusal if the name is in use or a limit is reached."""
        if key in self._entries:
            raise exists(key)
        advice = "which is the limit: delete unused instances, or use another node"
        if sum(one.owner == key.owner for one in self._entries) >= MAX_INSTANCES_PER_USER:
            problem = f"this user has {MAX_INSTANCES_PER_USER} consumer instances on this node"
            raise Refusal(429, f"{problem}, {advice}", 1)
        if len(self._entries) >= MAX_INSTANCES:
            raise Refusal(503, f"this node has {MAX_INSTANCES} consumer instances, {advice}", 1)
        instance = Instance(key.group, options, access, self._reading, self._check_room)
        entry = self._entries[key] = _Entry(instance, self._now_ms())
        task = self._reading.tasks.create_task(self._keep(key, entry), name="proxy consumer")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def remove(self, key: Key) -> None:
        if entry := self._entries.pop(key, None):
            entry.instance.ended.set()

    async def run(self, owner: str, call: Call, access: Access) -> Reply:
        """Run a call on the owner's instance. Errors except AuthenticationFailed become replies."""
        key = Key(owner, call.group, call.name)
        entry = self._entries.get(key)
        if entry is None:
            return Reply.refusing(calls.no_instance(call.group, call.name))
        if call.operation == calls.FIND:
            return Reply()
        entry.instance.access = access
        entry.requests += 1
        try:
            return await operations.run(entry.instance, call)
        except Refusal as refusal:
            return Reply.refusing(refusal)
        except KafkaError as error:
            return Reply.refusing(payload.refusal_of(error))
        finally:
            entry.requests -= 1
            entry.used_ms = self._now_ms()
            if call.operation == "delete" and self._entries.get(key) is entry:
                self.remove(key)

    async def close(self) -> None:
        for key in list(self._entries):
            self.remove(key)
        if self._tasks:
            _, late = await asyncio.wait(self._tasks, timeout=STOP_S)
            for task in late:
                task.cancel()

    def _check_room(self, added: int) -> None:
        present = sum(sum(one.instance.topics.values()) for one in self._entries.values())
        if present + added > MAX_PARTITIONS:
            raise Refusal(
                503,
                f"the consumer instances of this node would have {present + added} partitions, and "
                f"the limit is {MAX_PARTITIONS}: read fewer topics, or use another node",
                1,
            )

    def _is_idle(self, entry: _Entry) -> bool:
        idle_ms = self._reading.backend.settings.proxy_consumer_idle_ms
        return not entry.requests and self._now_ms() - entry.used_ms >= idle_ms

    async def _keep(self, key: Key, entry: _Entry) -> None:
        instance = entry.instance
        try:
            while not instance.ended.is_set():
                if self._is_idle(entry):
                    log.info("Idle consumer instance %r of group %r expired", key.name, key.group)
                    self.remove(key)
                    break
                await waiting.at_most(TICK_S, instance.ended.wait())
            await instance.end()
        except Exception:  # one failed instance must not stop the node
            log.exception("Consumer instance %r of group %r failed", key.name, key.group)
            if self._entries.get(key) is entry:
                self.remove(key)
