"""The schema in the body of a request, and the search for it among the versions of a subject."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import msgspec

from quorate_broker.registry import contracts, names, parsing
from quorate_broker.registry.contracts import Metadata, RuleSet
from quorate_broker.registry.errors import Code, RegistryError
from quorate_broker.registry.operations.request import Request, check_size
from quorate_broker.registry.records import LATEST, Config, Content, Number, Reference, Version
from quorate_broker.schemas.model import Schema
from quorate_broker.security.principal import Operation


class Body(msgspec.Struct, frozen=True, rename="camel"):
    schema: str | None = None
    schema_type: str | None = None
    references: tuple[Reference, ...] | None = None
    metadata: Metadata | None = None
    rule_set: RuleSet | None = None
    id: Number | None = None
    version: Number | None = None


@dataclass(frozen=True, slots=True)
class Candidate:
    """A schema that a client has sent for a subject. It is not validated yet."""

    subject: str
    body: Body
    config: Config
    content: Content
    """The schema with exact references, and with the metadata and rules that it inherits."""
    schema: Schema
    normalize: bool

    async def find(self, request: Request, versions: Sequence[Version]) -> Version | None:
        """Return the latest of these versions that has this schema."""
        wanted = self.content
        similar = [one for one in reversed(versions) if self._may_equal(one.content)]
        for one in similar:
            if (one.content.schema, one.content.references) == (wanted.schema, wanted.references):
                return one
        return await request.parser.find_equal(request.state, self.schema, similar, self.normalize)

    def _may_equal(self, other: Content) -> bool:
        """Compare everything except the text. A part that the request omits is not compared."""
        body, own = self.body, self.content
        may_be_inlined = own.type == "AVRO" and not own.references
        return (
            own.schema_type == other.schema_type
            and (may_be_inlined or set(own.references or ()) == set(other.references or ()))
            and (body.metadata is None or other.metadata in (own.metadata, body.metadata))
            and (body.rule_set is None or other.rule_set in (own.rule_set, body.rule_set))
        )


async def read(request: Request, subject: str) -> Candidate:
    body, config = request.body(Body), request.state.effective_config(subject)
    check_size(
        "the references, metadata and rules", (body.references, body.metadata, body.rule_set)
    )
    normalize = request.flag("normalize") or bool(config.normalize)
    latest = request.state.version(subject, LATEST)
    previous = latest.content if latest else Content("")
    if body.schema and body.schema.strip():
        references = [_pin(request, subject, one) for one in body.references or ()]
        ordered = sorted(set(references)) if normalize else references
        content = Content(body.schema, (body.schema_type or "").upper(), tuple(ordered))
    elif latest and (body.metadata or body.rule_set):
        content = previous
    else:
        raise RegistryError(Code.INVALID_SCHEMA, "Empty schema")
    metadata = config.default_metadata, body.metadata or previous.metadata, config.override_metadata
    rules = config.default_rule_set, body.rule_set or previous.rule_set, config.override_rule_set
    content = msgspec.structs.replace(
        content.without_defaults(),
        metadata=contracts.merge_metadata(*metadata),
        rule_set=contracts.merge_rules(*rules),
    )
    schema = await parsing.resolve(request.state, content, subject)
    return Candidate(subject, body, config, content, schema, normalize)


def _pin(request: Request, subject: str, reference: Reference) -> Reference:
    """Check that the client may read a referenced subject, and resolve version -1 to the latest."""
    target = names.qualify(reference.subject, names.context_of(subject))
    request.permissions.require(Operation.DESCRIBE, target)
    with_deleted = reference.version != LATEST
    found = parsing.find_target(request.state, target, reference.version, with_deleted)
    return Reference(reference.name, reference.subject, found.number)
