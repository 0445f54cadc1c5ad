"""The framing of the inter-broker protocol. Each frame has this layout:

    u32 length   the number of bytes after this field
    u8  kind     HELLO, WELCOME, RAFT, REQUEST, RESPONSE, SOFT, BEATS, PIECE
    u64 id       correlation id of a request and its response, or of a frame's pieces; otherwise 0
    u32 head     length of the msgpack head
    u32 crc      CRC-32C of head and bulk (a batch's own CRC covers neither offset nor epoch)
    head         msgpack
    bulk         raw record batches

The length of a frame is checked before memory is allocated for it. The limit is low until the
handshake is complete, and `MAX_FRAME` afterwards. A frame with a bad length or CRC closes its
connection, and Raft and the callers then retry. If a peer disappears without closing the
connection, TCP keepalive and TCP_USER_TIMEOUT detect this within `DEAD_PEER_TIMEOUT_MS`.

Each received frame gets its own buffer, because the log cache keeps references to its record
batches. All small Raft messages that are sent to one broker in one turn (iteration) of the event
loop share a BEATS frame, whichever Raft group they belong to. Appends wait for their turn in a
`send_queue`, which may cut a frame into PIECE frames. Read next: `peer_connections`.
"""

from __future__ import annotations

import asyncio
import enum
import socket
import struct
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

import crc32c
import msgspec

from quorate_broker.core.raft.window import Pressure
from quorate_broker.interfaces.net.lent_sockets import LentSocket, LentSockets
from quorate_broker.interfaces.net.peers.pace import LinkMeter, Pace
from quorate_broker.interfaces.net.peers.pieces import Pieces
from quorate_broker.interfaces.net.peers.send_queue import SendQueue
from quorate_broker.shared import portability
from quorate_broker.shared.tcp import traffic, writing

if TYPE_CHECKING:
    from quorate_native import Returned

Buffer = writing.Buffer

MAX_FRAME = 128 * 1024 * 1024
MAX_HANDSHAKE_FRAME = 64 * 1024
DEAD_PEER_TIMEOUT_MS = 5_000
MAX_UNSENT = 64 * 1024 * 1024
MAX_QUEUED = 128 * 1024 * 1024
"""Further appends are dropped. `pace` keeps a queue far below this size."""
MAX_SMALL = 1_024
"""The maximum number of messages in one BEATS frame."""
_SCRATCH = 256 * 1024
_JOINED_BYTES = 16 * 1024
"""Up to this size, copying the frames of one turn costs less than writing them as many buffers."""
_HEADER = struct.Struct(">IBQII")
_AFTER_LENGTH = _HEADER.size - 4


class Kind(enum.IntEnum):
    HELLO = 1
    WELCOME = 2
    RAFT = 3
    REQUEST = 4
    RESPONSE = 5
    SOFT = 6
    BEATS = 7
    PIECE = 8


class RaftHead(msgspec.Struct, frozen=True, array_like=True):
    """A Raft message without its batches.

    A RAFT frame holds one message. A BEATS frame holds a list of messages that have no batches.
    """

    group: str
    message: bytes


class Frame(NamedTuple):
    kind: Kind
    correlation: int
    head: memoryview
    bulk: memoryview


class Arriving(NamedTuple):
    """A frame of which `size` bytes have arrived."""

    correlation: int
    size: int


class FrameError(Exception):
    """The peer sent an invalid frame, or a frame that is not allowed now."""


def encode(kind: Kind, correlation: int, head: bytes, bulk: Sequence[Buffer] = ()) -> list[Buffer]:
    """Encodes a frame as a list of buffers, without copying `bulk`."""
    crc = crc32c.crc32c(head)
    size = len(head)
    for buffer in bulk:
        crc = crc32c.crc32c(buffer, crc)
        size += len(buffer)
    length = _AFTER_LENGTH + size
    if length > MAX_FRAME:
        raise FrameError(f"a frame of {length} bytes is over the limit of {MAX_FRAME}")
    return [_HEADER.pack(length, kind, correlation, len(head), crc), head, *bulk]


def encode_piece(frame_id: int, piece: Sequence[Buffer]) -> list[Buffer]:
    return encode(Kind.PIECE, frame_id, b"", piece)


