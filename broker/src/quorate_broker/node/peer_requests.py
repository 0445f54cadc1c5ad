"""Serves the requests of other brokers, by method name.

Before this broker is a member of a cluster, it only reports the state of its data directory
(`membership.formation`). Read next: `net.peers.peers`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import NoReturn

import msgspec

from quorate_broker.interfaces.net.peers.calls import Calls
from quorate_broker.node.broker import Broker
from quorate_broker.runtime.components import BrokerComponents
from quorate_broker.runtime.feature import Answer, Feature
from quorate_broker.runtime.membership import (
    formation,
    joining,
)
from quorate_broker.shared.errors import ErrorCode, KafkaError, still_starting


@dataclass(frozen=True, slots=True)
class Call:
    """A request from another broker, and the broker that serves it."""

    method: str
    body: bytes
    bulk: memoryview
    _broker: Broker | None

    @property
    def broker(self) -> Broker:
        """Raises KafkaError until this broker has joined a cluster."""
        if self._broker is None:
            _refuse_while_starting(self)
        return self._broker


Handler = Callable[[Call], Answer]


def _with_body(serve: Callable[[bytes], Answer]) -> Handler:
    return lambda call: serve(call.body)


def _with_parts(serve: Callable[[BrokerComponents, bytes], Answer]) -> Handler:
    return lambda call: serve(call.broker.parts, call.body)


def _refuse_while_starting(call: Call) -> NoReturn:
    raise still_starting()


HANDLERS: dict[str, Handler] = {
    joining.METHOD: _with_parts(joining.serve),
    # This method is refused until its component starts and calls `PeerRequests.register`.
    formation.METHOD: _refuse_while_starting,
}
"""The methods that other brokers may call, besides those that features register.

These requests need no ACL check, because the sending broker is identified when it connects. If a
broker acts for a client, it authorizes the client before it sends the request. Only an append is
authorized a second time by the receiver. The Kafka requests of the dashboard and of the HTTP Proxy
name their user, and the receiver authorizes them.
"""


class PeerRequests:
    """Dispatches requests. `broker` returns None until the node has joined a cluster."""

    def __init__(
        self, broker: Callable[[], Broker | None], features: Iterable[Feature], calls: Calls
    ) -> None:
        self._calls = calls
        self._broker = broker
        self._handlers = dict(HANDLERS)
        for feature in features:
            for method, serve in feature.requests().items():
                assert method not in self._handlers, f"the method {method} has two handlers"
                self._handlers[method] = _with_body(serve)

    def register(self, method: str, serve: Callable[[bytes], Answer]) -> None:
        """Pass the body of each request for `method` to `serve` from now on."""
        assert method in self._handlers, f"add the method {method} to HANDLERS"
        self._handlers[method] = _with_body(serve)

    async def serve(self, method: str, body: bytes, bulk: memoryview) -> bytes:
        """Serve a request and return the response body. Raises KafkaError."""
        handler = self._handlers.get(method)
        if handler is None:
            return await self._calls.serve(method, body, bulk)
        try:
            answer = handler(Call(method, body, bulk, self._broker()))
            return answer if isinstance(answer, bytes) else await answer
        except (msgspec.MsgspecError, ValueError) as error:  # an invalid UUID raises ValueError
            raise KafkaError(ErrorCode.INVALID_REQUEST, str(error)) from error
