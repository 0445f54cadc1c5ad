"""The leader's side of replication.

- A new leader first appends an internal entry, which clients never see. Entries of older terms
  commit only when this entry commits, even if a majority already has them (Raft paper, section
  5.4.2 and figure 8).
- The leader counts towards the majority only for entries that are on its own disk. It sends entries
  before it has synced them, so that the leader and the followers sync in parallel.
- Appends are pipelined per follower (`progress`), and sent only once (`sending`).
- If a follower rejects an append, the leader searches backwards one term at a time, as with KRaft's
  diverging epoch. The follower reports the latest term in its log that is not above the append's
  `prev_term`, and the index at which that term ends. The leader looks up where the same term ends
  in its own log, and resumes from the lower of the two indexes.
- CheckQuorum: the leader steps down if no majority replies within `election_max_ms`.
- Leadership transfer: the leader rejects new writes until the target has caught up. It then sends
  TimeoutNow, and the target starts an election.
- All groups of a node send their heartbeats at the same moments, so that the heartbeats share
  network frames.

One call of `replicate` sends all entries that were appended since the previous call. Read next:
`following` for the follower's side, and `changes` for membership changes.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

import msgspec

from quorate_broker.core.raft import (
    quiescence,
    quorum,
    sending,
    shared_heartbeats,
    snapshots,
    trust,
)
from quorate_broker.core.raft.leader_state import LeaderState
from quorate_broker.core.raft.membership import Membership
from quorate_broker.core.raft.messages import (
    LOST_VOTES,
    Append,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    Peer,
    SnapshotReply,
    TimeoutNow,
)
from quorate_broker.core.raft.ports import RaftLog, Slice
from quorate_broker.core.raft.progress import Mode, Progress, Sharing
from quorate_broker.core.raft.state import FOREVER_MS, Role, State
from quorate_broker.core.raft.throttle import ReplicationThrottle
from quorate_broker.core.wire.batch import InternalKind


def become_leader(state: State) -> None:
    """Make this member the leader after it has won an election, and append the first entry of the
    new term."""
    state.become(Role.LEADER)
    state.leader = state.me
    state.failed_elections = 0
    leading = LeaderState(state.peers, state.log.last_index, state.now_ms)
    state.leading = leading
    content = msgspec.msgpack.encode((state.me.node_id, state.me.incarnation))
    index = state.log.append_internal(InternalKind.TERM_START, state.term, content)
    assert index == leading.term_start
    tick(state, leading)
    advance(state, leading)


def append_members(state: State, leading: LeaderState, members: Membership) -> None:
    """Append a membership entry. The new membership takes effect before the entry commits."""
    before = frozenset(state.peers)
    last_index = state.log.append_internal(InternalKind.MEMBERSHIP, state.term, members.encode())
    state.read_members()
    assert state.members_index == last_index, "the appended membership must be the newest"
    for peer in before.difference(state.peers):
        leading.leaving[peer] = state.now_ms + 2 * state.settings.election_max_ms
    for peer in state.peers:
        leading.leaving.pop(peer, None)
        if peer not in leading.followers:
            leading.followers[peer] = Progress(last_index, state.now_ms, is_new=True)
    advance(state, leading)


def _remove_departed(state: State, leading: LeaderState) -> None:
    """Stop sending to removed members once they know of their removal, or after a timeout."""
    for peer, until_ms in tuple(leading.leaving.items()):
        if state.now_ms >= until_ms or leading.followers[peer].sent_commit >= state.members_index:
            del leading.leaving[peer], leading.followers[peer]
            state.window.report(peer.node_id, state.group, 0)


# ------------------------------------------------------------------------------------------- time


def tick(state: State, leading: LeaderState) -> None:
    now_ms = state.now_ms
    if quiescence.is_idle(leading):
        return
    shared_heartbeats.update(state, leading)
    if has_lost_quorum(state, leading, now_ms):
        state.follow(state.term, None)
        return
    if leading.transferee is not None and now_ms >= leading.transfer_ends_ms:
        leading.transferee = None
        if is_removed(state, leading):
            state.follow(state.term, None)
            return
    is_due = now_ms >= leading.heartbeat_ms
    if _has_own_heartbeats(state, leading):
        peers = list(leading.followers) if is_due else []
    else:
        find_ms = shared_heartbeats.find_heartbeat_ms
        peers = [peer for peer in leading.followers if find_ms(state, leading, peer) <= now_ms]
    send_heartbeats(state, leading, peers)
    if not is_due:
        return
    leading.heartbeat_ms = state.next_heartbeat_ms
    _remove_departed(state, leading)
    if leading.transferee in peers:
        _continue_transfer(state, leading)
    quiescence.update(state, leading)


def _has_own_heartbeats(state: State, leading: LeaderState) -> bool:
    """Whether every follower gets a heartbeat at every interval."""
    is_declined = shared_heartbeats.is_declined(state, leading)
    return is_declined or not shared_heartbeats.can_share(state, leading)


def send_heartbeats(state: State, leading: LeaderState, peers: Collection[Peer]) -> None:
    """Send a heartbeat to these followers now."""
    if not peers:
        return
    leading.heartbeat_round_ms = max(state.now_ms, leading.heartbeat_round_ms)
    can_quiesce = quiescence.can_quiesce(state, leading)
    for peer in peers:
        _send_heartbeat(state, peer, leading.followers[peer], can_quiesce)


def start_read_index(state: State, leading: LeaderState) -> int:
    """Send heartbeats whose replies can be distinguished from replies to earlier ones."""
    leading.heartbeat_round_ms += 1
    send_heartbeats(state, leading, leading.followers)
    return leading.heartbeat_round_ms


def has_lost_quorum(state: State, leading: LeaderState, now_ms: int) -> bool:
    """Whether no majority has replied for an election timeout."""
    return now_ms >= _find_step_down_ms(state, leading)


def _find_step_down_ms(state: State, leading: LeaderState) -> int:
    def find_reply_ms(peer: Peer) -> int:
        if peer == state.me:
            return FOREVER_MS
        follower = leading.followers[peer]
        is_alive = follower.sharing is Sharing.AGREED and state.is_reachable(peer)
        return FOREVER_MS if is_alive else follower.last_reply_ms

    since_ms = quorum.joint_majority_value(state.voter_sets, find_reply_ms)
    end_ms = min(since_ms + state.scale(state.settings.election_max_ms), FOREVER_MS)
    return max(end_ms, state.health.grace_until_ms)


def _quorum_value(
    state: State, leading: LeaderState, value: Callable[[Progress], int], own: int
) -> int:
    """Return the highest value that a majority of every voter set has reached.

    `value` returns a follower's value, and `own` is the leader's value.
    """

    def of(peer: Peer) -> int:
        return own if peer == state.me else value(leading.followers[peer])

    return quorum.joint_majority_value(state.voter_sets, of)


def is_removed(state: State, leading: LeaderState) -> bool:
    """Whether the removal of this leader is committed."""
    return state.commit_index >= state.members_index and not state.may_campaign


def quorum_contact_ms(state: State, leading: LeaderState) -> int:
    """Return the send time of the latest heartbeat that a majority has answered.

    A recent time does not prove that this member is still the leader, because a follower that loses
    its connection to the leader may immediately vote for another member. A linearizable read must
    therefore send new heartbeats and wait for a majority to answer them (ReadIndex).
    """
    return _quorum_value(
        state, leading, lambda follower: follower.acked_heartbeat_ms, leading.heartbeat_round_ms
    )


def deadline_ms(state: State, leading: LeaderState) -> int:
    """Returns when a heartbeat is due, a follower leaves the in-sync replicas, or the leader has to
    step down."""
    if quiescence.is_idle(leading):
        return FOREVER_MS
    due_ms = FOREVER_MS if leading.transferee is None else leading.transfer_ends_ms
    if _has_own_heartbeats(state, leading):
        return min(due_ms, leading.heartbeat_ms)
    missing = 0
    for peer, follower in leading.followers.items():
        if shared_heartbeats.is_keeping_up(state, peer, follower):
            continue
        if follower.sharing is not Sharing.AGREED or not state.is_reachable(peer):
            missing += 1
        due_ms = min(due_ms, shared_heartbeats.find_heartbeat_ms(state, leading, peer))
        if (lags_ms := follower.caught_up_ms + state.settings.lag_ms + 1) > leading.driven_ms:
            due_ms = min(due_ms, lags_ms)
    if not missing or 2 * missing < min(map(len, state.voter_sets)):
        return due_ms  # the shared heartbeats of a majority arrive
    return min(due_ms, _find_step_down_ms(state, leading))


def list_catching_up(state: State, leading: LeaderState) -> list[Peer]:
    """Returns the followers on reachable brokers that are not known to keep up."""
    oldest_ms = state.now_ms - state.scale(state.settings.promote_lag_ms)
    return [
        peer
        for peer, follower in leading.followers.items()
        if not (follower.is_settled or leading.quiesced) and state.is_reachable(peer)
        if follower.mode is not Mode.REPLICATE or follower.caught_up_ms < oldest_ms
    ]


# ---------------------------------------------------------------------------------------- sending


def replicate(state: State, leading: LeaderState) -> None:
    """Send every follower its missing entries, as far as the limits allow."""
    leading.driven_ms = state.now_ms
    slices: dict[int, Slice] = {}  # followers at the same index share a slice
    for peer, follower in leading.followers.items():
        sending.send_missing(state, peer, choose_throttle(state, leading, peer, follower), slices)
    if state.settings.eager_commit:
        for peer, follower in leading.followers.items():
            if follower.sent_commit < min(follower.match, state.commit_index):
                _send_heartbeat(state, peer, follower, quiesce=False)


def choose_throttle(
    state: State, leading: LeaderState, peer: Peer, follower: Progress
) -> ReplicationThrottle | None:
    """Return the replication throttle for a lagging follower, or None if no limit applies.

    The limit applies only while a majority is in sync. Otherwise commits depend on the lagging
    followers, and throttling would delay the commits.

    A learner lags until it has the latest membership entry, even if it was in sync just before an
    earlier removal.
    """
    oldest_ms = state.now_ms - state.settings.lag_ms
    is_joining = follower.match < state.members_index and peer in state.members.learners
    if follower.caught_up_ms >= oldest_ms and not is_joining:
        return None
    fresh_ms = _quorum_value(state, leading, lambda other: other.caught_up_ms, state.now_ms)
    return state.throttle if fresh_ms >= oldest_ms else None


def _send_heartbeat(state: State, peer: Peer, follower: Progress, quiesce: bool) -> None:
    assert state.leading is not None
    at_ms = state.leading.heartbeat_round_ms
    follower.sent_commit = commit = min(follower.match, state.commit_index)
    if not quiesce:
        follower.quiesced = False
    may_recover = follower.nonce and follower.confirm_after_ms is None
    nonce = follower.nonce if may_recover else 0
    last_index = state.log.last_index
    shared = shared_heartbeats.can_share(state, state.leading)
    state.send(peer, Heartbeat(state.term, commit, at_ms, quiesce, nonce, last_index, shared))
    shared_heartbeats.record_heartbeat(state, follower)


# ---------------------------------------------------------------------------------------- replies


def on_append_reply(state: State, sender: Peer, message: AppendReply) -> None:
    follower = _follower(state, sender, message)
    if follower is None:
        return
    if message.rejected < 0:
        _record_reply(state, follower, message)
        if message.full:
            follower.pause_while_full(state.now_ms)
        elif follower.mode is Mode.PROBE and message.received >= follower.next - 1:
            follower.start_replicating()
            if follower.inflight:  # the reply was not for the probe's entries
                sending.ask(state, sender, follower)
        return
    follower.last_reply_ms = state.now_ms
    if _has_shrunk(follower, message):
        follower.reset_match(message.rejected)
    if (
        follower.mode is Mode.SNAPSHOT
        or message.rejected <= follower.match
        or (follower.mode is Mode.PROBE and message.rejected != follower.next - 1)
    ):
        return  # a stale reply: the logs match by now, or another probe was sent since
    follower.start_probing(max(_find_common_end(state.log, message), follower.match) + 1)


def _has_shrunk(follower: Progress, rejection: AppendReply) -> bool:
    """Whether the follower lacks an entry that it has acknowledged. If the rejection is merely
    late, the leader sends some entries twice."""
    return follower.mode is Mode.PROBE and rejection.rejected == follower.match == follower.next - 1


def _find_common_end(log: RaftLog, message: AppendReply) -> int:
    """Returns the last index up to which the logs may match. That index is always at the end of a
    batch in the leader's log.

    If both logs contain the term that the follower reported, they match up to the last index that
    has this term in both logs. Otherwise the follower's index cannot be used, because it may point
    into the middle of one of the leader's batches. The leader then goes back to the end of one of
    its own terms.
    """
    term, end = log.end_of_term(message.hint_term)
    if term == message.hint_term:
        return min(end, message.hint_index)
    while end > message.hint_index:
        term, end = log.end_of_term(term - 1)
    return end


def on_heartbeat_reply(state: State, sender: Peer, message: HeartbeatReply) -> None:
    follower = _follower(state, sender, message)
    if follower is None:
        return
    assert state.leading is not None
    follower.acked_heartbeat_ms = max(
        follower.acked_heartbeat_ms, min(message.at_ms, state.leading.heartbeat_round_ms)
    )
    follower.quiesced = message.quiesce
    shared_heartbeats.record_reply(state, follower, message)
    if message.received > (last_index := state.log.last_index):
        # The follower has committed more than this log has. No probe would tell it so.
        state.send(sender, Append(state.term, last_index, state.term, state.commit_index))
    _record_reply(state, follower, message)
    follower.full = message.full
    settings = state.settings
    asks_early = follower.mode is Mode.PROBE and not (follower.full or message.shared)
    follower.allow_probe(
        state.scale(settings.heartbeat_ms if asks_early else settings.ask_ms), state.now_ms
    )
    if follower.is_overdue(state.scale(settings.ask_ms), state.now_ms):
        sending.ask(state, sender, follower)


def on_snapshot_reply(state: State, sender: Peer, message: SnapshotReply) -> None:
    follower = _follower(state, sender, message)
    if follower is not None:
        snapshots.on_reply(state, follower, message)
        assert state.leading is not None
        if all(other.packed is None for other in state.leading.followers.values()):
            state.leading.packed = None


def on_disconnected(state: State, leading: LeaderState, peer: Peer) -> None:
    """Handles a lost connection, which may have lost some of the messages in flight."""
    follower = leading.followers[peer]
    if follower.mode is Mode.SNAPSHOT:
        follower.probe_sent_ms = None
        follower.stale_replies = 0
    else:
        follower.start_probing(max(follower.received, follower.match) + 1)
    follower.asks_first = True
    follower.asks = 0
    shared_heartbeats.record_disconnect(state, leading, peer)


def _follower(
    state: State, sender: Peer, message: AppendReply | HeartbeatReply | SnapshotReply
) -> Progress | None:
    if message.term > state.term:
        state.follow(message.term, None)
        return None
    if message.term < state.term or state.leading is None:
        return None
    follower = state.leading.followers.get(sender)
    if follower is None:
        return None
    if message.nonce != follower.nonce and message.nonce & LOST_VOTES:
        follower.confirm_after_ms = state.leading.heartbeat_round_ms
    follower.update_nonce(message.nonce, state.log.last_index)
    if follower.confirm_after_ms is not None and isinstance(message, HeartbeatReply):
        follower.acked_heartbeat_ms = max(follower.acked_heartbeat_ms, message.at_ms)
        _confirm_leadership(state, state.leading, follower)
    return follower if follower.confirm_after_ms is None else None


def _confirm_leadership(state: State, leading: LeaderState, waiting: Progress) -> None:
    """Accepts a follower that has lost its votes, or asks the voters that have not answered."""
    assert waiting.confirm_after_ms is not None
    missing = trust.list_unconfirmed(state, leading, waiting.confirm_after_ms)
    if not missing:
        waiting.confirm_after_ms = None
    for peer in missing:
        if leading.followers[peer].confirm_after_ms is None:  # or each reply would cause another
            _send_heartbeat(state, peer, leading.followers[peer], quiesce=False)


def _record_reply(state: State, follower: Progress, message: AppendReply | HeartbeatReply) -> None:
    leading = state.leading
    assert leading is not None
    before = follower.match
    follower.record_reply(message.received, message.match, state.log.last_index, state.now_ms)
    if follower.match > before:
        advance(state, leading)
        _continue_transfer(state, leading)


def advance(state: State, leading: LeaderState) -> None:
    """Advance the commit index to the last entry that a majority has on disk, provided that this
    entry belongs to the current term."""
    index = _quorum_value(state, leading, lambda follower: follower.match, state.log.synced_index)
    if index > state.commit_index and _may_commit(leading, index):
        assert state.log.term_at(index) == state.term
        state.commit(index)
        leading.drop_committed(index)
        leading.last_activity_ms = state.now_ms


def advance_received(state: State, leading: LeaderState) -> None:
    """Advance `received_index` to the last entry that a majority has in memory.

    Like committed entries, these entries survive a leader change, but only if no member crashes
    before it has synced them.
    """
    index = _quorum_value(state, leading, lambda follower: follower.received, state.log.last_index)
    index = min(index, find_cache_end(state, leading))
    if index > leading.received_index and state.commit_index >= leading.term_start:
        leading.received_index = index


def find_cache_end(state: State, leading: LeaderState) -> int:
    """Returns the last index that may be acknowledged from memory.

    A producer that is faster than the disks thus gets its responses at their pace. Otherwise it
    would fill the memory until the leader rejects its records.
    """
    return leading.find_window_end(state.settings.inflight_bytes)


def _may_commit(leading: LeaderState, index: int) -> bool:
    return index >= leading.term_start


# --------------------------------------------------------------------------------------- transfer


def transfer(state: State, leading: LeaderState, target: Peer) -> None:
    leading.transferee = target
    leading.transfer_ends_ms = state.now_ms + state.scale(state.settings.election_max_ms)
    for follower in leading.followers.values():
        if follower.sharing is Sharing.AGREED and not follower.unanswered:
            follower.heartbeat_ms = state.next_heartbeat_ms  # most transfers need no heartbeat
    _continue_transfer(state, leading)


def choose_transferee(state: State, leading: LeaderState, wanted: Peer | None) -> Peer | None:
    """Returns the next leader: `wanted`, or else the follower with the most entries on disk.

    Only a follower that replied recently qualifies.
    """
    oldest_ms = state.now_ms - state.scale(state.settings.election_min_ms)
    ranked = [
        (follower.match, follower.last_reply_ms, peer)
        for peer, follower in leading.followers.items()
        if (leading.quiesced or follower.last_reply_ms > oldest_ms) and wanted in (None, peer)
        if not follower.nonce and peer in state.voter_sets[0]
    ]
    return max(ranked)[2] if ranked else None


def _continue_transfer(state: State, leading: LeaderState) -> None:
    target = leading.transferee
    if target is not None and leading.followers[target].match == state.log.last_index:
        state.send(target, TimeoutNow(state.term))
