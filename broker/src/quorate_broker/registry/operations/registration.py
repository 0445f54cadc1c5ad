"""Registers schemas, and gives them their ids and version numbers."""

from __future__ import annotations

import msgspec

from quorate_broker.registry import errors, names, parsing
from quorate_broker.registry.errors import Code, RegistryError
from quorate_broker.registry.operations import candidates, compatibility, lookups
from quorate_broker.registry.operations.candidates import Candidate
from quorate_broker.registry.operations.request import Change, Request, check_name
from quorate_broker.registry.records import LATEST, MAX_NUMBER, Content, Entry, Mode, Version
from quorate_broker.registry.state import State
from quorate_broker.security.principal import Operation

MAX_CONTEXTS = 1_000


async def look_up(request: Request) -> object:
    subject = request.subject()
    versions = request.state.versions(subject, request.flag("deleted"))
    if not versions:
        raise errors.no_subject(subject)
    found = await (await candidates.read(request, subject)).find(request, versions)
    if found is None:
        raise errors.no_schema()
    return await lookups.describe(request, found)


async def register(request: Request) -> object:
    """Add a version to a subject. If the subject already has the schema, the request adds nothing,
    and succeeds even in read-only mode."""
    state, subject = request.state, request.subject(Operation.WRITE)
    check_name(subject)
    candidate = await candidates.read(request, subject)
    schema_id, number = max(0, candidate.body.id or 0), max(0, candidate.body.version or 0)
    versions = state.versions(subject)
    matching = [one for one in versions if schema_id in (0, one.id) and number in (0, one.number)]
    if found := await candidate.find(request, matching):
        return await lookups.describe(request, found)

    request.require_writable(subject)
    if (
        len(state.highest_ids) >= MAX_CONTEXTS
        and names.context_of(subject) not in state.highest_ids
    ):
        problem = f"The registry has {MAX_CONTEXTS} contexts, which is the limit: use one of them"
        raise RegistryError(Code.NOT_PERMITTED, problem)
    is_import = state.effective_mode(subject) is Mode.IMPORT
    if is_import != bool(schema_id):
        problem = (
            "in import mode, so the request needs an id" if is_import else "not in import mode"
        )
        raise RegistryError(Code.NOT_PERMITTED, f"Subject {subject} is {problem}")
    if is_import:
        new, replaced = await _import(request, candidate, schema_id, number), []
    else:
        new = await _evolve(request, candidate, number)
        replaced = [
            Entry(one.key)
            for one in state.by_subject[subject]
            if one.is_deleted and one.id == new.id and one.key not in state.referrers
        ]
    return Change(await lookups.describe(request, new), [new.to_entry(), *replaced], grows=True)


async def _evolve(request: Request, candidate: Candidate, number: int) -> Version:
    state, subject = request.state, candidate.subject
    context, next_number = names.context_of(subject), _next_number(state, subject)
    if number not in (0, next_number):
        problem = f"The next version of the subject '{subject}' is {next_number}, not {number}"
        raise RegistryError(Code.INVALID_SCHEMA, problem)
    for one in candidate.content.references or ():
        target = names.qualify(one.subject, context)
        parsing.find_target(state, target, one.version, with_deleted=False)
    text = await request.parser.validate(candidate.schema, candidate.normalize)
    if problems := await compatibility.find_problems(request, candidate, state.versions(subject)):
        raise RegistryError(
            Code.INCOMPATIBLE,
            "Schema being registered is incompatible with an earlier schema for subject "
            f'"{subject}", details: [{"; ".join(problems)}]',
        )
    content = msgspec.structs.replace(candidate.content, schema=text)
    # An imported schema is stored with its original text.
    if same := _find_same(state, context, content) or _find_same(state, context, candidate.content):
        return Version(subject, next_number, same.id, same.guid, same.content)
    schema_id = _increment(state.highest_ids.get(context, 0), "id")
    return Version(subject, next_number, schema_id, content.compute_guid(), content)


async def _import(request: Request, candidate: Candidate, schema_id: int, number: int) -> Version:
    """Build a version with an id that the client has chosen.

    The schema's GUID depends on its text. The text is therefore kept unchanged, unless it is a
    Protobuf descriptor or the client requests normalization.
    """
    request.permissions.require_administrator()  # the ids are shared by all subjects
    state, subject, body = request.state, candidate.subject, candidate.body
    text = candidate.content.schema
    is_descriptor = candidate.content.type == "PROTOBUF" and not {";", "{"} & set(text)
    if is_descriptor or request.flag("normalize"):
        text = await request.parser.validate(candidate.schema, candidate.normalize)
    else:
        await request.parser.fingerprint(candidate.schema, normalize=False)  # refuses invalid text
    content = msgspec.structs.replace(
        candidate.content,
        schema=text,
        metadata=body.metadata,
        rule_set=body.rule_set,
    )
    number = number or _next_number(state, subject)
    taken = state.version(subject, number, with_deleted=True)
    if taken and taken.id != schema_id:
        problem = f"Version {number} of the subject '{subject}' already has the id {taken.id}"
        raise RegistryError(Code.NOT_PERMITTED, f"{problem}: delete it permanently first")
    same = next(iter(state.by_id[names.context_of(subject), schema_id]), None)
    if same is None:
        return Version(subject, number, schema_id, content.compute_guid(), content)
    if not await candidate.find(request, [same]):
        problem = f"Overwrite new schema with id {schema_id} is not permitted."
        raise RegistryError(Code.NOT_PERMITTED, f"{problem} The id belongs to another schema")
    return Version(subject, number, schema_id, same.guid, same.content)


def _find_same(state: State, context: str, content: Content) -> Version | None:
    found = (one for one in state.by_guid[content.compute_guid()] if one.content == content)
    return next((one for one in found if names.context_of(one.subject) == context), None)


def _next_number(state: State, subject: str) -> int:
    last = state.version(subject, LATEST, with_deleted=True)
    return _increment(last.number if last else 0, "version")


def _increment(number: int, what: str) -> int:
    if number >= MAX_NUMBER:
        problem = f"The highest possible {what}, {MAX_NUMBER}, has already been used"
        raise RegistryError(Code.NOT_PERMITTED, problem)
    return number + 1
