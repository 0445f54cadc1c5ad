"""Stands in for kopf: a watch of each kind delivers its events in order.

It starts with a list and continues from there. When its connection stalls, it reconnects from its
last resource version, and the events in between arrive late. If that version has expired by then
(410), it lists again: existing objects are delivered once more, and deletions are not reported. A
watch may also stop without an error: then it delivers nothing until its process ends.

Read next: `quorate_operator.runtime.watches.watch_events`, which receives the events.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Sequence
from typing import Final

from quorate_operator import model
from quorate_operator.clients.kube import KubeError
from quorate_operator.names import CLUSTER_LABEL
from quorate_operator.runtime.watches import handlers
from quorate_operator.runtime.watches.resource_index import INDEXED
from quorate_operator.runtime.watches.watch_events import (
    DECLARED,
    WATCHED,
    WatchEventFilter,
)
from quorate_testkit.operator.objects import Json, ObjectKey, copied
from quorate_testkit.operator.simulation import loop
from quorate_testkit.operator.simulation.api import Api, slim
from quorate_testkit.operator.simulation.cluster import Cluster, now_s

POLL_S: Final = 1.0
MOST_LAG_S: Final = 0.2
PLURALS: Final = (model.PLURAL, *(plural for _, plural in WATCHED))
Event = tuple[str | None, Json]


class Watch:
    """A watch of one kind in one namespace, or in all namespaces if `namespace` is empty."""

    def __init__(
        self, plural: str, namespace: str, cluster: Cluster, api: Api, news: WatchEventFilter
    ) -> None:
        self._plural = plural
        self._namespace = namespace
        self._cluster = cluster
        self._api = api
        self._news = news
        self._coming: list[Event] = []
        """Events that were not delivered yet."""
        self._something = asyncio.Event()
        self._stalled_until_s = 0.0
        self._is_gone = False
        self.is_dead = False

    def stall(self, for_s: float) -> None:
        self._stalled_until_s = now_s() + for_s

    def gone(self) -> None:
        """Makes the next reconnect fail with 410."""
        self._is_gone = True
        self._something.set()

    def happened(self, what: str, found: Json) -> None:
        self._coming.append((what, _shown(self._plural, found)))
        self._something.set()

    async def run(self) -> None:
        while True:
            shown = await self._request()
            self._hand_on([(None, one) for one in shown])
            await self._go_on()

    async def _request(self) -> list[Json]:
        """Lists with kopf's configured retry delays; after the last one the operator ends."""
        for pause_s in handlers.EndlessBackoff():
            try:
                return await self._list()
            except KubeError:
                await asyncio.sleep(pause_s)
        return await self._list()

    async def _list(self) -> list[Json]:
        await self._api.on_the_way(self._namespace)
        self._coming.clear()  # later events are not in the list
        self._is_gone = False
        selector = "" if self._plural in (model.PLURAL, *DECLARED) else CLUSTER_LABEL
        found = self._cluster.store.some(self._plural, self._namespace, selector)
        shown = [_shown(self._plural, one) for one in found]
        await self._api.on_the_way_back()
        return shown

    async def _go_on(self) -> None:
        """Delivers events until a new list is needed."""
        while not self._is_gone:
            await self._something.wait()
            await asyncio.sleep(self._cluster.random.uniform(0.005, MOST_LAG_S))
            while self._cluster.down or self._stalled_until_s > now_s():
                await loop.pass_time(max(POLL_S, self._stalled_until_s - now_s()))
            self._something.clear()
            if not self._is_gone:
                coming, self._coming = self._coming, []
                self._hand_on(coming)

    def _hand_on(self, events: Sequence[Event]) -> None:
        deliver = self._news.deliver_resource if self._plural in INDEXED else self._news.deliver
        for what, found in () if self.is_dead else events:
            deliver(self._plural, what, found)


def _shown(plural: str, found: Json) -> Json:
    return copied(found) if plural in INDEXED else slim(found["metadata"])


class Watches:
    """The watches of all kinds, for the lifetime of one process."""

    def __init__(
        self, namespaces: Sequence[str], cluster: Cluster, api: Api, news: WatchEventFilter
    ) -> None:
        self._cluster = cluster
        self._every = {
            (plural, namespace): Watch(plural, namespace, cluster, api, news)
            for plural in (*PLURALS, *(DECLARED if api.declares else ()))
            if plural not in (model.BACKUP_PLURAL, model.MIRROR_PLURAL)
            for namespace in namespaces or ("",)
        }
        cluster.store.watchers.append(self._happened)

    def close(self) -> None:
        self._cluster.store.watchers.remove(self._happened)

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            for watch in self._every.values():
                group.create_task(watch.run())

    def every(self) -> list[Watch]:
        return list(self._every.values())

    def some(self, dice: random.Random) -> list[Watch]:
        """Returns one watch, or all of them, since they share a connection."""
        every = self.every()
        return every if dice.random() < 0.5 else [dice.choice(every)]

    def _happened(self, what: str, key: ObjectKey, found: Json) -> None:
        watch = self._every.get(key[:2]) or self._every.get((key[0], ""))
        is_named = key[0] in (model.PLURAL, *DECLARED)
        is_ours = is_named or CLUSTER_LABEL in (found["metadata"].get("labels") or {})
        if watch is not None and is_ours:
            watch.happened(what, found)
