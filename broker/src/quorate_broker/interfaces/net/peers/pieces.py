"""Joins the pieces into which `send_queue` cuts long frames. This module does no I/O."""

from __future__ import annotations

MAX_UNFINISHED = 16_384
"""The maximum number of frames of one connection that have arrived in part."""


class Pieces:
    """The unfinished frames of one connection, by the id in their pieces."""

    def __init__(self) -> None:
        self.unfinished: dict[int, bytearray] = {}
        self._size = 0

    def add(self, frame_id: int, piece: memoryview, max_frame: int) -> bytearray | None:
        """Returns the frame that this piece completes. Raises ValueError."""
        frame = self.unfinished.setdefault(frame_id, bytearray())
        frame += piece
        self._size += len(piece)
        size = 4 + int.from_bytes(frame[:4], "big")
        if not 4 <= len(frame) <= size <= max_frame + 4:
            raise ValueError(f"{len(frame)} bytes have arrived of a frame of {size} bytes")
        if self._size > 2 * max_frame or len(self.unfinished) > MAX_UNFINISHED:
            raise ValueError(f"{len(self.unfinished)} unfinished frames have {self._size} bytes")
        if len(frame) < size:
            return None
        self._size -= size
        return self.unfinished.pop(frame_id)
