"""Executes requests with the schema libraries, and keeps recently used schemas parsed.

A format's libraries are imported with its first schema. Read next: `parsed`.
"""

from __future__ import annotations

import functools
import hashlib
import itertools
from collections.abc import Callable, Iterator

import msgspec

from quorate_broker.features.registry.schemas import model, requests
from quorate_broker.features.registry.schemas.model import (
    Incompatibility,
    InvalidSchemaError,
    Schema,
    SchemaType,
)
from quorate_broker.features.registry.schemas.parsed import (
    BACKWARD,
    FORWARD,
    ParsedSchema,
    RecordError,
)
from quorate_broker.shared.bounded_map import BoundedMap

CACHED_SCHEMAS = 128
CACHED_CHARACTERS = 1 << 20
MAX_NAMES = 2_000
"""The Protobuf messages of one schema that can have subjects of their own."""
_UNDECLARED_ERRORS = (ArithmeticError, AttributeError, LookupError, TypeError, ValueError)
"""The libraries raise these for some malformed input that their own checks miss."""


class Executor:
    def __init__(self) -> None:
        self._cache: BoundedMap[Schema, tuple[ParsedSchema, int]] = BoundedMap(CACHED_SCHEMAS)

    def clear(self) -> None:
        self._cache.clear()

    def execute(self, request: requests.Request) -> requests.Reply:
        try:
            return requests.Reply(_packed(self._result(request)))
        except InvalidSchemaError as error:
            return requests.Reply(_packed(None), model.shorten(str(error)))
        except RecursionError:
            return requests.Reply(_packed(None), "the schema's types are nested too deeply")
        except _UNDECLARED_ERRORS as error:
            return requests.Reply(_packed(None), model.shorten(f"cannot use the schema: {error!r}"))

    def _result(self, request: requests.Request) -> object:
        schema = self._load(request.schema)
        match request:
            case requests.Parse(normalize=normalize):
                schema.validate(strict=request.strict)
                return _storable(schema.text(normalize=normalize))
            case requests.Fingerprint(normalize=normalize):
                identity = f"{request.schema.type} {schema.identity(normalize=normalize)}"
                return hashlib.sha256(identity.encode()).hexdigest()
            case requests.Render():
                return schema.render(request.form)
            case requests.FieldNames():
                return schema.field_names()
            case requests.Check():
                found = itertools.islice(self._check(schema, request), model.MAX_INCOMPATIBILITIES)
                return [_shortened(one) for one in found]
        return _apply_to_records(schema, request)

    def _check(self, new: ParsedSchema, request: requests.Check) -> Iterator[Incompatibility]:
        new.validate(strict=False)
        try:
            old = self._load(request.old)
            if request.backward:
                yield from new.incompatibilities(old, BACKWARD, lenient=request.lenient)
            if request.forward:
                yield from old.incompatibilities(new, FORWARD, lenient=request.lenient)
        except InvalidSchemaError as error:
            raise InvalidSchemaError(
                f"an earlier version is invalid ({error}); "
                "delete that version, or set the compatibility level to NONE"
            ) from None

    def _load(self, schema: Schema) -> ParsedSchema:
        entry = self._cache.get(schema)
        if entry is None:
            size = sum(map(len, schema.texts()))
            self._cache.evict_while(lambda _: self._cached_size() + size > CACHED_CHARACTERS)
            entry = _parse(schema), size
        self._cache.put_last(schema, entry)
        return entry[0]

    def _cached_size(self) -> int:
        return sum(size for _, size in self._cache.values())


def _apply_to_records(schema: ParsedSchema, request: requests.Request) -> object:
    match request:
        case requests.Decode(payloads=payloads):
            decode = functools.partial(
                schema.decode,
                tagged_unions=request.tagged_unions,
                with_values=request.with_values,
                bare_integers=request.bare_integers,
            )
            return _convert(payloads, decode)
        case requests.Encode(documents=documents, message=message):
            return _convert(documents, lambda document: _encode(schema, document, message))
        case requests.Columns():
            return schema.columns(request.message)
        case requests.FindShape():
            return schema.find_shape(request.message)
        case requests.ReadCells(payloads=payloads):
            return _convert(payloads, schema.read_cells)
        case requests.LayOut():
            layout = schema.lay_out()
            names = [(path, model.shorten(name)) for path, name in layout.names[:MAX_NAMES]]
            return model.Layout(names, layout.table)
        case requests.Verify(payloads=payloads):
            return _convert(payloads, lambda payload: _verify(schema, payload))
    raise AssertionError(request)


def _parse(schema: Schema) -> ParsedSchema:
    if not schema.text.strip():
        raise InvalidSchemaError("the schema is empty")
    match schema.type:
        case SchemaType.AVRO:
            from quorate_broker.features.registry.schemas.avro.schema import AvroSchema

            return AvroSchema(schema)
        case SchemaType.PROTOBUF:
            from quorate_broker.features.registry.schemas.protobuf.schema import ProtobufSchema

            return ProtobufSchema(schema)
        case SchemaType.JSON:
            from quorate_broker.features.registry.schemas.json_schema.schema import JsonSchema

            return JsonSchema(schema)


def _storable(text: str) -> str:
    """Return the formatted text, or raise InvalidSchemaError if it exceeds the size limit.

    Formatting can make a text longer, and a stored text must be usable in later requests.
    """
    if (size := len(text.encode())) > model.MAX_SCHEMA_BYTES:
        raise InvalidSchemaError(
            f"the formatted schema has {size:,} bytes, but the limit is {model.MAX_SCHEMA_BYTES:,}"
        )
    return text


def _shortened(found: Incompatibility) -> Incompatibility:
    return Incompatibility(found.rule, model.shorten(found.path), model.shorten(found.message))


def _packed(value: object) -> msgspec.Raw:
    return msgspec.Raw(msgspec.msgpack.encode(value))


def _encode(schema: ParsedSchema, document: bytes, message: str) -> list[bytes] | model.Failure:
    """msgspec cannot decode a union of bytes and strings, so the payload is wrapped in a list."""
    try:
        return [schema.encode(document, message=message)]
    except RecordError as error:
        return model.Failure(model.shorten(str(error)), model.shorten(error.field))


def _verify(schema: ParsedSchema, payload: bytes) -> model.Mismatch | None:
    try:
        schema.verify(payload)
    except RecordError as error:
        return model.Mismatch(model.shorten(str(error)), model.shorten(error.field))
    return None


def _convert(records: list[bytes], convert: Callable[[bytes], object]) -> list[msgspec.Raw | str]:
    results: list[msgspec.Raw | str] = []
    remaining = requests.MAX_RESULT_BYTES
    pack = msgspec.msgpack.encode
    for record in records:
        try:
            result = pack(convert(record))
            if (size := len(result)) > remaining:
                raise RecordError(f"{requests.TOO_LARGE} {requests.MAX_RESULT_BYTES:,} bytes")
            remaining -= size
            results.append(msgspec.Raw(result))
        except RecordError as error:
            results.append(model.shorten(str(error)))
        except RecursionError:
            results.append("the record is nested too deeply")
        except UnicodeEncodeError:
            results.append("a string has half of a surrogate pair, which UTF-8 cannot express")
        except _UNDECLARED_ERRORS as error:
            results.append(model.shorten(f"cannot apply the schema to the record: {error!r}"))
    return results
