"""A TLS layer between a TCP transport and a protocol that is unaware of TLS.

    socket -> asyncio's transport -> TlsConnection -> net.clients, uvicorn, net.peers
                                     (its transport)

asyncio's own `SSLProtocol` has three drawbacks. First, each connection holds 256 KiB, even when it
is idle. Second, a response of 50 MB is encrypted in one turn (iteration) of the event loop, and
both the ciphertext and the plaintext then stay in memory until the client has read the response.
Third, failed handshakes are not logged.

In this module, all connections of a port share one buffer, and a response is encrypted only as fast
as the client reads it. Only a few handshakes run in each turn of the event loop. Without this
limit, a thousand clients reconnecting after a restart would block this broker's heartbeats for a
second.

A connection is *lent* while the native data path (the Rust extension) serves its socket. A
`TlsServer` serves one port. Read next: `certificates`, `record_layers`.
"""

from __future__ import annotations

import asyncio
import ssl
from collections import deque
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

from quorate_broker.shared import loop_load
from quorate_broker.shared.config.tls_files import TlsFiles
from quorate_broker.shared.tcp.admission import STALLED_S, Newcomers, Places, add_reserve
from quorate_broker.shared.tcp.certificates import Read, server_context
from quorate_broker.shared.tcp.record_layers import (
    NativeRecords,
    OpenSslRecords,
    allow_native_records,
)
from quorate_broker.shared.tcp.reloading import CHECK_INTERVAL_S, FileReloader, LoadedFile
from quorate_broker.shared.tcp.writing import Buffer

if TYPE_CHECKING:
    from quorate_native import Returned, TlsSession

HANDSHAKE_TIMEOUT_S = 10.0
"""The time that the peer has for a handshake. The time in this side's queues does not count."""
_LEAST_EXTENSION_S = 0.1
LINGER_S = 5.0
"""After a peer has closed its side of the stream, it has this long to read the remaining data."""
HANDSHAKES_PER_TURN = 4
"""The most handshake steps in one turn of the event loop. An RSA signature takes about 1 ms."""
MAX_HANDSHAKES = 2_000
"""The maximum number of concurrent handshakes on one port. Refused clients retry."""
MAX_HANDSHAKES_PER_IP = 500
_PLACES_PER_BEGUN = 4
HANDSHAKE_BYTES = 60 << 10
"""The memory of a connection in the middle of its handshake."""
RECORD_BYTES = 16 * 1024
"""The longest TLS record."""
CHUNK_BYTES = 64 * 1024
"""The maximum number of bytes that are encrypted in one call. Larger chunks would use more memory
without being faster."""
TURN_BYTES = 1024 * 1024
"""The maximum number of bytes that a connection encrypts in one turn of the event loop."""
HIGH_WATER_BYTES = 64 * 1024
_RECEIVED_BYTES = 256 * 1024
"""The maximum size of one read from a socket. Large reads save CPU, because one system call costs
about as much as decrypting ten small TLS records."""
_LEAST_READ_BYTES = RECORD_BYTES + 256
_PART_BYTES = 64 * 1024
"""The maximum number of received bytes that are passed to OpenSSL in one call. OpenSSL keeps a
buffer of this size for each connection."""

_NO_TLS = "the other end does not speak TLS"
_DAMAGED = "a TLS record is damaged"
_EXPLANATIONS = {
    "DECRYPTION_FAILED_OR_BAD_RECORD_MAC": _DAMAGED,
    "HTTP_REQUEST": _NO_TLS,
    "PACKET_LENGTH_TOO_LONG": _NO_TLS,
    "RECORD_LAYER_FAILURE": _NO_TLS,
    "UNEXPECTED_MESSAGE": _NO_TLS,
    "WRONG_VERSION_NUMBER": _NO_TLS,
    "NO_SHARED_CIPHER": "no cipher suite in common",
    "PEER_DID_NOT_RETURN_A_CERTIFICATE": "the other end has no certificate",
    "TOO_MANY_RECORDS_WITHOUT_DATA": "too many empty TLS records or key updates in a row",
    "UNSUPPORTED_PROTOCOL": "no TLS version in common",
}
"""Readable explanations of OpenSSL's reason codes."""

