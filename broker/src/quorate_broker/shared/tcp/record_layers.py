"""Encrypts and decrypts the records of a TLS connection: in OpenSSL, or in the native extension.

OpenSSL performs every handshake. After a TLS 1.3 handshake, the native extension can take over the
encryption, so that the native data path can serve the connection. For that, the extension needs the
session's traffic secrets. Python's `ssl` exposes them only through a key log. This module therefore
uses an in-memory file as the key log, and empties it after each step of a handshake. Read next:
`tls`.
"""

from __future__ import annotations

import contextlib
import functools
import os
import ssl
import weakref
from ssl import SSLObject
from typing import TYPE_CHECKING

from quorate_broker.shared import native, portability
from quorate_broker.shared.tcp.writing import Buffer

if TYPE_CHECKING:
    from quorate_native import TlsSession

_CLIENT_RANDOM = slice(11, 43)
"""The position of the client random in the first record of a ClientHello."""
_RECORD_BYTES = 1 << 14
_MAX_HELLO_BYTES = 5 + _RECORD_BYTES
_MAX_FRAGMENT_LENGTH = 1
"""The TLS extension with which a client asks for smaller records (RFC 6066)."""
_SECRETS = (b"CLIENT_TRAFFIC_SECRET_0", b"SERVER_TRAFFIC_SECRET_0")
_ALERTS = {int(one): one.name.removeprefix("ALERT_DESCRIPTION_") for one in ssl.AlertDescription}
_ALERTS |= {109: "MISSING_EXTENSION", 116: "CERTIFICATE_REQUIRED"}
_key_logs: weakref.WeakKeyDictionary[ssl.SSLContext, int] = weakref.WeakKeyDictionary()


def allow_native_records(context: ssl.SSLContext) -> ssl.SSLContext:
    """Let the connections of a context switch to `NativeRecords` after their handshake.

    All handshakes of the context must run in one thread, in `OpenSslRecords`. Raises OSError.
    """
    descriptor, path = portability.open_memory_file()
    _key_logs[context] = descriptor
    weakref.finalize(context, os.close, descriptor)
    context.keylog_filename = path
    return context


class OpenSslRecords:
    """The OpenSSL record layer, with which every connection starts. `NativeRecords` has the same
    interface."""

    def __init__(self, context: ssl.SSLContext, server_hostname: str | None) -> None:
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._context = context
        self._server_hostname = server_hostname
        self._key_log = _key_logs.get(context)
        self._may_go_native = self._key_log is not None
        """Whether to collect the handshake data that a switch to `NativeRecords` needs."""
        self._secrets: dict[bytes, bytes] = {}
        self._first_received = self._sent = b""

    @functools.cached_property
    def ssl(self) -> SSLObject:
        """OpenSSL's state, which a connection does not need while it waits for its handshake."""
        context = self._context
        is_server = context.protocol == ssl.PROTOCOL_TLS_SERVER
        return context.wrap_bio(self._incoming, self._outgoing, is_server, self._server_hostname)

    def continue_handshake(self) -> None:
        """Advance the handshake. Raises SSLWantReadError while it is incomplete, or SSLError."""
        try:
            self.ssl.do_handshake()
        finally:
            if self._key_log is not None:
                self._take_secrets(self._key_log)

    def _take_secrets(self, key_log: int) -> None:
        """Take this connection's secrets from the context's shared key log.

        Each line of the log names its connection by the `random` field of the ClientHello.
        """
        lines = os.pread(key_log, os.fstat(key_log).st_size, 0).splitlines()
        os.ftruncate(key_log, 0)
        hello = self._first_received if self.ssl.server_side else self._sent
        own = hello[_CLIENT_RANDOM].hex().encode()
        for line in lines:
            match line.split():
                case [label, client_random, secret] if label in _SECRETS and client_random == own:
                    self._secrets[label] = bytes.fromhex(secret.decode())

    def end_handshake(self) -> OpenSslRecords | NativeRecords:
        """Return the record layer to use from now on. Call `take_outgoing` first."""
        secrets = self._secrets
        hello = self._first_received
        sent = self._sent
        self._may_go_native = False
        self._secrets = {}
        self._first_received = b""
        self._sent = b""
        # TLS 1.2 writes nothing to the key log after the handshake.
        if self.ssl.version() != "TLSv1.3":
            self._key_log = None
        is_server = self.ssl.server_side
        suite = self.ssl.cipher()
        if len(secrets) < 2 or suite is None or (is_server and not takes_long_records(hello)):
            return self
        client, server = (secrets[label] for label in _SECRETS)
        pair = (client, server) if is_server else (server, client)
        try:
            records = NativeRecords(native.extension.TlsSession(suite[0], *pair, is_server, sent))
        except ValueError:
            return self
        records.feed(self._incoming.read())
        return records

    def feed(self, ciphertext: Buffer) -> None:
        if self._may_go_native:
            self._first_received += ciphertext[: _MAX_HELLO_BYTES - len(self._first_received)]
        self._incoming.write(ciphertext)

    @property
    def has_unread(self) -> bool:
        return bool(self.ssl.pending() or self._incoming.pending)

    def read_into(self, buffer: memoryview) -> tuple[int, bool]:
        """Decrypt into `buffer`. Returns the byte count, and whether the stream is still open.

        Raises SSLError.
        """
        read = self.ssl.read
        size = len(buffer)
        filled = 0
        try:
            while filled < size:  # OpenSSL returns one record at a time
                got: int = read(size, buffer[filled:])  # type: ignore[assignment]
                if not got:
                    return filled, False
                filled += got
        except ssl.SSLWantReadError:
            pass
        finally:
            if self._key_log is not None:  # erase the secrets that OpenSSL logs on each key update
                os.ftruncate(self._key_log, 0)
        return filled, True

    def encrypt(self, plaintext: Buffer) -> bytes:
        """Encrypt `plaintext` and return the records. Raises SSLError."""
        left = memoryview(plaintext)
        records = []
        while left:
            # Take each record at once, because OpenSSL never shrinks the buffer that holds them.
            left = left[self.ssl.write(left[:_RECORD_BYTES]) :]
            records.append(self._outgoing.read())
        return b"".join(records)

    def take_outgoing(self) -> bytes:
        """Take the bytes that TLS itself has to send, such as handshake messages and alerts."""
        data = self._outgoing.read()
        if self._may_go_native:
            self._sent += data
        return data

    def close(self) -> bytes:
        """Return the alert that ends the stream: `close_notify`, or an error alert."""
        with contextlib.suppress(ssl.SSLError):  # do not wait for the peer's closing alert
            self.ssl.unwrap()
        return self._outgoing.read()


