"""Converts between Avro's binary encoding and JSON.

The library reads and writes the primitive values. Its reader for whole records is not used,
because it does not report a union's branch, which Avro's JSON encoding needs.
"""

from __future__ import annotations

import decimal
import io
import json
import math
import struct
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any

import avro.errors
import msgspec
from avro.io import BinaryDecoder, BinaryEncoder
from avro.schema import DecimalLogicalSchema, Schema, make_avsc_object

from quorate_broker.schemas import json_text
from quorate_broker.schemas.avro.names import RECORDS, short_name, type_name
from quorate_broker.schemas.model import MAX_DEPTH, shorten
from quorate_broker.schemas.parsed import RecordError
from quorate_broker.text import counted

FREE_VALUES = 20_000
VALUES_PER_BYTE = 10
"""The maximum number of decoded values per byte of payload. A null takes no bytes, so a tiny record
could otherwise contain billions of values."""
MAX_DECIMAL_DIGITS = 1000
_EXACT = decimal.Context(prec=MAX_DECIMAL_DIGITS, traps=[decimal.Inexact, decimal.InvalidOperation])
_JSON = msgspec.json.Encoder(decimal_format="number")
_FLOAT = struct.Struct("<f")
_NOT_FINITE = ("NaN", "Infinity", "-Infinity")
_STRING = make_avsc_object("string")
_NUMBERS = (int, float, Decimal)
_JSON_TYPES: dict[str, tuple[type, ...]] = {
    "null": (type(None),),
    "boolean": (bool,),
    "array": (list,),
    **dict.fromkeys(("int", "long"), (int,)),
    **dict.fromkeys(("float", "double"), (*_NUMBERS, str)),
    **dict.fromkeys(("string", "bytes", "fixed", "enum"), (str,)),
    **dict.fromkeys(("map", *RECORDS), (dict,)),
}
_ROUNDING = {"double": 1, "float": 2}
"""In a union, the types that can round a number are tried last."""


def decode(schema: Schema, payload: bytes, *, tagged_unions: bool) -> bytes:
    reader = _Reader(payload, tagged_unions)
    try:
        if schema.type == "bytes":  # Confluent's serializers omit the length in this case
            return _JSON.encode(reader.binary(schema, payload))
        return _JSON.encode(reader.read_all(schema))
    except (avro.errors.AvroException, ValueError, ArithmeticError) as error:
        raise RecordError(f"the record does not match its Avro schema: {error}") from None


def encode(schema: Schema, document: bytes) -> bytes:
    payload = to_binary(schema, json_text.read_record(document, Decimal), type_name(schema))
    return BinaryDecoder(io.BytesIO(payload)).read_bytes() if schema.type == "bytes" else payload


def to_binary(schema: Schema, value: object, path: str) -> bytes:
    output = io.BytesIO()
    _Writer(output).write(schema, value, path)
    return output.getvalue()


def _shortest_float(decoder: BinaryDecoder) -> float:
    """Read a 32-bit number as 0.1, not as 0.10000000149011612."""
    number = decoder.read_float()
    rounded = (float(f"{number:.{digits}g}") for digits in range(6, 10))
    return next((one for one in rounded if _FLOAT.pack(one) == _FLOAT.pack(number)), number)


def _json_number(number: float) -> float | str:
    return number if math.isfinite(number) else json.dumps(number)


_PRIMITIVE_READERS: dict[str, Callable[[BinaryDecoder], object]] = {
    "null": BinaryDecoder.read_null,
    "boolean": BinaryDecoder.read_boolean,
    "int": BinaryDecoder.read_long,
    "long": BinaryDecoder.read_long,
    "float": lambda decoder: _json_number(_shortest_float(decoder)),
    "double": lambda decoder: _json_number(decoder.read_double()),
    "string": BinaryDecoder.read_utf8,
}


class _Reader:
    def __init__(self, payload: bytes, is_tagged: bool) -> None:
        self._input = BinaryDecoder(io.BytesIO(payload))
        self._is_tagged = is_tagged
        self._values_left = FREE_VALUES + VALUES_PER_BYTE * len(payload)

    def read_all(self, schema: Schema) -> object:
        value = self._read(schema, 0)
        if extra := self._input.bytes_remaining():
            raise ValueError(f"it has {counted(extra, 'byte')} after its last value")
        return value

    def _read(self, schema: Any, depth: int) -> object:
        if primitive := _PRIMITIVE_READERS.get(schema.type):
            return primitive(self._input)
        if depth > MAX_DEPTH:
            raise RecordError(f"the record is nested more than {MAX_DEPTH} levels deep")
        match schema.type:
            case "union":
                branch = self._choose(schema.schemas)
                value = self._read(branch, depth)
                return (
                    {type_name(branch): value} if self._is_tagged and value is not None else value
                )
            case "record" | "error":
                self._count_values(len(schema.fields))
                return {field.name: self._read(field.type, depth + 1) for field in schema.fields}
            case "enum":
                return self._choose(schema.symbols)
            case "array":
                return [self._read(schema.items, depth + 1) for _ in self._elements()]
            case "map":
                key = self._input.read_utf8
                return {key(): self._read(schema.values, depth + 1) for _ in self._elements()}
            case "fixed":
                return self.binary(schema, self._input.read(schema.size))
        return self.binary(schema, self._input.read_bytes())

    def binary(self, schema: Any, data: bytes) -> object:
        if self._is_tagged or not _is_decimal(schema) or len(data) > MAX_DECIMAL_DIGITS:
            return data.decode("latin-1")
        return _EXACT.scaleb(int.from_bytes(data, signed=True), -schema.scale)

    def _choose(self, choices: list[Any]) -> Any:
        index = self._input.read_long()
        if not 0 <= index < len(choices):
            raise ValueError(f"the index {index} of a union or enum is out of range")
        return choices[index]

    def _elements(self) -> Iterator[int]:
        while count := self._input.read_long():
            if count < 0:  # the block's size follows
                self._input.read_long()
            self._count_values(abs(count))
            yield from range(abs(count))

    def _count_values(self, count: int) -> None:
        self._values_left -= count
        if self._values_left < 0:
            raise RecordError(f"the record declares more than {VALUES_PER_BYTE} values per byte")