Protocol = asyncio.Protocol | asyncio.BufferedProtocol
ReportFailure = Callable[[str, str], None]
"""A callback that takes the peer's address and the reason for the failure."""
Identify = Callable[[bytes], object]
"""A callback that identifies a peer by its certificate (DER), or raises ValueError to refuse it."""


def host_of(transport: asyncio.BaseTransport) -> str:
    """Return the peer's address."""
    peer = transport.get_extra_info("peername")
    return str(peer[0]) if isinstance(peer, tuple) else ""


def no_identity(certificate: bytes) -> object:
    """The default `Identify` callback, for ports that do not request client certificates."""
    return None


class Endpoint:
    """The receive buffer and the handshake queue that the connections of one port share."""

    def __init__(
        self,
        report_failure: ReportFailure,
        identify: Identify = no_identity,
        report_broken: ReportFailure | None = None,
    ) -> None:
        """`report_broken` is called for failures after a handshake. It defaults to
        `report_failure`."""
        self.report_failure = report_failure
        self.report_broken = report_broken or report_failure
        self.identify = identify
        self.received = memoryview(bytearray(_RECEIVED_BYTES))
        self.handshakes: dict[TlsConnection, asyncio.Transport] = {}
        """The handshakes that are in progress."""
        self.max_begun = MAX_HANDSHAKES
        """The limit on the handshakes that have had their first step, and so take most memory."""
        self._begun: Places[TlsConnection] = Places()
        self._places: Places[TlsConnection] = Places()
        self._waiting: deque[TlsConnection] = deque()
        """The handshakes that wait for a later step. They go first, so that no work is lost."""
        self._new: Newcomers[TlsConnection] = Newcomers()
        self._is_scheduled = False

    @property
    def _max_places(self) -> int:
        return min(MAX_HANDSHAKES, _PLACES_PER_BEGUN * self.max_begun)

    def has_place(self, host: str) -> bool:
        """Whether a further socket should be served now. Half of the places stay free for the
        sockets that are accepted, and have not reached `begin` yet."""
        places = self._places
        if len(places) <= places.find_limit(host, self._max_places // 2):
            return True
        return places.find_oldest().is_stalled()

    def begin(self, connection: TlsConnection, transport: asyncio.Transport) -> str | None:
        """Register a handshake in progress. Returns the reason for refusing it, or None."""
        if connection in self.handshakes:
            return None
        self.handshakes[connection] = transport
        host = host_of(transport)
        self._places.add(connection, host)
        if self._places.count(host) > MAX_HANDSHAKES_PER_IP:
            why = f"{MAX_HANDSHAKES_PER_IP} handshakes are in progress from this address"
        elif self._places.is_overfull(host, self._max_places):
            why = f"{len(self._places) - 1} handshakes are in progress"
        else:
            return None
        if (victim := self._places.choose_victim(host, TlsConnection.is_stalled)) is None:
            self._places.discard(connection)
            return why
        victim.give_way(self.handshakes[victim], why)
        return None

    def end(self, connection: TlsConnection) -> None:
        """Stop counting a handshake, because it is complete or its connection was closed."""
        self._new.discard(connection)
        self._places.discard(connection)
        self.handshakes.pop(connection, None)
        if connection in self._begun:
            self._begun.discard(connection)
            self._schedule()

    def wait(self, connection: TlsConnection, is_first: bool) -> None:
        """Queue the next step of a connection's handshake."""
        if is_first:
            self._new.add(connection, host_of(connection), asyncio.get_running_loop().time())
        else:
            self._waiting.append(connection)
        self._schedule()

    def close(self) -> None:
        """Abort the handshakes in progress. Established connections are left to their protocols."""
        for transport in list(self.handshakes.values()):
            transport.abort()

    def _find_next_host(self) -> str | None:
        """Returns the address that may begin a handshake. One with few may use the reserve."""
        begun = self._begun
        if len(begun) >= add_reserve(self.max_begun):
            return None
        return self._new.find_next_host(
            lambda host: len(begun) < begun.find_limit(host, self.max_begun)
        )

    def _schedule(self) -> None:
        if not self._is_scheduled and (self._waiting or self._find_next_host() is not None):
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._continue)

    def _take_next(self) -> TlsConnection | None:
        if self._waiting:
            return self._waiting.popleft()
        if (host := self._find_next_host()) is None:
            return None
        chosen = self._new.take(host, asyncio.get_running_loop().time())
        self._begun.add(chosen, host)
        return chosen

    def _continue(self) -> None:
        self._is_scheduled = False
        try:
            for _ in range(HANDSHAKES_PER_TURN):
                if (waiting := self._take_next()) is None:
                    break
                loop_load.measure_connection(host_of(waiting), waiting.continue_handshake)
        finally:  # an error in one protocol must not stop the handshakes of others
            self._schedule()


