"""Reads the keys or the values of records with their schemas, into one array for each type.

`bulk_avro` and `bulk_json` read the usual records of a busy topic. All others are read one by one.
Avro and Protobuf are then decoded in the schema worker, whose limits protect the writer. JSON is
parsed here, because sending its values back would cost more than parsing it.
"""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import re
import uuid
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import pyarrow as pa

from quorate_broker.core.wire.records import Headers
from quorate_broker.features.registry.client import Found, RegistryClient
from quorate_broker.features.registry.decoding import MAX_MISSES, UnavailableError
from quorate_broker.features.registry.errors import Code, RegistryError
from quorate_broker.features.registry.schemas import framing, json_text, requests
from quorate_broker.features.registry.schemas.engine import SchemaEngine
from quorate_broker.features.registry.schemas.model import (
    MAX_RECORD_BYTES,
    Failure,
    InvalidSchemaError,
    Schema,
    SchemaType,
    WorkerUnavailableError,
    shorten,
)
from quorate_broker.features.registry.schemas.parsed import RecordError
from quorate_broker.features.registry.schemas.shapes import Cells, Shape
from quorate_broker.features.tables.columns import arrays, bulk_avro, bulk_json
from quorate_broker.features.validation.subjects import MAX_PLAIN_VERSIONS
from quorate_broker.shared.bounded_map import BoundedMap

CACHED_SCHEMAS = 256
_ABSENT = (
    Code.SCHEMA_NOT_FOUND,
    Code.SUBJECT_NOT_FOUND,
    Code.VERSION_NOT_FOUND,
    Code.INVALID_SCHEMA,
    Code.INVALID_SUBJECT,
)
"""Only these answers say that there is no such schema. After any other one, the writer waits."""
_LAST_ID = (1 << 31) - 1
"""The registry's ids are signed integers of 32 bits."""
_JSON_VALUE = re.compile(rb'\s*+(?:[{["]|(?:-?[0-9][0-9.eE+-]*+|true|false)\s*+\Z)')
_JSON_KEY = re.compile(rb'\s*+[{["]')
"""Most keys that are numbers never get a schema, and `_key` has all that they say."""
_BULK_DECODERS = {SchemaType.AVRO: bulk_avro.decode, SchemaType.JSON: bulk_json.decode}

_Name = int | uuid.UUID
_Payloads = dict[int, bytes]
"""Payloads by the positions of their records."""


class Group(NamedTuple):
    """Records of one type."""

    schema_id: int
    name: str
    shape: Shape
    positions: list[int]
    array: pa.Array
    rests: Sequence[bytes | None]


@dataclasses.dataclass
class Reading:
    """What `PartReader` has found, by the records' positions. A key or a value that is in no group
    and has no error is null, or has no schema."""

    groups: list[Group] = dataclasses.field(default_factory=list)
    errors: dict[int, str] = dataclasses.field(default_factory=dict)
    lacks_schemas: bool = False
    """Whether a schema that the registry has yet to get could give a record other columns."""

    def fail(self, positions: Sequence[int] | Mapping[int, object], reason: str) -> None:
        self.errors |= dict.fromkeys(positions, reason)


class Parts(NamedTuple):
    """The keys or the values of some records."""

    topic: str
    data: Sequence[bytes | None]
    headers: Sequence[Headers]
    is_key: bool = False

    @property
    def subject(self) -> str:
        return f"{self.topic}-key" if self.is_key else f"{self.topic}-value"


