"""Disables safety rules of the product one by one: the simulator must detect each mutation.

Their scenarios are in `tests/simulation/test_mutations.py`.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Protocol

import msgspec

from quorate_broker.core.log.log import Log
from quorate_broker.core.log.recovery import scan
from quorate_broker.core.log.segments import reader
from quorate_broker.core.metadata.membership import quorum_loss
from quorate_broker.core.partition import log_start
from quorate_broker.core.partition.first_batches import FirstBatches
from quorate_broker.core.partition.producers import ProducerTable, Written
from quorate_broker.core.partition.replica import Replica
from quorate_broker.core.partition.replica_state import ReplicaState
from quorate_broker.core.partition.write_caching import FlushDelay
from quorate_broker.core.raft import (
    changes,
    election,
    following,
    leading,
    membership,
    progress,
    sending,
)
from quorate_broker.core.raft.core import Raft
from quorate_broker.core.raft.leader_state import LeaderState
from quorate_broker.core.raft.membership import VoterSets
from quorate_broker.core.raft.messages import Append, AppendReply, HardState, Message, Peer
from quorate_broker.core.raft.state import Role, State
from quorate_broker.core.wire import batch, ranges
from quorate_broker.core.wire.batch import BatchHeader
from quorate_testkit.broker.simulation.host import Host
from quorate_testkit.broker.simulation.observed import JOURNAL_PATH


class Patch(Protocol):
    """The part of pytest's `monkeypatch` that mutations use."""

    def setattr(self, target: object, name: str, value: object) -> None: ...


Mutation = Callable[[Patch], None]


def _match(follower: progress.Progress) -> int:
    return follower.match


def vote_is_said_before_it_is_on_disk(patch: Patch) -> None:
    def release(state: State) -> list[tuple[Peer, Message]]:
        state.durable, durable = state.hard, state.durable
        released = original(state)
        state.durable = durable
        return released

    original = State.release
    patch.setattr(State, "release", release)


def older_terms_are_committed_by_counting(patch: Patch) -> None:
    def advance(state: State, leader: LeaderState) -> None:
        index = leading._quorum_value(state, leader, _match, state.log.synced_index)
        if index > state.commit_index:
            state.commit(index)
            leader.drop_committed(index)

    patch.setattr(leading, "advance", advance)


def any_log_is_good_enough_for_a_vote(patch: Patch) -> None:
    patch.setattr(election, "_is_up_to_date", lambda *_: True)


def leader_serves_before_its_own_term_is_committed(patch: Patch) -> None:
    patch.setattr(Raft, "serving", property(lambda raft: raft.role is Role.LEADER))


def follower_acknowledges_before_its_sync(patch: Patch) -> None:
    def acknowledge(state: State, leader: Peer) -> None:
        state.acked = state.matched
        place = (state.term, state.matched, state.matched)
        state.send(leader, AppendReply(*place, nonce=state.nonce, full=state.paused))

    patch.setattr(following, "_acknowledge", acknowledge)
    patch.setattr(following, "synced", following._finish_recovery)


def leader_counts_itself_before_its_sync(patch: Patch) -> None:
    def advance(state: State, leader: LeaderState) -> None:
        index = leading._quorum_value(state, leader, _match, state.log.last_index)
        if index > state.commit_index and index >= leader.term_start:
            state.commit(index)
            leader.drop_committed(index)

    patch.setattr(leading, "advance", advance)


def entries_are_written_before_their_term(patch: Patch) -> None:
    patch.setattr(Raft, "may_write", True)


def appends_of_older_terms_are_accepted(patch: Patch) -> None:
    def on_append(state: State, sender: Peer, message: Append) -> None:
        accepted = msgspec.structs.replace(message, term=max(message.term, state.term))
        if state.leader in (None, sender) and state.role is not Role.LEADER:
            original(state, sender, accepted)

    original = following.on_append
    patch.setattr(following, "on_append", on_append)
    handlers = {**_handlers(), Append: on_append}
    patch.setattr(sys.modules[Raft.__module__], "_HANDLERS", handlers)


def _handlers() -> dict[type, object]:
    found: dict[type, object] = sys.modules[Raft.__module__]._HANDLERS
    return found


class _TrustingRanges:
    """`wire.ranges` without any checksum of batches or of their headers."""

    def __init__(self) -> None:
        self._walk = ranges.walk

    def __getattr__(self, name: str) -> object:
        return getattr(ranges, name)

    def walk(self, data: batch.Buffer, goal: ranges.Goal, _: object = None) -> ranges.Run:
        return self._walk(data, goal._replace(verifies=False))


def checksums_are_not_checked(patch: Patch) -> None:
    patch.setattr(batch, "verify_crc", lambda *_: True)
    patch.setattr(reader, "ranges", _TrustingRanges())
    patch.setattr(scan, "ranges", _TrustingRanges())


def checksums_are_not_checked_on_reads(patch: Patch) -> None:
    patch.setattr(reader, "ranges", _TrustingRanges())


def recovery_checks_no_checksums(patch: Patch) -> None:
    class Trusting:
        """`wire.batch` without checksum verification."""

        def __getattr__(self, name: str) -> object:
            return (lambda *_: True) if name == "verify_crc" else getattr(batch, name)

    patch.setattr(scan, "batch", Trusting())


def candidate_remembers_what_matched(patch: Patch) -> None:
    def enter(state: State, hard: HardState) -> None:
        state.hard = hard

    patch.setattr(State, "enter", enter)


def sequence_numbers_are_not_checked(patch: Patch) -> None:
    patch.setattr(ProducerTable, "check", lambda *_: None)


