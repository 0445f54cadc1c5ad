"""Compresses and decompresses record batches in chunks, so that memory use stays bounded.

A few kilobytes can decompress to gigabytes, so every codec returns one chunk at a time and stops at
a limit. Batches are decompressed only for validation, compaction and recompression; consumers get
the batches as they are stored in the log. Next: `walker`, which reads the chunks.

Sources: Kafka's Compression classes (which framing its clients read), RFC 1952, RFC 8878.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Callable, Iterable, Iterator
from enum import IntEnum
from typing import Protocol

import cramjam
import lz4.frame
import zstandard


class Codec(IntEnum):
    """The low three bits of a batch's attributes."""

    NONE = 0
    GZIP = 1
    SNAPPY = 2
    LZ4 = 3
    ZSTD = 4


class CompressionError(Exception):
    """The payload is not valid for its codec."""


class TooLongError(CompressionError):
    """The decompressed data exceeds the limit."""

    def __init__(self, cap: int) -> None:
        super().__init__(f"grows beyond {cap} bytes")


CHUNK_BYTES = 128 * 1024
"""The maximum size of a decompressed chunk. A Snappy block is in memory as a whole, which is at
most `_SNAPPY_RATIO` times its stored size."""

_XERIAL_MAGIC = b"\x82SNAPPY\x00"
_XERIAL_HEADER_SIZE = 16  # magic, version, least compatible version
_XERIAL_BLOCK = 32 * 1024
_LENGTH = struct.Struct(">i")
_GZIP = 31  # zlib's window bits for a gzip header and trailer


# ------------------------------------------------------------------------------------ compressing


class Compressor(Protocol):
    """Compresses one payload incrementally."""

    def compress(self, data: bytes) -> bytes: ...
    def flush(self) -> bytes: ...


def compress(codec: Codec, payload: bytes) -> bytes:
    """Compress `payload` as Kafka's own producer would."""
    return b"".join(compressed(codec, [payload]))


def compressed(codec: Codec, chunks: Iterable[bytes], level: int | None = None) -> Iterator[bytes]:
    """Compresses a stream of chunks. `level` is as in Kafka's `compression.<codec>.level`."""
    if codec is Codec.NONE:
        yield from chunks
        return
    compressor = _COMPRESSORS[codec](_LEVELS[codec] if level is None else level)
    for chunk in chunks:
        yield compressor.compress(chunk)
    yield compressor.flush()


def is_default_level(codec: Codec, level: int) -> bool:
    return codec in (Codec.NONE, Codec.SNAPPY) or level == _LEVELS[codec]


class _Xerial:
    """Snappy in the framing of snappy-java, which all of Kafka's clients read."""

    def __init__(self, level: int) -> None:
        self._head = _XERIAL_MAGIC + struct.pack(">ii", 1, 1)
        self._rest = bytearray()

    def compress(self, data: bytes) -> bytes:
        self._rest += data
        whole = len(self._rest) // _XERIAL_BLOCK * _XERIAL_BLOCK
        return self._take(whole)

    def flush(self) -> bytes:
        return self._take(len(self._rest))

    def _take(self, size: int) -> bytes:
        out = bytearray(self._head)
        self._head = b""
        for at in range(0, size, _XERIAL_BLOCK):
            plain = bytes(self._rest[at : min(at + _XERIAL_BLOCK, size)])
            block = bytes(cramjam.snappy.compress_raw(plain))
            out += _LENGTH.pack(len(block)) + block
        del self._rest[:size]
        return bytes(out)


class _Lz4:
    """An LZ4 frame with independent blocks, since the Java client rejects linked blocks."""

    def __init__(self, level: int) -> None:
        if level == _LEVELS[Codec.LZ4]:  # Kafka uses the fast compressor at its default level
            level = 0
        self._frame = lz4.frame.LZ4FrameCompressor(block_linked=False, compression_level=level)
        self._head: bytes = self._frame.begin()

    def compress(self, data: bytes) -> bytes:
        head = self._head
        self._head = b""
        return head + bytes(self._frame.compress(data))

    def flush(self) -> bytes:
        return self._head + bytes(self._frame.flush())


_LEVELS = {Codec.GZIP: -1, Codec.SNAPPY: 0, Codec.LZ4: 9, Codec.ZSTD: 3}
"""Kafka's default compression levels. Snappy has no levels."""
_COMPRESSORS: dict[Codec, Callable[[int], Compressor]] = {
    Codec.GZIP: lambda level: zlib.compressobj(level, wbits=_GZIP),
    Codec.SNAPPY: _Xerial,
    Codec.LZ4: _Lz4,
    Codec.ZSTD: lambda level: zstandard.ZstdCompressor(level).compressobj(),
}


# ---------------------------------------------------------------------------------- decompressing


def decompress(codec: int, payload: memoryview, cap: int) -> bytes:
    """Decompress `payload` to at most `cap` bytes. Raises CompressionError."""
    return b"".join(decompressed(codec, payload, cap))


def decompressed(
    codec: int, payload: memoryview, cap: int, block_cap: int | None = None
) -> Iterator[bytes]:
    """Decompress a payload in chunks. The payload is fully verified only after the last chunk has
    been read. `block_cap` is a lower limit for a Snappy block, which is in memory as a whole."""
    reader = _READERS.get(codec)
    if reader is None:
        raise CompressionError(f"unknown codec {codec}")
    left = cap
    try:
        for chunk in reader(payload, block_cap or cap):
            left -= len(chunk)
            if left < 0:
                raise TooLongError(cap)
            yield chunk
    except _ERRORS as error:
        raise CompressionError(f"not {Codec(codec).name.lower()}: {error}") from error


