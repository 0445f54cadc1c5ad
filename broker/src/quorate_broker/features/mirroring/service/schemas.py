"""Makes this cluster's registry follow a registry whose topic cannot be read.

Applications share that registry's rate limit. A round therefore reads one list of all schemas, and
the configurations of only a few subjects. Read next: `registry.copying`.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import logging
from collections.abc import AsyncIterator, Callable

from quorate_broker.core.metadata.mirrors import SourceRegistry, State
from quorate_broker.core.security.principal import Client, Principal
from quorate_broker.features.mirroring.rules.transitions import state_of
from quorate_broker.features.mirroring.service.link import Link
from quorate_broker.features.mirroring.source import connecting
from quorate_broker.features.registry import copying, errors, inventory, names
from quorate_broker.features.registry.calls import Backend, Caller
from quorate_broker.features.registry.client import RegistryClient
from quorate_broker.features.registry.errors import RegistryError
from quorate_broker.features.registry.rate_limits import FIRST_GAP_S, Patient
from quorate_broker.features.registry.remote import RemoteRegistry
from quorate_broker.features.registry.schemas.model import shorten
from quorate_broker.shared import lazy_imports, waiting

log = logging.getLogger("quorate_broker.node.mirroring.schemas")

ROUND_S = 30.0
REVIEW_MS = 600_000
"""How often each configuration is read again, because the list of schemas shows none."""
CONFIGS_PER_ROUND = 100
"""At 20 requests a second, these take a third of a round at most."""
_BROKER = Caller(Client(Principal(connecting.CLIENT_ID)), is_broker=True)
"""No ACL applies: whoever may create a mirror has Alter on the cluster, and can change all ACLs."""

LocalRegistry = Callable[[], Backend]
"""Raises RegistryError if this broker's registry is disabled."""


class SchemaCopier:
    """`run` is the background task. It ends at once if the mirror names no registry."""

    def __init__(self, link: Link, local: LocalRegistry) -> None:
        self._link = link
        self._local = local
        self._source = link.mirror.spec.source.schema_registry
        self._clock = link.local.clock
        self._wanted = asyncio.Event()
        self._problems: list[str] = []
        self._read_ms: int | None = None
        """When the last round began that covered all subjects."""
        self._ours: inventory.Ids = set()
        self._theirs: inventory.Ids = set()
        self._unfinished: set[str] = set()
        """What the last copy could not copy. The two lists are from that copy, too."""
        self._scopes: set[str] = set()
        self._new_scopes: set[str] = set()
        """The subjects and contexts whose configurations have never been read."""
        self._old_scopes: set[str] = set()
        """Those whose configurations are due again."""
        self._refused: dict[str, str] = {}
        self._review_due_ms = 0
        self._is_awaited = False

    def find_obstacle(self, quiet_since_ms: int) -> str:
        """Say why a record from before that time may lack its schema, or return an empty string."""
        if self._source is None:
            return ""
        if self._read_ms is None or self._read_ms < quiet_since_ms:
            self._wanted.set()
            return "the newest schemas are being copied"
        if self._new_scopes and not self._problems:
            self._wanted.set()
            return "the configurations of subjects are being copied"
        return next(iter(self._problems), "")

    async def run(self) -> None:
        link = self._link
        while self._source:
            began_ms = self._clock.monotonic_ms()
            self._is_awaited = self._wanted.is_set()
            problems = [f"schemas are missing: {one}" for one in await self._try(self._source)]
            if problems and not self._problems:
                log.warning("Mirror %s: %s", link.name, problems[0])
            self._problems = link.findings.warnings["schemas"] = problems
            if self._is_awaited or self._theirs:  # otherwise, the round has skipped some subjects
                self._read_ms = began_ms
            self._wanted.clear()
            await waiting.at_most(ROUND_S, self._wanted.wait())

    async def _try(self, source: SourceRegistry) -> list[str]:
        try:
            await lazy_imports.prepare("features.registry.service")
            here = RegistryClient(Patient(self._local()), _BROKER)
            return await self._follow(here, source) if await self._is_needed(here) else []
        except RegistryError as error:
            return [error.message]
        except lazy_imports.LoadError as error:
            return [str(error)]
        except Exception as error:  # noqa: BLE001 - a wrong response must not stop this broker
            return [f"cannot use the registry at {source.url}: {shorten(str(error))}"]

    async def _is_needed(self, here: RegistryClient) -> bool:
        link = self._link
        is_importing = await copying.is_importing(here)
        advice = [f"the schema registry accepts no new schemas: {copying.ADVICE}"]
        is_stuck = is_importing and any(
            not state_of(t).is_drill for t in link.topics(State.PROMOTED)
        )
        link.findings.warnings["registry mode"] = advice if is_stuck else []
        return is_importing or link.mirror.adds_topics or bool(link.copying_topics())

    async def _follow(self, here: RegistryClient, source: SourceRegistry) -> list[str]:
        ours = await inventory.list_ids(here)
        try:
            async with _connect(source) as other:
                selected, theirs = await self._read(other, ours)
        except RegistryError as error:
            return [_explain(source, error)]
        copy = copying.Copy(here, selected)
        problems = (await copy.run()).problems
        # Another subject may have changed here during the copy, which the next round must notice.
        subjects = {subject for subject, _ in selected.versions}
        copied = {one for one in await inventory.list_ids(here) if one[0] in subjects}
        self._ours = copied | {one for one in ours if one[0] not in subjects}
        self._theirs = theirs
        self._unfinished = copy.unfinished
        self._refused = {s: why for s, why in self._refused.items() if s not in selected.configs}
        self._refused |= selected.unread_settings
        refused = inventory.Inventory(unread_settings=self._refused)
        self._link.findings.warnings["schema settings"] = copying.describe_unread_settings(refused)
        read = {*selected.configs, *selected.unread_settings, *self._list_due()}
        self._new_scopes = self._new_scopes - read
        self._old_scopes = self._old_scopes - read
        return problems

    async def _read(
        self, other: RegistryClient, ours: inventory.Ids
    ) -> tuple[inventory.Inventory, inventory.Ids]:
        """Return the subjects that have changed with some configurations, and all versions' ids."""
        listed = await inventory.list_versions(other, self._theirs)
        theirs = {(*place, one.id, one.deleted) for place, one in listed.items()}
        changed = {one[0] for one in (ours ^ self._ours) | (theirs ^ self._theirs)}
        changed |= self._unfinished | await self._schedule(other, theirs, changed)
        found = inventory.Inventory({at: one for at, one in listed.items() if at[0] in changed})
        due = self._list_due()
        in_list = {subject for subject, _ in listed}
        # A subject is read by itself if the list lacks it, or has lost one of its versions.
        unlisted = changed - in_list | {one[0] for one in self._theirs if one[:2] not in listed}
        if not any(one.deleted for one in listed.values()):  # Karapace 3 lists no deleted versions
            known = {*listed, *(one[:2] for one in ours)}
            unlisted |= await inventory.find_unknown(other, in_list.intersection(due), known)
        for subject in sorted(unlisted):
            await inventory.read_versions(other, subject, found)
        await inventory.for_each(due, lambda subject: inventory.read_config(other, subject, found))
        return found, theirs

    async def _schedule(
        self, other: RegistryClient, listed: inventory.Ids, changed: set[str]
    ) -> set[str]:
        """Note the configurations that are due, and return the due subjects that the list lacks."""
        now_ms = self._clock.monotonic_ms()
        is_due = not self._old_scopes and now_ms >= self._review_due_ms
        scopes = await _list_scopes(other, listed) if is_due or not listed else set()
        new = {*scopes, *(scope for one in changed for scope in names.scopes(one))} - self._scopes
        self._scopes |= new
        self._new_scopes |= new | self._unfinished
        if is_due:
            self._old_scopes = scopes
            self._review_due_ms = now_ms + REVIEW_MS
        return (scopes if is_due or self._is_awaited else scopes & new) - {one[0] for one in listed}

    def _list_due(self) -> list[str]:
        """Return the scopes whose configurations this round reads. Subjects inherit from others."""
        due = [*sorted(self._new_scopes), *sorted(self._old_scopes - self._new_scopes)]
        return sorted({scope for one in due[:CONFIGS_PER_ROUND] for scope in names.scopes(one)})


