"""An input of a replica recalls the loan, unless there is a reason to keep it."""

import inspect

import pytest

from quorate_broker.core.partition.replica import Replica
from quorate_broker.core.raft.messages import Peer
from quorate_testkit.broker.harnesses.lent_replica import ME, LentReplica

EXEMPT = {
    "the lender recalls if the extension cannot take it": "receive propose check_marker",
    "the lender recalls if the loan needs that member": "peer_lost remove_lent_peer",
    "it extends the loan": "add_lent_followers",
    "it serves the loan": "apply_report refresh watch_commit record_read take_loan_outputs",
    "it completes disk work on entries before the loan": "job_done read_ahead",
    "it covers only reported entries": "checkpoint drain_routine apply_summaries",
    "the lender takes back that producer alone": "learn_producer",
    "it causes only heartbeats": "wake start_read_index contact_changed",
    "it sets a value that no loan uses": "set_limits record_refusal accept_uncommitted",
    "it is called before any loan": "require_store keep_long_cuts follow_producers",
    "it changes nothing": "invariants",
}


@pytest.fixture
def replica():
    lent = LentReplica()
    lent.lend()
    return lent.replica


def test_each_input_passes_the_gate_or_is_exempt_for_a_reason():
    methods = inspect.getmembers(Replica, inspect.isfunction)
    ungated = {name for name, one in methods if name[0] != "_" and inspect.unwrap(one) is one}
    assert ungated == set(" ".join(EXEMPT.values()).split())
    assert ".recall(" not in inspect.getsource(Replica), "use a decorator of loan_gate"


@pytest.mark.needs("extension")
@pytest.mark.parametrize(
    ("method", "arguments", "recalls"),
    [
        ("roll", {}, True),
        ("end_loan", {}, True),
        ("set_sequence_resets", {"count": 1}, True),
        ("fail", {"error": OSError()}, True),
        ("pause_writes", {"is_paused": True}, True),
        ("pause_writes", {"is_paused": False}, False),
        ("move_start", {"offset": 1, "now_ms": 0}, True),
        ("move_start", {"offset": 0, "now_ms": 0}, False),
        ("want_members", {"target": frozenset({ME, Peer(2, "b")}), "now_ms": 0}, True),
        ("want_members", {"target": frozenset({ME}), "now_ms": 0}, False),
        ("peer_lost", {"node_id": 2, "now_ms": 0}, False),
        ("tick", {"now_ms": 1}, False),
    ],
)
def test_an_input_recalls_the_loan_if_it_needs_the_end_of_the_log(
    replica, method, arguments, recalls
):
    getattr(replica, method)(**arguments)
    assert (replica.state.loan is None) == recalls


@pytest.mark.needs("extension")
def test_a_replica_is_fenced_even_if_its_recall_fails(replica, monkeypatch):
    monkeypatch.setattr(replica.log, "end_loan", lambda _: 1 / 0)
    error = OSError("the disk has failed")
    with pytest.raises(ZeroDivisionError):
        replica.fail(error)
    assert (replica.error, replica.state.is_lost) == (error, True)
