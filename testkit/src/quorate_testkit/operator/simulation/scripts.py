"""Runs a fixed sequence of steps on a converged cluster, without random faults.

The scenarios of the operator's mutations are written this way. Read next: `world.py`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, Final

from quorate_testkit.operator.simulation.cluster import now_s
from quorate_testkit.operator.simulation.options import Options
from quorate_testkit.operator.simulation.world import CALM_S, World, play
from quorate_testkit.scenarios import SEED

POLL_S: Final = 0.1
Steps = Callable[[World], Awaitable[None]]


def in_world(**options: Any) -> Callable[[Steps], Callable[[], None]]:
    """Makes a test of the steps. The cluster must converge before them, and again after them."""

    def decorate(steps: Steps) -> Callable[[], None]:
        async def tell(world: World) -> None:
            await world.rest()
            await steps(world)
            await world.rest()

        def test() -> None:
            world = World(SEED, Options(**options))
            report = play(world, tell(world))
            assert not report.breach, "\n".join([report.breach, *report.lately])

        return test

    return decorate


async def until(condition: Callable[[], object]) -> None:
    deadline_s = now_s() + CALM_S
    while not condition():
        assert now_s() < deadline_s, "the script has waited in vain"
        await asyncio.sleep(POLL_S)
