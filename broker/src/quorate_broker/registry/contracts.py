"""The metadata and rules that can accompany a schema (Confluent's *data contracts*).

Clients execute the rules. The registry only stores them, and counts them as part of the schema.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import msgspec


class Metadata(msgspec.Struct, frozen=True, omit_defaults=True):
    tags: dict[str, list[str]] | None = None
    properties: dict[str, str] | None = None
    sensitive: list[str] | None = None

    def texts(self) -> Iterator[str]:
        """Yield the values from which the schema's GUID is computed."""
        for path, tags in sorted((self.tags or {}).items()):
            yield from (path, *sorted(tags))
        for pair in sorted((self.properties or {}).items()):
            yield from pair
        yield from sorted(self.sensitive or ())


class Rule(msgspec.Struct, frozen=True, omit_defaults=True, rename="camel"):
    name: str
    doc: str | None = None
    kind: str | None = None
    mode: str | None = None
    type: str | None = None
    tags: list[str] | None = None
    params: dict[str, str] | None = None
    expr: str | None = None
    on_success: str | None = None
    on_failure: str | None = None
    disabled: bool | None = None


class RuleSet(msgspec.Struct, frozen=True, omit_defaults=True, rename="camel"):
    migration_rules: list[Rule] | None = None
    domain_rules: list[Rule] | None = None
    encoding_rules: list[Rule] | None = None
    enable_at: str | None = None


def merge_metadata(*layers: Metadata | None) -> Metadata | None:
    """Merge metadata. Later values override earlier values. Return None if the result is empty."""
    found = [one for one in layers if one is not None]
    merged = Metadata(
        {path: sorted(tags) for one in found for path, tags in (one.tags or {}).items()} or None,
        {key: value for one in found for key, value in (one.properties or {}).items()} or None,
        sorted({name for one in found for name in one.sensitive or ()}) or None,
    )
    return None if merged == Metadata() else merged


def merge_rules(*layers: RuleSet | None) -> RuleSet | None:
    """Merge rule sets. A rule replaces an earlier rule of the same name."""
    fields: dict[str, Any] = {}
    for layer in filter(None, layers):
        for field, value in msgspec.structs.asdict(layer).items():
            if value and isinstance(value, list):
                by_name = {rule.name: rule for rule in (*fields.get(field, ()), *value)}
                fields[field] = list(by_name.values())
            elif value:
                fields[field] = value
    return RuleSet(**fields) if fields else None
