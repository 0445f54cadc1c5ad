"""kopf's requests: the operator survives an API server that is down or rejects one namespace."""

from __future__ import annotations

import asyncio
import itertools
from unittest import mock

import aiohttp
import kopf
import pytest

from quorate_operator.__main__ import assigns_users
from quorate_operator.clients.kube import KubeError
from quorate_operator.runtime import health
from quorate_operator.runtime.watches import handlers
from quorate_testkit.operator.simulation import loop

HOUR_S = 3600


class FailingSession:
    """An HTTP session for kopf, whose requests fail with an exception or a status."""

    closed = False

    def __init__(self, error: Exception | int) -> None:
        self.headers: dict[str, str] = {}
        self.error = error
        self.asked: list[float] = []
        self.task = None
        self.has_lasted = asyncio.Event()

    async def request(self, **_):
        self.task = self.task or asyncio.current_task()
        if asyncio.current_task() is self.task:  # kopf makes several requests side by side
            self.asked.append(loop.VirtualClock().monotonic())
            if self.asked[-1] > HOUR_S:
                self.has_lasted.set()
        if isinstance(self.error, Exception):
            raise self.error
        return Refusal(self.error)

    async def close(self):
        self.closed = True


class Refusal:
    def __init__(self, status: int) -> None:
        self.status, self.headers = status, {}

    async def json(self):
        return {"kind": "Status", "code": self.status}

    def raise_for_status(self):
        raise aiohttp.ClientResponseError(None, (), status=self.status)


@pytest.mark.parametrize(
    "error", [503, 403, 429, aiohttp.ClientConnectionError("refused"), TimeoutError()], ids=repr
)
def test_requests_are_retried_for_an_hour_with_increasing_delays(error):
    async def story():
        server = FailingSession(error)
        login = kopf.AiohttpSession(server="http://nobody.invalid", aiohttp_session=server)
        settings = handlers.settings()
        settings.process.ultimate_exiting_timeout = None  # kopf would kill the tests' process
        await kopf.operator(
            registry=handlers.registry(mock.Mock(), lambda: login),
            settings=settings,
            standalone=True,
            clusterwide=True,
            identity="test",
            stop_flag=server.has_lasted,
        )
        assert server.has_lasted.is_set()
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
