"""A JSON schema as a graph in which references are resolved and the drafts look alike."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from typing import Any

import regex

KEYWORDS_BY_TYPE = {
    "string": ("minLength", "maxLength", "pattern"),
    "number": ("minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"),
    "array": ("items", "prefixItems", "additionalItems", "minItems", "maxItems", "uniqueItems"),
    "object": (
        *("properties", "patternProperties", "additionalProperties", "required"),
        *(
            "minProperties",
            "maxProperties",
            "dependencies",
            "dependentRequired",
            "dependentSchemas",
        ),
    ),
}
ALL_TYPES = frozenset({*KEYWORDS_BY_TYPE, "boolean", "null"})
CHOICES = ("anyOf", "oneOf")
_CONSTRAINTS = {"type", "enum", "const", "not"}.union(*KEYWORDS_BY_TYPE.values())
_TYPE_NAMES = {str: "string", bool: "boolean", int: "integer", list: "array", dict: "object"}


@dataclass(eq=False, repr=False)
class Subschema:
    path: str
    keywords: dict[str, Any]
    """Nested schemas are Subschemas. `true` has no keywords, and `false` has an empty `type`."""
    has_default: bool = False

    @cached_property
    def parts(self) -> list[Subschema]:
        """This schema, and all that it includes with `$ref` or `allOf`."""
        parts, seen = [self], {self}
        for part in parts:
            for other in (part.keywords.get("$ref"), *part.keywords.get("allOf", ())):
                if other and other not in seen:
                    seen.add(other)
                    parts.append(other)
        return parts

    @cached_property
    def terms(self) -> list[Subschema]:
        """The conditions that a value must meet. Each term is either a choice between schemas, such
        as `anyOf`, or a set of plain constraints."""
        return [term for part in self.parts for term in part._own_terms]

    @cached_property
    def _own_terms(self) -> list[Subschema]:
        plain = {key: value for key, value in self.keywords.items() if key in _CONSTRAINTS}
        choices = [{key: self.keywords[key]} for key in CHOICES if key in self.keywords]
        terms = [one for one in (plain, *choices) if one]
        return [self] if terms == [self.keywords] else [Subschema(self.path, one) for one in terms]

    @property
    def branches(self) -> list[Subschema] | None:
        """The alternatives of a term that is a choice."""
        branches: list[Subschema] | None = self.keywords.get("anyOf", self.keywords.get("oneOf"))
        return branches

    @cached_property
    def cases(self) -> list[Subschema]:
        """A plain term, split into one term for each of its values or types."""
        if self.values is not None:
            changes = [{"const": value} for value in self.values]
        else:
            changes = [{"type": name} for name in sorted(self.types)]
        if len(changes) == 1:
            return [self]
        return [Subschema(self.path, self.keywords | change) for change in changes]

    @property
    def values(self) -> list[Any] | None:
        return [self.keywords["const"]] if "const" in self.keywords else self.keywords.get("enum")

    @cached_property
    def types(self) -> frozenset[str]:
        """Like Confluent's registry, infer a missing `type` from the other keywords."""
        declared = self.keywords.get("type", ALL_TYPES)
        types = frozenset([declared] if isinstance(declared, str) else declared)
        if self.values is not None:
            return frozenset(name for name in map(_type_of, self.values) if includes(types, name))
        implied = {name for name, keys in KEYWORDS_BY_TYPE.items() if self.keywords.keys() & keys}
        return frozenset(implied) if implied and "type" not in self.keywords else types

    @property
    def allows_everything(self) -> bool:
        return not self.terms

    @property
    def allows_nothing(self) -> bool:
        return any(not term.types for term in self.terms)

    def entries(self, keyword: str) -> dict[str, Any]:
        entries: dict[str, Any] = self.keywords.get(keyword, {})
        return entries

    @property
    def other_properties(self) -> Subschema:
        return self.keywords.get("additionalProperties") or ANYTHING

    def schemas_of_property(self, name: str) -> list[Subschema]:
        if declared := self.entries("properties").get(name):
            return [declared]
        patterns = self.entries("patternProperties").items()
        matching = [schema for pattern, schema in patterns if regex.search(pattern, name)]
        return matching or [self.other_properties]

    @property
    def items(self) -> tuple[list[Subschema], Subschema]:
        """The schemas of an array's first items, and the schema of all other items."""
        items = self.keywords.get("items", ANYTHING)
        if isinstance(items, list):
            return items, self.keywords.get("additionalItems", ANYTHING)
        return self.keywords.get("prefixItems", []), items

    def dependencies(self, kind: type) -> dict[str, Any]:
        """Return the dependencies that are lists of names, or those that are schemas."""
        keywords = ("dependencies", "dependentRequired", "dependentSchemas")
        entries = (entry for keyword in keywords for entry in self.entries(keyword).items())
        return {name: value for name, value in entries if isinstance(value, kind)}


ANYTHING = Subschema("#", {})


def includes(types: frozenset[str], name: str) -> bool:
    return name in types or (name == "integer" and "number" in types)


def _type_of(value: object) -> str:
    if isinstance(value, float):
        return "integer" if value.is_integer() else "number"
    return _TYPE_NAMES.get(type(value), "null")