class TlsServer:
    """The server side of TLS on one port. The constructor can raise CertificateError."""

    def __init__(
        self,
        name: str,
        files: TlsFiles,
        report_failure: ReportFailure,
        identify: Identify = no_identity,
        is_native: bool = False,
    ) -> None:
        """If `is_native` is true, the native extension does the encryption where possible, so that
        connections can be lent to the native data path."""

        def build(files: TlsFiles, read: Read) -> ssl.SSLContext:
            context = server_context(files, read)
            return allow_native_records(context) if is_native else context

        self.is_optional = files.is_optional
        self._context = FileReloader(name, files, build)
        self._endpoint = Endpoint(report_failure, identify)
        self._timer: asyncio.TimerHandle | None = None

    def on_broken(self, report: ReportFailure) -> None:
        """Report failures after a handshake to `report`, instead of to `report_failure`."""
        self._endpoint.report_broken = report

    def limit_handshakes(self, most: int) -> None:
        self._endpoint.max_begun = most

    def has_place(self, host: str) -> bool:
        return self._endpoint.has_place(host)

    @property
    def has_handshakes(self) -> bool:
        return bool(self._endpoint.handshakes)

    @property
    def loaded(self) -> tuple[LoadedFile, ...]:
        """The certificate files that are in use."""
        return self._context.loaded

    def open(self) -> None:
        """Watch the certificate files for changes until `close` is called."""
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(CHECK_INTERVAL_S, self._check_files)

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._endpoint.close()

    def accept(self, protocol: Protocol, delay_s: float = 0) -> TlsConnection:
        """Return the protocol for a new TCP connection. `protocol` receives the plaintext. The
        handshake begins after `delay_s` at the earliest."""
        return TlsConnection(protocol, self._context.current, self._endpoint, delay_s=delay_s)

    def _check_files(self) -> None:
        self._context.reload_if_changed()
        self.open()


