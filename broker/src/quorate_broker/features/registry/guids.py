"""Computes the GUID of a schema, which is an MD5 digest of its parts.

Confluent's registry does not store GUIDs in `_schemas`, but records contain them. A copied schema
must therefore get exactly the GUID that it had there.
"""

from __future__ import annotations

import hashlib
import uuid
from collections.abc import Iterable, Iterator, Mapping

import msgspec

from quorate_broker.features.registry.contracts import Metadata, RuleSet

_PRESENT = "\1"


def compute(start: bytes, metadata: Metadata | None, rule_set: RuleSet | None) -> str:
    """`start` holds the schema's text and its references."""
    parts = [
        *(_of_metadata(metadata) if metadata else ()),
        *(_of_rules(rule_set) if rule_set else ()),
    ]
    return _digest(start + "".join(filter(None, parts)).encode())


def compute_former(start: bytes, metadata: Metadata | None, rule_set: RuleSet | None) -> str:
    """Return the GUID of a copied schema in its former format, which stored records may use."""
    parts: list[str] = []
    if metadata:
        for path, tags in sorted((metadata.tags or {}).items()):
            parts += path, *sorted(tags)
        parts += map("".join, sorted((metadata.properties or {}).items()))
        parts += sorted(metadata.sensitive or ())
    rules = msgspec.json.encode(rule_set, order="sorted") if rule_set else b""
    return _digest(start + "".join(parts).encode() + rules)


def _digest(data: bytes) -> str:
    return str(uuid.UUID(bytes=hashlib.md5(data, usedforsecurity=False).digest()))


def _of_metadata(metadata: Metadata) -> Iterator[str]:
    yield _PRESENT
    yield _pairs({path: "".join(_in_order(x)) for path, x in (metadata.tags or {}).items()})
    yield _pairs(metadata.properties or {})
    yield from _in_order(metadata.sensitive or ())


def _of_rules(rule_set: RuleSet) -> Iterator[str | None]:
    yield _PRESENT
    for rule in rule_set.rules():
        yield from (rule.name, rule.doc, rule.kind, rule.mode, rule.type)
        yield from (*_in_order(rule.tags or ()), _pairs(rule.params or {}))
        yield from (rule.expr, rule.on_success, rule.on_failure, _PRESENT if rule.disabled else "")
    yield rule_set.enable_at


def _pairs(values: Mapping[str, str]) -> str:
    return "".join(key + values[key] for key in _in_order(values))


def _in_order(texts: Iterable[str]) -> list[str]:
    """Sort distinct strings as Java does."""
    return sorted(set(texts), key=lambda text: text.encode("utf-16-be"))
