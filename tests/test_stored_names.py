"""Names that are stored, or sent to another version, stay as they were released.

msgspec and pydantic store and send the names of Python fields, and an optional field that is
missing takes its default without an error: a renamed field loses its data. Give such a
field its old name: `msgspec.field(name="old")`, or pydantic's `alias`.

`stored_names.txt` has one line for each shape. It knows no class names: classes may be renamed. A
new shape or a new optional field adds to it; nothing that was released goes away. In an `array`
only the order counts: a field there may get another name, which changes its line.
Write it anew with `python tests/test_stored_names.py`.
"""

from __future__ import annotations

import enum
import importlib
import pathlib
import pkgutil
import typing
from collections.abc import Iterator
from types import ModuleType
from typing import Any

import msgspec
import pydantic

import quorate_broker
import quorate_operator
from quorate_broker.core import groups, inventory
from quorate_broker.core.groups.lag import Tail
from quorate_broker.core.log.checkpoint import SegmentFacts
from quorate_broker.core.log.disk_record import DiskRecord, Start
from quorate_broker.core.log.segments.index import IndexTail
from quorate_broker.core.log.segments.layout import Swap
from quorate_broker.core.log.split_record import NodeFile
from quorate_broker.core.log.vote_journal import TermAndVote, Vote
from quorate_broker.core.metadata import snapshot
from quorate_broker.core.partition.sequence_resets import Reset
from quorate_broker.core.partition.transaction_table import (
    AbortedTransaction,
    TransactionalProducer,
)
from quorate_broker.core.wire import messages
from quorate_broker.interfaces.admin.flanking.flanking_registry import FlankingNode
from quorate_broker.interfaces.admin.view import AppliedSettings
from quorate_broker.runtime.events.timeline import Event

TABLE = pathlib.Path(__file__).with_name("stored_names.txt")
NAMELESS = "quorate_broker.core.wire."
"""Kafka's messages and batches have their own formats, which hold no names."""
OTHERS = (
    Reset,
    SegmentFacts,
    IndexTail,
    Swap,
    NodeFile,
    DiskRecord,
    Start,
    TermAndVote,
    Vote,
    FlankingNode,
    TransactionalProducer,
    AbortedTransaction,
    Tail,
    Event,
)
"""Dataclasses and named tuples that are stored or sent."""


def modules(package: ModuleType) -> Iterator[ModuleType]:
    for found in pkgutil.walk_packages(package.__path__, package.__name__ + "."):
        if not found.name.endswith("__main__"):
            yield importlib.import_module(found.name)


def classes(base: type) -> list[type]:
    """Those of the product that derive from it."""
    return [
        one
        for package in (quorate_broker, quorate_operator)
        for module in modules(package)
        for one in vars(module).values()
        if isinstance(one, type) and issubclass(one, base) and one.__module__ == module.__name__
    ]


def shape_of_struct(one: type[msgspec.Struct]) -> str:
    config = one.__struct_config__
    fields = [
        field.encode_name + ("" if field.required else "?") for field in msgspec.structs.fields(one)
    ]
    tag = "" if config.tag is None else f" {config.tag}"
    return f"{'array' if config.array_like else 'map'}{tag}: {' '.join(fields)}"


def shape_of_other(one: type) -> str:
    """A dataclass is a map, a named tuple an array."""
    kind = "array" if issubclass(one, tuple) else "map"
    defaults: dict[str, Any] = getattr(one, "_field_defaults", {})
    if kind == "map":
        info: Any = msgspec.inspect.type_info(one)
        return f"map: {' '.join(f.encode_name + ('' if f.required else '?') for f in info.fields)}"
    names = typing.get_type_hints(one)
    return f"array: {' '.join(name + ('?' if name in defaults else '') for name in names)}"


def shape_of_model(one: type[pydantic.BaseModel]) -> str:
    names = sorted(field.alias or name for name, field in one.model_fields.items())
    return f"object: {' '.join(names)}"


def shape_of_enum(one: type[enum.Enum]) -> str:
    if issubclass(one, int):  # names stand in messages and answers
        return f"numbers: {' '.join(f'{m.name}={m.value}' for m in one)}"
    return f"words: {' | '.join(sorted(str(member.value) for member in one))}"


def table() -> str:
    structs = [one for one in classes(msgspec.Struct) if not one.__module__.startswith(NAMELESS)]
    lines = [shape_of_struct(one) for one in structs]
    lines += [shape_of_other(one) for one in OTHERS]
    lines += [shape_of_model(one) for one in classes(pydantic.BaseModel)]
    lines += [shape_of_enum(one) for one in classes(enum.IntEnum) + classes(enum.StrEnum)]
    return "".join(f"{line}\n" for line in sorted(lines) if not line.endswith(": "))


def test_stored_and_sent_names_are_those_that_were_released() -> None:
    assert table().splitlines() == TABLE.read_text().splitlines()


def test_an_answer_of_the_admin_api_keeps_its_names() -> None:
    """It is made of the Python names of this class."""
    assert AppliedSettings.__struct_fields__ == ("version", "restart", "invalid", "unknown", "own")


def list_stored() -> Iterator[str]:
    """The places in which brokers store state, by their names in `inventory`."""
    yield "log.*"
    yield from (f"metadata.{name}" for name in snapshot.State.__struct_fields__)
    yield from (f"topic.{name}" for name in snapshot.StoredTopic.__struct_fields__)
    for module in modules(quorate_broker):
        found = vars(module)
        path = module.__name__
        topics = (one for name, one in found.items() if name.endswith("TOPIC"))
        yield from (f"log.{one}" for one in topics if isinstance(one, str) and one[:1] == "_")
        if path.startswith(messages.__name__) and path.endswith("group_records"):
            yield from (
                f"groups.{name}" for name in found if name.endswith("Key") and name != "Key"
            )
        if path.startswith(groups.__name__) and found.keys() & {"_KIND", "PREFIX"}:
            yield f"groups.{path.rpartition('.')[2]}"


def test_all_stored_state_belongs_to_one_kind_of_the_inventory() -> None:
    """Add new state to `core/inventory.py`, and decide what backups and mirrors do with it."""
    listed = [place for kind in inventory.KINDS for place in kind.stored]
    assert sorted(listed) == sorted(set(list_stored()))


if __name__ == "__main__":
    TABLE.write_text(table())
