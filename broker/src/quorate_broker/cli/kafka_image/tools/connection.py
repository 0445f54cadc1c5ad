"""Connects a tool as --bootstrap-server and --command-config describe.

Like Kafka's tools, and unlike `quorate`, a tool waits for a broker that is still starting. Init
containers rely on that.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from argparse import ArgumentParser, Namespace
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from typing import Any, TypeVar

from quorate_broker.cli.output import CommandError
from quorate_broker.core.security.sasl import AuthenticationFailed
from quorate_broker.core.wire.messages.metadata import MetadataResponse
from quorate_broker.features.mirroring.migration.client_config import access, properties
from quorate_broker.features.mirroring.rules import connecting
from quorate_broker.interfaces.client.gateway import ANY_BROKER, Gateway, raise_first
from quorate_broker.shared.clock import SystemClock
from quorate_broker.shared.errors import KafkaError
from quorate_broker.shared.tcp.certificates import read_file

T = TypeVar("T")
REQUEST_MS = 30_000
WAIT_S = 60
"""Kafka's `default.api.timeout.ms`."""


def add_options(parser: ArgumentParser, *config_aliases: str) -> None:
    parser.add_argument("--bootstrap-server", "-b", metavar="HOST:PORT", required=True)
    parser.add_argument("--command-config", *config_aliases, metavar="FILE")


class Connection:
    """The methods block, and raise KafkaError."""

    def __init__(self, runner: asyncio.Runner, gateway: Gateway) -> None:
        self._runner, self.gateway = runner, gateway

    def retry(self, attempt: Callable[[], Awaitable[T]]) -> T:
        return self._runner.run(self.gateway.retry(attempt))

    def metadata(self, names: Sequence[str] | None = None) -> MetadataResponse:
        return self.retry(lambda: self.gateway.metadata(names))

    def call(
        self,
        request: object,
        results: Callable[[Any], Iterable[Any]],
        version: int | None = None,
        node_id: int = ANY_BROKER,
    ) -> Any:
        """Return the response. `results` selects the parts whose error codes must be zero."""

        async def attempt() -> Any:
            response = await self.gateway.ask(node_id, request, version)
            raise_first(results(response))
            return response

        return self.retry(attempt)


@contextlib.contextmanager
def connect(chosen: Namespace, wait_s: int = 0) -> Iterator[Connection]:
    """Raises CommandError, also for a KafkaError in the block."""
    try:
        given = properties.parse(read_file(chosen.command_config)) if chosen.command_config else {}
        source = access.interpret(given | {"bootstrap.servers": chosen.bootstrap_server}, read_file)
        checks_host = given.get("ssl.endpoint.identification.algorithm") != ""
        transport = connecting.open_source(
            source, "", random.SystemRandom(), checks_host=checks_host
        )
    except (OSError, ValueError) as error:
        raise CommandError(f"{error}; check --bootstrap-server and --command-config") from None
    gateway = Gateway(
        transport, SystemClock(), request_ms=REQUEST_MS, retry_ms=(wait_s or WAIT_S) * 1000
    )
    try:
        with asyncio.Runner() as runner, contextlib.closing(gateway):
            yield Connection(runner, gateway)
    except KafkaError as error:
        raise CommandError(f"{error.message or 'The request failed'} ({error.code.name})") from None
    except AuthenticationFailed as error:
        raise CommandError(f"cannot authenticate: {error}; check --command-config") from None
