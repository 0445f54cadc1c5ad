"""The compatibility levels: which versions a schema is compared with, and in which directions."""

from __future__ import annotations

from typing import NamedTuple

from quorate_broker.registry import errors, parsing
from quorate_broker.registry.operations import candidates
from quorate_broker.registry.operations.candidates import Candidate
from quorate_broker.registry.operations.request import Request
from quorate_broker.registry.records import LATEST, Content, Version
from quorate_broker.schemas.model import InvalidSchemaError


class Level(NamedTuple):
    backward: bool = False
    """Whether the new schema must be able to read old records."""
    forward: bool = False
    transitive: bool = False


LEVELS = {
    "NONE": Level(),
    "BACKWARD": Level(backward=True),
    "FORWARD": Level(forward=True),
    "FULL": Level(backward=True, forward=True),
    "BACKWARD_TRANSITIVE": Level(backward=True, transitive=True),
    "FORWARD_TRANSITIVE": Level(forward=True, transitive=True),
    "FULL_TRANSITIVE": Level(backward=True, forward=True, transitive=True),
}


async def check(request: Request) -> object:
    """Compare a schema with one version, or with the versions that a registration would check."""
    subject = request.subject()
    versions = request.state.versions(subject)
    if "version" in request.parameters:
        found = request.state.version(subject, request.number)
        if found is None and request.number != LATEST:
            raise errors.no_version(request.number)
        versions = [found] if found else []
    candidate = await candidates.read(request, subject)
    await request.parser.validate(candidate.schema, candidate.normalize)
    problems = await find_problems(request, candidate, versions)
    verdict = {"is_compatible": not problems}
    return {**verdict, "messages": problems} if request.flag("verbose") else verdict


async def find_problems(request: Request, new: Candidate, versions: list[Version]) -> list[str]:
    """Describe the incompatibilities with the most recent incompatible version."""
    name = new.config.compatibility_level or ""
    level = LEVELS.get(name, LEVELS["BACKWARD"])
    if not (level.backward or level.forward):
        return []
    key = new.config.compatibility_group
    if key and (group := _property(new.content, key)) is not None:
        versions = [one for one in versions if _property(one.content, key) == group]
    for old in reversed(versions if level.transitive else versions[-1:]):
        schema = await parsing.resolve(request.state, old.content, old.subject)
        try:
            found = await request.parser.engine.check(
                new.schema, schema, backward=level.backward, forward=level.forward
            )
        except InvalidSchemaError as error:
            return [f"The schema cannot be compared with version {old.number}: {error}"]
        if found:
            return [*map(str, found), f"Compared with version {old.number} at the level {name}"]
    return []


def _property(content: Content, key: str) -> str | None:
    return (content.metadata.properties or {}).get(key) if content.metadata else None