class FrameReader:
    """Splits a stream into frames: read into `buffer()`, then call `filled(n)`.

    Small frames are received in a shared buffer and copied out once. A frame that does not fit gets
    its own buffer, and the rest of the frame is read directly into that buffer.
    """

    def __init__(self) -> None:
        self._scratch = bytearray()
        """The shared buffer. It is allocated on the first read, so failed connections use no
        memory."""
        self._have = 0
        self._big: bytearray | None = None
        self._big_have = 0
        self._pieces = Pieces()
        self.limit = MAX_FRAME

    def buffer(self) -> memoryview:
        if self._big is not None:
            return memoryview(self._big)[self._big_have :]
        if not self._scratch:
            self._scratch = bytearray(_SCRATCH)
        return memoryview(self._scratch)[self._have :]

    def filled(self, count: int) -> list[Frame]:
        """The frames completed by these `count` bytes. Raises FrameError."""
        if self._big is not None:
            self._big_have += count
            if self._big_have < len(self._big):
                return []
            frame = parse(memoryview(self._big))
            self._big = None
            return self._join([frame])
        self._have += count
        return self._join(self._cut())

    def _join(self, frames: list[Frame]) -> list[Frame]:
        """Replaces the pieces with the frames that they complete."""
        joined = []
        for frame in frames:
            if frame.kind is not Kind.PIECE:
                joined.append(frame)
                continue
            try:
                whole = self._pieces.add(frame.correlation, frame.bulk, self.limit)
            except ValueError as error:
                raise FrameError(str(error)) from error
            if whole is not None:
                joined.append(parse(memoryview(whole)))
        return joined

    def find_arriving(self) -> Arriving | None:
        """Return the frame that has arrived in part, if its header is complete."""
        start, size = (
            (self._scratch, self._have) if self._big is None else (self._big, self._big_have)
        )
        return Arriving(_HEADER.unpack_from(start)[2], size) if size >= _HEADER.size else None

    def copy_unread(self) -> bytes:
        """Return a stream with the bytes of the incomplete frames that have arrived so far."""
        unfinished = self._pieces.unfinished.items()
        pieces = [part for key, frame in unfinished for part in encode_piece(key, [frame])]
        last = self._scratch[: self._have] if self._big is None else self._big[: self._big_have]
        return b"".join([*pieces, last])

    def _cut(self) -> list[Frame]:
        frames: list[Frame] = []
        at = 0
        while self._have - at >= 4:
            size = 4 + int.from_bytes(self._scratch[at : at + 4], "big")
            if not _HEADER.size <= size <= self.limit + 4:
                raise FrameError(f"a frame claims an invalid length of {size} bytes")
            if size > self._have - at:
                if size > _SCRATCH:
                    self._grow(at, size)
                    return frames
                break
            frames.append(parse(memoryview(bytes(memoryview(self._scratch)[at : at + size]))))
            at += size
        rest = self._have - at
        if at and rest:
            self._scratch[:rest] = self._scratch[at : self._have]
        self._have = rest
        return frames

    def _grow(self, at: int, size: int) -> None:
        self._big = bytearray(size)
        self._big_have = self._have - at
        self._big[: self._big_have] = memoryview(self._scratch)[at : self._have]
        self._have = 0


def parse(frame: memoryview) -> Frame:
    """Parses a whole frame, including its length field. Raises FrameError."""
    if len(frame) < _HEADER.size:
        raise FrameError(f"a frame has an invalid length of {len(frame)} bytes")
    _, kind, correlation, head_size, crc = _HEADER.unpack_from(frame)
    body = frame[_HEADER.size :]
    if head_size > len(body):
        raise FrameError(f"a head of {head_size} bytes in a body of {len(body)}")
    if crc32c.crc32c(body) != crc:
        raise FrameError("a frame's CRC does not match its bytes")
    try:
        return Frame(Kind(kind), correlation, body[:head_size], body[head_size:])
    except ValueError:
        raise FrameError(f"a frame of unknown kind {kind}") from None


