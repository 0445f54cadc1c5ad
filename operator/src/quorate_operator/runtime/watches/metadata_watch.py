"""Watches the metadata of Secrets and namespaces. kopf, the operator framework that runs the other
watches, cannot be used for these kinds.

Read next: `secret_versions.py` and `deleted_namespaces.py`, which receive the events.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final, NoReturn, Protocol

from quorate_operator.clients.kube import KubeError
from quorate_operator.facts import Json

LOGGER: Final = logging.getLogger(__name__)
FIRST_PAUSE_S: Final = 1.0
MAX_PAUSE_S: Final = 15.0
Receive = Callable[[str, Json], None]


class Watcher(Protocol):
    """The method of `kube.Kube` that this module uses."""

    async def watch(self, kind: str, namespace: str, receive: Receive) -> None: ...


async def follow(watcher: Watcher, kind: str, namespace: str, receive: Receive) -> NoReturn:
    """Restarts the watch whenever it ends. Only the first of consecutive failures is logged."""
    pause_s = FIRST_PAUSE_S
    while True:
        try:
            await watcher.watch(kind, namespace, receive)
        except KubeError as error:
            if pause_s == FIRST_PAUSE_S:
                LOGGER.warning("cannot watch %ss in %s: %s", kind, namespace, error.message)
            pause_s = min(2 * pause_s, MAX_PAUSE_S)
        else:
            pause_s = FIRST_PAUSE_S
        await asyncio.sleep(pause_s)