def producer_epochs_are_not_fenced(patch: Patch) -> None:
    def check(table: ProducerTable, header: BatchHeader) -> Written | None:
        known = table.find(header.producer_id)
        if known is not None and header.producer_epoch < known.epoch:
            return None
        return original(table, header)

    original = ProducerTable.check
    patch.setattr(ProducerTable, "check", check)


def unknown_producers_begin_with_any_batch(patch: Patch) -> None:
    """As in Kafka, a second batch is accepted even if the first one was rejected."""
    patch.setattr(FirstBatches, "take", lambda *_: True)


def what_was_refused_elsewhere_is_not_reckoned_with(patch: Patch) -> None:
    """A retried batch is accepted even if another leader has rejected earlier ones meanwhile."""
    patch.setattr(FirstBatches, "clear", lambda _: None)
    patch.setattr(FirstBatches, "require_again", lambda _: None)


def producers_do_not_roll_back(patch: Patch) -> None:
    patch.setattr(ProducerTable, "rollback", lambda *_: None)


def failed_replica_is_always_due(patch: Patch) -> None:
    patch.setattr(sys.modules[Raft.__module__], "FOREVER_MS", 0)


def excluded_voter_never_campaigns(patch: Patch) -> None:
    def may_campaign(state: State) -> bool:
        return not state.log.recovering and any(state.me in voters for voters in state.voter_sets)

    patch.setattr(State, "may_campaign", property(may_campaign))


def voters_without_a_heartbeat_are_ready(patch: Patch) -> None:
    def is_ready(state: State, leader: LeaderState, peer: Peer) -> bool:
        follower = leader.followers.get(peer)
        if follower is not None and follower.acked_heartbeat_ms == progress.NEVER_MS:
            return not follower.nonce and follower.match >= state.members_index
        return original(state, leader, peer)

    original = changes.is_ready
    patch.setattr(changes, "is_ready", is_ready)


def emptied_disk_keeps_its_identity(patch: Patch) -> None:
    """An empty disk keeps the old incarnation, so no other node knows that the data is lost."""
    patch.setattr(Host, "_next_peer", lambda host: host.peer)
    patch.setattr(Host, "_founding", lambda host, _: membership.of(host.founders).encode())


def recovering_replicas_vote(patch: Patch) -> None:
    patch.setattr(Log, "recovering", property(lambda _: False))


def quarantine_drops_the_pair_of_voters(patch: Patch) -> None:
    patch.setattr(Replica, "pair", b"")


def one_of_many_votes_like_one_of_two(patch: Patch) -> None:
    def other_of(state: State, voter_sets: VoterSets) -> Peer | None:
        return max(frozenset().union(*voter_sets) - {state.me}, default=None)

    patch.setattr(State, "_other_of", other_of)


def removed_replica_loses_its_vote(patch: Patch) -> None:
    def remove(host: Host) -> None:
        original(host)
        if host.is_a_comer and host.process is None:
            host.disk.unlink(JOURNAL_PATH)
            host.durable_term = 0

    original = Host.remove
    patch.setattr(Host, "remove", remove)


def any_survivor_goes_on_without_a_majority(patch: Patch) -> None:
    """The survivor with the shortest log is chosen, not the one with the longest."""
    patch.setattr(quorum_loss, "log_position", lambda held: (-held.last_term, -held.last_index))


def late_appends_are_sent_again(patch: Patch) -> None:
    """An append that waits in a queue counts as lost."""

    def ask(state: State, peer: Peer, follower: progress.Progress) -> None:
        follower.start_probing(max(follower.received, follower.match) + 1)

    patch.setattr(sending, "ask", ask)


def late_probes_are_sent_again(patch: Patch) -> None:
    """So does a probe, or a chunk of a snapshot."""
    original = progress.Progress.allow_probe

    def allow_probe(follower: progress.Progress, pause_ms: int, now_ms: int) -> None:
        original(follower, pause_ms, now_ms)
        follower.asks_first &= follower.probe_sent_ms is not None

    patch.setattr(progress.Progress, "allow_probe", allow_probe)


def log_that_begins_anew_takes_what_fits(patch: Patch) -> None:
    """Appends are accepted from the first entry on, without the founding membership."""

    def fits(state: State, message: Append) -> bool:
        prev = message.prev_index
        same = prev <= state.log.last_index and state.log.term_at(prev) == message.prev_term
        return same or prev <= state.commit_index

    def fill(state: State) -> None:
        state.members, members = membership.of([state.me]), state.members
        original(state)
        state.members = members

    original = following._finish_recovery
    patch.setattr(following, "_fits", fits)
    patch.setattr(following, "_finish_recovery", fill)


def leader_acknowledges_what_only_it_has(patch: Patch) -> None:
    def advance_received(state: State, leader: LeaderState) -> None:
        leader.received_index = state.log.last_index

    patch.setattr(leading, "advance_received", advance_received)


def cached_records_wait_for_ever(patch: Patch) -> None:
    patch.setattr(FlushDelay, "is_due", lambda _, log, now_ms: log.has_urgent_work)


def acknowledged_records_are_hidden(patch: Patch) -> None:
    patch.setattr(ReplicaState, "high_watermark", ReplicaState.start_offset)


def aborted_transactions_are_not_listed(patch: Patch) -> None:
    patch.setattr(ReplicaState, "aborted_transactions", lambda *_: [])


def open_transactions_count_as_stable(patch: Patch) -> None:
    patch.setattr(ReplicaState, "last_stable_offset", ReplicaState.high_watermark)


def a_trim_deletes_the_whole_log(patch: Patch) -> None:
    delete = log_start.delete_before
    patch.setattr(log_start, "delete_before", lambda log, _: delete(log, log.next_offset))
