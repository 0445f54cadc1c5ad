"""The entry after which a partition no longer knows the sequence numbers of earlier batches.

A producer counts its batches by the name of the topic. If a deleted topic returns under another
name, or after another topic has had its name, the counts in its log are no longer those of the
producers. A new batch would then be refused as out of order, or be taken for a duplicate and lost.

The metadata counts these events (`Topic.sequence_resets`). A leader whose log has a lower number
appends an entry with that count. The log decides, so that all replicas forget the same batches, and
only once. Like a membership, the entry takes effect when it is appended.

Mirrors and backups copy only batches, so they append an entry of their own, which may stand
elsewhere in the log. An entry therefore names the offset before which batches are forgotten.
Next: `producers`.
"""

from __future__ import annotations

from typing import NamedTuple

import msgspec


class Reset(NamedTuple):
    log_index: int
    number: int
    """The count of this cluster's topic. The reset of a mirror's source does not raise it."""
    offset: int
    """It lies beyond the log's end only while a mirror has yet to copy the batches before it."""


NO_RESET = Reset(-1, 0, 0)
_decoder = msgspec.msgpack.Decoder(tuple[int, int])


def encode(number: int, offset: int) -> bytes:
    """Returns the content of a SEQUENCE_RESET entry."""
    return msgspec.msgpack.encode((number, offset))


class Resets:
    """The reset in a log's snapshot, and the later ones."""

    __slots__ = ("_earlier", "last")

    def __init__(self, last: Reset = NO_RESET) -> None:
        self.last = last
        self._earlier: tuple[Reset, ...] = ()

    def record(self, index: int, content: bytes) -> None:
        """Applies an appended entry, unless a snapshot has covered it already."""
        if index > self.last.log_index:
            self._earlier += (self.last,)
            self.last = Reset(index, *_decoder.decode(content))

    def find(self, index: int) -> Reset:
        """Returns the last reset up to `index`, or else the one in the snapshot."""
        every = (*self._earlier, self.last)
        return next((one for one in reversed(every) if one.log_index <= index), every[0])

    def rollback(self, index: int) -> None:
        self.last = self.find(index)
        self._earlier = tuple(one for one in self._earlier if one < self.last)
