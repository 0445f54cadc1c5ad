"""Opens the HTTP ports of features, with TLS and authentication. Read next: `web.first_use`."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate_broker.core.security.sasl import AuthenticationUnavailable, Authenticator
from quorate_broker.interfaces.net.tls_ports import make_https
from quorate_broker.interfaces.web import first_use
from quorate_broker.runtime.context import NodeContext
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.security.security_status import SecurityState
from quorate_broker.shared.config.tls_files import TlsFiles

if TYPE_CHECKING:
    from quorate_broker.interfaces.web import authentication


@dataclass(frozen=True, slots=True)
class HttpPorts:
    """`stack` closes the ports when the broker stops."""

    stack: contextlib.AsyncExitStack
    tasks: asyncio.TaskGroup
    controller: Controller
    context: NodeContext
    security: SecurityState

    def make_sign_in(self, is_required: bool) -> authentication.SignIn:
        from quorate_broker.runtime.security.http_sign_in import make_sign_in

        context = self.context
        return make_sign_in(
            context.dynamic_config, context.clock, is_required, self.find_authenticator
        )

    def find_authenticator(self) -> Authenticator:
        """Raises AuthenticationUnavailable (status 503) while the broker is fenced."""
        if reason := self.controller.refusal:
            raise AuthenticationUnavailable(f"this broker serves no clients, because {reason}")
        return self.context.authenticator

    async def serve(
        self,
        title: str,
        key: str,
        load_app: first_use.LoadApp,
        address: tuple[str, int],
        tls: TlsFiles | None,
    ) -> None:
        """`title` names the port in log lines, and `key` in the security status."""
        https = make_https(title, tls, self.context.clock)
        self.security.add_https(key, https)
        await self.stack.enter_async_context(first_use.serving(load_app, *address, https))
