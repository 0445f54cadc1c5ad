"""JSON Schema's patterns follow ECMA-262."""

import json

import pytest

from quorate_broker.features.registry.schemas.json_schema import patterns
from quorate_broker.features.registry.schemas.json_schema.schema import JsonSchema
from quorate_broker.features.registry.schemas.model import Schema, SchemaType
from quorate_broker.features.registry.schemas.parsed import RecordError

ECMA = [
    (r"^(?<quote>['|]).*\k<quote>$", "'a'", "'a|"),
    (r"^(?<$a>.)\-\k<$a>$", "a-a", "a-b"),
    (r"^(?:(a)|b)\1$", "b", "a"),
    (r"^\k<a>(?<a>x)$", "x", "xx"),
    (r"^\cJ\0$", "\n\0", "cJ0"),
    (r"^\u{1F600}\uD83D\uDE00.$", "😀😀😀", "😀😀"),
    (r"^[^]$|[]", "\n", "ab"),
    (r"^\d\w$", "1a", "١é"),
    (r"^\d\-$", "1-", "١-"),
    (r"^a$", "a", "a\n"),
    (r"^.$", "\x85", "\u2028"),
    (r"^\s$", "\ufeff", "\x1c"),
    (r"\ba", "éa", "ea"),
    (r"(?<=a+)\p{Script=Greek}", "aaβ", "β"),
]
OTHER_DIALECTS = [
    (r"\Aa\Z", "a", "AaZ"),
    (r"(?i)^a++$", "Aa", "b"),
    (r"^(?P<a>.)(?P=a)$", "aa", "ab"),
    (r"^\_\p{L}$", "_é", "_p{L}"),
    (r"^[[:alpha:]]$", "x", "a]"),
    (r"^[^]]$", "x", "x]"),
]


def accepts(schema, record):
    parsed = JsonSchema(Schema(SchemaType.JSON, json.dumps(schema)))
    parsed.validate(strict=True)
    try:
        return bool(parsed.encode(json.dumps(record).encode(), message=""))
    except RecordError:
        return False


@pytest.mark.parametrize(("pattern", "good", "bad"), ECMA + OTHER_DIALECTS)
def test_a_pattern_means_the_same_for_values_and_names(pattern, good, bad):
    named = {"patternProperties": {"^(?<quote>never)$": {}, pattern: {}}}
    draft = {"$schema": "https://json-schema.org/draft/2019-09/schema"}
    for text in (good, bad):
        assert accepts({"pattern": pattern}, text) == (text == good)
        for keyword in ("additionalProperties", "unevaluatedProperties"):
            assert accepts(draft | named | {keyword: False}, {text: 1}) == (text == good)


def test_half_of_a_surrogate_pair_is_one_character():
    assert patterns.search("^.$", "\ud800")


@pytest.mark.parametrize("pattern", ["(", r"(?<a>.)\k<b>", "[b-a]", "*", "(?a)(?u)"])
def test_an_invalid_pattern_is_refused(pattern):
    with pytest.raises(patterns.PatternError):
        patterns.parse(pattern)
