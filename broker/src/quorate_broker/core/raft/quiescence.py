"""Quiescence: an idle group sends no heartbeats (as in CockroachDB).

Most groups use `shared_heartbeats` instead. Quiescence serves the metadata group, and groups with a
follower that declines shared heartbeats.

A group can quiesce when it has been idle for a while and every member has committed the whole log.
The leader proposes this in its heartbeats. A follower that agrees stops its election timer and
confirms in its reply. Once all followers agree, the leader stops its heartbeats.

A leader without followers is quiesced from the start. Otherwise the heartbeat timers of a thousand
such groups would slow down the broker's startup.

A member wakes on a new entry, a message, a lost connection or a failed broker liveness check. Until
then, a follower assumes that its leader is alive. After waking, a member gives the other members a
full timeout to answer.
"""

from __future__ import annotations

from quorate_broker.core.raft import shared_heartbeats
from quorate_broker.core.raft.leader_state import LeaderState
from quorate_broker.core.raft.state import State


def can_quiesce(state: State, leading: LeaderState) -> bool:
    last_index = state.log.last_index
    if (
        state.now_ms - leading.last_activity_ms < state.settings.quiesce_after_ms
        or leading.lent_followers
        or not shared_heartbeats.is_declined(state, leading)
        or leading.transferee is not None
        or leading.leaving
        or not state.commit_index == state.log.synced_index == last_index
        or leading.wanted not in (None, state.members)
    ):
        return False
    followers = leading.followers.values()
    return all(each.match == last_index and not each.nonce for each in followers)


def is_idle(leading: LeaderState) -> bool:
    """Whether the leader needs no timer until the next input."""
    return leading.quiesced or not leading.followers


def update(state: State, leading: LeaderState) -> None:
    all_agreed = all(follower.quiesced for follower in leading.followers.values())
    leading.quiesced = all_agreed and can_quiesce(state, leading)


def wake(state: State, leading: LeaderState) -> None:
    """Record activity, and wake the leader if it is quiesced."""
    leading.last_activity_ms = state.now_ms
    if leading.quiesced:
        leading.quiesced = False
        leading.waking = True
        leading.heartbeat_ms = state.now_ms


def restart_timeouts(state: State, leading: LeaderState) -> None:
    """After waking, give every follower a full timeout from the current time."""
    leading.waking = False
    leading.last_activity_ms = leading.heartbeat_ms = state.now_ms
    for follower in leading.followers.values():
        follower.last_reply_ms = follower.last_advance_ms = follower.caught_up_ms = state.now_ms
        follower.quiesced = False
