"""Reads the whole content of a registry through its REST API. Read next: `comparison`.

The registry can be another product, so only routes that Confluent's registry has are used.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeVar

import msgspec

from quorate_broker.features.registry import names
from quorate_broker.features.registry.client import RegistryClient
from quorate_broker.features.registry.errors import RegistryError
from quorate_broker.features.registry.records import Config, SchemaValue

T = TypeVar("T")

PARALLEL_REQUESTS = 8
SCHEMAS_PER_PAGE = 100
MAX_LISTED = 200_000


@dataclass(slots=True)
class Inventory:
    """The versions by subject and number, and the settings by subject or context."""

    versions: dict[tuple[str, int], SchemaValue] = field(default_factory=dict)
    configs: dict[str, Config] = field(default_factory=dict)
    """The configurations that are in effect, including inherited fields."""
    modes: dict[str, str] = field(default_factory=dict)
    """Only the modes that are not inherited."""


async def for_each(items: Sequence[str], request: Callable[[str], Awaitable[T]]) -> list[T]:
    """Make a few requests at a time."""
    results: list[T] = []
    for start in range(0, len(items), PARALLEL_REQUESTS):
        running = map(request, items[start : start + PARALLEL_REQUESTS])
        for result in await asyncio.gather(*running, return_exceptions=True):
            if isinstance(result, BaseException):
                raise result
            results.append(result)
    return results


async def list_scopes(client: RegistryClient) -> set[str]:
    """Return the subjects, aliases and contexts, including soft-deleted subjects."""
    found = set(await client.get("subjects", deleted="true"))
    everywhere = {"subjectPrefix": names.ALL_CONTEXTS}
    found.update(await _all_pages(client, "subjects", deleted="true", **everywhere))
    latest = {"aliases": "true", "latestOnly": "true", "limit": SCHEMAS_PER_PAGE}
    for one in await _all_pages(client, "schemas", **latest, **everywhere):
        found.update(one.get("aliases") or ())
    contexts = {*map(names.context_of, found), *await _all_pages(client, "contexts")}
    return {names.GLOBAL, names.GLOBAL_CONTEXT, *found, *(names.qualify("", x) for x in contexts)}


async def list_ids(client: RegistryClient) -> list[tuple[object, ...]]:
    """List all versions with few requests. The list is empty if the registry cannot do that."""
    query = {"subjectPrefix": names.ALL_CONTEXTS, "deleted": "true", "limit": SCHEMAS_PER_PAGE}
    listed = await _all_pages(client, "schemas", **query)
    return [(one["subject"], one["version"], one["id"], one.get("deleted")) for one in listed]


async def read(client: RegistryClient, scopes: Sequence[str]) -> Inventory:
    """Raises RegistryError, or ValueError if a response has an unexpected form."""
    found = Inventory()

    async def read_scope(scope: str) -> None:
        path = [scope] if scope else []
        if config := await get_optional(client, "config", *path, defaultToGlobal="true"):
            found.configs[scope] = msgspec.convert(config, Config)
        if mode := await get_optional(client, "mode", *path):
            found.modes[scope] = mode["mode"]
        if not names.is_subject(scope) or found.configs.get(scope, Config()).alias:
            return
        versions = "subjects", scope, "versions"
        active = set(await _all_pages(client, *versions))
        for number in await _all_pages(client, *versions, deleted="true"):
            fields = await client.get(*versions, number, deleted="true")
            fields["deleted"] = number not in active
            found.versions[scope, number] = msgspec.convert(fields, SchemaValue)

    await for_each(scopes, read_scope)
    return found


async def get_optional(client: RegistryClient, *path: object, **query: object) -> Any:
    """Return None for the status 404."""
    try:
        return await client.get(*path, **query)
    except RegistryError as error:
        if error.status != 404:
            raise
        return None


async def _all_pages(client: RegistryClient, *path: object, **query: object) -> list[Any]:
    """Read a list to its end. A registry may shorten lists, or may not know `offset` at all."""
    found: list[Any] = []
    while True:
        page = await get_optional(client, *path, offset=len(found), **query)
        if not page or page[0] in found:
            return found
        found += page
        if len(found) > MAX_LISTED:
            raise RegistryError(502, f"the list of {path[0]} has more than {MAX_LISTED} entries")
