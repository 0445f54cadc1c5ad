"""The schema in the body of a request. Read next: `matching`."""

from __future__ import annotations

import dataclasses
from dataclasses import dataclass

import msgspec

from quorate_broker.core.security.principal import Operation
from quorate_broker.features.registry import contracts, names, parsing
from quorate_broker.features.registry.contracts import Metadata, RuleSet
from quorate_broker.features.registry.errors import Code, RegistryError
from quorate_broker.features.registry.operations.request import Request, check_size
from quorate_broker.features.registry.records import LATEST, Config, Content, Number, Reference
from quorate_broker.features.registry.schemas.model import Form, Schema


class Body(msgspec.Struct, frozen=True, rename="camel"):
    schema: str | None = None
    schema_type: str | None = None
    references: tuple[Reference, ...] | None = None
    metadata: Metadata | None = None
    rule_set: RuleSet | None = None
    id: Number | None = None
    version: Number | None = None
    guid: str | None = None
    schema_tags_to_add: object = None
    schema_tags_to_remove: object = None
    propagate_schema_tags: bool | None = None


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

    @property
    def is_descriptor(self) -> bool:
        return self.content.type == "PROTOBUF" and not any(x in self.content.schema for x in ";{")

    async def validate(self, request: Request) -> str:
        """Apply the checks for a new version, and return the text to store."""
        if self.config.validate_rules is not False:
            contracts.check_rules(self.body.rule_set)
        is_strict = self.config.validate_new_schemas is not False
        return await request.parser.validate(self.schema, self.normalize, is_strict)

    async def in_form(self, request: Request, form: Form) -> Candidate:
        text = await request.parser.engine.render(self.schema, form)
        return dataclasses.replace(
            self,
            content=msgspec.structs.replace(self.content, schema=text),
            schema=dataclasses.replace(self.schema, text=text),
        )

    async def as_indexed(self, request: Request) -> Candidate:
        """Return the schema to which the client's Protobuf message indexes refer.

        A Java serializer sends text, and skips the entry types of maps if it asks for
        normalization. Serializers that send a descriptor always count them.
        """
        if request.flag("normalize") and "map_entry" in self.content.schema:
            return await self.in_form(request, Form.MAPS_LAST)
        return self


async def read(request: Request, subject: str) -> Candidate:
    body = request.body(Body)
    config = request.state.effective_config(subject)
    check_size(
        "the references, metadata and rules", (body.references, body.metadata, body.rule_set)
    )
    if body.schema_tags_to_add or body.schema_tags_to_remove or body.propagate_schema_tags:
        problem = "This registry does not edit tags: write them into the schema or its metadata"
        raise RegistryError(Code.INVALID_SCHEMA, problem)
    normalize = request.flag("normalize") or bool(config.normalize)
    keeps_order = not normalize or ((body.id or 0) > 0 and not request.flag("normalize"))
    latest = request.state.version(subject, LATEST)
    previous = latest.content if latest else Content("")
    if body.schema and body.schema.strip():
        references = [_pin(request, subject, one) for one in body.references or ()]
        ordered = references if keeps_order else sorted(set(references))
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
