"""Parses an Avro schema and its references with Apache Avro's library."""

from __future__ import annotations

import functools
import re
import warnings
from collections.abc import Iterable
from typing import Any, Self

import avro.errors
import avro.name
import avro.schema

from quorate_broker.features.registry.schemas import json_text, values
from quorate_broker.features.registry.schemas.avro import (
    cells,
    compatibility,
    defaults,
    names,
    table,
    writer,
)
from quorate_broker.features.registry.schemas.avro.printer import Printer
from quorate_broker.features.registry.schemas.avro.reader import Reader, View, read_whole
from quorate_broker.features.registry.schemas.model import (
    Column,
    Decoded,
    Form,
    Incompatibility,
    InvalidSchemaError,
    Layout,
    Schema,
)
from quorate_broker.features.registry.schemas.parsed import RecordError, Roles
from quorate_broker.features.registry.schemas.shapes import Cells, Shape

_STRING_OR_COMMENT = re.compile(r'("(?:[^"\\]|\\.)*+"?)|//[^\n]*|/\*.*?(?:\*/|\Z)', re.DOTALL)


class _FullNames(avro.name.Names):
    """The library's table of types, for documents in which every name is a full name."""

    def has_name(self, name_attr: str, space_attr: str | None = None) -> bool:
        return name_attr in self.names

    def get_name(
        self, name_attr: str, space_attr: str | None = None
    ) -> avro.schema.NamedSchema | None:
        return self.names.get(name_attr)

    def add_name(
        self, name_attr: str, space_attr: str | None, new_schema: avro.schema.NamedSchema
    ) -> avro.name.Name:
        self.names.pop(name_attr, None)  # two references may both contain a shared type
        return super().add_name(name_attr, "", new_schema)


class AvroSchema:
    def __init__(self, schema: Schema) -> None:
        self._definitions: names.Definitions = {}
        self._own_definitions: names.Definitions = {}
        self._types = _FullNames(validate_names=False)
        for dependency in schema.dependencies:
            try:
                self._parse(dependency.text)
            except InvalidSchemaError as error:
                raise InvalidSchemaError(f"in the reference {dependency.name}: {error}") from None
        self._document, self._root = self._parse(schema.text)
        self._readers: dict[View, Reader] = {}
        self._plans: writer.Plans = {}

    def _parse(self, text: str) -> tuple[Any, avro.schema.Schema]:
        # Java's parser allows comments, and .avsc files often start with a licence.
        text = _STRING_OR_COMMENT.sub(lambda match: match[1] or re.sub(".", " ", match[0]), text)
        qualifier = names.Qualifier(self._definitions)
        document = qualifier.qualify(json_text.read_schema(text))
        self._own_definitions = qualifier.own_definitions
        if isinstance(document, str) and self._types.has_name(document):
            return document, self._types.names[document]
        try:
            with warnings.catch_warnings(action="ignore"):  # about unknown logical types
                root = avro.schema.make_avsc_object(document, self._types, validate_names=False)
        except (avro.errors.AvroException, TypeError, OverflowError) as error:
            raise _innermost(error) from None
        return document, root

    def validate(self, *, strict: bool) -> None:
        if not strict:
            return
        names.check(self._own_definitions)
        for name in self._own_definitions:
            named = self._types.names[name]
            for field in named.fields if isinstance(named, avro.schema.RecordSchema) else ():
                if field.has_default and not defaults.matches(field.type, field.default):
                    raise InvalidSchemaError(
                        f"the default of {name}.{field.name} must have the type "
                        f"{names.type_name(field.type)}, but is {json_text.quote(field.default)}; "
                        "correct it, or set validateNewSchemas to false in the configuration"
                    )

    def text(self, *, normalize: bool) -> str:
        return Printer({}, normalize=normalize).text(self._document)

    def identity(self, *, normalize: bool) -> str:
        """Return the text with all references inlined, which is how Java's serializer sends it."""
        return Printer(self._definitions, normalize=True).identity(self._document)

    def render(self, form: Form) -> str:
        return Printer(self._definitions, normalize=False).text(self._document)

    def field_names(self) -> list[str]:
        return [field.name for field in getattr(self._root, "fields", ())]

    def incompatibilities(
        self, writer: Self, roles: Roles, *, lenient: bool
    ) -> Iterable[Incompatibility]:
        return compatibility.Comparison(roles).run(self._root, writer._root)

    def decode(
        self, payload: bytes, *, tagged_unions: bool, with_values: bool, bare_integers: bool
    ) -> Decoded:
        printed = self._read(payload, View.TAGGED if tagged_unions else View.PRINTED)
        packed = values.pack(self._read_typed(payload)) if with_values else b""
        return Decoded(json_text.write_record(printed), self._name, packed)

    def encode(self, document: bytes, *, message: str) -> bytes:
        return writer.encode(self._root, document, self._plans)

    def columns(self, message: str) -> list[Column]:
        return writer.list_columns(self._root)

    def find_shape(self, message: str) -> Shape:
        return self._cell_reader.shape.named(self._name)

    def read_cells(self, payload: bytes) -> Cells:
        try:
            return Cells(self._name, read_whole(self._cell_reader.root, payload))
        except RecordError as error:
            place = f", in the field {error.field}" if error.path else ""
            raise RecordError(f"{error}{place}") from None

    def verify(self, payload: bytes) -> None:
        self._read(payload, View.CHECKED)

    def lay_out(self) -> Layout:
        """Python's serializer names the subject of an unnamed type after that type."""
        name = "" if self._root.type == "union" else names.type_name(self._root)
        return Layout([((), name)] if name else [], table.build(self._root))

    def _read_typed(self, payload: bytes) -> values.Value:
        """A topic can have several types of record without a union, each with its own schema."""
        value = self._read(payload, View.TYPED)
        return values.Branch(self._name, value) if self._root.type in names.RECORDS else value

    def _read(self, payload: bytes, view: View) -> values.Value:
        if view not in self._readers:
            self._readers[view] = Reader(self._root, view)
        return self._readers[view].read(payload)

    @functools.cached_property
    def _cell_reader(self) -> cells.CellReader:
        return cells.CellReader(self._root)

    @functools.cached_property
    def _name(self) -> str:
        return self._root.fullname if isinstance(self._root, avro.schema.NamedSchema) else ""


def _innermost(error: BaseException) -> BaseException:
    """Return an error with only the root cause. The library wraps every error once per enclosing
    type, and quotes each of these types."""
    while isinstance(error, avro.errors.AvroException) and error.__context__:
        error = error.__context__
    if isinstance(error, MemoryError | RecursionError):
        return error
    return InvalidSchemaError(f"the Avro schema is invalid: {error}")
