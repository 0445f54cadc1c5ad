"""The secret path that gives a browser the plugin's rights in the dashboard.

Every program on the machine can connect to the local port of `kubectl quorate dashboard`. Only a
request whose path begins with the key is therefore sent with the operator's certificate. A cookie
would not do, because browsers send it to all ports of a host. The browser is started with a ticket
that works once, because other users can read the arguments of a process.

This module does no I/O. Read next: `dashboard.py`.
"""

from __future__ import annotations

import hmac
import re
from typing import Final, NamedTuple

_SHORT_LENGTH: Final = re.compile(rb"\r\ncontent-length: *(\d{1,4}) *\r\n", re.IGNORECASE)
"""A body below 10,000 bytes fits into one TLS record together with a usual head."""


class Request(NamedTuple):
    """A request line and its headers, as the broker gets them."""

    head: bytes
    has_key: bool
    short_body: bytes = b""

    @property
    def only_reads(self) -> bool:
        return self.head.startswith((b"GET ", b"HEAD "))

    @property
    def short_body_bytes(self) -> int:
        """The length of the body if it is short and follows the head unasked, or else 0."""
        length = _SHORT_LENGTH.search(self.head)
        return int(length[1]) if length and b"\r\nexpect:" not in self.head.lower() else 0


class Keys:
    """The key and the ticket of one run of the command."""

    def __init__(self, key: str, ticket: str) -> None:
        self.page = f"/{key}/ui/"
        self.entrance = f"/{ticket}/ui/"
        self._key = key.encode()
        self._is_ticket_used = False

    def redeem(self, head: bytes) -> bytes:
        """Returns the redirect to the page for the first request with the ticket, or else b""."""
        path = _split(head)[1]
        if self._is_ticket_used or not hmac.compare_digest(path, self.entrance.encode()):
            return b""
        self._is_ticket_used = True
        return (
            f"HTTP/1.1 303 See Other\r\nLocation: {self.page}\r\n"
            "Content-Length: 0\r\nConnection: close\r\n\r\n"
        ).encode()

    def translate(self, head: bytes) -> Request:
        """Removes the key from the path. The broker is asked to close the connection after this
        request, because the certificate would also apply to the following ones."""
        method, path, version = _split(head)
        first, _, rest = path.removeprefix(b"/").partition(b"/")
        has_key = hmac.compare_digest(first, self._key)
        line = b" ".join((method, b"/" + rest if has_key else path, version))
        headers = filter(None, head.split(b"\r\n")[1:])
        kept = [header for header in headers if not header.lower().startswith(b"connection:")]
        return Request(b"\r\n".join((line, *kept, b"Connection: close", b"", b"")), has_key)


def _split(head: bytes) -> tuple[bytes, bytes, bytes]:
    """Returns the method, the path and the version. The broker refuses an invalid line."""
    method, _, rest = head.partition(b"\r\n")[0].partition(b" ")
    path, _, version = rest.partition(b" ")
    return method, path, version
