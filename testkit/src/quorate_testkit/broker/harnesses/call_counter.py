"""Counts function calls, as a measure of work that does not depend on the machine's speed."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from types import FrameType


def count_calls(work: Callable[[], object]) -> int:
    """Returns the number of calls of Python and built-in functions that `work` makes."""
    with _counting(lambda: 0) as calls:
        work()
    return calls[0]


def calls_by_pass() -> contextlib.AbstractContextManager[Counter[float]]:
    """Counts the calls in each pass of a loop on virtual time, keyed by its time."""
    return _counting(asyncio.get_running_loop().time)


@contextlib.contextmanager
def _counting(key: Callable[[], float]) -> Iterator[Counter[float]]:
    calls: Counter[float] = Counter()

    def count(frame: FrameType, event: str, argument: object) -> None:
        if event.endswith("call"):
            calls[key()] += 1

    before = sys.getprofile()
    sys.setprofile(count)
    try:
        yield calls
    finally:
        sys.setprofile(before)
