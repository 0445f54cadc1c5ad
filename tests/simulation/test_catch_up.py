"""Replicas catch up by ranges of bytes, with crashes, truncation, compaction and transactions."""

import pytest

from quorate_testkit.broker.harnesses.virtual_site import until
from quorate_testkit.broker.simulation.layers import CATCH_UP
from quorate_testkit.broker.simulation.stage import Stage, on_stage
from quorate_testkit.broker.simulation.whole import catch_up, mutations
from quorate_testkit.broker.simulation.whole.clients import TOPIC
from quorate_testkit.scenarios import catches


@pytest.mark.parametrize("seeds", [2, pytest.param(100, marks=pytest.mark.full)])
@pytest.mark.timeout(3_600)
def test_replicas_that_receive_ranges_lose_nothing(seeds: int) -> None:
    CATCH_UP.check(range(seeds))


class Uncached(Stage):
    def _instrumented(self):
        return catch_up.comparing_ranges(self.world.seen)


@catches({mutations.the_producers_of_a_range_are_ignored: "C: a range gives the producers"})
@on_stage(Uncached, brokers=3)
async def test_a_follower_learns_all_producers_of_a_range(stage: Stage) -> None:
    site = stage.site
    await site.create(TOPIC)
    site.kill(absent := site.leader(TOPIC) % 3 + 1)
    for _ in range(5):
        await site.write(TOPIC, b"from a new producer")
    await site.start()
    await until(
        lambda: any(
            one.state.high_watermark == 5
            for at, one in site.replicas(TOPIC).items()
            if at == absent
        )
    )
    assert stage.world.seen["range appended"]