_ERRORS = (
    EOFError,
    RuntimeError,
    ValueError,
    zlib.error,
    zstandard.ZstdError,
    cramjam.DecompressionError,
)


def _none(payload: memoryview, cap: int) -> Iterator[bytes]:
    for at in range(0, len(payload), CHUNK_BYTES):
        yield bytes(payload[at : at + CHUNK_BYTES])


def _gzip(payload: memoryview, cap: int) -> Iterator[bytes]:
    rest: memoryview | bytes = payload
    while rest:  # a payload may have several concatenated gzip members (RFC 1952, 2.2)
        member = zlib.decompressobj(wbits=_GZIP)
        while not member.eof:
            chunk = member.decompress(rest, CHUNK_BYTES)
            rest = member.unconsumed_tail
            if not chunk and not rest and not member.eof:
                raise EOFError("cut short")
            yield chunk
        rest = member.unused_data


def _snappy(payload: memoryview, cap: int) -> Iterator[bytes]:
    for block in _split_snappy(payload):
        yield from _none(_snappy_block(block, cap), cap)


def _split_snappy(payload: memoryview) -> Iterator[memoryview]:
    if payload[: len(_XERIAL_MAGIC)] != _XERIAL_MAGIC:  # librdkafka sends one raw block
        yield payload
        return
    at = _XERIAL_HEADER_SIZE
    while at < len(payload):
        if at + 4 > len(payload):
            raise EOFError("cut short")
        size = _LENGTH.unpack_from(payload, at)[0]
        at += 4
        if not 0 <= size <= len(payload) - at:
            raise EOFError("cut short")
        yield payload[at : at + size]
        at += size


def _snappy_block(block: memoryview, cap: int) -> memoryview:
    size = _snappy_size(block)
    if size > cap:
        raise TooLongError(cap)
    if size > _SNAPPY_RATIO * len(block):  # check before allocating the memory
        raise ValueError(f"a block of {len(block)} bytes cannot be decompressed to {size} bytes")
    return memoryview(cramjam.snappy.decompress_raw(block))


_SNAPPY_RATIO = 22
"""The maximum compression ratio: three bytes of a block expand to at most 64 bytes."""


def _snappy_size(block: memoryview) -> int:
    """Read the uncompressed size from the little-endian varint at the start of a block."""
    size = 0
    for position, byte in enumerate(block[:5]):
        size |= (byte & 0x7F) << (7 * position)
        if byte < 0x80:
            return size
    raise EOFError("no length")


def _lz4(payload: memoryview, cap: int) -> Iterator[bytes]:
    frame = lz4.frame.LZ4FrameDecompressor()
    rest: memoryview | bytes = payload
    while not frame.eof:
        chunk = bytes(frame.decompress(rest, CHUNK_BYTES))
        rest = b""
        if not chunk and frame.needs_input and not frame.eof:
            raise EOFError("cut short")
        yield chunk


def _zstd(payload: memoryview, cap: int) -> Iterator[bytes]:
    _check_zstd_frames(payload)
    # The window is allocated before any output is produced. Kafka's zstd library also limits the
    # window to 128 MiB.
    decompressor = zstandard.ZstdDecompressor(max_window_size=1 << 27)
    with decompressor.stream_reader(payload, read_across_frames=True) as stream:
        while chunk := stream.read(CHUNK_BYTES):
            yield chunk


def measure_window(codec: int, payload: memoryview) -> int:
    """Return how much of its output a decompressor keeps, if the payload decides that, or else 0.

    The result is also 0 for an invalid payload, which `decompressed` reports.
    """
    try:
        return _check_zstd_frames(payload) if codec == Codec.ZSTD else 0
    except _ERRORS:
        return 0


def measure_kept(codec: int, payload: memoryview) -> int:
    """Like `measure_window`, but for Snappy, return the size of the largest block."""
    if codec != Codec.SNAPPY:
        return measure_window(codec, payload)
    try:
        return max(map(_snappy_size, _split_snappy(payload)), default=0)
    except _ERRORS:
        return 0


def _check_zstd_frames(payload: memoryview) -> int:
    """Check that the last frame ends exactly with the payload, and return the largest window.

    The Python library accepts truncated data without an error, but Java's library fails on it. A
    frame is a sequence of blocks, each of which states its size.
    """
    at = 0
    window_bytes = 0
    while at < len(payload):
        head = payload[at : at + 18]
        if (
            len(head) >= 8 and bytes(head[1:4]) == b"\x2a\x4d\x18" and head[0] >> 4 == 5
        ):  # a skippable frame, which has no blocks
            at += 8 + int.from_bytes(head[4:8], "little")
            continue
        frame = zstandard.get_frame_parameters(head)
        window_bytes = max(window_bytes, frame.window_size)
        at += zstandard.frame_header_size(head)
        is_last = False
        while not is_last:
            block = int.from_bytes(payload[at : at + 3], "little")
            is_last = at + 3 > len(payload) or block & 1 == 1
            at += 3 + (1 if block & 6 == 2 else block >> 3)  # an RLE block has only one byte
        if frame.has_checksum:
            at += 4
    if at != len(payload):
        raise EOFError("cut short")
    return window_bytes


_READERS: dict[int, Callable[[memoryview, int], Iterator[bytes]]] = {
    Codec.NONE: _none,
    Codec.GZIP: _gzip,
    Codec.SNAPPY: _snappy,
    Codec.LZ4: _lz4,
    Codec.ZSTD: _zstd,
}
