"""Lets the timeouts of `silence` see the progress of aiohttp's requests."""

from __future__ import annotations

import functools
from typing import Any

import aiohttp
from aiohttp.connector import Connection

from quorate_broker.shared import silence
from quorate_broker.shared.tcp import traffic


class FollowedConnector(aiohttp.TCPConnector):
    """Its session needs a `ClientTimeout` without `total`, which is five minutes by default."""

    async def connect(self, *arguments: Any, **options: Any) -> Connection:
        connection = await super().connect(*arguments, **options)
        if (transport := connection.transport) is not None:
            count = functools.partial(traffic.count_moved, transport)
            connection.add_callback(silence.follow(count))
        return connection
