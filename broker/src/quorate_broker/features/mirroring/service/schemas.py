"""Makes this cluster's registry follow a registry whose topic cannot be read.

A whole copy takes several requests for each subject, so most rounds compare only the lists of ids.
Read next: `registry.copying`.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import logging
from collections.abc import Callable

from quorate_broker.core.metadata.mirrors import SourceRegistry, State
from quorate_broker.core.security.principal import Client, Principal
from quorate_broker.features.mirroring.rules import connecting
from quorate_broker.features.mirroring.service.link import Link
from quorate_broker.features.registry import copying, inventory
from quorate_broker.features.registry.calls import Backend, Caller
from quorate_broker.features.registry.client import RegistryClient
from quorate_broker.features.registry.errors import RegistryError
from quorate_broker.features.registry.rate_limits import Patient
from quorate_broker.features.registry.remote import RemoteRegistry
from quorate_broker.features.registry.schemas.model import shorten
from quorate_broker.shared import lazy_imports

log = logging.getLogger("quorate_broker.node.mirroring.schemas")

ROUND_S = 30.0
WHOLE_COPY_MS = 600_000
"""The lists of ids do not show a changed configuration."""
_BROKER = Caller(Client(Principal(connecting.CLIENT_ID)), is_broker=True)

LocalRegistry = Callable[[], Backend]
"""Raises RegistryError if this broker's registry is disabled."""


class SchemaCopier:
    """`run` is the background task. It ends at once if the mirror names no registry."""

    def __init__(self, link: Link, local: LocalRegistry) -> None:
        self._link, self._local = link, local
        self._source = link.mirror.spec.source.schema_registry
        self._clock = link.local.parts.clock
        self._wanted = asyncio.Event()
        self._problems: list[str] = []
        self._read_ms: int | None = None
        """When the last finished round began."""
        self._copied_ids: object = None
        self._whole_copy_due_ms = 0

    def find_obstacle(self, quiet_since_ms: int) -> str:
        """Say why a record from before that time may lack its schema, or return an empty string."""
        if self._source is None:
            return ""
        if self._read_ms is None or self._read_ms < quiet_since_ms:
            self._wanted.set()
            return "the newest schemas are being copied"
        return next(iter(self._problems), "")

    async def run(self) -> None:
        link = self._link
        while self._source:
            began_ms = self._clock.monotonic_ms()
            problems = [f"schemas are missing: {one}" for one in await self._try(self._source)]
            if problems and not self._problems:
                log.warning("Mirror %s: %s", link.name, problems[0])
            self._problems = link.findings.warnings["schemas"] = problems
            self._read_ms = began_ms
            self._wanted.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(ROUND_S):
                    await self._wanted.wait()

    async def _try(self, source: SourceRegistry) -> list[str]:
        try:
            await lazy_imports.prepare("features.registry.service")
            here = RegistryClient(Patient(self._local()), _BROKER)
            return await self._follow(here, source) if await self._is_needed(here) else []
        except RegistryError as error:
            return [error.message]
        except Exception as error:  # noqa: BLE001 - a wrong response must not stop this broker
            return [f"cannot use the registry at {source.url}: {shorten(str(error))}"]

    async def _is_needed(self, here: RegistryClient) -> bool:
        link, is_importing = self._link, await copying.is_importing(here)
        advice = [f"the schema registry accepts no new schemas: {copying.ADVICE}"]
        is_stuck = is_importing and link.topics(State.PROMOTED)
        link.findings.warnings["registry mode"] = advice if is_stuck else []
        return is_importing or link.mirror.adds_topics or bool(link.copying_topics())

    async def _follow(self, here: RegistryClient, source: SourceRegistry) -> list[str]:
        tls = await asyncio.to_thread(connecting.trust, source.ca_pem)
        basic = base64.b64encode(f"{source.username}:{source.password}".encode()).decode()
        backend = Patient(RemoteRegistry([source.url], lambda: tls))
        other = RegistryClient(backend, Caller(authorization=source.username and f"Basic {basic}"))
        ours = await inventory.list_ids(here)
        try:
            theirs = await inventory.list_ids(other)
            is_due = self._clock.monotonic_ms() >= self._whole_copy_due_ms
            if theirs and (ours, theirs) == self._copied_ids and not is_due:
                return []
            found = await inventory.read(other, sorted(await inventory.list_scopes(other)))
        except RegistryError as error:
            is_refusal = error.status in (401, 403)  # its message may repeat the credentials
            why = "it refuses the credentials" if is_refusal else error.message[:500]
            return [f"cannot read the registry at {source.url}: {why}"]
        finally:
            await backend.close()
        problems = (await copying.Copy(here, found).run()).problems
        self._copied_ids = None if problems else (await inventory.list_ids(here), theirs)
        self._whole_copy_due_ms = self._clock.monotonic_ms() + WHOLE_COPY_MS
        return problems
