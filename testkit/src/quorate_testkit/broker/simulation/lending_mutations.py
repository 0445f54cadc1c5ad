"""Removes the rules of lending one by one: the simulator must detect each mutation.

Their scenarios are in `test_lending.py` and `test_lent_caching.py` of `tests/simulation`.
Next: `lending`.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING

from msgspec import structs

from quorate_broker.core.log.jobs import Job
from quorate_broker.core.log.log import Log
from quorate_broker.core.partition import loan_spec
from quorate_broker.core.partition.derived_state import DerivedState
from quorate_broker.core.partition.lending import Lender
from quorate_broker.core.partition.replica import Replica
from quorate_broker.core.raft import lending
from quorate_broker.core.raft.lending import RaftLoan
from quorate_broker.core.raft.messages import (
    Append,
    AppendReply,
    Message,
    Peer,
    PreVote,
    PreVoteReply,
    TimeoutNow,
    Vote,
    VoteReply,
)
from quorate_testkit.broker.simulation.host import Host
from quorate_testkit.broker.simulation.lending import LendingProcess
from quorate_testkit.broker.simulation.process import Process

if TYPE_CHECKING:
    from quorate_testkit.broker.simulation.mutations import Patch

_IN_FLIGHT = 200


def _keep_loan_during(patch: Patch, method: str) -> None:
    """Disables recalls within this method of a replica."""

    def mutated(replica: Replica, *arguments: object) -> object:
        replica._lender.recall = lambda: None  # type: ignore[method-assign]
        try:
            return original(replica, *arguments)
        finally:
            del replica._lender.recall

    original = getattr(Replica, method)
    patch.setattr(Replica, method, mutated)


def _keep_loan_for(patch: Patch, is_meant: Callable[[RaftLoan, Message], bool]) -> None:
    """Passes the matching messages to Raft without recalling the loan."""

    def receive(lender: Lender, sender: Peer, message: Message) -> Message | None:
        if lender.loan is not None and is_meant(lender.loan.raft, message):
            return message
        return original(lender, sender, message)

    original = Lender.receive
    patch.setattr(Lender, "receive", receive)
    _keep_loan_during(patch, "hard_state_synced")  # or storing the vote would recall it


def _change_appends(patch: Patch, change: Callable[[Append, Process], Append]) -> None:
    """Makes the borrower's appends lack a field, whose value the recipient has to assume."""

    def transmit(process: LendingProcess, to: Peer, message: Message) -> None:
        if isinstance(message, Append):
            sent.append((process._host.peer, message.entries))
        original_transmit(process, to, message)

    def receive(host: Host, sender: Peer, to: Peer, message: Message) -> None:
        if isinstance(message, Append) and host.process and (sender, message.entries) in sent:
            message = change(message, host.process)
        original_receive(host, sender, to, message)

    sent: deque[tuple[Peer, object]] = deque(maxlen=_IN_FLIGHT)
    original_transmit, original_receive = LendingProcess.transmit, Host.receive
    patch.setattr(LendingProcess, "transmit", transmit)
    patch.setattr(Host, "receive", receive)


def leader_lends_before_its_own_term_is_committed(patch: Patch) -> None:
    patch.setattr(lending, "_has_committed_in_its_term", lambda *_: True)


def no_recall_before_a_vote(patch: Patch) -> None:
    _keep_loan_for(patch, lambda _, message: isinstance(message, PreVote | Vote))


def no_recall_before_a_campaign(patch: Patch) -> None:
    patch.setattr(RaftLoan, "is_ended_by_tick", lambda *_: False)
    of_campaigns = PreVoteReply | VoteReply | TimeoutNow
    _keep_loan_for(patch, lambda _, message: isinstance(message, of_campaigns))


def no_recall_before_a_new_term(patch: Patch) -> None:
    _keep_loan_for(patch, lambda loan, message: message.term > loan.term)


def no_recall_before_a_truncation(patch: Patch) -> None:
    """Also keeps the loan during all the events that lead to the truncation."""
    patch.setattr(RaftLoan, "is_ended_by_tick", lambda *_: False)
    _keep_loan_during(patch, "peer_lost")
    _keep_loan_for(patch, lambda loan, message: loan.is_leader and message.term > loan.term)


def no_recall_before_a_change_of_members(patch: Patch) -> None:
    _keep_loan_during(patch, "want_members")


