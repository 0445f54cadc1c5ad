"""The operations on schemas, with their size limits and caches.

Subclasses decide where the libraries run. Read next: `worker`, which nodes use, and `executor`.
"""

from __future__ import annotations

import abc
import bisect
import hashlib
import itertools
from collections.abc import Callable, Iterator, Sequence

import msgspec

from quorate_broker.features.registry.schemas import model, requests
from quorate_broker.features.registry.schemas.executor import Executor
from quorate_broker.features.registry.schemas.model import (
    Column,
    Decoded,
    Failure,
    Form,
    Incompatibility,
    InvalidSchemaError,
    Layout,
    Mismatch,
    Schema,
    SchemaType,
)
from quorate_broker.features.registry.schemas.shapes import Cells, Shape
from quorate_broker.shared.bounded_map import BoundedMap

BATCH_RECORDS = 500
BATCH_BYTES = 256 << 10
CACHED_TEXTS = 256
CACHED_TEXT_CHARACTERS = 32 << 10
_FORMS = {
    SchemaType.AVRO: (Form.RESOLVED,),
    SchemaType.PROTOBUF: (Form.SERIALIZED, Form.IGNORE_EXTENSIONS, Form.MAPS_LAST),
    SchemaType.JSON: (Form.ROUNDED,),
}


class SchemaEngine(abc.ABC):
    """Every operation can raise InvalidSchemaError or WorkerUnavailableError."""

    def __init__(self) -> None:
        self._texts: BoundedMap[bytes, str] = BoundedMap(CACHED_TEXTS)

    async def parse(self, schema: Schema, *, normalize: bool = False, strict: bool = True) -> str:
        """Validate a new schema, and return the text to store. `strict` checks Avro's names and
        defaults."""
        _check_size(schema)
        return await self._text(requests.Parse(schema, normalize, strict))

    async def fingerprint(self, schema: Schema, *, normalize: bool = False) -> str:
        """Return a digest that is equal for equal schemas, however their texts are written.

        Unlike `parse`, this method tolerates the flaws that imported schemas can have.
        """
        _check_size(schema)
        return await self._text(requests.Fingerprint(schema, normalize))

    async def check(
        self, new: Schema, old: Schema, *, backward: bool, forward: bool, lenient: bool = False
    ) -> list[Incompatibility]:
        """Check that the new schema reads old records (backward), or the reverse (forward)."""
        if not (backward or forward):
            return []
        if new.type != old.type:
            message = f"the new schema has the format {new.type}, but the old schema has {old.type}"
            return [Incompatibility("SCHEMA_TYPE_CHANGED", "schemaType", message)]
        _check_size(new)
        _check_size(old)
        return await self._call(
            requests.Check(new, old, backward, forward, lenient), list[Incompatibility]
        )

    async def render(self, schema: Schema, format: str) -> str:  # noqa: A002
        """Return the schema in a `Form`, or unchanged if its format has no such form."""
        if format.lower() not in _FORMS[schema.type]:
            return schema.text
        _check_size(schema)
        return await self._text(requests.Render(schema, Form(format.lower())))

    async def field_names(self, schema: Schema) -> list[str]:
        """Return the names of the fields at the top level."""
        _check_size(schema)
        return await self._call(requests.FieldNames(schema), list[str])

    async def decode(
        self,
        schema: Schema,
        payloads: Sequence[bytes],
        *,
        tagged_unions: bool = False,
        with_values: bool = False,
        bare_integers: bool = False,
    ) -> list[Decoded | Failure]:
        """Convert payloads to JSON from which `encode` makes the same values again.

        `tagged_unions` selects the JSON of Confluent's REST Proxy instead: Avro's own encoding, and
        Protobuf's mapping without additions. `with_values` adds the typed values. `bare_integers`
        prints Protobuf's 64-bit integers as numbers, for a reader that keeps all their digits.
        """
        _check_size(schema)
        return await self._convert(
            payloads,
            lambda batch: requests.Decode(schema, batch, tagged_unions, with_values, bare_integers),
            list[Decoded | str],
        )

    async def encode(
        self, schema: Schema, documents: Sequence[bytes], *, message: str = ""
    ) -> list[bytes | Failure]:
        """Convert JSON to payloads. `message` names a Protobuf message other than the first."""
        _check_size(schema)
        results: list[tuple[bytes] | Failure] = await self._convert(
            documents,
            lambda batch: requests.Encode(schema, batch, message),
            list[tuple[bytes] | Failure | str],
        )
        return [one if isinstance(one, Failure) else one[0] for one in results]

    async def columns(self, schema: Schema, *, message: str = "") -> list[Column]:
        _check_size(schema)
        return await self._call(requests.Columns(schema, message), list[Column])

    async def find_shape(self, schema: Schema, *, message: str = "") -> Shape:
        _check_size(schema)
        return await self._call(requests.FindShape(schema, message), Shape)

    async def read_cells(self, schema: Schema, payloads: Sequence[bytes]) -> list[Cells | Failure]:
        """Read payloads of Avro or Protobuf for the columns of `find_shape`."""
        _check_size(schema)
        return await self._convert(
            payloads, lambda batch: requests.ReadCells(schema, batch), list[Cells | str]
        )

    async def lay_out(self, schema: Schema) -> Layout:
        _check_size(schema)
        return await self._call(requests.LayOut(schema), Layout)

    async def verify(self, schema: Schema, payloads: Sequence[bytes]) -> list[Mismatch | None]:
        """Return None for each payload that fits the schema."""
        _check_size(schema)
        results: list[Mismatch | Failure | None] = await self._convert(
            payloads, lambda batch: requests.Verify(schema, batch), list[Mismatch | str | None]
        )
        return [Mismatch(one.message) if isinstance(one, Failure) else one for one in results]

    @abc.abstractmethod
    async def close(self) -> None:
        """Release the parsed schemas, and the process that holds them."""

    @abc.abstractmethod
    async def _execute(self, request: requests.Request) -> requests.Reply: ...

    async def _call[T](self, request: requests.Request, result_type: type[T]) -> T:
        reply = await self._execute(request)
        if reply.error is not None:
            raise InvalidSchemaError(reply.error)
        return msgspec.msgpack.decode(reply.result, type=result_type)

    async def _text(self, request: requests.Request) -> str:
        key = hashlib.sha256(msgspec.msgpack.encode(request)).digest()
        text = self._texts.get(key, "") or await self._call(request, str)
        if len(text) <= CACHED_TEXT_CHARACTERS:
            self._texts.put_last(key, text)
        return text

    async def _convert[T](
        self,
        records: Sequence[bytes],
        request: Callable[[list[bytes]], requests.Request],
        result_type: type[list[T | str] | list[T | Failure | str]],
    ) -> list[T | Failure]:
        results: list[T | Failure | str] = []
        for batch in _batches(records):
            if (size := len(batch[0])) > (limit := model.MAX_RECORD_BYTES):
                results.append(f"the record has {size:,} bytes, but the limit is {limit:,}")
            else:
                results += await self._call(request(batch), result_type)
        return [Failure(one) if isinstance(one, str) else one for one in results]