class TlsConnection(asyncio.Transport, asyncio.BufferedProtocol):
    """One TLS connection. It sits between the TCP transport and the application's `protocol`, and
    implements both asyncio interfaces.

    `protocol` is connected once the handshake is complete. If the handshake fails, `report_failure`
    gets the reason, and `protocol` is never called.
    """

    def __init__(
        self,
        protocol: Protocol,
        context: ssl.SSLContext,
        endpoint: Endpoint,
        server_hostname: str | None = None,
        delay_s: float = 0,
    ) -> None:
        super().__init__()
        self._delay_s = delay_s
        self._protocol = protocol
        self.endpoint = endpoint
        self._principal: object = None
        self._context = context
        self._is_server = context.protocol == ssl.PROTOCOL_TLS_SERVER
        self._records: OpenSslRecords | NativeRecords = OpenSslRecords(context, server_hostname)
        """OpenSSL's state is freed when the native extension takes over."""
        self._tcp: asyncio.Transport
        self._timeout: asyncio.TimerHandle | None = None
        self._has_begun = False
        """Whether the peer has sent any bytes."""
        self._is_connected = False
        """Whether the handshake is complete."""
        self._is_waiting = False
        """Whether the connection is queued for the next step of its handshake."""
        self._queued_s = 0.0
        """When that wait began."""
        self._answered_s = asyncio.get_running_loop().time() + delay_s
        """Since when the handshake waits for the peer, unless it is queued."""
        self._owed_s = 0.0
        """The time of earlier waits, by which the deadline has not been extended yet."""
        self._is_closing = False
        self._may_linger = False
        """Whether the next `abort` gives the peer `LINGER_S` to read the remaining data."""
        self._is_lent = False
        """Whether the data path uses the session and the socket. If so, Python must not send."""
        self._recall: Callable[[], None] | None = None
        self._arrived = memoryview(b"")
        """The part of the receive buffer that has not been passed to `_records` yet."""
        self._reading_paused = False
        self._tcp_is_full = False
        self._sends_later = False
        self._unsent: deque[memoryview] = deque()
        self._unsent_bytes = 0
        self._high_water = HIGH_WATER_BYTES
        self._protocol_is_paused = False

    # ------------------------------------------------------------- called by the TCP transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._tcp = transport
        if (too_many := self.endpoint.begin(self, transport)) is not None:
            self._fail(too_many)
            return
        loop = asyncio.get_running_loop()
        if self._delay_s:
            transport.pause_reading()
            self._timeout = loop.call_later(self._delay_s, self._end_delay)
            return
        self._timeout = loop.call_later(HANDSHAKE_TIMEOUT_S, self._check_deadline)
        if not self._is_server:
            self.continue_handshake()

    def get_buffer(self, sizehint: int) -> memoryview:
        """Return a receive buffer about as large as the free space in the buffer of `protocol`.

        With a larger buffer, this connection would have to store the excess data.
        """
        size = _LEAST_READ_BYTES
        if self._is_connected and isinstance(self._protocol, asyncio.BufferedProtocol):
            size = max(size, len(memoryview(self._protocol.get_buffer(sizehint))))
        return self.endpoint.received[:size]

    def buffer_updated(self, nbytes: int) -> None:
        self._arrived = self.endpoint.received[:nbytes]
        try:
            if self._is_connected:
                self._receive()
        finally:  # move the remaining bytes out of the buffer, which all connections share
            self._records.feed(self._arrived)
            self._arrived = self._arrived[:0]
        if self._is_connected:
            return
        # Buffer no more data while the handshake is queued. Only the long wait for the first step
        # reads once more, to notice a client that has given up.
        is_first = self._is_server and not self._has_begun
        if not is_first:
            self._tcp.pause_reading()
        if not self._is_waiting:
            self._is_waiting = self._has_begun = True
            self._queued_s = asyncio.get_running_loop().time()
            self.endpoint.wait(self, is_first)

    def eof_received(self) -> bool:
        if not self._is_connected:
            if self._is_waiting:
                self._fail("the other end gave up while its handshake waited for its turn")
            elif self._is_worth_a_report:
                self._fail("the other end closed the connection; it may not trust this certificate")
            return False
        if not self._protocol.eof_received():
            self.close()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        was_closing = self._is_closing
        self._is_closing = True
        self._unsent.clear()
        self._unsent_bytes = 0
        self._protocol_is_paused = False
        self._recall = None
        self._end_handshake()
        # The protocol refers to this transport, and a cycle would keep the buffers of both.
        protocol = self._protocol
        self._protocol = asyncio.Protocol()
        if self._is_connected:
            protocol.connection_lost(exc)
            return
        if exc is not None and not was_closing and self._is_worth_a_report:
            self._report(str(exc))

    @property
    def _is_worth_a_report(self) -> bool:
        """Whether to report a failed handshake. Health checks, which send nothing, are ignored."""
        return self._has_begun or not self._is_server

    def pause_writing(self) -> None:
        self._tcp_is_full = True

    def resume_writing(self) -> None:
        self._tcp_is_full = False
        # Closing within this call would make asyncio report the lost connection twice.
        if self._is_closing:
            asyncio.get_running_loop().call_soon(self._continue_sending)
        else:
            self._continue_sending()

    # ------------------------------------------------------------------------------ handshake

    @property
    def _handshake(self) -> OpenSslRecords:
        assert isinstance(self._records, OpenSslRecords), "the native extension has taken over"
        return self._records

    @property
    def waited_s(self) -> float:
        """For how long the handshake has waited for its next step."""
        return asyncio.get_running_loop().time() - self._queued_s if self._is_waiting else 0

    def is_stalled(self) -> bool:
        """Whether the peer has long let the handshake wait."""
        silent_s = asyncio.get_running_loop().time() - self._answered_s
        return silent_s >= STALLED_S and not self._is_waiting

    def give_way(self, transport: asyncio.Transport, reason: str) -> None:
        """End the handshake, and free its place at once."""
        self._tcp = transport  # unknown so far if TLS is optional and the peer is silent
        self._fail(reason)
        self._end_handshake()

    def _end_delay(self) -> None:
        self._tcp.resume_reading()
        loop = asyncio.get_running_loop()
        self._timeout = loop.call_later(HANDSHAKE_TIMEOUT_S, self._check_deadline)

    def _check_deadline(self) -> None:
        extension_s = self._owed_s + self.waited_s
        if extension_s < _LEAST_EXTENSION_S:
            self._fail(f"not complete within {HANDSHAKE_TIMEOUT_S:.0f} s")
            return
        self._owed_s -= extension_s
        self._timeout = asyncio.get_running_loop().call_later(extension_s, self._check_deadline)

    def continue_handshake(self) -> None:
        """Runs one step of the handshake; called by `Endpoint`."""
        self._owed_s += self.waited_s
        self._is_waiting = False
        self._answered_s = asyncio.get_running_loop().time()
        if self._is_closing:
            return
        self._tcp.resume_reading()
        try:
            self._handshake.continue_handshake()
        except ssl.SSLWantReadError:
            self._flush()
        except ssl.SSLError as error:
            self._flush()  # sends the alert, which gives the peer the reason
            self._fail(explain(error))
        else:
            self._flush()
            self._connect_protocol()

    def _connect_protocol(self) -> None:
        """Identify the peer and connect `protocol`, after the handshake has completed."""
        session = self._handshake.ssl
        if certificate := session.getpeercert(binary_form=True):
            if session.session_reused:  # possible only if the session cache cannot be disabled
                self._fail("a resumed session does not prove that its certificate is still valid")
                return
            try:
                self._principal = self.endpoint.identify(certificate)
            except ValueError as error:
                self._fail(str(error))
                return
        self._end_handshake()
        self._records = self._handshake.end_handshake()
        self._is_connected = True
        self._protocol.connection_made(self)
        self._receive()

    def _end_handshake(self) -> None:
        """Cleans up after the handshake has completed or failed."""
        self.endpoint.end(self)
        if self._timeout is not None:
            self._timeout.cancel()

    def _fail(self, reason: str) -> None:
        """Close a connection whose handshake has failed."""
        if not self._is_closing:
            self._is_closing = True
            self._report(reason)
            self._tcp.close()

    def _report(self, reason: str) -> None:
        self.endpoint.report_failure(host_of(self._tcp), reason)

    def _report_broken(self, error: ssl.SSLError) -> None:
        """Report an error after the handshake, when the other end is known to speak TLS."""
        reason = explain(error)
        self.endpoint.report_broken(host_of(self._tcp), _DAMAGED if reason == _NO_TLS else reason)

    # ------------------------------------------------------------------------------- receiving

    def _receive(self) -> None:
        """Decrypt the received bytes and pass them to `protocol`, until `protocol` pauses
        reading."""
        try:
            while not self._reading_paused and not self._is_closing and self._has_received():
                if not self._pass_plaintext():
                    self._may_linger = True
                    if not self._protocol.eof_received():
                        self.close()
                    return
        except ssl.SSLError as error:
            self._report_broken(error)
            self._may_linger = True
            self.abort()
            return
        if not self._is_closing:
            self._flush()

    def _has_received(self) -> bool:
        return self._records.has_unread or self._pass_part()

    def _pass_part(self) -> bool:
        """Pass the next part of the received bytes to `_records`. Returns False if none is left."""
        part = self._arrived[:_PART_BYTES]
        self._arrived = self._arrived[_PART_BYTES:]
        self._records.feed(part)
        return bool(part)

    def _pass_plaintext(self) -> bool:
        """Decrypt into the protocol's own buffer, if the protocol has a buffer. Returns False at
        the end of the stream."""
        protocol = self._protocol
        if isinstance(protocol, asyncio.BufferedProtocol):
            filled, is_open = self._fill(memoryview(protocol.get_buffer(-1)))
            if filled:
                protocol.buffer_updated(filled)
        else:
            filled, is_open = self._fill(buffer := memoryview(bytearray(RECORD_BYTES)))
            if filled:
                protocol.data_received(bytes(buffer[:filled]))
        return is_open

    def _fill(self, buffer: memoryview) -> tuple[int, bool]:
        assert len(buffer), "a protocol with a full buffer must pause reading"
        filled, is_open = self._records.read_into(buffer)
        while is_open and filled < len(buffer) and self._pass_part():
            got, is_open = self._records.read_into(buffer[filled:])
            filled += got
        return filled, is_open

    # ------------------------------------------------------------- called for the native data path

    @property
    def is_native(self) -> bool:
        """Whether the native extension encrypts this connection, instead of OpenSSL."""
        return isinstance(self._records, NativeRecords)

    def offer(self) -> tuple[TlsSession, bytes] | None:
        """Returns the session and unread plaintext, or None if the connection cannot be lent.

        If the data path accepts the offer, call `lend`. Otherwise no further call is needed.
        """
        if not isinstance(self._records, NativeRecords):
            return None
        while self._pass_part():
            pass
        session = self._records.session
        return None if session.has_ended else (session, bytes(self._records.unread))

    def lend(self, recall: Callable[[], None] | None = None) -> None:
        """Mark the connection as lent. `recall` asks the native data path to hand it back."""
        assert isinstance(self._records, NativeRecords), "`offer` must have succeeded"
        self._records.unread = memoryview(b"")
        self._is_lent = True
        self._recall = recall

    def take_back(self, returned: Returned) -> None:
        """Take the session back from the data path."""
        assert isinstance(self._records, NativeRecords), "only a native TLS session can be lent"
        self._is_lent = False
        self._recall = None
        if self._tcp.is_closing():
            return
        # Send the already encrypted records first, because TLS records must stay in order.
        self._tcp.write(returned.unsent_ciphertext)
        self._may_linger = not returned.is_open
        if not returned.is_open and (error := self._records.find_error()) is not None:
            self._report_broken(error)
        # If `close` was called while the connection was lent, the protocol will not write again.
        # Send the remaining plaintext here, which also completes the close.
        if self._is_closing:
            self._unsent.appendleft(memoryview(returned.unsent))
            self._unsent_bytes += len(returned.unsent)
            self._send()

    # ----------------------------------------------------------- called by the protocol: reading

    def pause_reading(self) -> None:
        if not self._reading_paused and not self._is_closing:
            self._reading_paused = True
            self._tcp.pause_reading()

    def resume_reading(self) -> None:
        if self._reading_paused and not self._is_closing:
            self._reading_paused = False
            asyncio.get_running_loop().call_soon(self._resume)

    def _resume(self) -> None:
        """Pass on the bytes that were already received, then resume reading from the socket."""
        self._receive()
        if not self._reading_paused and not self._is_closing:
            self._tcp.resume_reading()

    def is_reading(self) -> bool:
        return not self._reading_paused and not self._is_closing

    # ----------------------------------------------------------- called by the protocol: writing

    def write(self, data: Buffer) -> None:
        self._enqueue((data,))

    def writelines(self, list_of_data: Iterable[Buffer]) -> None:
        self._enqueue(list_of_data)

    def _enqueue(self, buffers: Iterable[Buffer]) -> None:
        if self._is_closing:
            return
        for each in buffers:
            view = memoryview(each).cast("B")
            if len(view):
                self._unsent.append(view)
                self._unsent_bytes += len(view)
        self._send()
        if not self._protocol_is_paused and self._unsent_bytes > self._high_water:
            self._protocol_is_paused = True
            self._protocol.pause_writing()

    def _continue_sending(self) -> None:
        """Send more, and resume a paused protocol.

        Only the event loop calls this method. As with asyncio's transports, a protocol is therefore
        never resumed while it is writing.
        """
        self._send()
        if self._protocol_is_paused and self._unsent_bytes <= self._high_water // 4:
            self._protocol_is_paused = False
            self._protocol.resume_writing()

    def _send(self) -> None:
        """Encrypt as much as the TCP transport takes, at most `TURN_BYTES` in this turn."""
        budget = TURN_BYTES
        while self._unsent and not self._tcp_is_full and not self._sends_later:
            if budget <= 0:
                self._sends_later = True
                asyncio.get_running_loop().call_soon(self._send_later)
                break
            chunk = self._take_chunk()
            budget -= len(chunk)
            if not self._encrypt(chunk):
                return
        if self._is_closing and not self._unsent:
            self._finish()

    def _encrypt(self, chunk: Buffer) -> bool:
        """Encrypt and send a chunk. If the stream is broken, abort it and return False."""
        try:
            records = self._records.encrypt(chunk)
        except ssl.SSLError as error:
            self._report_broken(error)
            self.abort()
            return False
        self._tcp.write(records)
        return True

    def _send_later(self) -> None:
        self._sends_later = False
        self._continue_sending()

    def _take_chunk(self) -> Buffer:
        """Return the next chunk of plaintext to encrypt.

        Large buffers are split. Small buffers are joined, so that they share a TLS record.
        """
        first = self._unsent.popleft()
        if len(first) > CHUNK_BYTES:
            self._unsent.appendleft(first[CHUNK_BYTES:])
            first = first[:CHUNK_BYTES]
        size = len(first)
        parts = [first]
        while self._unsent and size + len(self._unsent[0]) <= RECORD_BYTES:
            parts.append(self._unsent.popleft())
            size += len(parts[-1])
        self._unsent_bytes -= size
        return first if len(parts) == 1 else b"".join(parts)

    def _flush(self) -> None:
        if data := self._records.take_outgoing():
            self._tcp.write(data)

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._high_water = HIGH_WATER_BYTES if high is None else high
        self._tcp.set_write_buffer_limits(min(self._high_water, HIGH_WATER_BYTES))

    def get_write_buffer_size(self) -> int:
        return self._unsent_bytes + self._tcp.get_write_buffer_size()

    # ----------------------------------------------------------- called by the protocol: closing

    def is_closing(self) -> bool:
        return self._is_closing or self._tcp.is_closing()

    def close(self) -> None:
        """Close the connection after all pending data has been sent."""
        if not self._is_closing:
            self._is_closing = True
            self._tcp.pause_reading()
            if self._recall is not None:
                self._recall()
            elif not self._unsent:
                self._finish()

    def _finish(self) -> None:
        """Send the closing alert and close, without waiting for the peer's alert (RFC 8446)."""
        if self._is_lent or self._tcp.is_closing():
            return
        self._tcp.write(self._records.close())
        self._tcp.close()

    def abort(self) -> None:
        """Drop the data that is not encrypted yet, and try to send the closing alert.

        If the peer has ended the stream, the peer has `LINGER_S` seconds to read the remaining data
        and the alert.
        """
        self._is_closing = True
        self._unsent.clear()
        self._unsent_bytes = 0
        if self._is_connected:
            self._finish()
        may_linger = self._may_linger
        self._may_linger = False
        if may_linger and self._tcp.get_write_buffer_size():
            self._timeout = asyncio.get_running_loop().call_later(LINGER_S, self._tcp.abort)
        else:
            self._tcp.abort()

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._protocol

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return transport information, as `asyncio.BaseTransport.get_extra_info` does.

        The additional name `principal` returns the result of `identify` for the peer's certificate,
        or the default without a certificate.
        """
        match name:
            case "ssl_object":
                return default if self.is_native else self._handshake.ssl
            case "sslcontext":
                return self._context
            case "principal":
                return default if self._principal is None else self._principal
        return self._tcp.get_extra_info(name, default)


async def connect(
    protocol: Protocol,
    context: ssl.SSLContext,
    address: tuple[str, int],
    identify: Identify,
    report_failure: Callable[[str], None],
) -> None:
    """Connect `protocol` to a TLS server. `identify` checks the server's certificate.

    If the context checks host names, the certificate must also match the host of `address`. Raises
    OSError with the reason if the connection fails. Failures after this function has returned go to
    `report_failure`. One such failure is a rejected client certificate, which TLS 1.3 reports only
    after the client has completed its handshake.
    """
    loop = asyncio.get_running_loop()
    connected: asyncio.Future[None] = loop.create_future()

    def identify_server(certificate: bytes) -> object:
        found = identify(certificate)
        if not connected.done():  # the caller may have given up
            connected.set_result(None)
        return found

    def report(_: str, reason: str) -> None:
        if connected.done():
            report_failure(reason)
        else:
            connected.set_exception(ConnectionAbortedError(f"TLS handshake failed: {reason}"))

    endpoint = Endpoint(report, identify_server)
    hostname = address[0] if context.check_hostname else None
    _, connection = await loop.create_connection(
        lambda: TlsConnection(protocol, context, endpoint, hostname), *address
    )
    try:
        await connected
    except BaseException:
        connection.abort()
        raise


def explain(error: ssl.SSLError) -> str:
    """Return a readable reason for a failed handshake or a broken stream."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"the other end's certificate is refused: {error.verify_message}"
    reason = error.reason or str(error)
    text = reason.replace("_", " ").lower()
    if "ALERT" in reason:
        return f"the other end sent a TLS alert: {text.partition('alert ')[2]}"
    return _EXPLANATIONS.get(reason, text)
