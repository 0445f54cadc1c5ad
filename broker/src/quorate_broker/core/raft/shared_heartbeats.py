"""Replaces a Raft group's own heartbeats with the heartbeats between its brokers.

A leader proposes shared heartbeats in its first heartbeat, and each follower agrees in its reply.
From then on, the follower counts every network frame from the leader's broker as a heartbeat, and
the leader counts every frame from the follower's broker as a reply. Election timeouts and
CheckQuorum therefore keep their timing. The leader sends further heartbeats only where they are
needed:

    the follower ...                          gets a heartbeat
    is settled, or its broker is unreachable  never
    lacks the commit index, or recovers       at the usual interval
    awaits entries, or does not answer        at intervals that double
    has lost its connection                   when its broker has returned (`resume`)
    declines shared heartbeats                at the usual interval, until the group is quiescent

A follower is *settled* if it has the whole log and the commit index, or if the native extension
replicates to it without lag. Shared heartbeats cannot affect safety: a commit still needs the
acknowledgements of a majority, and ReadIndex still needs the group's own heartbeats.

A single replica can also fail while its broker stays alive. The broker's periodic status message
(`runtime.membership.gossip`) reports the failure, and the other members `stop` relying on that
broker. Read next: `contacts`, `lending`.
"""

from __future__ import annotations

from quorate_broker.core.raft.leader_state import LeaderState
from quorate_broker.core.raft.messages import HeartbeatReply, Peer
from quorate_broker.core.raft.progress import NEVER_MS, Mode, Progress, Sharing
from quorate_broker.core.raft.state import FOREVER_MS, State

MAX_DOUBLINGS = 3
MAX_WAIT_MS = 4_000


def stop(state: State) -> None:
    """Returns to the group's own heartbeats, until the members have agreed again."""
    if state.leading is not None:
        for peer in state.leading.followers:
            renegotiate(state, state.leading, peer)
    elif state.shares_heartbeats and state.leader is not None:
        state.stop_sharing()
        match = min(state.log.synced_index, state.matched)
        place = (state.term, state.matched, match, NEVER_MS)
        state.send(state.leader, HeartbeatReply(*place, nonce=state.nonce, full=state.paused))


# ----------------------------------------------------------------------------------------- leader


def can_share(state: State, leading: LeaderState) -> bool:
    """Whether the leader proposes shared heartbeats. A membership change needs the group's own."""
    if state.contacts is None or leading.leaving or not state.is_voter:
        return False
    return leading.wanted is None or leading.wanted == state.members


def update(state: State, leading: LeaderState) -> None:
    """Counts the frames of the followers' brokers as replies, and finds the settled followers."""
    if state.contacts is None:
        return
    is_steady = can_share(state, leading)
    for peer, follower in leading.followers.items():
        if follower.sharing is not Sharing.AGREED:
            if not state.is_reachable(peer):
                follower.heartbeat_ms = FOREVER_MS
            continue
        frame_ms = state.contacts.last_ms[peer.node_id]
        was_settled = follower.is_settled
        follower.is_settled = (
            is_steady and state.is_reachable(peer) and _is_settled(state, leading, peer, follower)
        )
        if was_settled:
            follower.record_contact(frame_ms)
            follower.heartbeat_ms = state.next_heartbeat_ms
        elif frame_ms > follower.last_reply_ms:
            follower.last_reply_ms = frame_ms


def _is_settled(state: State, leading: LeaderState, peer: Peer, follower: Progress) -> bool:
    if (
        follower.mode is not Mode.REPLICATE
        or follower.unanswered
        or follower.nonce
        or follower.full
        or follower.received < follower.match  # a reopened log has to be matched again
    ):
        return False
    if (lent_index := leading.lent_followers.get(peer)) is not None:
        return follower.match >= lent_index and not leading.has_lagging_follower
    return follower.match == follower.sent_commit == state.log.last_index


def is_keeping_up(state: State, peer: Peer, follower: Progress) -> bool:
    """Whether the follower is in sync now, although it sends no replies."""
    return follower.is_settled and state.is_reachable(peer)


def is_declined(state: State, leading: LeaderState) -> bool:
    """Whether the group keeps its own heartbeats, so that only `quiescence` can stop them."""
    followers = leading.followers.values()
    return state.contacts is None or any(one.sharing is Sharing.DECLINED for one in followers)


def find_heartbeat_ms(state: State, leading: LeaderState, peer: Peer) -> int:
    """Returns when a follower needs its next heartbeat, unless the group `is_declined`."""
    follower = leading.followers[peer]
    if follower.is_settled or not state.is_reachable(peer):
        return FOREVER_MS
    if not follower.unanswered and _is_urgent(state, leading, peer, follower):
        return follower.heartbeat_ms
    doublings = (
        MAX_DOUBLINGS if follower.awaits_turn else max(follower.unanswered - 1, follower.asks)
    )
    wait_ms = state.scale(state.settings.ask_ms) << min(doublings, MAX_DOUBLINGS)
    return min(follower.heartbeat_ms + min(wait_ms, MAX_WAIT_MS), FOREVER_MS)


def _is_urgent(state: State, leading: LeaderState, peer: Peer, follower: Progress) -> bool:
    if follower.sharing is not Sharing.AGREED:
        return True
    if follower.is_in_window:  # its turn or its acknowledgement will drive the group
        return False
    if follower.nonce:
        return True
    if peer in leading.lent_followers or leading.transferee is not None:
        return False
    has_news = follower.sent_commit < min(follower.match, state.commit_index)
    is_throttled = not follower.inflight and follower.match < state.log.last_index
    return follower.mode is Mode.REPLICATE and (has_news or is_throttled)


def record_heartbeat(state: State, follower: Progress) -> None:
    """Records that a heartbeat was sent."""
    follower.heartbeat_ms = state.next_heartbeat_ms
    follower.unanswered += 1


def record_reply(state: State, follower: Progress, reply: HeartbeatReply) -> None:
    """Records whether a follower's heartbeat reply agrees to shared heartbeats."""
    follower.heartbeat_ms = state.next_heartbeat_ms
    follower.unanswered = 0
    if reply.shared:
        follower.sharing = Sharing.AGREED
    elif state.leading is not None:
        update(state, state.leading)
        follower.sharing = Sharing.DECLINED
        follower.is_settled = False


def renegotiate(state: State, leading: LeaderState, peer: Peer) -> None:
    """Sends the next heartbeat now, because the follower may no longer rely on shared ones."""
    update(state, leading)
    follower = leading.followers[peer]
    if follower.sharing is Sharing.AGREED:
        follower.sharing = Sharing.UNKNOWN
    follower.is_settled = False
    follower.unanswered = 0
    follower.heartbeat_ms = state.now_ms


def record_disconnect(state: State, leading: LeaderState, peer: Peer) -> None:
    """Sends nothing to a follower that has lost its connection, until its broker returns."""
    if state.contacts is not None:
        renegotiate(state, leading, peer)
        follower = leading.followers[peer]
        follower.sharing = Sharing.UNKNOWN
        follower.heartbeat_ms = state.next_heartbeat_ms if state.is_reachable(peer) else FOREVER_MS
        follower.probe_sent_ms = NEVER_MS  # the reply to a heartbeat allows the next probe


def resume(state: State, leading: LeaderState) -> None:
    """Sends the next heartbeat now to each follower whose broker has returned."""
    for peer, follower in leading.followers.items():
        if state.is_reachable(peer) and follower.sharing is not Sharing.AGREED:
            follower.heartbeat_ms = state.now_ms
            follower.unanswered = 0