class InProcessEngine(SchemaEngine):
    """Runs the libraries in the caller's process, without limits of time and memory."""

    def __init__(self) -> None:
        super().__init__()
        self._executor = Executor()

    async def _execute(self, request: requests.Request) -> requests.Reply:
        return self._executor.execute(request)

    async def close(self) -> None:
        self._executor.clear()


def _batches(records: Sequence[bytes]) -> Iterator[list[bytes]]:
    """Split records so that other callers get their turn. A large record has its own batch."""
    offsets = list(itertools.accumulate(map(len, records), initial=0))
    start = 0
    while start < len(records):
        fitting = bisect.bisect_right(offsets, offsets[start] + BATCH_BYTES) - 1 - start
        end = start + max(1, min(fitting, BATCH_RECORDS))
        yield list(records[start:end])
        start = end


def _check_size(schema: Schema) -> None:
    try:
        sizes = [len(text.encode()) for text in schema.texts()]
    except UnicodeEncodeError as error:
        raise InvalidSchemaError(f"the schema is not valid Unicode: {error.reason}") from None
    for amount, limit, unit in (
        (sizes[0], model.MAX_SCHEMA_BYTES, "bytes"),
        (len(schema.dependencies), model.MAX_DEPENDENCIES, "direct and indirect references"),
        (sum(sizes), model.MAX_BYTES_WITH_DEPENDENCIES, "bytes with its references"),
    ):
        if amount > limit:
            raise InvalidSchemaError(
                f"the schema has {amount:,} {unit}, but the limit is {limit:,}"
            )
