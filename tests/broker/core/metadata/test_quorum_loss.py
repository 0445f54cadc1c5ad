"""The recovery plan for a group whose majority is lost, depending on the replicas left."""

from __future__ import annotations

import uuid

import pytest

from quorate_broker.core.metadata import commands, records, state_machine
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.membership import members, quorum_loss
from quorate_broker.core.metadata.membership.quorum_loss import (
    DiskState,
    Recoverability,
    ReplicaState,
    SurveyResponses,
)
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.metadata.topics import topics
from quorate_broker.core.raft import membership
from quorate_broker.core.raft.messages import Peer

THREE = tuple(Member(node_id, f"disk-{node_id}") for node_id in (1, 2, 3))
TOPIC = uuid.UUID(int=7)


def held(
    last: tuple[int, int], voters: str = "123", votes: bool = True, ok: bool = True
) -> ReplicaState:
    """(last term, last index)."""
    term, index = last
    peers = [Peer(int(number), f"disk-{number}") for number in voters]
    known = membership.of(peers) if peers else membership.Membership()
    return ReplicaState("g", term, term, index, 0, index, known, votes and ok, ok)


@pytest.mark.parametrize(
    ("left", "fate", "goes_on"),
    [
        ({1: held((4, 9)), 2: held((4, 9))}, Recoverability.WHOLE, 0),
        ({1: held((4, 9))}, Recoverability.INCOMPLETE, 1),
        ({2: held((4, 9), "12")}, Recoverability.COMPLETE, 2),  # two commit only what both have
        ({1: held((4, 9), "1234"), 2: held((4, 7), "1234")}, Recoverability.COMPLETE, 1),
        ({1: held((4, 9), "12345"), 2: held((5, 7), "12345")}, Recoverability.INCOMPLETE, 2),
        ({1: held((4, 9), "12345"), 2: held((4, 10), "12345")}, Recoverability.INCOMPLETE, 2),
        ({1: held((0, -1), "", votes=False), 2: held((4, 9), "12")}, Recoverability.WHOLE, 0),
        ({1: held((4, 9), "12", ok=False), 2: held((4, 9), "12")}, Recoverability.COMPLETE, 2),
        ({}, Recoverability.LOST, 0),
        ({1: held((4, 9), ok=False)}, Recoverability.LOST, 0),
        (
            {1: held((0, -1), "", votes=False)},
            Recoverability.LOST,
            0,
        ),  # an empty disk that was to be filled
        (
            {1: held((0, -1))},
            Recoverability.INCOMPLETE,
            1,
        ),  # it was founded, and nothing was written yet
        (
            {1: held((4, 3), votes=False)},
            Recoverability.INCOMPLETE,
            1,
        ),  # half filled is better than nothing
        ({1: held((4, 3), votes=False), 2: held((4, 9))}, Recoverability.INCOMPLETE, 2),
    ],
)
def test_the_recovery_plan_of_a_group(
    left: dict[int, ReplicaState], fate: Recoverability, goes_on: int
) -> None:
    found = quorum_loss.assess_group({Peer(i, f"disk-{i}"): one for i, one in left.items()})
    assert (found.recoverability, found.survivor) == (fate, goes_on)
    assert found.remaining == left


def image(*replicas: Member) -> Image:
    made = Image()
    made.apply(records.ClusterFormed("c", THREE, records.FEATURE_LEVEL))
    made.apply(records.TopicCreated(str(TOPIC), "t", (replicas,), {}, False))
    return made


def find(lost: tuple[int, ...] = (), replaced: tuple[int, ...] = ()) -> quorum_loss.Findings:
    """The plan when broker 1 alone answers."""
    answers = SurveyResponses({Peer(1, "disk-1"): {"m": held((1, 1)), "t": held((1, 1))}}, replaced)
    return quorum_loss.assess_cluster(image(*THREE), answers, lost, "m", lambda *_: "t")


@pytest.mark.parametrize(
    ("lost", "replaced", "words"),
    [
        ((2, 3), (), ""),
        ((3,), (2,), ""),
        ((), (2, 3), ""),
        ((3,), (), "--lost 2,3"),
        ((), (2,), "--lost 3"),
        ((1, 2, 3), (), "broker 1 is alive"),
        ((2, 3, 8), (), "this cluster has no broker 8"),
    ],
)
def test_a_broker_that_is_only_down_has_to_be_declared_lost(
    lost: tuple[int, ...], replaced: tuple[int, ...], words: str
) -> None:
    found = find(lost, replaced)
    assert found.is_needed
    assert words in found.refusal
    assert bool(words) == bool(found.refusal)


def test_a_new_disk_whose_admission_is_not_committed_counts_as_empty_and_stays_a_member() -> None:
    made = image(*THREE)
    made.apply(records.BrokerReplaced(2, "disk-2", "new", "host", 1))
    holds = {Peer(1, "disk-1"): {"m": held((1, 1)), "t": held((1, 1))}}
    answers = SurveyResponses(holds, empty=(2,), reasons={2: "it is still starting"})
    found = quorum_loss.assess_cluster(made, answers, (3,), "m", lambda *_: "t")
    assert found.disks == {1: DiskState.ALIVE, 2: DiskState.REPLACED, 3: DiskState.LOST}
    assert not found.refusal
    assert [*quorum_loss.disks_to_retire(found)] == [THREE[2]]


def test_lost_disks_are_retired_and_their_replacements_get_the_same_replicas() -> None:
    made = image(*THREE)
    gone = tuple(quorum_loss.disks_to_retire(find((2, 3))))
    assert gone == THREE[1:]
    for _ in range(2):  # the second time changes nothing
        written, _ = members.retire_lost_disks(made, commands.RetireLostDisks(gone))
        for record in written:
            made.apply(record)
    assert written == []
    assert made.retired == {"disk-2": 2, "disk-3": 3}
    assert [one.is_given_up for one in made.members] == [False, True, True]
    assert [one.node_id for one in topics.eligible_brokers(made)] == [1]

    join = commands.AdmitBroker(2, "new", "host", 1, records.FEATURE_LEVEL, replace=True)
    for record in members.admit(made, join)[0]:
        made.apply(record)
    (partition,) = made.topics["t"].partitions
    assert [one.incarnation for one in partition.wanted] == ["disk-1", "new", "lost-disk-3"]
    states = quorum_loss.disk_states(made, [THREE[0]], (), ())
    assert states[3] is DiskState.GIVEN_UP


def test_a_cluster_of_the_first_released_version_can_be_recovered() -> None:
    """Its records are those that every version knows."""
    made = state_machine.ClusterStateMachine(state_machine.Defaults(1, 1), lambda: TOPIC)
    made.image.apply(records.ClusterFormed("c", THREE, records.FEATURE_LEVEL))
    outcome = made.handle(1, commands.RetireLostDisks(THREE[1:]), 0)
    kinds = {type(records.from_batch_record(one)) for one in outcome.records}
    assert kinds == {records.BrokerReplaced}
