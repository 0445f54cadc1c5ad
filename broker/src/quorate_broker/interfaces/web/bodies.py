"""Reads and decompresses the body of a request, with a size limit and a timeout.

The size limit applies before and after decompression: a body is decompressed piece by piece and is
refused as soon as it exceeds the limit. Errors are HTTPExceptions, which each API formats in its
own way. Read next: `json_text`.
"""

from __future__ import annotations

import contextlib
import zlib
from collections.abc import AsyncGenerator, Callable, Iterator

from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request

from quorate_broker.shared import pacing, silence

PIECE_BYTES = 256 * 1024
"""The amount that is decompressed in one step, which takes the event loop about a millisecond."""
CODINGS = "gzip, deflate"
# zlib's `wbits` values
_GZIP = 31
_ZLIB = zlib.MAX_WBITS
_DEFLATE = -zlib.MAX_WBITS


def _ignore_size(size: int) -> None:
    """The default `count` callback of `read_into`, which does nothing."""


async def read_into(
    body: bytearray,
    request: Request,
    max_bytes: int,
    seconds: float,
    count: Callable[[int], None] = _ignore_size,
) -> None:
    """Append the request's body to `body`. `count` is called with the size of each piece, and may
    raise an exception to reject the request.

    Raises HTTPException: 400 (the body is truncated or does not match its Content-Encoding), 408
    (no byte for `seconds`), 413 (too large) or 415 (unsupported Content-Encoding).
    """
    unpacker = _unpacker(request.headers.get("content-encoding", ""))
    length = request.headers.get("content-length", "")
    if length.isdecimal() and int(length[:20]) > max_bytes:
        raise _too_long(max_bytes)
    try:
        async with (
            silence.Timeout(seconds),
            contextlib.aclosing(_pieces(request, unpacker, max_bytes)) as pieces,
        ):
            async for piece in pieces:
                body += piece
                count(len(piece))
                if len(body) > max_bytes:
                    raise _too_long(max_bytes)
    except TimeoutError:
        raise HTTPException(408, f"no more of the body arrived for {seconds} s") from None
    except ClientDisconnect:
        raise HTTPException(400, "the connection was closed before the end of the body") from None
    except (ValueError, zlib.error) as error:
        coding = request.headers["content-encoding"]
        raise HTTPException(400, f"Content-Encoding is {coding}, but {error}") from None


async def _pieces(
    request: Request, unpacker: Unpacker | None, max_bytes: int
) -> AsyncGenerator[bytes]:
    received = 0
    pacer = pacing.Pacer()
    async for chunk in request.stream():
        silence.note_progress()
        received += len(chunk)
        if received > max_bytes:
            raise _too_long(max_bytes)
        if unpacker is None:
            yield chunk
            continue
        async for piece in pacer.each(unpacker.unpack(chunk)):
            yield piece
    if unpacker is not None:
        unpacker.finish()


async def read(request: Request, max_bytes: int, seconds: float) -> bytes:
    """Read the whole body. Raises the same errors as `read_into`."""
    body = bytearray()
    await read_into(body, request, max_bytes, seconds)
    return bytes(body)


async def discard(request: Request, max_bytes: int, seconds: float) -> None:
    """Read and drop the rest of a body, if there is any. If a connection is closed with unread
    bytes, it is reset, and the client cannot read the response."""
    # Starlette raises RuntimeError if the body has already ended.
    with contextlib.suppress(TimeoutError, ClientDisconnect, HTTPException, RuntimeError):
        async with silence.Timeout(seconds):
            async for _ in _pieces(request, None, max_bytes):
                pass


def _too_long(max_bytes: int) -> HTTPException:
    return HTTPException(413, f"the body is longer than {max_bytes} bytes")


def _unpacker(content_encoding: str) -> Unpacker | None:
    """Return the decompressor for a Content-Encoding, or None if the body is not compressed."""
    coding = content_encoding.strip().lower()
    if coding in ("", "identity"):
        return None
    if coding in ("gzip", "x-gzip", "deflate"):
        return Unpacker(coding)
    raise HTTPException(
        415,
        f"Content-Encoding {content_encoding!r} is not supported: send {CODINGS}, or an "
        "uncompressed body",
        headers={"Accept-Encoding": CODINGS},  # RFC 9110, 15.5.16
    )


class Unpacker:
    """Decompresses a body. Its methods raise ValueError or zlib.error."""

    def __init__(self, coding: str) -> None:
        self._formats = () if coding == "deflate" else (_GZIP,)
        self._stream = None if coding == "deflate" else zlib.decompressobj(_GZIP)

    def unpack(self, data: bytes) -> Iterator[bytes]:
        """Decompress the next bytes, in pieces of at most PIECE_BYTES."""
        while data:
            if self._stream is None:
                self._stream = zlib.decompressobj(*(self._formats or (_deflate_format(data),)))
            yield (piece := self._stream.decompress(data, PIECE_BYTES))
            data = self._stream.unconsumed_tail
            while len(piece) == PIECE_BYTES and not data:  # zlib may have more output
                yield (piece := self._stream.decompress(b"", PIECE_BYTES))
            if self._stream.eof and self._stream.unused_data:
                if not self._formats:
                    raise ValueError("extra data follows the end of the compressed data")
                data = self._stream.unused_data  # the next gzip member
                self._stream = None

    def finish(self) -> None:
        """Check that the compressed data is complete at the end of the request."""
        if self._stream is None or not self._stream.eof:
            raise ValueError("the compressed data ends in the middle")


def _deflate_format(data: bytes) -> int:
    """Detect the format of a "deflate" body. RFC 9110 requires the zlib format, but some clients
    send raw deflate data.
    """
    return _ZLIB if data[0] & 0x0F == zlib.DEFLATED else _DEFLATE