class _Writer:
    def __init__(self, output: io.BytesIO) -> None:
        self._buffer = output
        self._output = BinaryEncoder(output)

    def write(self, schema: Any, value: Any, path: str) -> None:
        if schema.type == "union":
            self._union(schema.schemas, value, path)
        elif not _has_json_type(schema, value):
            raise _mismatch([schema], value, path)
        elif schema.type in RECORDS:
            self._record(schema, value, path)
        elif schema.type in ("array", "map"):
            self._collection(schema, value, path)
        else:
            try:
                self._scalar(schema, value)
            except (ValueError, ArithmeticError):
                raise _mismatch([schema], value, path) from None

    def _union(self, branches: list[Schema], value: object, path: str) -> None:
        first_error = None
        start = self._buffer.tell()
        for index, content in _candidates(branches, value):
            self._output.write_long(index)
            try:
                return self.write(branches[index], content, path)
            except RecordError as error:
                first_error = first_error or error
                self._buffer.truncate(self._buffer.seek(start))
        raise first_error or _mismatch(branches, value, path)

    def _record(self, schema: Any, value: dict[str, object], path: str) -> None:
        fields = schema.fields_dict
        if unknown := value.keys() - fields.keys():
            raise RecordError(f"{path} has no field {json_text.quote(min(unknown))} in the schema")
        for name, field in fields.items():
            if name not in value and not field.has_default:
                raise RecordError(f"{path}.{name} is missing, and has no default")
            self.write(field.type, value.get(name, field.default), f"{path}.{name}")

    def _collection(self, schema: Any, value: Any, path: str) -> None:
        if value:
            self._output.write_long(len(value))
        if schema.type == "array":
            for index, item in enumerate(value):
                self.write(schema.items, item, f"{path}[{index}]")
        else:
            for key, item in value.items():
                self.write(_STRING, key, path)
                self.write(schema.values, item, f"{path}[{shorten(key, 40)}]")
        self._output.write_long(0)

    def _scalar(self, schema: Any, value: Any) -> None:
        match schema.type:
            case "boolean":
                self._output.write_boolean(value)
            case "int" | "long":
                value.to_bytes(4 if schema.type == "int" else 8, signed=True)  # checks the range
                self._output.write_long(value)
            case "float":
                self._output.write_float(_to_float(value))
            case "double":
                self._output.write_double(_to_float(value))
            case "string":
                self._output.write_utf8(value)
            case "enum":
                self._output.write_long(schema.symbols.index(value))
            case "bytes":
                self._output.write_bytes(_to_bytes(schema, value, None))
            case "fixed":
                self._output.write(_to_bytes(schema, value, schema.size))


def _candidates(branches: list[Schema], value: object) -> Iterator[tuple[int, object]]:
    """List the branches that could hold the value, starting with one that the value names."""
    if isinstance(value, dict) and len(value) == 1:
        ((tag, content),) = value.items()
        for index, name in enumerate(map(type_name, branches)):
            if tag in (name, short_name(name)):
                yield index, content
    fitting = [index for index, one in enumerate(branches) if _has_json_type(one, value)]
    for index in sorted(fitting, key=lambda index: _ROUNDING.get(branches[index].type, 0)):
        yield index, value


def _has_json_type(schema: Schema, value: object) -> bool:
    kind = type(value)
    return kind in _JSON_TYPES[schema.type] or (kind in _NUMBERS and _is_decimal(schema))


def _is_decimal(schema: object) -> bool:
    return isinstance(schema, DecimalLogicalSchema)


def _to_float(value: str | float | Decimal) -> float:
    number = float(value)
    if value not in _NOT_FINITE and (isinstance(value, str) or math.isinf(number)):
        raise ValueError(value)
    return number


def _to_bytes(schema: Any, value: str | float | Decimal, size: int | None) -> bytes:
    if isinstance(value, str):
        if size not in (None, len(value)):
            raise ValueError(value)
        return value.encode("latin-1")
    unscaled = int(_EXACT.quantize(_EXACT.scaleb(Decimal(str(value)), schema.scale), 1))
    if len(str(abs(unscaled))) > schema.precision:
        raise ValueError(value)
    return unscaled.to_bytes(size or unscaled.bit_length() // 8 + 1, signed=True)


def _mismatch(expected: list[Any], value: object, path: str) -> RecordError:
    types = " or ".join(
        f"decimal({one.precision}, {one.scale})" if _is_decimal(one) else type_name(one)
        for one in expected
    )
    return RecordError(f"{path} must have the type {types}, but is {json_text.quote(value)}")
