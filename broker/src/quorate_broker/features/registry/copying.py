"""Copies another registry through its REST API, with the same ids, GUIDs and version numbers.

This registry must assign no id while the other one does. A copy therefore changes it only in the
mode IMPORT, and never ends that mode. It overwrites no schema and deletes none permanently, so it
can be interrupted and repeated. Read next: `inventory`, `comparison`.
"""

from __future__ import annotations

import contextlib
import graphlib
from collections.abc import Iterator
from dataclasses import dataclass, field

import msgspec

from quorate_broker.features.registry import comparison, inventory, names
from quorate_broker.features.registry.client import RegistryClient
from quorate_broker.features.registry.errors import RegistryError
from quorate_broker.features.registry.inventory import Inventory
from quorate_broker.features.registry.records import Config, Mode, SchemaValue
from quorate_broker.shared.text import counted

ADVICE = (
    "when applications have left the other registry, run `quorate schemas mode --set readwrite`"
)

Place = tuple[str, int]


@dataclass(slots=True)
class Outcome:
    """The numbers of changes, and what could not be copied."""

    imported: int = 0
    deleted: int = 0
    configured: int = 0
    problems: list[str] = field(default_factory=list)


async def is_importing(client: RegistryClient) -> bool:
    return bool((await client.get("mode"))["mode"] == Mode.IMPORT)


def describe_unread_settings(other: Inventory) -> list[str]:
    return [
        f"cannot read the settings of {scope or 'the registry'}: {why}"
        for scope, why in sorted(other.unread_settings.items())
    ]


class Copy:
    """Copies `other` once into the registry of `client`. Cyclic references raise ValueError."""

    def __init__(self, client: RegistryClient, other: Inventory) -> None:
        self._client = client
        self._other = other
        self._ordered = _order(other.versions)
        self._outcome = Outcome()
        self.unfinished: set[str] = set()
        """After `run`, the subjects and contexts that the outcome's problems concern."""

    async def run(self) -> Outcome:
        """Raises RegistryError if this registry fails."""
        client = self._client
        theirs = self._other.versions
        outcome = self._outcome
        for scope, why in sorted(self._other.unread_versions.items()):
            self.unfinished.add(scope)
            outcome.problems.append(f"cannot read {scope}: {why}")
        subjects = sorted({subject for subject, _ in theirs})
        ordered = self._ordered
        ours = (await inventory.read(client, subjects)).versions
        present = {one for one in ordered if one in ours and await self._is_copy(one, ours[one])}
        missing = [one for one in ordered if one not in present]
        if not await self._begin(len(missing)):
            return outcome
        active = {one for one in present if not ours[one].deleted}
        for subject, number in missing:
            with self._noting_refusal(subject, f"version {number} of {subject}"):
                body = msgspec.to_builtins(theirs[subject, number]) | {"version": number}
                await client.post("subjects", subject, "versions", body=body)
                active.add((subject, number))
                outcome.imported += 1
        for subject, number in (x for x in reversed(ordered) if x in active and theirs[x].deleted):
            with self._noting_refusal(subject, f"the deletion of version {number} of {subject}"):
                await client.request("DELETE", "subjects", subject, "versions", number)
                outcome.deleted += 1
        for scope in sorted(self._other.configs, key=_specificity):
            with self._noting_refusal(scope, f"the configuration of {scope or 'the registry'}"):
                await self._configure(scope)
        return outcome

    async def _begin(self, missing: int) -> bool:
        """Return whether this registry may be changed."""
        if await is_importing(self._client):
            return True
        if not missing:
            return False
        if await self._client.get("subjects", deleted="true", limit=1):
            self.unfinished.update(self._other.configs, (x for x, _ in self._other.versions))
            self._outcome.problems.append(
                f"this registry lacks {counted(missing, 'version')}, but is already in use. To "
                "import the ids that are free, run `quorate schemas mode --set import --force`"
            )
            return False
        await self._client.request("PUT", "mode", body={"mode": Mode.IMPORT})
        return True

    async def _is_copy(self, place: Place, ours: SchemaValue) -> bool:
        theirs = self._other.versions[place]
        if ours.id != theirs.id or (ours.deleted and not theirs.deleted):
            return False
        if ours.canonical() == theirs.canonical():
            return True
        with contextlib.suppress(RegistryError):  # the texts may differ only in their form
            body = theirs.without_defaults()
            found = await self._client.post("subjects", place[0], body=body, deleted="true")
            return bool(found["id"] == theirs.id)
        return False

    async def _configure(self, scope: str) -> None:
        """Set only the fields whose inherited values differ."""
        path = ["config", scope] if scope else ["config"]
        found = msgspec.convert(await self._client.get(*path, defaultToGlobal="true"), Config)
        ours, theirs = map(comparison.settings_of, (found, self._other.configs[scope]))
        if changes := {x: theirs.get(x) for x in ours | theirs if ours.get(x) != theirs.get(x)}:
            await self._client.request("PUT", *path, body=changes)
            self._outcome.configured += 1

    @contextlib.contextmanager
    def _noting_refusal(self, scope: str, what: str) -> Iterator[None]:
        try:
            yield
        except RegistryError as error:
            if error.status not in (400, 404, 409, 413, 422):
                raise
            self.unfinished.add(scope)
            self._outcome.problems.append(f"cannot copy {what}: {error.message}")


def _order(versions: dict[Place, SchemaValue]) -> list[Place]:
    """Put each version after those that it refers to. Imported ids need not have that order."""
    graph = {
        place: [
            (names.qualify(reference.subject, names.context_of(place[0])), reference.version)
            for reference in versions[place].references or ()
        ]
        for place in sorted(versions)
    }
    return [one for one in graphlib.TopologicalSorter(graph).static_order() if one in versions]


def _specificity(scope: str) -> tuple[bool, bool, str]:
    return names.is_subject(scope), scope != names.GLOBAL_CONTEXT, scope
