"""Disables the rules of Raft's membership changes one by one.

Their scenarios are in `tests/simulation/test_mutations.py`.
"""

from __future__ import annotations

from collections.abc import Sequence

from quorate_broker.core.raft import changes, quorum
from quorate_broker.core.raft.membership import Membership
from quorate_testkit.broker.fakes.memory_log import MemoryLog
from quorate_testkit.broker.harnesses.transcript import Cluster
from quorate_testkit.broker.simulation.mutations import Patch


def only_the_next_voters_count(patch: Patch) -> None:
    patch.setattr(
        quorum,
        "joint_vote_result",
        lambda voter_sets, votes: quorum.count_votes(voter_sets[0], votes),
    )
    patch.setattr(
        quorum,
        "joint_majority_value",
        lambda voter_sets, of: quorum.majority_value(map(of, voter_sets[0])),
    )


def only_the_outgoing_count(patch: Patch) -> None:
    patch.setattr(
        quorum,
        "joint_vote_result",
        lambda voter_sets, votes: quorum.count_votes(voter_sets[-1], votes),
    )
    patch.setattr(
        quorum,
        "joint_majority_value",
        lambda voter_sets, of: quorum.majority_value(map(of, voter_sets[-1])),
    )


def changes_do_not_wait_for_each_other(patch: Patch) -> None:
    plan = changes.plan
    patch.setattr(
        changes, "plan", lambda now, wanted, _, is_ready: plan(now, wanted, True, is_ready)
    )


def lost_logs_are_begun_anew(patch: Patch) -> None:
    def lose(cluster: Cluster, words: Sequence[str]) -> None:
        cluster._do_crash(words)
        cluster.nodes[int(words[0])].log = MemoryLog(founding=cluster._founding)

    patch.setattr(Cluster, "_do_lose", lose)


def members_change_in_one_step(patch: Patch) -> None:
    def plan(now: Membership, wanted: Membership, *_: object) -> Membership | None:
        return wanted if now != wanted else None

    patch.setattr(changes, "plan", plan)
