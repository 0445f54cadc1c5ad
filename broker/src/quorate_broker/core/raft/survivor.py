"""Lets one of two voters continue alone after the other one's disk is gone for good.

A majority of two voters includes both. An intact voter therefore has every committed entry, and no
other member can be elected or commit anything without it. It may enter the next term and become the
only voter, which loses nothing. New replicas then join as usual (`changes`).

Other logs may have a newer membership than this one. It can be only one step ahead, because each
step waits until the previous one is committed, which needs this voter:

    this log's voters        another log may have       which can decide without this voter
    A B                      A B jointly with any set   no
    A B jointly with A C     A B, or A C                no
    A B jointly with A B C   A B C                      yes, so the group waits

No other voter may be left, not even in a joint membership. Its log could show it as one of two
voters, and it would later continue alone without what this member has committed meanwhile.

The argument also fails in these cases, in which the group waits for `quorum_recovery`:

- The log is not intact (`core.trust`), so it may lack what this voter has acknowledged.
- The term shows that an administrator has recovered the group on the other voter.

Both voters must never continue alone. The caller therefore names only disks that the committed
metadata has retired. If both are retired, the first one learns of its own retirement before that of
the other one, and waits. Read next: `runtime.recovery.survivors`.
"""

from __future__ import annotations

from collections.abc import Container

from quorate_broker.core import trust
from quorate_broker.core.raft import quorum_recovery
from quorate_broker.core.raft.state import State


def is_sole(state: State, retired: Container[str]) -> bool:
    """Whether the group is stuck without the `retired` disks, and this member has everything."""
    if state.failed or trust.of_log(state.log) is not trust.LogTrust.INTACT:
        return False
    if quorum_recovery.era_of(state.term) != quorum_recovery.era_of(state.log.last_term):
        return False
    if state.me.incarnation in retired:
        return False
    is_indispensable = all(state.me in voters and len(voters) <= 2 for voters in state.voter_sets)
    is_alone = all(peer.incarnation in retired for peer in state.other_voters)
    return is_indispensable and is_alone and bool(state.other_voters)


def continue_alone(state: State, retired: Container[str]) -> bool:
    """Becomes the only voter and the leader if `is_sole` holds, and returns whether it does."""
    if not is_sole(state, retired):
        return False
    quorum_recovery.enter_term(state, state.term + 1)
    quorum_recovery.lead_alone(state)
    return True
