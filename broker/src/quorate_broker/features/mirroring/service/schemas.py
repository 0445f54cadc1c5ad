"""Makes this cluster's registry follow a registry whose topic cannot be read.

A whole copy takes several requests for each subject, so most rounds compare the lists of ids, and
copy only the subjects that have changed. Read next: `registry.copying`.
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
from quorate_broker.features.registry import copying, errors, inventory, names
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
"""No ACL applies: whoever may create a mirror has Alter on the cluster, and can change all ACLs."""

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
        self._ours: inventory.Ids = set()
        self._theirs: inventory.Ids = set()
        self._unfinished: set[str] = set()
        """What the last copy could not copy. The two lists are from that copy, too."""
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
        ours = await inventory.list_ids(here)
        tls = await asyncio.to_thread(connecting.trust, source.ca_pem)
        basic = base64.b64encode(f"{source.username}:{source.password}".encode()).decode()
        backend = Patient(RemoteRegistry([source.url], lambda: tls))
        other = RegistryClient(backend, Caller(authorization=source.username and f"Basic {basic}"))
        try:
            theirs = await inventory.list_ids(other)
            is_whole = not theirs or self._clock.monotonic_ms() >= self._whole_copy_due_ms
            scopes = await inventory.list_scopes(other) if is_whole else self._changed(ours, theirs)
            if not scopes:
                return []
            found = await inventory.read(other, sorted(scopes))
        except RegistryError as error:
            is_refusal = errors.received_status(error) in (401, 403)  # it may repeat a secret
            why = "it refuses the credentials" if is_refusal else error.message[:500]
            return [f"cannot read the registry at {source.url}: {why}"]
        finally:
            await backend.close()
        copy = copying.Copy(here, found)
        problems = (await copy.run()).problems
        listed = {one[:2] for one in theirs if is_whole or one[0] in scopes}
        for subject, number in sorted(listed - found.versions.keys()):  # a server may lag behind
            problems.append(f"the source lists version {number} of {subject}, but did not send it")
            copy.unfinished.add(subject)
        # Another subject may have changed here during the copy, which the next round must notice.
        copied = {one for one in await inventory.list_ids(here) if one[0] in scopes}
        self._ours = copied | {one for one in ours if one[0] not in scopes}
        self._theirs, self._unfinished = theirs, copy.unfinished
        if is_whole:
            self._whole_copy_due_ms = self._clock.monotonic_ms() + WHOLE_COPY_MS
        return problems

    def _changed(self, ours: inventory.Ids, theirs: inventory.Ids) -> set[str]:
        """Return the subjects to copy again, and the scopes whose configurations they inherit."""
        subjects = {one[0] for one in (ours ^ self._ours) | (theirs ^ self._theirs)}
        return {scope for one in subjects | self._unfinished for scope in names.scopes(one)}
