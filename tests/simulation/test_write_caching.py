"""Write caching under all faults of the core layer, and that the simulator sees its mistakes."""

import pytest

from quorate_testkit.broker.simulation import mutations
from quorate_testkit.broker.simulation.batch import CACHING
from quorate_testkit.broker.simulation.partition_stage import PartitionStage
from quorate_testkit.scenarios import catches

SEEDS = 45


def test_seeds_with_write_caching_find_nothing():
    CACHING.check(range(SEEDS))


@catches(
    {
        mutations.leader_acknowledges_what_only_it_has: "is acknowledged, and only",
        mutations.cached_records_wait_for_ever: "in vain for a response",
    },
    pytest.mark.quick,
)
def test_a_cached_batch_reaches_a_majority_and_then_the_disks():
    with PartitionStage(flush_ms=100, checkpoint_ms=60_000) as stage:
        stage.store()