class NativeRecords:
    """Replaces `OpenSslRecords` after the handshake.

    The native data path uses the same `session` while it serves the connection.
    """

    def __init__(self, session: TlsSession) -> None:
        self.session = session
        self.unread = memoryview(b"")
        """The decrypted bytes that have not been read yet."""
        self._is_end_read = False

    def feed(self, ciphertext: Buffer) -> None:
        if ciphertext:
            plaintext = self.session.decrypt(ciphertext)
            self.unread = memoryview(bytes(self.unread) + plaintext if self.unread else plaintext)

    @property
    def has_unread(self) -> bool:
        return bool(self.unread) or (self.session.has_ended and not self._is_end_read)

    def read_into(self, buffer: memoryview) -> tuple[int, bool]:
        if self.unread:
            size = min(len(buffer), len(self.unread))
            buffer[:size] = self.unread[:size]
            # Replace an empty slice, which would otherwise keep the whole buffer in memory.
            self.unread = self.unread[size:] or memoryview(b"")
            return size, True
        if (error := self.find_error()) is not None:
            raise error
        self._is_end_read = self.session.has_ended
        return 0, not self._is_end_read

    def find_error(self) -> ssl.SSLError | None:
        """Returns the error that OpenSSL would raise, if the session has failed."""
        failure = self.session.failure
        if failure is None:
            return None
        error = ssl.SSLError()
        is_reason = isinstance(failure, str)
        error.reason = str(failure) if is_reason else f"ALERT_{_ALERTS.get(int(failure), failure)}"
        return error

    def encrypt(self, plaintext: Buffer) -> bytes:
        return self.session.encrypt(plaintext)

    def take_outgoing(self) -> bytes:
        return b""

    def close(self) -> bytes:
        return self.session.close()


def takes_long_records(received: bytes) -> bool:
    """Whether the client accepts full-size TLS records, according to its ClientHello.

    Returns False if the ClientHello spans several records. The message needs no validation here,
    because OpenSSL has already accepted it.
    """

    def read_number(at: int, size: int) -> int:
        return int.from_bytes(received[at : at + size], "big")

    end = 5 + read_number(3, 2)
    if end > len(received) or 9 + read_number(6, 3) != end:
        return False
    at = 9 + 2 + 32  # skip the headers, the version and the client random
    for size in (1, 2, 1):  # skip the session id, cipher suites and compression methods
        at += size + read_number(at, size)
    at += 2
    while at < end and read_number(at, 2) != _MAX_FRAGMENT_LENGTH:
        at += 4 + read_number(at + 2, 2)
    return at == end
