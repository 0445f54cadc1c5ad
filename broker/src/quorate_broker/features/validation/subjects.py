"""Decides which schemas a topic accepts. This module performs no I/O.

A schema must be a version of the subject that the topic's strategy names. A soft-deleted version
counts, because producers may still use it, but it is never the latest one.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from quorate_broker.core.metadata.topics.schema_rules import Strategy
from quorate_broker.features.registry import names, records
from quorate_broker.features.registry.records import Version
from quorate_broker.features.registry.schemas import framing
from quorate_broker.features.registry.schemas.model import Path, SchemaType
from quorate_broker.features.registry.state import State
from quorate_broker.features.validation.flaws import PARTS, Flaw, Reason
from quorate_broker.features.validation.items import Name

RecordNames = Sequence[tuple[Path, str]]


class Accepted(NamedTuple):
    """A schema that the topic accepts."""

    version: Version
    paths: frozenset[Path] | None = None
    """The Protobuf messages whose subjects have the schema, or None if all messages pass."""


@dataclass(frozen=True, slots=True)
class Naming:
    """Names the subjects of a topic's keys, or of its values."""

    topic: str
    part: int
    strategy: Strategy

    @property
    def needs_names(self) -> bool:
        return self.strategy is not Strategy.TOPIC

    def name_subject(self, record_name: str = "") -> str:
        """Return the empty string if the subject depends on a record's name, and there is none."""
        if self.strategy is Strategy.TOPIC:
            return f"{self.topic}-{PARTS[self.part]}"
        if record_name and self.strategy is Strategy.TOPIC_RECORD:
            return f"{self.topic}-{record_name}"
        return record_name

    def find_schema(self, state: State, name: Name) -> Version | Flaw:
        """Return a version with this schema. `accept` then checks its subject."""
        subject = state.follow_alias(self.name_subject())
        if isinstance(name, str):
            return _find_latest(state, subject)
        versions = _list_versions(state, name, names.context_of(subject))
        if not versions:
            problem = f"names the schema {name}, which the registry does not have"
            return Flaw(Reason.UNKNOWN_SCHEMA, problem, subject)
        return versions[0]

    def accept(
        self, state: State, name: Name, schema: Version, record_names: RecordNames
    ) -> Accepted | Flaw:
        if isinstance(name, str):
            return Accepted(schema)
        if not self.needs_names:
            record_names = [((), "")]
        elif not record_names:
            problem = f"names the schema {name}, which has no record name for {self.strategy}"
            return Flaw(Reason.UNKNOWN_SCHEMA, problem)
        versions = _list_versions(state, name, names.context_of(schema.subject))
        by_subject = {version.subject: version for version in versions}
        found = {
            path: by_subject[subject]
            for path, record_name in record_names
            if (subject := state.follow_alias(self.name_subject(record_name))) in by_subject
        }
        if not found:
            return self._refuse(name, record_names[0][1])
        return Accepted(next(iter(found.values())), None if () in found else frozenset(found))

    def check_message(
        self, accepted: Accepted, record_names: RecordNames, payload: bytes
    ) -> Flaw | None:
        """Check that the payload selects one of the accepted Protobuf messages."""
        if accepted.paths is None:
            return None
        path, _ = framing.split_indexes(payload) or ((), 0)
        if path in accepted.paths:
            return None
        if record_name := next((name for other, name in record_names if other == path), ""):
            return self._refuse(accepted.version.id, record_name)
        problem = f"selects no message of the schema {accepted.version.id}"
        return Flaw(Reason.UNKNOWN_SCHEMA, problem)

    def _refuse(self, name: Name, record_name: str) -> Flaw:
        subject = self.name_subject(record_name)
        problem = f"names the schema {name}, which is not registered under the subject {subject}"
        return Flaw(Reason.UNKNOWN_SCHEMA, problem, subject)


def _list_versions(state: State, name: Name, context: str) -> list[Version]:
    if isinstance(name, int):
        return list(state.by_id[context, name])
    return [*state.by_guid[str(name)], *state.by_other_guid[str(name)]]


def _find_latest(state: State, subject: str) -> Version | Flaw:
    latest = state.version(subject, records.LATEST)
    if latest is None or latest.content.type != SchemaType.JSON:
        problem = f"needs a JSON schema as the latest version of the subject {subject}"
        return Flaw(Reason.UNKNOWN_SCHEMA, problem, subject)
    return latest