class RpcProtocol(asyncio.BufferedProtocol):
    """A connection between brokers. It calls a callback for each received frame, and writes to the
    socket once per turn of the event loop.
    """

    def __init__(
        self,
        on_frame: Callable[[RpcProtocol, Frame], None],
        on_lost: Callable[[RpcProtocol], None],
        on_connected: Callable[[RpcProtocol], None] = lambda _: None,
    ) -> None:
        self._on_connected = on_connected
        self._on_frame = on_frame
        self._on_lost = on_lost
        self._reader = FrameReader()
        self._reader.limit = MAX_HANDSHAKE_FRAME
        self._pending: list[Buffer] = []
        self._pending_size = self._written_bytes = 0
        self._small: list[RaftHead] = []
        self._queue = SendQueue(encode_piece)
        self._meter = LinkMeter()
        self._pace: Pace | None = None
        self._for_link: list[tuple[str, bool, Sequence[Buffer]]] = []
        """The frames of this turn that go to the queue of the native data path."""
        self._is_flush_due = self._is_paused = False
        self.on_backlog: Callable[[RpcProtocol, bool], None] = lambda _, __: None
        """Called with whether Python's queue is over its budget."""
        self._transport: asyncio.Transport | None = None
        self._loop = asyncio.get_running_loop()
        self._link: LentSocket | None = None
        """The socket's handle in the native data path, or None while Python serves the socket."""
        self.on_bytes: Callable[[], None] = lambda: None
        """Called when bytes arrive, because a frame can take long on a slow link."""
        self.lost_reason = "it closed the connection"

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        transport.set_write_buffer_limits(high=0)
        _detect_dead_peer(transport.get_extra_info("socket"))
        self._on_connected(self)

    @property
    def certified(self) -> object:
        """The identity in the peer's certificate, or None without TLS."""
        return self._transport.get_extra_info("principal") if self._transport else None

    @property
    def peer_host(self) -> str:
        """The peer's address; empty when disconnected."""
        name = self._transport.get_extra_info("peername") if self._transport else None
        return str(name[0]) if name else ""

    def accept_long_frames(self) -> None:
        """Raise the frame limit to `MAX_FRAME`, once the handshake is complete."""
        self._reader.limit = MAX_FRAME

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._queue = SendQueue(encode_piece)
        self.on_backlog(self, False)
        if self._link is not None:
            self._link.sockets.close(self._link)
        self._on_lost(self)

    def lend(self, sockets: LentSockets) -> int | None:
        """Hand the socket over to the native data path, after sending the queued frames.

        Returns the socket's id, or None if the socket cannot be handed over now.
        """
        if self._transport is None or self._transport.is_closing():
            return None
        self.flush()
        if self._link is None:
            if self._queue.size:
                return None
            unread = self._reader.copy_unread()
            self._link = sockets.lend(self, self._transport, unread, sockets.path.adopt_link)
            if self._link is None:
                return None
            self._link.on_frame = self._receive_frame
            self._reader = FrameReader()
            _set_lent_pace(self._link, self._queue.pace)
        return self._link.id

    def find_lent_frame_ms(self) -> int | None:
        """Return when the native data path last received bytes, or None if it has no loan."""
        return None if self._link is None else self._link.path.find_received_ms(self._link.id)

    def _receive_frame(self, frame: bytes) -> None:
        self.on_bytes()
        try:
            if self._transport is not None and not self._transport.is_closing():
                self._on_frame(self, parse(memoryview(frame)))
        except FrameError:
            self.close()

    def returned(self, returned: Returned) -> None:
        """Implements `lent_sockets.Owner`. The data path returns a connection between brokers only
        after that connection has ended."""
        self.abort()

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._reader.buffer()

    def buffer_updated(self, nbytes: int) -> None:
        self.on_bytes()
        try:
            for frame in self._reader.filled(nbytes):
                self._on_frame(self, frame)
        except FrameError:
            self.close()

    def eof_received(self) -> None:
        """Abort the connection: the peer has disconnected and will not read unsent frames."""
        self.abort()

    def send(self, buffers: Sequence[Buffer]) -> bool:
        """Send a frame at the end of this turn of the event loop.

        Returns False if the connection is closed or the send buffer is full.
        """
        if not self._can_send():
            return False
        if self._small:  # pack the earlier small messages first, to preserve the order
            self._pack_small()
        self._pending.extend(buffers)
        self._pending_size += sum(map(len, buffers))
        return True

    def send_in_turn(self, group: str, is_catch_up: bool, buffers: Sequence[Buffer]) -> bool:
        """Like `send`, for a frame that waits for its turn. See `send_queue`."""
        if self._queue.size > MAX_QUEUED or not self._can_send():
            return False
        if self._link is None:
            self._queue.add(group, is_catch_up, buffers)
        else:
            self._for_link.append((group, is_catch_up, buffers))
        return True

    def find_pressure(self, group: str) -> Pressure:
        if self._link is None:
            return self._queue.find_pressure(group)
        return Pressure(self._link.path.find_pressure(self._link.id, group))

    def is_queued(self, group: str) -> bool:
        """Whether a frame of this group waits for its turn."""
        if self._link is None:
            return self._queue.has_frames(group)
        return self._link.path.has_frames(self._link.id, group)

    def count_written(self) -> int:
        """Return the position in Python's stream behind the last frame that has had its turn."""
        return self._written_bytes + self._pending_size

    def count_delivered(self) -> int:
        """Return the position up to which the other side has acknowledged that stream."""
        transport = self._transport
        return self._written_bytes - traffic.count_undelivered(transport) if transport else 0

    def find_arriving(self) -> Arriving | None:
        return self._reader.find_arriving()

    def adjust_pace(self, most_bytes: int, now_ms: int) -> None:
        """Adapt the queue and the kernel's buffer to the speed of the link, and to the memory."""
        if self._transport is None or self._transport.is_closing():
            return
        sock = self._transport.get_extra_info("socket")
        pace = self._meter.choose_pace(portability.read_tcp_progress(sock), now_ms)
        pace = pace.fit(most_bytes)
        if pace != self._pace:
            self._set_pace(sock, pace)

    def _set_pace(self, sock: socket.socket, pace: Pace) -> None:
        portability.limit_unsent_bytes(sock, pace.kernel_bytes)
        self._pace = self._queue.pace = pace
        if self._link is None:
            self._send_turns()
        else:
            _set_lent_pace(self._link, pace)

    def pause_writing(self) -> None:
        self._is_paused = True

    def resume_writing(self) -> None:
        self._is_paused = False
        self._send_turns()

    def _send_turns(self) -> None:
        transport = self._transport
        queue = self._queue
        while queue.size and transport and not (self._is_paused or transport.is_closing()):
            self._written_bytes += sum(map(len, turn := queue.take()))
            writing.write(transport, turn)
        self.on_backlog(self, queue.is_over_budget)

    def send_small(self, head: RaftHead) -> bool:
        """Send a small Raft message. All small messages of one turn of the event loop share a
        frame."""
        if not self._can_send():
            return False
        self._small.append(head)
        if len(self._small) >= MAX_SMALL:
            self._pack_small()
        return True

    def _can_send(self) -> bool:
        """Whether the send buffer has room; if so, schedules a flush for the end of this turn."""
        transport = self._transport
        if transport is None or transport.is_closing():
            return False
        if self._pending_size + transport.get_write_buffer_size() > MAX_UNSENT:
            return False
        if not self._is_flush_due:
            self._is_flush_due = True
            self._loop.call_soon(self.flush)
        return True

    def _pack_small(self) -> None:
        heads = self._small
        self._small = []
        frame = encode(Kind.BEATS, 0, msgspec.msgpack.encode(heads))
        self._pending.extend(frame)
        self._pending_size += sum(map(len, frame))

    def flush(self) -> None:
        """Write the frames of this turn immediately."""
        if self._small:
            self._pack_small()
        self._written_bytes += self._pending_size
        if 0 < self._pending_size <= _JOINED_BYTES:
            self._pending = [b"".join(self._pending)]
        pending = self._pending
        self._pending = []
        self._pending_size = 0
        for_link = self._for_link
        self._for_link = []
        self._is_flush_due = False
        if self._transport is None:
            return
        if self._link is None:
            if pending:
                writing.write(self._transport, pending)
            if self._queue.size:
                self._send_turns()
            return
        if pending:
            self._link.path.send(self._link.id, pending)
        if for_link:
            self._link.path.send_in_turn(self._link.id, for_link)

    def close(self) -> None:
        if self._transport is not None:
            self._transport.close()

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()


def _set_lent_pace(link: LentSocket, pace: Pace) -> None:
    link.path.set_pace(link.id, pace.piece_bytes, pace.budget_bytes, pace.limit_bytes, pace.may_cut)


def _detect_dead_peer(sock: socket.socket | None) -> None:
    if sock is None:
        return
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    portability.set_keepalive_times(sock, DEAD_PEER_TIMEOUT_MS)
