"""/v1/recovery, and the summary that an operator reads before confirming the recovery."""

from __future__ import annotations

import dataclasses

import pytest

from quorate_broker.cli.commands import recovery as recovery_command
from quorate_broker.cli.commands import recovery_report
from quorate_broker.core.metadata.membership.quorum_loss import (
    DiskState,
    Findings,
    GroupAssessment,
    Partition,
    Recoverability,
    ReplicaState,
)
from quorate_broker.core.raft.membership import Membership
from quorate_broker.interfaces.admin.brokers import recovery
from quorate_testkit.broker.fakes.admin_view import FakeView, ask


def partition(topic: str, index: int, fate: Recoverability) -> Partition:
    held = ReplicaState("g", 1, 3, 9, 2, 40, Membership(), votes=True)
    goes_on = 0 if fate in (Recoverability.WHOLE, Recoverability.LOST) else 1
    left = {} if fate is Recoverability.LOST else {1: held}
    return Partition(
        topic, index, f"{topic}-{index}", (1, 2, 3), GroupAssessment(fate, goes_on, left)
    )


def findings(*partitions: Partition) -> Findings:
    disks = {1: DiskState.ALIVE, 2: DiskState.LOST, 3: DiskState.REPLACED}
    return Findings(
        "c", (), disks, "", GroupAssessment(Recoverability.INCOMPLETE, 1), partitions, {}
    )


def test_ten_thousand_partitions_fit_a_screen_with_the_worst_topics_first() -> None:
    fates = [
        Recoverability.WHOLE,
        Recoverability.COMPLETE,
        *[Recoverability.INCOMPLETE] * 7,
        Recoverability.LOST,
    ]
    many = [partition(f"t{i % 1000:03}", i // 1000, fates[i // 1000]) for i in range(9_999)]
    lines = list(
        recovery_report.summary(
            recovery.findings(findings(*many, partition("z", 0, Recoverability.LOST)))
        )
    )
    assert len(lines) <= 24
    assert max(map(len, lines)) <= 80
    text = "\n".join(lines)
    assert "broker 2: declared lost with --lost" in text
    assert "   7000 continue, and may lack the newest acknowledged records" in text
    assert "   1000 have no replica left\n" in text
    assert "and 991 more topics" in text


def test_the_folder_retired_is_mentioned_only_if_it_has_files() -> None:
    found = findings(partition("t", 0, Recoverability.LOST))
    assert "retired/" not in "".join(recovery_report.summary(recovery.findings(found)))
    found = dataclasses.replace(found, with_retired_files={1})
    assert "in retired/ on broker 1" in "".join(recovery_report.summary(recovery.findings(found)))


def test_every_partition_is_listed_with_its_offsets() -> None:
    listed = recovery.findings(findings(partition("t", 4, Recoverability.INCOMPLETE)))
    assert listed["needed"] is True
    assert listed["brokers"] == [
        {"node_id": 1, "disk": "alive"},
        {"node_id": 2, "disk": "lost"},
        {"node_id": 3, "disk": "replaced"},
    ]
    assert listed["partitions"] == [
        {
            "topic": "t",
            "partition": 4,
            "kept_records": 38,
            "lost_records": None,
            "from_retired": False,
            "salvaged": False,
            "lost_offsets": [],
            "aborted_transactions": 0,
            "may_revive_keys": False,
            "tiered": False,
            "replicas": [1, 2, 3],
            "fate": "incomplete",
            "continues_on": 1,
            "left": [
                {"node_id": 1, "term": 3, "start_offset": 2, "end_offset": 40, "damaged": False}
            ],
        }
    ]


def test_the_command_waits_for_lost_tiered_partitions_without_begin_empty() -> None:
    plain = partition("plain", 0, Recoverability.LOST)
    found = recovery.findings(
        findings(plain, dataclasses.replace(plain, topic="t", is_tiered=True))
    )
    assert "1 of these are tiered" in "".join(recovery_report.summary(found))
    assert recovery_command._lost_to_create(found, ()) == ["t/0"]


def test_lost_brokers_are_given_by_id_and_a_refusal_is_returned() -> None:
    view = FakeView()
    assert ask(view, "GET", "/v1/recovery?lost=2,3").status_code == 200
    assert view.lost == [2, 3]
    body = {"lost": [3], "begin_empty": ["t/0"]}
    assert ask(view, "POST", "/v1/recovery", json=body).json()["needed"] is False
    assert (view.lost, view.begun_empty) == ([3], ["t/0"])
    view.findings = dataclasses.replace(view.findings, refusal="broker 2 does not answer")
    refused = ask(view, "POST", "/v1/recovery", json=body)
    assert (refused.status_code, refused.json()["message"]) == (400, "broker 2 does not answer")


@pytest.mark.parametrize("lost", ["2;3", "two", "0", "100", "2,,3"])
def test_invalid_broker_ids_are_refused(lost: str) -> None:
    answer = ask(FakeView(), "GET", f"/v1/recovery?lost={lost}")
    assert answer.status_code == 400
    assert lost in answer.json()["message"]
