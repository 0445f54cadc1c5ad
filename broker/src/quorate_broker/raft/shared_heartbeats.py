"""Replaces a Raft group's own heartbeats with the heartbeats between its brokers.

Heartbeats can be shared only while the log is *lent*, which means that the native extension handles
its appends. Python takes the log back with a *recall*.

    heartbeats of the group -- all followers agree --> shared heartbeats
              ^                                               |
              +-- a recall, an unreachable broker, a lagging follower, ReadIndex, `Raft.wake`

Unlike an idle (quiesced) group, a group with shared heartbeats keeps appending. The extension
replicates the entries, sends the commit index, and reports lagging followers. The leader proposes
shared heartbeats in a normal heartbeat, and a follower agrees if its own log is lent. A broker of
an older version ignores the proposal.

While heartbeats are shared, a follower counts every network frame from the leader's broker as a
heartbeat. The leader counts every frame from a follower's broker as a reply. Election timeouts and
CheckQuorum therefore keep their timing. A follower on an unreachable broker does not prevent the
other followers from using shared heartbeats. Shared heartbeats cannot affect safety: a commit still
needs the acknowledgements of a majority, and ReadIndex still needs the group's own heartbeats.

A single replica can also fail while its broker stays alive. The broker's periodic status message
(`node.gossip`) reports the failure, and the other members return to the group's own heartbeats.
Read next: `contacts`, `lending`.
"""

from __future__ import annotations

from quorate_broker.raft.contacts import Sharing
from quorate_broker.raft.leader_state import LeaderState
from quorate_broker.raft.messages import HeartbeatReply, Peer
from quorate_broker.raft.progress import NEVER_MS
from quorate_broker.raft.state import FOREVER_MS, State


def find_active(state: State) -> Sharing | None:
    """Returns the sharing state if this member currently relies on shared heartbeats, or None."""
    sharing = state.sharing
    return sharing if sharing is not None and sharing.is_active else None


def stop(state: State) -> None:
    """Return to the group's own heartbeats. A follower asks its leader to resume them."""
    sharing = find_active(state)
    if sharing is None:
        return
    if state.leading is None:
        extend_election_timeout(state)
        match = min(state.log.synced_index, state.matched)
        state.send(sharing.peers[0], HeartbeatReply(state.term, state.matched, match, NEVER_MS))
    else:
        _restore_replies(sharing, state.leading)
        state.leading.heartbeat_ms = state.now_ms
    sharing.is_active = False
    sharing.agreed.clear()


def contact_changed(state: State, node_id: int) -> None:
    """Stop sharing on a leader when a follower's broker becomes reachable or unreachable."""
    if state.leading is not None and any(peer.node_id == node_id for peer in state.peers):
        stop(state)


def deadline_ms(state: State, sharing: Sharing) -> int:
    """Returns the next deadline while heartbeats are shared.

    A follower needs its election timer only while the leader's broker is unreachable. A leader
    needs a timer only to remove unreachable followers from the in-sync replicas.
    """
    if state.leading is None:
        is_led = sharing.is_reachable(sharing.peers[0])
        return FOREVER_MS if is_led else state.election_ms
    others = (one for peer, one in state.leading.followers.items() if peer not in sharing.peers)
    ends = (one.caught_up_ms + state.settings.lag_ms + 1 for one in others)
    return min((end_ms for end_ms in ends if end_ms > state.now_ms), default=FOREVER_MS)


# ----------------------------------------------------------------------------------------- leader


def can_share(state: State, leading: LeaderState) -> bool:
    """Whether the native extension replicates to all reachable followers, and none of them lags."""
    sharing = state.sharing
    if sharing is None or sharing.has_lagging_follower or leading.leaving:
        return False
    return all(
        sharing.is_reachable(peer) and follower.match >= sharing.lent_index
        if peer in sharing.peers
        else not sharing.is_reachable(peer)
        for peer, follower in leading.followers.items()
    )


def update(state: State, leading: LeaderState) -> None:
    """Starts sharing if all followers agree. Call it after the leader has sent its heartbeats."""
    sharing = state.sharing
    if sharing is not None:
        sharing.is_active = sharing.agreed.issuperset(sharing.peers) and can_share(state, leading)


def record_reply(state: State, sender: Peer, is_shared: bool) -> None:
    """Records whether a follower's heartbeat reply agrees to shared heartbeats."""
    sharing = state.sharing
    if sharing is None or not (sender in sharing.peers or sharing.is_reachable(sender)):
        return  # a broker whose disk hangs counts as unreachable, although it still replies
    if is_shared:
        sharing.agreed.add(sender)
    else:
        stop(state)
        sharing.agreed.discard(sender)


def _restore_replies(sharing: Sharing, leading: LeaderState) -> None:
    """Records that each follower was in contact and in sync until its broker's last frame."""
    for peer in sharing.peers:
        contact_ms = sharing.contacts.find_last_ms(peer.node_id)
        leading.followers[peer].record_contact(contact_ms)
        leading.last_activity_ms = max(leading.last_activity_ms, contact_ms)


# --------------------------------------------------------------------------------------- follower


def answer_proposal(state: State, is_proposed: bool) -> bool:
    """Handles the proposal in a heartbeat of the leader.

    Returns whether this follower expects no further heartbeats for the group.
    """
    sharing = state.sharing
    if sharing is None:
        return False
    sharing.is_active = is_proposed and sharing.is_reachable(sharing.peers[0])
    return sharing.is_active


def extend_election_timeout(state: State) -> None:
    """Restarts the election timer, backdated to the last frame from the leader's broker.

    Call it before reading the timer.
    """
    sharing = find_active(state)
    if sharing is None or state.leading is not None or state.deadline_ms is None:
        return
    gained_ms = sharing.contacts.find_last_ms(sharing.peers[0].node_id) - state.leader_contact_ms
    if gained_ms > 0:
        state.leader_contact_ms += gained_ms
        state.deadline_ms += gained_ms
