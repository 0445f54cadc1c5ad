"""Keeps the registry's state current while this broker checks a topic.

Nothing pushes the registry's changes, so a task reads them regularly. A batch can also ask for a
read, which then sees each registration that was acknowledged before.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import NoReturn

from quorate_broker.features.registry.errors import RegistryError
from quorate_broker.features.registry.log_calls import Position
from quorate_broker.features.registry.store import Store
from quorate_broker.features.validation.flaws import UnavailableError
from quorate_broker.shared.waiting import Changes

POLL_S = 1.0
"""A deleted schema, or an older latest one, may pass for this long."""
SPACING_S = 0.01
"""The pause between two reads, so that a producer of garbage cannot flood the registry's leader."""
PATIENCE_S = 5.0
"""How long a batch waits for a read. Producers wait 30 s for a response."""


class Reader:
    """`changed` runs after each read that has found changes, before any batch continues."""

    def __init__(self, store: Store, changed: Callable[[], Awaitable[None]]) -> None:
        self.store = store
        self.reviewed: Position | None = None
        """The position up to which `changed` knows the state."""
        self.problem = ""
        """Why the registry cannot be read, or the empty string if it can."""
        self._changed = changed
        self._changes = Changes()
        self._wanted = self._begun = self._succeeded = self._ended = 0
        """The numbers of reads, which count from 1."""

    async def catch_up(self) -> None:
        """Raises UnavailableError, without a wait if the registry is known to be unavailable."""
        if self.problem:
            raise UnavailableError(self.problem)
        wanted = self._wanted = self._begun + 1
        self._changes.notify()
        if not await self._changes.until(lambda: self._ended >= wanted, PATIENCE_S):
            self.problem = f"the schema registry was not read within {PATIENCE_S:g} s"
        if self._succeeded < wanted:
            raise UnavailableError(self.problem)

    async def run(self, is_needed: Callable[[], bool]) -> NoReturn:
        while True:
            is_wanted = await self._changes.until(lambda: self._wanted > self._begun, POLL_S)
            if is_wanted or self.problem or is_needed():
                await self._read()
                await asyncio.sleep(SPACING_S)

    async def _read(self) -> None:
        self._begun += 1
        try:
            await self.store.catch_up()
        except RegistryError as error:
            self.problem = f"the schema registry cannot be read: {error.message}"
        else:
            if (position := self.store.position) != self.reviewed:
                await self._changed()
                self.reviewed = position
            self.problem = ""
            self._succeeded = self._begun
        self._ended = self._begun
        self._changes.notify()