async def _list_scopes(other: RegistryClient, listed: inventory.Ids) -> set[str]:
    try:
        return await inventory.list_scopes(other)
    except RegistryError:
        if not listed:
            raise
        return {scope for one in listed for scope in names.scopes(one[0])}


@contextlib.asynccontextmanager
async def _connect(source: SourceRegistry) -> AsyncIterator[RegistryClient]:
    tls = await asyncio.to_thread(connecting.trust, source.ca_pem)
    basic = base64.b64encode(f"{source.username}:{source.password}".encode()).decode()
    backend = Patient(RemoteRegistry([source.url], lambda: tls), FIRST_GAP_S)
    try:
        yield RegistryClient(backend, Caller(authorization=source.username and f"Basic {basic}"))
    finally:
        await backend.close()


def _explain(source: SourceRegistry, error: RegistryError) -> str:
    is_refusal = errors.received_status(error) in (401, 403)  # it may repeat a secret
    why = "it refuses the credentials" if is_refusal else error.message[:500]
    return f"cannot read the registry at {source.url}: {why}"


async def list_missing(here: RegistryClient, source: SourceRegistry) -> list[str]:
    """Name the local versions that the source lacks under the same id. Raises RegistryError."""
    ours = await inventory.list_ids(here)
    async with _connect(source) as other:
        try:
            theirs = {one[:3] for one in await inventory.list_ids(other)}
        except RegistryError as error:
            raise RegistryError(error.code, _explain(source, error)) from None
    missing = sorted(one[:3] for one in ours if one[:3] not in theirs)
    return [f"{subject}/{version} (id {schema_id})" for subject, version, schema_id in missing]


async def probe(source: SourceRegistry) -> str:
    """Return why a mirror could not read this registry, or an empty string."""
    try:
        async with _connect(source) as other:
            await other.get("subjects", limit=1)
    except RegistryError as error:
        return _explain(source, error)
    except ValueError as error:
        return f"cannot use the registry at {source.url}: {error}"
    return ""
