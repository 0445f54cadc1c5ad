"""kopf's requests: the operator survives an API server that is down or rejects one namespace."""

from __future__ import annotations

import asyncio
import itertools
import logging

import aiohttp
import pytest
from kopf._cogs.clients import api, errors

from quorate_operator.__main__ import assigns_users
from quorate_operator.clients.kube import KubeError
from quorate_operator.runtime import health
from quorate_operator.runtime.watches import handlers
from quorate_testkit.operator.simulation import loop

HOUR_S = 3600


class Server:
    """The session of kopf's client, in virtual time; its requests succeed after an hour."""

    server = "http://nobody.invalid"
    closed = False

    def __init__(self, error: Exception) -> None:
        self.session = self
        self.error = error
        self.asked: list[float] = []
        self.clock = loop.VirtualClock()

    async def request(self, **_):
        self.asked.append(self.clock.monotonic())
        if self.asked[-1] - self.asked[0] < HOUR_S:
            raise self.error
        return self

    status = 200


@pytest.mark.parametrize(
    "error",
    [
        errors.APIServerError(None, status=503, headers={}),
        errors.APIForbiddenError(None, status=403, headers={}),
        errors.APITooManyRequestsError(None, status=429, headers={}),
        aiohttp.ClientConnectionError("refused"),
        TimeoutError(),
    ],
    ids=lambda error: type(error).__name__,
)
def test_requests_are_retried_for_an_hour_with_increasing_delays(error):
    async def story():
        server = Server(error)
        settings, logger = handlers.settings(), logging.getLogger("kopf")
        found = await api.request("get", "/x", settings=settings, logger=logger, context=server)
        assert found is server
        pauses = [late - early for early, late in itertools.pairwise(server.asked)]
        assert pauses == sorted(pauses)
        assert pauses[0] == pytest.approx(handlers.FIRST_PAUSE_S)
        assert pauses[-1] == pytest.approx(handlers.MAX_PAUSE_S)

    loop.run(story())


class Away:
    """A client whose API server is down for an hour."""

    def __init__(self, health_monitor: health.HealthMonitor) -> None:
        self.health_monitor = health_monitor
        self.clock = loop.VirtualClock()
        self.began_s = self.clock.monotonic()

    async def has_group(self, _) -> bool:
        self.health_monitor.beat()
        assert self.health_monitor.trouble == "", "nothing that a restart would mend"
        if self.clock.monotonic() - self.began_s < HOUR_S:
            raise KubeError(503, "away")
        return True


def test_an_operator_that_waits_for_the_api_server_at_its_start_counts_as_alive():
    async def story():
        health_monitor = health.HealthMonitor(loop.VirtualClock())
        assert await assigns_users(Away(health_monitor), health_monitor, asyncio.Event())

    loop.run(story())
