"""`kubectl quorate dashboard`: makes a cluster's web page available on a local port.

    browser ──HTTP──▶ this process ──HTTP or HTTPS──▶ kubectl port-forward ──▶ a ready broker

`kubectl port-forward` is tied to one pod. This process therefore owns the local port, checks the
broker's readiness once a second, and connects to another broker when the check fails. A request
that the lost connection has left without a response is sent again, unless it may have changed
something.

A browser trusts neither the cluster's CA nor a broker's certificate for 127.0.0.1, so this process
verifies the certificate itself. It presents the operator's certificate for requests with the secret
path that it prints. Users who may not read that certificate sign in on the page.

Read next: `dashboard_tunnel.py`, `dashboard_key.py`, `talk.py`.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import secrets
import signal
import socket
import ssl
import threading
import webbrowser
from collections.abc import AsyncIterator, Callable
from typing import Final

import typer

from quorate_operator.cli import leader, talk
from quorate_operator.cli.dashboard_key import Keys
from quorate_operator.cli.dashboard_tunnel import Tunnel, TunnelTls
from quorate_operator.cli.port_forward import HOST, ForwardedPort, ForwardFailed, forward
from quorate_operator.cli.talk import BrokerUnavailable, CommandFailed, Kubectl
from quorate_operator.clients.certificates import create_context
from quorate_operator.exception_groups import first_exception
from quorate_operator.names import Names

CHECK_INTERVAL_S: Final = 1.0
WAIT_S: Final = 120.0
"""Each attempt waits this long for a ready broker. Restarting a pod takes less."""
MAX_ATTEMPTS: Final = 3
"""The attempts are limited, because a request may be the cause of its own lost connection."""
UNAVAILABLE: Final = (
    b"HTTP/1.1 503 Service Unavailable\r\n"
    b"Content-Type: application/json\r\nConnection: close\r\n\r\n"
    b'{"code": 503, "message": "no broker has answered: run `kubectl quorate status`"}'
)
KEY_BYTES: Final = 16
MAX_HEAD_BYTES: Final = 64 * 1024


def run(kubectl: Kubectl, name: str, port: int, *, opens_browser: bool) -> None:
    """Serves the page until SIGINT or SIGTERM. Raises CommandFailed."""
    cluster = kubectl.cluster(name)
    leader.require_brokers(cluster, name)
    try:
        listener = socket.create_server((HOST, port))
    except OSError as error:
        raise CommandFailed(
            f"cannot listen on {HOST}:{port}: {error.strerror}. Choose another port with --port."
        ) from None
    origin = f"http://{HOST}:{listener.getsockname()[1]}"
    keys = Keys(secrets.token_urlsafe(KEY_BYTES), secrets.token_urlsafe(KEY_BYTES))

    def announce() -> None:
        typer.echo(origin + keys.page)
        typer.echo("Press Ctrl-C to stop.", err=True)
        if opens_browser:  # some browsers do not return until the user closes them
            address = origin + keys.entrance
            threading.Thread(target=webbrowser.open, args=(address,), daemon=True).start()

    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    signal.signal(signal.SIGINT, signal.default_int_handler)  # shells ignore it in background jobs
    relay = _Relay(kubectl, cluster["metadata"]["namespace"], name, keys, announce)
    with listener, contextlib.suppress(KeyboardInterrupt):
        asyncio.run(relay.serve(listener))


class _Relay:
    """Accepts connections on the local port, and relays them to one ready broker at a time."""

    def __init__(
        self, kubectl: Kubectl, namespace: str, name: str, keys: Keys, announce: Callable[[], None]
    ) -> None:
        self._kubectl = kubectl
        self._namespace = namespace
        self._name = name
        self._keys = keys
        self._announce: Callable[[], None] | None = announce
        self._last_reports: dict[str, str] = {}
        self._tunnel: Tunnel | None = None
        self._checked = asyncio.Event()
        """Wakes the waiting requests whenever `_tunnel` has passed a check."""

    async def serve(self, listener: socket.socket) -> None:
        async with _task_group() as group:

            def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
                group.create_task(self._answer(reader, writer))

            server = await asyncio.start_server(accept, sock=listener, limit=MAX_HEAD_BYTES)
            with contextlib.closing(server):
                await self._use_brokers_in_turn()

    async def _use_brokers_in_turn(self) -> None:
        while True:
            for pod in await asyncio.to_thread(self._list_pods):
                try:
                    await self._use_broker(pod)
                except BrokerUnavailable as error:
                    self._report(pod, f"{error}. Looking for a ready broker.")
            await asyncio.sleep(CHECK_INTERVAL_S)

    async def _answer(
        self, from_browser: asyncio.StreamReader, to_browser: asyncio.StreamWriter
    ) -> None:
        """Serves the one request of a browser's connection."""
        incomplete = (asyncio.IncompleteReadError, asyncio.LimitOverrunError)
        with contextlib.suppress(OSError, *incomplete), contextlib.closing(to_browser):
            head = await from_browser.readuntil(b"\r\n\r\n")
            if redirect := self._keys.redeem(head):
                to_browser.write(redirect)
                return
            request = self._keys.translate(head)
            body = await from_browser.readexactly(request.short_body_bytes)
            request = request._replace(short_body=body)
            for attempt in range(MAX_ATTEMPTS):
                # A request can fail before this process has noticed that its tunnel is lost.
                if attempt or self._tunnel is None:
                    await self._wait_for_check()
                if from_browser.at_eof() or to_browser.is_closing():
                    return  # whoever has given up must not cause a change later
                if self._tunnel is None:
                    break
                if not await self._tunnel.relay(request, from_browser, to_browser):
                    return
            to_browser.write(UNAVAILABLE)

    async def _wait_for_check(self) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(WAIT_S):
                await self._checked.wait()

    def _list_pods(self) -> list[str]:
        """Returns no pods while Kubernetes is unreachable. Raises CommandFailed if the cluster was
        deleted or is hibernating, or if the user has lost access."""
        try:
            cluster = self._kubectl.cluster(self._name)
        except CommandFailed as error:
            is_temporary = isinstance(talk.classify(str(error)), BrokerUnavailable)
            if not is_temporary or "(NotFound)" in str(error):
                raise
            self._report(self._name, str(error).splitlines()[-1])
            return []
        return leader.require_brokers(cluster, self._name)

    async def _use_broker(self, pod: str) -> None:
        """Keeps a tunnel open until the broker fails, and then raises BrokerUnavailable."""
        https = await asyncio.to_thread(self._find_https, pod)
        async with contextlib.AsyncExitStack() as stack:
            arguments = self._kubectl.forward_arguments(self._namespace, pod)
            try:
                port = await stack.enter_async_context(forward(arguments))
            except ForwardFailed as error:
                raise talk.classify(str(error)) from None
            tunnel = Tunnel(port.number, https)
            await tunnel.check()
            self._report(pod, "connected")
            if self._announce is not None:
                self._announce()
                self._announce = None
            try:
                async with _task_group() as group:
                    group.create_task(_fail_when_lost(port))
                    await self._keep_checking(tunnel)
            finally:
                self._tunnel = None

    async def _keep_checking(self, tunnel: Tunnel) -> None:
        """Offers a tunnel that has just passed a check to the requests, until it fails one."""
        self._tunnel = tunnel
        while True:
            self._checked.set()
            self._checked.clear()
            await asyncio.sleep(CHECK_INTERVAL_S)
            await tunnel.check()

    def _find_https(self, pod: str) -> TunnelTls | None:
        """Reads the CA each time, because the CA may be replaced while the command runs."""
        names = self._kubectl.find_tls(self._namespace, pod)
        if names is None:
            return None
        try:
            found = json.loads(self._kubectl("get", "configmap", names.trusted_ca, "--output=json"))
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.load_verify_locations(cadata=found["data"]["ca.crt"])
        except (CommandFailed, KeyError, ValueError, ssl.SSLError) as error:
            raise talk.classify(
                f"cannot read the cluster's CA from ConfigMap {names.trusted_ca}: {error}"
            ) from None
        return TunnelTls(context, names.pod_host(pod), self._sign_in(names) or context)

    def _sign_in(self, names: Names) -> ssl.SSLContext | None:
        try:
            return create_context(self._kubectl.read_credentials(names))
        except CommandFailed:
            secret = f"Secret {names.operator_certificate}"
            self._report(secret, "cannot be read, so sign in on the page")
            return None

    def _report(self, subject: str, message: str) -> None:
        """Prints a message, unless it repeats the previous message about this subject."""
        if self._last_reports.get(subject) != message:
            self._last_reports[subject] = message
            typer.echo(f"{subject}: {message}", err=True)


async def _fail_when_lost(port: ForwardedPort) -> None:
    await port.wait_until_lost()
    raise BrokerUnavailable("kubectl port-forward lost its connection")


@contextlib.asynccontextmanager
async def _task_group() -> AsyncIterator[asyncio.TaskGroup]:
    """A task group that raises its first error by itself."""
    try:
        async with asyncio.TaskGroup() as group:
            yield group
    except ExceptionGroup as failures:
        raise first_exception(failures) from None
