"""Lets a handler keep the bytes of a long request without a copy.

A connection reuses its receive buffer, so a handler usually copies what it needs for longer. For a
message of 20 MB, that would double the memory. Such a request therefore gets a buffer of its own.
"""

from __future__ import annotations

LEAST_BYTES = 8 << 20
"""For shorter frames, a copy is cheaper than the page faults of a new buffer."""


class LongFrame(bytearray):
    """A buffer that holds one frame, and that its connection never writes to again."""

    __slots__ = ()


def keep(data: bytes | bytearray | memoryview) -> bytearray | memoryview:
    """Returns `data` in memory that the caller may keep and change. A small part of a long frame is
    copied, because it would keep the whole frame in memory."""
    if not isinstance(data, memoryview) or not isinstance(frame := data.obj, LongFrame):
        return bytearray(data)
    return data if 2 * len(data) > len(frame) else bytearray(data)
