"""Two clusters swap roles under faults, and each rule of a promotion is needed."""

import asyncio
from unittest import mock

import pytest

from quorate_broker.features.mirroring.service.controller import MirrorController
from quorate_testkit.broker.harnesses.mirror_link import Link
from quorate_testkit.broker.simulation.batch import run_twice
from quorate_testkit.broker.simulation.layers import MIRRORING
from quorate_testkit.broker.simulation.mirroring import checks, mutations
from quorate_testkit.broker.simulation.mirroring.run import GROUP
from quorate_testkit.broker.simulation.stage import Stage, on_stage
from quorate_testkit.broker.simulation.whole.clients import TOPIC
from quorate_testkit.scenarios import catches, play

MANY = 20


def test_a_seed_of_two_clusters_holds_and_replays_exactly() -> None:
    outcome = run_twice(MIRRORING, 0)
    assert outcome.error == ""
    assert outcome.seen["swapped"] > 0


@pytest.mark.full
@pytest.mark.timeout(3_600)
def test_many_seeds_lose_and_repeat_nothing() -> None:
    MIRRORING.check(range(MANY))


class Pair(Stage):
    """The stage's cluster has a standby, which has copied its one record."""

    def __init__(self, test) -> None:
        super().__init__(test)
        self.standby = self.world.add_site("standby", 1)
        self.link, self.way_back = Link(self.site, self.standby), Link(self.standby, self.site)

    async def _prepare(self) -> None:
        await self.site.create(TOPIC)
        await self.site.write(TOPIC, b"record")
        await self.link.create()
        await self.way_back.create()
        await self.link.catch_up(TOPIC)

    async def swap(self) -> None:
        await self.way_back.act("reverse", TOPIC)
        await self.link.promote(TOPIC)


@catches(
    {
        mutations.source_epochs_are_unknown: "is sent back",
        mutations.terms_ignore_source_epochs: "does not rise",
    }
)
@on_stage(Pair)
async def test_a_consumer_keeps_its_position_in_a_swap(pair: Pair) -> None:
    for _ in range(3):  # each restart raises the primary's epoch, but not that of the standby
        await pair.site.roll()
    await pair.site.write(TOPIC, b"in the newest epoch")
    await pair.link.catch_up(TOPIC)
    epoch = await checks.find_epoch(pair.site)
    await pair.swap()
    await pair.standby.gateway.retry(lambda: checks.validate_position(pair.standby, epoch, 2))


@catches({mutations.promotion_does_not_wait: "both sides can write"})
@on_stage(Pair)
async def test_a_promotion_waits_for_the_demotion(pair: Pair) -> None:
    roles = checks.RoleWatch(pair.world.sites, [TOPIC])
    await pair.link.act("promote", TOPIC)
    for _ in range(50):
        await asyncio.sleep(0.1)
        roles.look()
    await pair.way_back.act("reverse", TOPIC)
    await pair.link.reach(TOPIC, "promoted")


@catches({mutations.groups_are_not_copied_last: "the group arrives at"})
def test_a_promotion_copies_the_offsets_that_no_round_has_copied(monkeypatch) -> None:
    async def swap_after_commit(pair: Pair) -> None:
        await pair.site.commit(GROUP, TOPIC, 1)
        await pair.swap()
        found = await pair.standby.committed(GROUP, TOPIC)
        assert found == 1, f"the group arrives at {found}"

    monkeypatch.setattr(MirrorController, "_copy_groups", mock.AsyncMock())
    play(Pair(swap_after_commit))
