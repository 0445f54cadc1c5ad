"""The requests of `rpk registry`, sent by franz-go's client, which is the library that rpk uses."""

import functools
from collections.abc import Callable

import pytest

from quorate_testkit.broker.registry_clients import ClientError, Program, order

pytestmark = pytest.mark.process

LATEST = -1
INT, LONG = {"schema": '"int"'}, {"schema": '"long"'}


@pytest.fixture
def rpk(client: Callable[[str], Program]) -> Program:
    return client("go")


@pytest.mark.parametrize("kind", ["AVRO", "PROTOBUF", "JSON"])
def test_a_created_schema_is_found_by_every_command(rpk: Program, kind: str) -> None:
    texts = order(kind, "shop", 1)
    name = texts["reference"]
    rpk("schema create", subject=name, schema={"schemaType": kind, "schema": texts["item"]})
    references = [{"name": name, "subject": name, "version": 1}]
    schema = {"schemaType": kind, "schema": texts["order"], "references": references}
    created = rpk("schema create", subject=kind, schema=schema)
    assert (created["version"], created["references"]) == (1, references)

    assert {name, kind} <= set(rpk("subject list"))
    assert rpk("context list") == ["."]
    assert rpk("schema list", subject=kind) == [created]
    assert rpk("schema get --id", id=created["id"]) == [created]
    assert rpk("schema get --schema-version", subject=kind, version=LATEST) == created
    assert rpk("schema get --schema", subject=kind, schema=schema) == created
    assert rpk("schema references", subject=name, version=1) == [created]


def test_the_compatibility_level_decides_the_check(rpk: Program) -> None:
    run = functools.partial(rpk, subject="levels")
    run("schema create", schema=INT)
    assert rpk("compatibility-level get") == "BACKWARD"
    assert run("schema check-compatibility", version=LATEST, schema=LONG)["is_compatible"]
    assert run("compatibility-level set", level="FULL") == run("compatibility-level get") == "FULL"
    result = run("schema check-compatibility", version=1, schema=LONG)
    assert not result["is_compatible"]
    assert "TYPE_MISMATCH" in result["messages"][0]


def test_deletions_fail_with_the_words_that_rpk_looks_for(rpk: Program) -> None:
    """With --permanent, rpk first tries a soft deletion, and continues after these errors."""
    run = functools.partial(rpk, subject="deleted")
    first, second = (run("schema create", schema=schema)["id"] for schema in (INT, LONG))
    run("schema delete", version=1)
    assert [one["id"] for one in run("schema list")] == [second]
    assert [one["id"] for one in run("schema list", deleted=True)] == [first, second]
    with pytest.raises(ClientError, match="was soft deleted"):
        run("schema delete", version=1)
    run("schema delete", version=1, permanent=True)

    assert run("subject delete") == [2]
    assert set(rpk("subject list", deleted=True)) - set(rpk("subject list")) == {"deleted"}
    with pytest.raises(ClientError, match="was soft deleted"):
        run("subject delete")
    assert run("subject delete", permanent=True) == [2]
    with pytest.raises(ClientError, match=r"Subject.*not found"):
        run("subject delete")


def test_modes_allow_imports_and_forbid_changes(rpk: Program) -> None:
    run = functools.partial(rpk, subject="modes")
    assert rpk("mode get") == run("mode get") == "READWRITE"
    assert run("mode set", mode="IMPORT") == "IMPORT"
    imported = run("schema create --id", schema={"schema": '"float"'}, id=5000, version=7)
    assert (imported["id"], imported["version"]) == (5000, 7)
    run("mode set", mode="READONLY")
    with pytest.raises(ClientError, match=r"(?i)read.?only"):
        run("schema create", schema={"schema": '"double"'})
    run("mode reset")
    assert run("schema create", schema={"schema": '"double"'})["version"] == 8
