"""A processor reads its committed offsets correctly while the group's coordinator moves."""

from __future__ import annotations

import asyncio
from unittest import mock

from aiokafka import TopicPartition
from aiokafka.protocol.commit import OffsetFetchResponse_v2

from quorate_broker.errors import ErrorCode
from quorate_broker.processors.clients import Clients
from quorate_broker.processors.options import Options


def test_an_error_of_the_coordinator_is_not_taken_for_a_group_without_offsets() -> None:
    read, unread = TopicPartition("logs", 0), TopicPartition("logs", 1)

    async def look_up() -> object:
        clients = Clients(Options(function="a:b"))
        clients._client = mock.AsyncMock()
        clients._client.send.side_effect = [
            OffsetFetchResponse_v2([], ErrorCode.NOT_COORDINATOR),
            OffsetFetchResponse_v2([], ErrorCode.COORDINATOR_LOAD_IN_PROGRESS),
            OffsetFetchResponse_v2([("logs", [(0, 17, "", 0), (1, -1, "", 0)])], 0),
        ]
        return await clients.committed([read, unread])

    assert asyncio.run(look_up()) == {read: 17}