class PartReader:
    def __init__(self, registry: RegistryClient, engine: SchemaEngine) -> None:
        self._registry = registry
        self._engine = engine
        self._schemas: BoundedMap[tuple[_Name, str], Found] = BoundedMap(CACHED_SCHEMAS)
        self._shapes: BoundedMap[tuple[Schema, str], Shape | str] = BoundedMap(CACHED_SCHEMAS)

    async def read(self, parts: Parts, plain_ids: Sequence[int | None] = ()) -> Reading:
        """Decode each part with the schema that it names. Raises UnavailableError.

        A part that names no schema is read with its entry in `plain_ids`. Without that list, it is
        read with a version of its subject.
        """
        payloads = framing.split_all(parts.data, parts.headers, is_key=parts.is_key)
        plain = payloads.pop(None, {})
        if plain_ids:
            for at, data in plain.items():
                payloads.setdefault(plain_ids[at], {})[at] = data
            plain = {}
        named = {name: listed for name, listed in payloads.items() if name is not None}
        reading = Reading()
        try:
            await self._read_named(named, parts.subject, reading)
            if plain:
                await self._read_plain(plain, parts, reading)
        except (RegistryError, WorkerUnavailableError) as error:
            problem = f"cannot read the schemas of the topic {parts.topic}: {error}"
            raise UnavailableError(problem) from None
        return reading

    async def _read_named(
        self, named: Mapping[_Name, _Payloads], subject: str, reading: Reading
    ) -> None:
        """Read the payloads that name a schema.

        Binary data can seem to name one. In a topic without a subject, an unknown id is therefore
        no error, and the look-ups end after `MAX_MISSES`. Real ids are low, so they come first.
        """
        misses = 0
        has_subject = False
        for name in sorted(named, key=int):
            found = self._schemas.get((name, subject))
            if found is None and (has_subject or misses < MAX_MISSES):
                found = await self._look_up(name, subject)
            if found:
                await self._apply(found, named[name], reading)
                continue
            if not misses:
                has_subject = await self._find_version(subject, "latest") is not None
            misses += 1
            reading.lacks_schemas |= name != 0  # a small `long` seems to name the id 0
            if has_subject:
                reading.fail(named[name], f"the registry has no schema {name}")

    async def _read_plain(self, payloads: _Payloads, parts: Parts, reading: Reading) -> None:
        """Read plain JSON with the newest version that it fits, as a checked topic does."""
        subject = parts.subject
        latest = await self._find_version(subject, "latest")
        if latest is None:
            like_json = _JSON_KEY if parts.is_key else _JSON_VALUE
            reading.lacks_schemas |= any(map(like_json.match, payloads.values()))
            return
        if latest.schema.type is not SchemaType.JSON:
            problem = f"it names no schema, but the subject {subject} has {latest.schema.type}"
            reading.fail(payloads, f"cannot decode the record: {problem}")
            return
        payloads = await self._read_in_bulk(latest, payloads, reading)
        documents = _parse_json(payloads, latest, reading)
        named_groups = len(reading.groups)
        await self._apply_json(latest, documents, reading)
        left = {at: documents[at] for at in reading.errors if at in documents}
        has_rests = any(any(group.rests) for group in reading.groups[named_groups:])
        reading.lacks_schemas |= has_rests or bool(left)
        if not left:
            return
        async with contextlib.aclosing(self._list_earlier(latest)) as versions:
            async for earlier in versions:
                trial = Reading(reading.groups)
                await self._apply_json(earlier, left, trial)
                for at in left.keys() - trial.errors.keys():
                    del left[at], reading.errors[at]
                if not left:
                    break

    async def _list_earlier(self, latest: Found) -> AsyncGenerator[Found]:
        numbers: list[int] = []
        with _unless_absent():
            numbers = await self._registry.get("subjects", latest.subject, "versions")
        earlier = [number for number in numbers if number < latest.version]
        for number in sorted(earlier, reverse=True)[: MAX_PLAIN_VERSIONS - 1]:
            found = await self._find_version(latest.subject, number)
            if found and found.schema.type is SchemaType.JSON:
                yield found

    async def _find_version(self, subject: str, version: int | str) -> Found | None:
        """The answer is not cached, because a producer may register a version at any time."""
        with _unless_absent():
            return await self._registry.by_version(subject, version)
        return None

    async def _look_up(self, name: _Name, subject: str) -> Found | None:
        with _unless_absent():
            if isinstance(name, uuid.UUID):
                self._schemas[name, subject] = await self._registry.by_guid(str(name))
            elif name <= _LAST_ID:
                self._schemas[name, subject] = await self._registry.by_id(name, subject)
        return self._schemas.get((name, subject))

    async def _apply(self, found: Found, payloads: _Payloads, reading: Reading) -> None:
        payloads = await self._read_in_bulk(found, payloads, reading)
        if found.schema.type is SchemaType.JSON:
            await self._apply_json(found, _parse_json(payloads, found, reading), reading)
            return
        # Check the schema first, so that one beyond the worker's limits is not tried per record.
        if isinstance(refusal := await self._find_shape(found.schema, ""), str):
            reading.fail(payloads, _blame(found, refusal))
            return
        by_name: dict[str, dict[int, Cells]] = collections.defaultdict(dict)
        results = await self._read_cells(found.schema, list(payloads.values()))
        for at, result in zip(payloads, results, strict=True):
            if isinstance(result, Failure):
                reading.errors[at] = _blame(found, result.message)
            else:
                by_name[result.name][at] = result
        for name, cells in by_name.items():
            shape = await self._find_shape(found.schema, name)
            _add_groups(_Kind(found, name, shape, arrays.from_cells), cells, reading)

    async def _read_in_bulk(self, found: Found, payloads: _Payloads, reading: Reading) -> _Payloads:
        """Return the payloads that are left."""
        decode = _BULK_DECODERS.get(found.schema.type)
        shape = await self._find_shape(found.schema, "")
        if decode is None or isinstance(shape, str):
            return payloads
        if (bulk := decode(list(payloads.values()), shape)) is None:
            return payloads
        positions = list(payloads)
        left = {positions[index]: payloads[positions[index]] for index in bulk.left}
        if left:
            positions = [at for at in positions if at not in left]
        if positions:
            rests = [None] * len(positions)
            reading.groups.append(Group(found.id, shape.name, shape, positions, bulk.array, rests))
        return left

    async def _apply_json(self, found: Found, documents: dict[int, Any], reading: Reading) -> None:
        if documents:
            shape = await self._find_shape(found.schema, "")
            _add_groups(_Kind(found, "", shape, arrays.from_json), documents, reading)

    async def _read_cells(self, schema: Schema, payloads: list[bytes]) -> list[Cells | Failure]:
        """Decode in the worker. A batch beyond its limits is halved until single records fail."""
        try:
            results = await self._engine.read_cells(schema, payloads)
        except InvalidSchemaError as error:
            results = [Failure(str(error))]
        else:
            failures = (result.message for result in results if isinstance(result, Failure))
            if not any(message.startswith(requests.TOO_LARGE) for message in failures):
                return results
        if len(payloads) == 1:
            return results
        half = len(payloads) // 2
        results = await self._read_cells(schema, payloads[:half])
        return results + await self._read_cells(schema, payloads[half:])

    async def _find_shape(self, schema: Schema, message: str) -> Shape | str:
        """Return the shape, or why the schema has none."""
        if (schema, message) not in self._shapes:
            try:
                shape: Shape | str = await self._engine.find_shape(schema, message=message)
            except InvalidSchemaError as error:
                shape = str(error)
            self._shapes[schema, message] = shape
        return self._shapes[schema, message]


