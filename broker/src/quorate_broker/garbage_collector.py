"""Tunes Python's garbage collector. It runs rarely, because a broker creates few cycles."""

from __future__ import annotations

import contextlib
import gc
from collections.abc import Iterator

NEW_OBJECTS, NEW_OBJECTS_WHILE_HELD = 10_000, 200_000
"""The number of new objects that start a collection."""


@contextlib.contextmanager
def importing() -> Iterator[None]:
    """Makes later collections skip the modules that the block imports.

    The imports create a megabyte of reference cycles, so the collector keeps running meanwhile.
    """
    gc.set_threshold(NEW_OBJECTS, 100)
    yield
    gc.freeze()
    gc.set_threshold(NEW_OBJECTS, 10)


def hold(is_held: bool) -> None:
    """Postpones collections, or catches up on them. Garbage stays bounded meanwhile."""
    was_held = gc.get_threshold()[0] == NEW_OBJECTS_WHILE_HELD
    if is_held != was_held:
        gc.set_threshold(NEW_OBJECTS_WHILE_HELD if is_held else NEW_OBJECTS)
    if was_held and not is_held:
        gc.collect(1)  # or a later collection of generation 1 would visit all these objects again
