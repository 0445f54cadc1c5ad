"""Counts function calls, as a measure of work that does not depend on the machine's speed."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from types import FrameType

from quorate_broker.shared import data_classes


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
    compiling: FrameType | None = None

    def count(frame: FrameType, event: str, argument: object) -> None:
        nonlocal compiling
        if compiling is not None:
            if frame is compiling and event == "return":
                compiling = None
        elif event == "call" and _completes_a_dataclass(frame):
            compiling = frame
        elif event.endswith("call"):
            calls[key()] += 1

    before = sys.getprofile()
    sys.setprofile(count)
    try:
        yield calls
    finally:
        sys.setprofile(before)


def _completes_a_dataclass(frame: FrameType) -> bool:
    """That work happens once in a process, so its calls would depend on the order of the tests."""
    return frame.f_code.co_name == "__get__" and frame.f_globals is vars(data_classes)