def no_recall_before_a_transfer(patch: Patch) -> None:
    _keep_loan_during(patch, "transfer_leadership")


def no_recall_before_the_start_moves(patch: Patch) -> None:
    _keep_loan_during(patch, "move_start")


def borrower_goes_on_after_the_recall(patch: Patch) -> None:
    def recall(lender: Lender) -> None:
        if lender.loan is not None:
            lender.refresh()
            lender.loan.raft.end()
            lender.loan = None
            lender._log.end_loan(None)

    patch.setattr(Lender, "recall", recall)


def recall_drops_the_producers(patch: Patch) -> None:
    def append_entries(lender: Lender, *arguments: object) -> None:
        derived = vars(lender._derived)
        derived["record"] = derived["record_summary"] = lambda *_: None
        original(lender, *arguments)
        del derived["record"], derived["record_summary"]

    original: Callable[..., None] = Lender._append_entries
    patch.setattr(Lender, "_append_entries", append_entries)


def tables_are_read_without_their_summaries(patch: Patch) -> None:
    patch.setattr(DerivedState, "sequences", property(lambda derived: derived._sequences))
    patch.setattr(DerivedState, "transactions", property(lambda derived: derived._transactions))


def returned_waiters_are_acknowledged_at_once(patch: Patch) -> None:
    def take_outputs(lender: Lender) -> None:
        outputs = original(lender)
        for waiter in outputs.waiters if outputs else ():
            waiter.answer(0)

    original = Lender.take_outputs
    patch.setattr(Lender, "take_outputs", take_outputs)


def appends_carry_no_term(patch: Patch) -> None:
    def assume(append: Append, recipient: Process) -> Append:
        return structs.replace(append, term=max(append.term, recipient.replica.state.term))

    _change_appends(patch, assume)


def appends_carry_no_previous_entry(patch: Patch) -> None:
    def assume(append: Append, recipient: Process) -> Append:
        log = recipient.log
        return structs.replace(append, prev_index=log.last_index, prev_term=log.last_term)

    _change_appends(patch, assume)


def appends_carry_no_commit_index(patch: Patch) -> None:
    """The follower treats all of its entries as committed."""
    _change_appends(patch, lambda append, _: structs.replace(append, commit=2**40))


def loan_never_expires(patch: Patch) -> None:
    patch.setattr(loan_spec, "choose_lease_ms", lambda _: 2**40)


def reads_do_not_ask_the_borrower(patch: Patch) -> None:
    patch.setattr(Lender, "refresh", lambda _: False)


def known_producers_are_taken_for_new_ones(patch: Patch) -> None:
    patch.setattr(loan_spec, "describe_producers", lambda *_: loan_spec.Producers())


def the_last_commit_index_is_not_sent(patch: Patch) -> None:
    def transmit(process: LendingProcess, to: Peer, message: Message) -> None:
        if not isinstance(message, Append) or message.entries:
            original(process, to, message)

    original = LendingProcess.transmit
    patch.setattr(LendingProcess, "transmit", transmit)


def follower_serves_what_it_has_synced(patch: Patch) -> None:
    def read(process: LendingProcess, dice: random.Random) -> None:
        if (loan := process.replica.state.loan) is not None:
            process.borrower.learn_commit(loan.id, 2**40)
        original(process, dice)

    original = LendingProcess._read_natively
    patch.setattr(LendingProcess, "_read_natively", read)


def reported_entries_count_as_synced(patch: Patch) -> None:
    original = Log.record_synced
    patch.setattr(Log, "record_synced", lambda log, _: original(log, log.last_index))


def early_replies_count_as_synced(patch: Patch) -> None:
    def transmit(process: LendingProcess, to: Peer, message: Message) -> None:
        if isinstance(message, AppendReply):
            message = structs.replace(message, match=message.received)
        original(process, to, message)

    original = LendingProcess.transmit
    patch.setattr(LendingProcess, "transmit", transmit)


def python_writes_the_reported_entries_too(patch: Patch) -> None:
    def take_job(log: Log) -> Job | None:
        is_lent, log.is_lent = log.is_lent, False
        job, log.is_lent = original(log), is_lent
        return job

    original = Log.take_job
    patch.setattr(Log, "take_job", take_job)


def loans_cache_without_the_setting(patch: Patch) -> None:
    patch.setattr(loan_spec, "choose_flush_bytes", lambda _: 4_000)
