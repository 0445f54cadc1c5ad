"""Imports a feature's modules in a thread, at the feature's first use.

A broker imports only the features that are used, which saves memory and time at each start. Such an
import takes up to half a second, which is too long for one pass of the event loop.
"""

from __future__ import annotations

import asyncio
import functools
import importlib
import threading
from collections.abc import Callable
from typing import TypeVar

from quorate_broker.shared.long_passes import MeteredLoop

T = TypeVar("T")

_importing = threading.Lock()
"""Threads that import the same cyclic package at once may see half of a module."""
_imported: set[str] = set()
"""`sys.modules` would also list the modules that a thread is still importing."""


def is_prepared(*modules: str) -> bool:
    """Whether the event loop may import these modules of the broker's package.

    That is always true on other loops than a node's own, where a thread would disturb virtual time.
    """
    return _imported.issuperset(modules) or not _is_own_loop()


async def prepare(*modules: str) -> None:
    """Makes later `import` statements for these modules of the broker's package fast."""
    for module in modules:
        if not is_prepared(module):
            async with _find_queue(asyncio.get_running_loop()):
                await _import(module)


@functools.lru_cache(maxsize=1)
def _find_queue(_: asyncio.AbstractEventLoop) -> asyncio.Lock:
    """A lock wakes one task in each pass, so the requests that have piled up do not share one."""
    return asyncio.Lock()


async def _import(module: str) -> None:
    if module not in _imported:
        await call(functools.partial(importlib.import_module, f"quorate_broker.{module}"))
        _imported.add(module)


async def call(load: Callable[[], T]) -> T:
    """Runs a function that imports modules and builds objects. It must not use the event loop."""

    def load_alone() -> T:
        with _importing:
            return load()

    return await asyncio.to_thread(load_alone) if _is_own_loop() else load()


def _is_own_loop() -> bool:
    return isinstance(asyncio.get_running_loop(), MeteredLoop)
