"""The Admin API's routes for the status of tables, and for their writers.

`admin.http.access` admits only writers to /v1/table_writers. Read next: `rest`.
"""

from __future__ import annotations

import uuid
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

import msgspec
from starlette.exceptions import HTTPException
from starlette.requests import Request

from quorate_broker.features.tables import shapes
from quorate_broker.features.tables.rules.health import Tables, TableStatus
from quorate_broker.features.tables.searches import Progress, Taken
from quorate_broker.features.tables.shapes import Swap, WriterReport
from quorate_broker.interfaces.admin.http import access, requests
from quorate_broker.interfaces.admin.http.openapi import Endpoint, Query

if TYPE_CHECKING:
    from quorate_broker.features.tables.catalog.key_searches import KeySearches
    from quorate_broker.features.tables.catalog.service import Catalog

MAX_BODY_BYTES = 2 * shapes.MAX_METADATA_BYTES
"""The metadata is a string within the body, so its quotes are escaped."""
_TABLE = "/v1/table_writers/tables/{topic_id}"


class _Metadata(msgspec.Struct, rename="kebab"):
    """Two fields that the metadata of every Iceberg table has."""

    format_version: int
    location: str


def routes(
    open_catalog: Callable[[], Awaitable[Catalog]],
    open_searches: Callable[[], Awaitable[KeySearches]],
) -> list[Endpoint]:
    """Return the routes. The two given functions raise KafkaError while the broker is starting."""

    async def list_tables(request: Request) -> Tables:
        return await (await open_catalog()).describe()

    async def describe_table(request: Request) -> TableStatus:
        name = request.path_params["topic"]
        found = await (await open_catalog()).describe(topic=name)
        if not found.tables:
            raise HTTPException(404, f"no topic {name} has a table: set table.enable=true on it")
        return found.tables[0]

    async def list_wanted_tables(request: Request) -> shapes.WantedTables:
        return await (await open_catalog()).list_wanted()

    async def load_pointer(request: Request) -> shapes.Loaded:
        client = access.client_of(request.scope)
        return shapes.Loaded(await (await open_catalog()).load(client, _read_id(request)))

    async def swap_pointer(request: Request) -> shapes.Swapped:
        asked: Swap = await requests.decode_body(request, Swap, MAX_BODY_BYTES)
        _check_pointer(asked.pointer)
        client = access.client_of(request.scope)
        return shapes.Swapped(await (await open_catalog()).swap(client, _read_id(request), asked))

    async def drop_table(request: Request) -> shapes.Swapped:
        expected = requests.text(request, "expected", shapes.Location, "")
        client = access.client_of(request.scope)
        catalog = await open_catalog()
        return shapes.Swapped(await catalog.drop(client, _read_id(request), expected))

    async def report_tables(request: Request) -> None:
        report = await requests.decode_body(request, WriterReport, MAX_BODY_BYTES)
        await (await open_catalog()).report(report)

    async def exchange_search(request: Request) -> Taken:
        progress = await requests.decode_body(request, Progress, MAX_BODY_BYTES)
        return await (await open_searches()).pass_on(progress)

    return [
        Endpoint("GET /v1/tables", list_tables, "List the Iceberg tables and their writers"),
        Endpoint("GET /v1/tables/{topic}", describe_table, "Get the state of a topic's table"),
        Endpoint("GET /v1/table_writers/tables", list_wanted_tables, "List a writer's work"),
        Endpoint(f"GET {_TABLE}", load_pointer, "Get a table's pointer and metadata"),
        Endpoint(f"PUT {_TABLE}", swap_pointer, "Move a table's pointer", body=Swap),
        Endpoint(
            f"DELETE {_TABLE}",
            drop_table,
            "Forget a table whose files are deleted",
            query=[Query("expected", shapes.Location, "The location that the pointer must have.")],
        ),
        Endpoint(
            "POST /v1/table_writers/reports",
            report_tables,
            "Report the state of a writer and its tables",
            body=WriterReport,
            status=204,
        ),
        Endpoint(
            "POST /v1/table_writers/searches",
            exchange_search,
            "Take a search for a key in the tables, or report on it",
            body=Progress,
        ),
    ]


def _read_id(request: Request) -> str:
    text = request.path_params["topic_id"]
    try:
        return str(uuid.UUID(text))
    except ValueError:
        raise HTTPException(400, f"the topic's id must be a UUID, not {text[:100]!r}") from None


def _check_pointer(pointer: shapes.Pointer) -> None:
    """The catalog copies the metadata into its responses, so it must be valid JSON."""
    if not pointer.metadata_location:
        raise HTTPException(400, "metadata_location is empty")
    encoded = pointer.metadata.encode()
    if len(encoded) > shapes.MAX_METADATA_BYTES:
        limit = shapes.MAX_METADATA_BYTES
        raise HTTPException(413, f"the metadata has {len(encoded)} bytes, but the limit is {limit}")
    try:
        msgspec.json.decode(encoded, type=_Metadata)
    except (msgspec.DecodeError, RecursionError) as error:
        raise HTTPException(400, f"this is not the metadata of a table: {error}") from None
