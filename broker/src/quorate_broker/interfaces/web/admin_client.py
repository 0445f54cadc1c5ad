"""The client of the Admin API, for the broker's commands and for development clusters.

`AdminClient` sends one request. `request` and `request_repeatedly` build on that class for the
command line: they read the files that are given in the options, and turn failures into messages for
the user. The client uses blocking I/O, so it does not depend on an event loop. It ignores the
environment variable `http_proxy`. The package `config` is imported only where files are read,
because it would slow down the start of `quorate`.
"""

from __future__ import annotations

import base64
import contextlib
import http.client
import json
import pathlib
import socket
import ssl
import time
import urllib.parse
from dataclasses import dataclass, field
from typing import Any, Final, Protocol

RESPONSE_TIMEOUT_S: Final = 60.0
REPEAT_S: Final = 60.0
"""How long a request is retried: long enough for a broker's restart or a leader election."""
PAUSE_S: Final = 1.0
PIECE_BYTES: Final = 16 << 10


class Access(Protocol):
    """The options of a command that say where the Admin API is and how to authenticate."""

    admin: str
    """HOST:PORT, with the prefix https:// if the port uses TLS."""
    cacert: str
    """A PEM file with the trusted CAs. If it is empty, the system's CAs are trusted."""
    cert: str
    """A PEM file with the client certificate, or the empty string."""
    key: str
    credentials: str
    """A file with the user's `name:password`, or the empty string."""


class RefusedError(Exception):
    """The broker rejected the request, or the request could not be sent. A retry would fail too."""


class UnknownPathError(RefusedError):
    """The broker responded with 404 Not Found."""


class UnreachableError(Exception):
    """The broker did not respond, or is not ready yet."""


@dataclass(frozen=True, slots=True)
class AdminClient:
    """Sends requests to the Admin API of one node, each on a new connection."""

    host: str
    port: int
    tls: ssl.SSLContext | None = None
    credentials: str = field(default="", repr=False)
    """`name:password` for HTTP Basic authentication, or the empty string."""
    token: str = field(default="", repr=False)
    """A bearer token, as an alternative to `credentials`."""
    via: tuple[str, int] | None = None
    """A forwarded port that leads to the node. The certificate must still match `host`."""

    def send(
        self, method: str, path: str, body: str | None = None, timeout_s: float = RESPONSE_TIMEOUT_S
    ) -> tuple[int, bytes]:
        """Send `body`, which is JSON, and return the status and body of the response.

        Raises OSError if no valid HTTP response arrives, or if no bytes move for `timeout_s`.
        """
        headers = {"Content-Type": "application/json"}
        if self.credentials:
            encoded = base64.b64encode(self.credentials.encode()).decode()
            headers["Authorization"] = f"Basic {encoded}"
        elif self.token:
            headers["Authorization"] = f"Bearer {self.token}"
        try:
            with contextlib.closing(self._connect(timeout_s)) as connection:
                _send_request(connection, method, path, body, headers)
                response = connection.getresponse()
                return response.status, response.read()
        except http.client.HTTPException as error:
            raise ConnectionError(str(error)) from error

    def _connect(self, timeout_s: float) -> http.client.HTTPConnection:
        if self.via is not None:
            connection = http.client.HTTPConnection(*self.via, timeout=timeout_s)
            connection.sock = socket.create_connection(self.via, timeout_s)
            if self.tls is not None:
                connection.sock = self.tls.wrap_socket(connection.sock, server_hostname=self.host)
            return connection
        if self.tls is None:
            return http.client.HTTPConnection(self.host, self.port, timeout=timeout_s)
        return http.client.HTTPSConnection(
            self.host, self.port, timeout=timeout_s, context=self.tls
        )


def _send_request(
    connection: http.client.HTTPConnection,
    method: str,
    path: str,
    body: str | None,
    headers: dict[str, str],
) -> None:
    """Send a long body in pieces, because the socket's timeout applies to each piece."""
    if body is None or len(body) <= PIECE_BYTES:
        connection.request(method, path, body, headers)
        return
    from quorate_broker.shared import portability

    data = body.encode()
    connection.request(method, path, None, {**headers, "Content-Length": str(len(data))})
    portability.limit_unsent_bytes(connection.sock, PIECE_BYTES)
    for at in range(0, len(data), PIECE_BYTES):
        connection.send(data[at : at + PIECE_BYTES])


def _make_client(access: Access) -> AdminClient:
    """Raises OSError or ValueError if the address or one of the files cannot be used."""
    from quorate_broker.shared.config.tls_files import TlsFiles
    from quorate_broker.shared.tcp import certificates

    admin = access.admin
    address = urllib.parse.urlsplit(admin if "//" in admin else f"http://{admin}")
    host = address.hostname or "127.0.0.1"
    port = address.port or 9644
    files = TlsFiles(keystore=access.cert, key=access.key, truststore=access.cacert)
    tls = certificates.client_context(files) if address.scheme == "https" else None
    credentials = _read_credentials(access.credentials) if access.credentials else ""
    return AdminClient(host, port, tls, credentials)


def _read_credentials(path: str) -> str:
    """Return the first `name:password` of the file. Raises ValueError."""
    from quorate_broker.shared.config.loading import users_file

    try:
        entry = users_file.read_first(pathlib.Path(path))
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from None
    return f"{entry.name}:{entry.password}"


def request(access: Access, method: str, path: str, body: str | None = None) -> Any:
    """Send a request and return its decoded response. Raises RefusedError or UnreachableError."""
    admin = access.admin
    try:
        client = _make_client(access)
    except (OSError, ValueError) as error:
        raise RefusedError(f"nothing was sent to the Admin API at {admin}: {error}") from error
    try:
        status, answer = client.send(method, path, body)
        content = json.loads(answer)
    except (OSError, ValueError) as error:
        raise UnreachableError(f"the Admin API at {admin} did not respond: {error}") from error
    if status in (503, 504):
        raise UnreachableError(f"the broker at {admin} is not ready: {content.get('message')}")
    if status >= 300:
        refusal = UnknownPathError if status == 404 else RefusedError
        raise refusal(str(content.get("message")))
    return content


def request_repeatedly(access: Access, method: str, path: str) -> Any:
    """Like `request`, but retry while the broker is unreachable.

    The request must be idempotent, because a response may be lost after the broker has acted.
    """
    end_s = time.monotonic() + REPEAT_S  # noqa: TID251 - runs in a command, not in a broker
    while True:
        try:
            return request(access, method, path)
        except UnreachableError:
            if time.monotonic() >= end_s:  # noqa: TID251
                raise
        time.sleep(PAUSE_S)
