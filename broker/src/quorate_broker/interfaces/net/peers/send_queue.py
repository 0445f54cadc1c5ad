"""Decides in which order the appends for one other broker leave. This module does no I/O.

The kernel holds only a few pieces (`pace`), so that a later frame can still overtake the others:

- New entries go first. Entries for followers that catch up get one turn in `CATCH_UP_TURNS`.
- Topics take turns of one piece. A topic that had nothing queued goes before the next turn.
- The partitions of a topic take turns of one frame. The frames of a partition keep their order.
- A frame that is longer than a piece is cut into PIECE frames, which the receiver joins again.

The native extension has the same queue, in `native/src/lending/send_queue.rs`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from quorate_broker.core.raft.window import Pressure
from quorate_broker.interfaces.net.peers.pace import Pace
from quorate_broker.shared.tcp.writing import Buffer

CATCH_UP_TURNS = 8
EncodePiece = Callable[[int, Sequence[Buffer]], list[Buffer]]
"""Returns the frame for some bytes of the long frame with this id."""


@dataclass(slots=True)
class _Frame:
    buffers: deque[Buffer]
    size: int
    """The number of bytes that are still to be sent."""
    is_catch_up: bool
    id: int = 0
    """The id in its pieces, or 0 if it has not been cut."""

    def cut(self, size: int) -> list[Buffer]:
        piece: list[Buffer] = []
        while size:
            view = memoryview(self.buffers.popleft())
            if len(view) > size:
                self.buffers.appendleft(view[size:])
            piece.append(view[:size])
            size -= len(piece[-1])
        return piece


@dataclass(slots=True)
class _Lane:
    """The groups whose next frame is of one kind, by topic."""

    topics: dict[str, deque[str]] = field(default_factory=dict)
    new: deque[str] = field(default_factory=deque)
    old: deque[str] = field(default_factory=deque)


class SendQueue:
    """The frames that wait for one connection."""

    def __init__(self, encode_piece: EncodePiece) -> None:
        self.pace = Pace()
        self.size = 0
        self._encode_piece = encode_piece
        self._frames: dict[str, deque[_Frame]] = {}
        self._lanes = _Lane(), _Lane()
        """The lanes of new entries, and of catch-up."""
        self._live_bytes = 0
        self._topic_bytes: dict[str, int] = {}
        """The parts of `_live_bytes`. Catch-up does not count, because no producer waits for it."""
        self._turns = self._last_id = 0

    def add(self, group: str, is_catch_up: bool, buffers: Sequence[Buffer]) -> None:
        frame = _Frame(deque(buffers), sum(map(len, buffers)), is_catch_up)
        self._count(_find_topic(group), frame, frame.size)
        frames = self._frames.setdefault(group, deque())
        frames.append(frame)
        if len(frames) == 1:
            self._line_up(group)

    def has_frames(self, group: str) -> bool:
        return group in self._frames

    @property
    def is_over_budget(self) -> bool:
        return self._live_bytes > self.pace.budget_bytes

    def find_pressure(self, group: str) -> Pressure:
        topic_bytes = self._topic_bytes.get(_find_topic(group), 0)
        if (
            not self.is_over_budget
            or topic_bytes * len(self._topic_bytes) <= self.pace.budget_bytes
        ):
            return Pressure.NONE
        return Pressure.FULL if self._live_bytes > self.pace.limit_bytes else Pressure.BACKLOG

    def take(self) -> list[Buffer]:
        """Returns the whole frames of the next turn."""
        live, catch_up = self._lanes
        self._turns += 1
        is_due = catch_up.topics and self._turns % CATCH_UP_TURNS == 0
        lane = catch_up if is_due or not live.topics else live
        taken: list[Buffer] = []
        has_old = bool(lane.old)
        room = self.pace.piece_bytes
        while lane.new and room > 0:
            room = self._serve(lane, lane.new.popleft(), room, taken)
        if has_old:
            self._serve(lane, lane.old.popleft(), self.pace.piece_bytes, taken)
        return taken

    def _serve(self, lane: _Lane, topic: str, room: int, taken: list[Buffer]) -> int:
        """Gives a topic its turn, and returns the remaining room."""
        groups = lane.topics[topic]
        while groups and room > 0:
            frames = self._frames[groups[0]]
            frame = frames[0]
            size = min(frame.size, self.pace.piece_bytes) if self.pace.may_cut else frame.size
            if size < frame.size and not frame.id:
                frame.id = self._last_id = self._last_id + 1
            taken += self._encode_piece(frame.id, frame.cut(size)) if frame.id else frame.buffers
            frame.size -= size
            room -= size
            self._count(topic, frame, -size)
            if not frame.size:
                frames.popleft()
                self._line_up(groups.popleft())
        if groups:
            lane.old.append(topic)
        else:
            del lane.topics[topic]
        return room

    def _line_up(self, group: str) -> None:
        """Puts a group into the lane of its next frame."""
        if not (frames := self._frames[group]):
            del self._frames[group]
            return
        live, catch_up = self._lanes
        lane = catch_up if frames[0].is_catch_up else live
        topic = _find_topic(group)
        if topic not in lane.topics:
            lane.topics[topic] = deque()
            lane.new.append(topic)
        lane.topics[topic].append(group)

    def _count(self, topic: str, frame: _Frame, change: int) -> None:
        self.size += change
        if not frame.is_catch_up:
            self._live_bytes += change
            if left := self._topic_bytes.pop(topic, 0) + change:
                self._topic_bytes[topic] = left


def _find_topic(group: str) -> str:
    """The name of a group is its topic's id and its partition's number."""
    return group.rpartition("-")[0]
