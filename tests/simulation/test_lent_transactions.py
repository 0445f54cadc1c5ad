"""The native extension's first batches and markers, and that each of their rules is needed."""

import pytest

from quorate_testkit.broker.simulation.whole import (
    forwarded_requests,
    lent_transactions,
    usual_offsets,
    usual_partitions,
)
from quorate_testkit.scenarios import SEED, catches, play


@catches(lent_transactions.MUTATIONS)
def test_no_batch_begins_a_transaction_that_would_get_no_marker():
    seen = play(lent_transactions.ScriptedTransactions(SEED)).seen
    assert min(seen["transaction permitted"], seen["marker written natively"]) > 10


@catches(usual_partitions.MUTATIONS)
def test_a_transaction_ends_on_exactly_its_partitions_although_others_were_expected():
    assert (
        play(usual_partitions.ScriptedUsualPartitions(SEED)).seen["usual partition permitted"] > 5
    )


@catches(usual_offsets.MUTATIONS)
def test_offsets_share_the_question_and_the_marker_of_a_transactions_batches():
    assert play(usual_offsets.ScriptedUsualOffsets(SEED)).seen["usual partition permitted"] > 5


@catches(forwarded_requests.MUTATIONS)
def test_forwarded_requests_keep_their_order_among_the_batches():
    assert play(forwarded_requests.ScriptedForwarding(SEED)).seen["request forwarded"] == 4


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(one, marks=pytest.mark.full) for one in range(1, 10))]
)
def test_no_transaction_stays_open_while_leaders_move_and_batches_are_late(seed):
    assert usual_partitions.DisturbedUsualPartitions(seed).run().seen["transaction permitted"] > 0
