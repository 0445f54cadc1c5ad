"""Splits the received bytes of a connection into frames, without any I/O.

    |........|=== unread ===|.............|
    0      start           end      capacity

The buffer is reused for every frame. A frame is a view into the buffer that is valid until the next
call of `space`, so data that is needed for longer must pass through `long_frames.keep`. The buffer
starts small (there may be thousands of idle connections), grows to the size of a long frame, and is
released by `shrink`. The length of a frame is checked before memory is allocated for it. Next:
`buffer_charge`, which charges the buffer's size to the memory budget.
"""

from __future__ import annotations

import struct

from quorate_broker.shared import long_frames

BASE_BYTES = 8 * 1024
"""The buffer size that every connection may hold without charging the memory budget."""

CHUNK_BYTES = 64 * 1024
"""The buffer size for a busy connection, which lets one read receive many small frames."""

_PREFIX = struct.Struct(">i")
_KEY = struct.Struct(">h")
MIN_REQUEST = 8
"""The length of the shortest request: API key, API version and correlation id."""


class FrameError(Exception):
    """The peer sent an invalid frame length; the rest of the stream cannot be parsed."""


class ReceiveBuffer:
    """A receive buffer. The transport writes into `space`. The connection reads frames with `peek`
    and `consume`."""

    __slots__ = (
        "_buffer",
        "_end",
        "_filled",
        "_start",
        "_view",
        "frames",
        "max_frame",
        "min_frame",
        "wanted",
    )

    def __init__(self, max_frame: int) -> None:
        self.max_frame = max_frame
        self.min_frame = MIN_REQUEST
        self._set(bytearray())
        self._start = 0
        self._end = 0
        self._filled = False
        self.frames = 0
        """Number of frames consumed so far."""
        self.wanted = 0
        """Length of the next frame, prefix included; 0 while unknown."""

    @property
    def capacity(self) -> int:
        return len(self._buffer)

    @property
    def unread(self) -> int:
        return self._end - self._start

    @property
    def full(self) -> bool:
        """Whether the buffer would be full even after moving the unread bytes to the front."""
        return self.unread == len(self._buffer)

    def required(self) -> int:
        """The smallest capacity that holds the next frame."""
        return max(self.wanted, BASE_BYTES)

    def preferred(self) -> int:
        """The capacity that suits this connection's traffic. It is at least `required`."""
        required = self.required()
        if required >= long_frames.LEAST_BYTES:
            return required
        if required > CHUNK_BYTES:
            # Consecutive frames have similar sizes. Without headroom, each frame needs a new
            # buffer.
            return min(required + required // 8, self.max_frame + _PREFIX.size)
        if required > BASE_BYTES or self._filled:
            return CHUNK_BYTES
        return BASE_BYTES

    def resize(self, capacity: int) -> None:
        """Move the unread bytes into a new buffer of that capacity."""
        assert capacity >= self.unread
        is_for_one_frame = capacity == self.wanted >= long_frames.LEAST_BYTES
        fresh = long_frames.LongFrame(capacity) if is_for_one_frame else bytearray(capacity)
        unread = self.unread
        fresh[:unread] = self._view[self._start : self._end]
        self._set(fresh)
        self._start = 0
        self._end = unread
        self._filled = False

    def shrink(self) -> None:
        """Release an empty buffer."""
        assert self.unread == 0
        self.resize(0)

    def space(self) -> memoryview:
        """Return the free space for the next bytes. `capacity` must be at least `required`."""
        if self._start:
            unread = self.unread
            if unread:
                self._view[:unread] = self._view[self._start : self._end]
            self._start = 0
            self._end = unread
        assert self._end < len(self._buffer)
        return self._view[self._end :]

    def record_written(self, count: int) -> None:
        """Record that the transport has written `count` bytes into `space`."""
        self._end += count
        self._filled = self._end == len(self._buffer)

    def peek(self) -> memoryview | None:
        """The next frame without its length prefix; None while it is incomplete."""
        start = self._start
        have = self._end - start
        if have < _PREFIX.size:
            self.wanted = 0
            return None
        (size,) = _PREFIX.unpack_from(self._buffer, start)
        if size < self.min_frame or size > self.max_frame:
            allowed = f"{self.min_frame} to {self.max_frame}"
            raise FrameError(f"a frame of {size} bytes; the allowed size is {allowed}")
        if have < size + _PREFIX.size:
            self.wanted = size + _PREFIX.size
            return None
        self.wanted = size + _PREFIX.size
        return self._view[start + _PREFIX.size : start + _PREFIX.size + size]

    @property
    def next_api_key(self) -> int | None:
        """The API key of the frame after the one that `peek` returned, if it has arrived."""
        at = self._start + self.wanted + _PREFIX.size
        return api_key(self._view[at:]) if at + _KEY.size <= self._end else None

    def consume(self) -> None:
        """Drop the frame that `peek` returned."""
        self._start += self.wanted
        assert self._start <= self._end
        self.wanted = 0
        self.frames += 1
        if isinstance(self._buffer, long_frames.LongFrame):
            self.shrink()

    def copy_unread(self) -> bytes:
        return bytes(self._view[self._start : self._end])

    def clear(self) -> None:
        """Drop the unread bytes, after they have been handed to the native data path."""
        self._start = self._end = self.wanted = 0

    def restore(self, unread: bytes) -> None:
        """Add the unread bytes that the native data path has handed back."""
        end = self.unread + len(unread)
        self.resize(max(end, BASE_BYTES))
        self._view[self._end : end] = unread
        self._end = end

    def _set(self, buffer: bytearray) -> None:
        self._buffer = buffer
        self._view = memoryview(buffer)


def api_key(frame: memoryview) -> int:
    """Read the API key of a frame without decoding the rest."""
    key: int = _KEY.unpack_from(frame, 0)[0]
    return key
