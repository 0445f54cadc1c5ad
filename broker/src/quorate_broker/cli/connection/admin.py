"""Sends the requests of `quorate` to the Admin API of any broker that responds."""

from __future__ import annotations

import json
from typing import Any

from quorate_broker.cli.connection.retrying import TemporaryError, retry
from quorate_broker.cli.connection.target import Address, Target
from quorate_broker.cli.output import CommandError, Json
from quorate_broker.web.admin_client import AdminClient

_TEMPORARY = (429, 502, 503, 504)
_ADVICE = {
    401: "; check the credentials (--user, --cert or --token-file)",
    403: "; authenticate as a user who has that permission (`quorate acls create --on-cluster`)",
}


def http_client(target: Target, address: Address) -> AdminClient:
    """Return a client for one of the target's addresses. Raises OSError."""
    _, tls, login, forward = target
    credentials = f"{login.user}:{login.password}" if login.user else ""
    via = forward(address) if forward else None
    return AdminClient(*address, tls, credentials, login.read_token(), via)


class Admin:
    """The Admin API of a cluster. Requests are retried, so they must be idempotent."""

    def __init__(self, target: Target, timeout_s: float) -> None:
        self._target = target
        self._timeout_s = timeout_s
        self._was_reached = False

    def health(self) -> Json:
        found: Json = self.call("GET", "/v1/cluster/health_overview")
        return found

    def call(self, method: str, path: str, body: Json | None = None) -> Any:
        """Return the decoded response. Raises CommandError."""
        text = None if body is None else json.dumps(body)
        return retry(lambda: self._try_all(method, path, text), self._timeout_s)

    def _try_all(self, method: str, path: str, body: str | None) -> Any:
        addresses, failures = self._target.addresses, []
        for address in list(addresses):
            try:
                return self._send(address, method, path, body)
            except (OSError, TemporaryError) as error:
                failures.append(f"{address}: {error}")
                addresses.append(addresses.pop(0))
        if self._was_reached:
            raise TemporaryError(failures[0])
        advice = "check that the brokers run, and give the address with --admin http[s]://HOST:PORT"
        if self._target.forward:
            advice = "check the pods with `kubectl quorate status`"
        raise CommandError(f"cannot reach the Admin API at {failures[0]}; {advice}")

    def _send(self, address: Address, method: str, path: str, body: str | None) -> Any:
        client = http_client(self._target, address)
        status, answer = client.send(method, path, body, self._timeout_s)
        try:
            content = json.loads(answer or b"{}")
            message = content["message"] if status >= 300 else ""
        except (ValueError, KeyError, TypeError):
            raise ConnectionError(f"unexpected response with status {status}") from None
        self._was_reached = True
        if status in _TEMPORARY:
            raise TemporaryError(message)
        if status >= 300:
            raise CommandError(f"{message}{_ADVICE.get(status, '')}")
        return content
