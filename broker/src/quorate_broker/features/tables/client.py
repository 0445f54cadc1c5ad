"""The client with which a writer uses the brokers' Admin API. Read next: `catalog.routes`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from http import HTTPStatus
from urllib.parse import urlencode

import msgspec

from quorate_broker.features.tables.searches import Progress, Taken
from quorate_broker.features.tables.shapes import (
    Loaded,
    Pointer,
    Swap,
    Swapped,
    WantedTables,
    WriterReport,
)
from quorate_broker.interfaces.web.admin_client import AdminClient

TIMEOUT_S = 30.0
"""This is longer than a broker waits for an election and a commit, so that its answer arrives."""


class BrokerError(Exception):
    """A request has failed. If it asked for a change, the change may or may not have happened."""


class _Refusal(msgspec.Struct):
    message: str


class TablesClient:
    """Every method raises BrokerError. `find_nodes` is called for each request.

    The client never repeats a failed request, but sends the next one to another broker. If it
    repeated a swap that has succeeded, the refusal would wrongly say that nothing has changed.
    """

    def __init__(self, find_nodes: Callable[[], Sequence[AdminClient]]) -> None:
        self._find_nodes = find_nodes
        self._failures = 0

    async def list_wanted(self) -> WantedTables:
        return _decode(await self._send("GET", "/v1/table_writers/tables"), WantedTables)

    async def load(self, topic_id: str) -> Pointer | None:
        """Return the pointer as it is now, or None if the catalog has none."""
        return _decode(await self._send("GET", _path_of(topic_id)), Loaded).pointer

    async def swap(self, topic_id: str, expected: str, pointer: Pointer) -> bool:
        """Move the pointer if it is at `expected`. False means that nothing has changed."""
        answer = await self._send("PUT", _path_of(topic_id), Swap(expected, pointer))
        return _decode(answer, Swapped).is_swapped

    async def drop(self, topic_id: str, expected: str) -> bool:
        """Make the brokers forget a table and its report, if its pointer is at `expected`."""
        path = f"{_path_of(topic_id)}?{urlencode({'expected': expected})}"
        return _decode(await self._send("DELETE", path), Swapped).is_swapped

    async def report(self, report: WriterReport) -> None:
        await self._send("POST", "/v1/table_writers/reports", report)

    async def exchange(self, progress: Progress) -> Taken:
        """Take a search for a key, or report on one."""
        return _decode(await self._send("POST", "/v1/table_writers/searches", progress), Taken)

    async def _send(self, method: str, path: str, body: msgspec.Struct | None = None) -> bytes:
        nodes = self._find_nodes()
        node = nodes[self._failures % len(nodes)]
        text = None if body is None else msgspec.json.encode(body).decode()
        who = f"the Admin API at {node.host}:{node.port}"
        try:
            status, answer = await asyncio.to_thread(node.send, method, path, text, TIMEOUT_S)
        except OSError as error:
            self._failures += 1
            raise BrokerError(f"{who} does not answer: {error}") from error
        if status >= HTTPStatus.MULTIPLE_CHOICES:
            self._failures += 1
            raise BrokerError(f"{who} answers {status}: {_decode(answer, _Refusal).message}")
        return answer


def _path_of(topic_id: str) -> str:
    return f"/v1/table_writers/tables/{topic_id}"


def _decode[T](answer: bytes, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(answer, type=kind)
    except msgspec.DecodeError as error:
        raise BrokerError(f"the answer does not come from a broker's Admin API: {error}") from error