class _Kind(NamedTuple):
    found: Found
    name: str
    shape: Shape | str
    build: Callable[[Sequence[Any], Shape], arrays.Built]


def _add_groups(kind: _Kind, cells: dict[int, Any], reading: Reading) -> None:
    if isinstance(kind.shape, str):
        reading.fail(cells, _blame(kind.found, kind.shape))
        return
    positions = list(cells)
    try:
        array, misfits, rests = kind.build(list(cells.values()), kind.shape)
    except arrays.TooManyCellsError:
        if len(cells) == 1:
            problem = f"the record has more than {arrays.MAX_CELLS:,} values, including the nulls"
            reading.fail(cells, _blame(kind.found, problem))
            return
        for half in positions[: len(cells) // 2], positions[len(cells) // 2 :]:
            _add_groups(kind, {at: cells[at] for at in half}, reading)
        return
    if misfits:
        for index, reason in misfits.items():
            reading.errors[positions[index]] = _blame(kind.found, reason)
        kept = [index for index in range(len(positions)) if index not in misfits]
        positions = [positions[index] for index in kept]
        rests = [rests[index] for index in kept]
        array = array.take(pa.array(kept, pa.int32()))
    if positions:
        reading.groups.append(Group(kind.found.id, kind.name, kind.shape, positions, array, rests))


def _parse_json(payloads: _Payloads, found: Found, reading: Reading) -> dict[int, Any]:
    documents = {}
    for at, payload in payloads.items():
        try:
            if len(payload) > MAX_RECORD_BYTES:
                raise RecordError(f"the record has more than {MAX_RECORD_BYTES:,} bytes")
            documents[at] = json_text.read_value(payload)
        except RecordError as error:
            reading.errors[at] = _blame(found, str(error))
    return documents


def _blame(found: Found, problem: str) -> str:
    return shorten(f"cannot decode with schema {found.id}: {problem}")


@contextlib.contextmanager
def _unless_absent() -> Iterator[None]:
    try:
        yield
    except RegistryError as error:
        if error.code not in _ABSENT:
            raise
