"""Finds messages and names in compiled Protobuf files. Full names here start with a dot."""

from __future__ import annotations

import functools
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from google.protobuf import descriptor_pool, message_factory
from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field
from google.protobuf.message import Message

from quorate_broker.schemas.model import InvalidSchemaError

MAX_FIELD_NUMBER = 2**29 - 1


class FileSet:
    """A schema's file, which is the last one, and all files that it imports."""

    def __init__(self, files: Sequence[FileDescriptorProto]) -> None:
        self.root = files[-1]
        self.messages = {name: message for file in files for name, message in messages(file)}
        self._symbols = {symbol for file in files for symbol in _symbols(file)}
        self.pool: Any = descriptor_pool.DescriptorPool()
        try:
            for file in files:
                self.pool.Add(file)
        except (TypeError, ValueError) as error:
            raise InvalidSchemaError(f"the Protobuf schema is invalid: {error}") from None

    def new_message(self, name: str) -> Message:
        return message_factory.GetMessageClass(self.pool.FindMessageTypeByName(name[1:]))()

    def map_entry(self, field: Field) -> DescriptorProto | None:
        message = self.messages.get(field.type_name)
        return message if message and message.options.map_entry else None

    def name_in_package(self, field: Field) -> str:
        """Return the name of the field's message type without its package."""
        package = self.pool.FindMessageTypeByName(field.type_name[1:]).file.package
        return field.type_name.removeprefix(f".{package}").removeprefix(".")

    def shortest_name(self, name: str, scope: str) -> str:
        """Return the shortest form of `name` that resolves correctly in `scope`. A name from
        another package keeps its package prefix."""
        parts = name[1:].split(".")
        is_local = name.startswith(f"{scope_of(self.root)}.")
        for start in reversed(range(len(parts) if is_local else 1)):
            found = (x for x in _enclosing(scope) if f"{x}.{parts[start]}" in self._symbols)
            if ".".join([next(found, "?"), *parts[start:]]) == name and parts[start] not in _WORDS:
                return ".".join(parts[start:])
        return name

    def option_name(self, name: str, scope: str) -> str:
        """Like `shortest_name`, but return the full name if a field hides the short name. Fields
        can hide the names of options, but not the names of types."""
        short = self.shortest_name(name, scope)
        return name if any(f"{one}.{short}" in self._fields for one in _enclosing(scope)) else short

    @functools.cached_property
    def _fields(self) -> set[str]:
        found = messages(self.root)
        members: list[Any] = [(name, [*one.field, *one.oneof_decl]) for name, one in found]
        return {f"{name}.{member.name}" for name, own in members for member in own}


def scalar_name(field_type: Any) -> str:
    return Field.Type.Name(field_type).removeprefix("TYPE_").lower()


_WORDS = {
    *map(scalar_name, Field.Type.values()),
    *("optional", "repeated", "required", "map", "oneof", "option", "reserved"),
    *("extend", "extensions", "stream", "export", "local"),
}
"""A type's name needs its leading dot if it starts with one of these keywords."""


def scope_of(file: FileDescriptorProto) -> str:
    return f".{file.package}" if file.package else ""


def messages(file: FileDescriptorProto) -> Iterator[tuple[str, DescriptorProto]]:
    return _nested(file.message_type, scope_of(file))


def _nested(types: Iterable[DescriptorProto], scope: str) -> Iterator[tuple[str, DescriptorProto]]:
    for message in types:
        yield f"{scope}.{message.name}", message
        yield from _nested(message.nested_type, f"{scope}.{message.name}")


def oneof_of(field: Field) -> int | None:
    """Return the index of the field's oneof. The oneof of an `optional` field does not count."""
    is_member = field.HasField("oneof_index") and not field.proto3_optional
    return field.oneof_index if is_member else None


def camel_case(name: str) -> str:
    return re.sub("_+(.?)", lambda match: match[1].upper(), name)


def move_map_entries_last(message: DescriptorProto) -> None:
    message.nested_type.sort(key=lambda nested: nested.options.map_entry)


def normalized(original: FileDescriptorProto) -> FileDescriptorProto:
    """Sort fields and values. Messages keep their order, because records contain their indexes."""
    file = FileDescriptorProto.FromString(original.SerializeToString())
    enums = list(file.enum_type)
    for _, message in messages(file):
        message.field.sort(key=lambda field: field.number)
        message.reserved_range.sort(key=lambda numbers: numbers.start)
        message.reserved_name.sort()
        move_map_entries_last(message)
        enums += message.enum_type
    for enum in enums:
        default = enum.value[0].number  # the first value is the default, so it stays first
        enum.value.sort(key=lambda value: (value.number != default, value.number))
        enum.reserved_range.sort(key=lambda numbers: numbers.start)
        enum.reserved_name.sort()
    return file


def _enclosing(scope: str) -> Iterator[str]:
    while scope:
        yield scope
        scope = scope.rpartition(".")[0]
    yield ""


def _symbols(file: FileDescriptorProto) -> Iterator[str]:
    package = scope_of(file)
    yield from _enclosing(package)
    scopes: list[tuple[str, Any]] = [(package, file), *messages(file)]
    for scope, owner in scopes:
        yield scope
        members = [*owner.enum_type, *owner.extension, *getattr(owner, "service", ())]
        yield from (f"{scope}.{member.name}" for member in members)
    for service in file.service:
        yield from (f"{package}.{service.name}.{method.name}" for method in service.method)
