"""Removes the operator's finalizers from a watched namespace as soon as its deletion begins.

With `watchNamespaces`, the operator's permissions in a namespace come from a Role in that
namespace. Kubernetes deletes that Role together with the `BrokerTopic`s and `BrokerUser`s, and
nobody could remove the resources' finalizers afterwards. Kubernetes starts these deletions five
seconds after the namespace is marked for deletion. The operator uses those five seconds to remove
the finalizers, and keeps a copy of the resources in memory. It then uses that copy to delete the
users and topics on the brokers.

Read next: `declared_pass.py`, which keeps that copy.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Sequence
from typing import Final, NoReturn, Protocol

from quorate_operator.clients.kube import KubeError
from quorate_operator.facts import Json
from quorate_operator.names import Key
from quorate_operator.runtime.watches import metadata_watch
from quorate_operator.runtime.watches.metadata_watch import Watcher

LOGGER: Final = logging.getLogger(__name__)
RETRY_S: Final = 0.2


class Holder(Protocol):
    """The methods of `declared_pass.DeclaredReconciler` that this module uses."""

    async def release(self, namespace: str, wake: Callable[[Key], None]) -> bool: ...

    def resume(self, namespace: str) -> None: ...


class DeletedNamespaces:
    """Detects when one of the namespaces in `watchNamespaces` is being deleted."""

    def __init__(
        self, watcher: Watcher, holders: Sequence[Holder], wake: Callable[[Key], None]
    ) -> None:
        self._watcher = watcher
        self._holders = holders
        self._wake = wake

    async def run(self, namespaces: Collection[str]) -> None:
        """Watches the namespaces forever. An empty `namespaces` means that the operator runs
        cluster-wide with a ClusterRole. The method then has nothing to do, and returns.
        """
        async with asyncio.TaskGroup() as group:
            for namespace in dict.fromkeys(namespaces):
                group.create_task(self._follow(group, namespace))

    async def _follow(self, group: asyncio.TaskGroup, namespace: str) -> NoReturn:
        releases: list[asyncio.Task[None]] = []

        def receive(what: str, metadata: Json) -> None:
            if not metadata or what == "DELETED":
                return
            if "deletionTimestamp" not in metadata:  # the namespace may have been recreated
                while releases:
                    releases.pop().cancel()
                for holder in self._holders:
                    holder.resume(namespace)
            elif not releases:
                LOGGER.info("namespace %s is being deleted: removing the finalizers", namespace)
                several = (self._release(holder, namespace) for holder in self._holders)
                releases.extend(map(group.create_task, several))

        await metadata_watch.follow(self._watcher, "Namespace", namespace, receive)

    async def _release(self, holder: Holder, namespace: str) -> None:
        """Removes finalizers until no finalizer is left or the Role is gone."""
        while True:
            try:
                if await holder.release(namespace, self._wake):
                    return
            except KubeError as error:
                LOGGER.warning("cannot look for finalizers in %s: %s", namespace, error.message)
                if error.final or error.status == 404:
                    return
            await asyncio.sleep(RETRY_S)
