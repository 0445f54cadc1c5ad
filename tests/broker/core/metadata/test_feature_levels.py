"""How a cluster reaches the lowest serving feature level, and the level after it."""

from __future__ import annotations

import pytest

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.membership import upgrade_window
from quorate_broker.core.metadata.records import LOWEST_SERVING_LEVEL as LOWEST
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker import repository
from quorate_testkit.broker.harnesses.metadata import VOTERS, ClusterLeader
from quorate_testkit.broker.harnesses.replaying import HEADER

NEXT = LOWEST + 1
STORED = 9


def registration(node_id: int, level: int, raises: bool = True) -> commands.RegisterBroker:
    disk = f"disk-{node_id}"
    return commands.RegisterBroker(node_id, disk, "h", 1, (), None, "1", level, raises)


def register(leader: ClusterLeader, level: int, *node_ids: int, raises: bool = True) -> None:
    for node_id in node_ids:
        assert leader.do(registration(node_id, level, raises)) == commands.Done()


def form(knows: int = NEXT) -> ClusterLeader:
    leader = ClusterLeader(knows=knows)
    leader.do(commands.FormCluster("c1", VOTERS))
    return leader


@pytest.fixture
def outdated() -> ClusterLeader:
    """The leader of a cluster that an older version has run."""
    leader = ClusterLeader()
    leader.open_stored(STORED, *VOTERS)
    return leader


def test_the_window_begins_at_the_highest_level_of_the_previous_release() -> None:
    previous = repository.PREVIOUS_RELEASE
    assert previous.feature_level == LOWEST
    assert previous.version.startswith(f"{records.PREVIOUS_RELEASE}.")


def test_a_new_cluster_can_serve_before_any_broker_has_registered() -> None:
    assert form().image.feature_level == LOWEST


def test_the_next_level_is_raised_when_every_broker_supports_it() -> None:
    leader = form()
    register(leader, NEXT, 1, 2)
    assert leader.image.feature_level == LOWEST
    register(leader, NEXT, 3)
    assert leader.image.feature_level == NEXT


def test_a_pinned_level_waits_for_a_request_and_for_every_broker() -> None:
    leader = form()
    register(leader, NEXT, 1, 2, raises=False)
    register(leader, LOWEST, 3, raises=False)
    refusal = leader.refusal(commands.RaiseFeatureLevel(NEXT))
    assert refusal.code == ErrorCode.INVALID_REQUEST
    assert f"broker 3 supports level {LOWEST} only" in str(refusal.message)
    register(leader, NEXT, 3, raises=False)
    assert leader.image.feature_level == LOWEST
    leader.do(commands.RaiseFeatureLevel(NEXT))
    assert leader.image.feature_level == NEXT
    before = len(leader.log)
    leader.do(commands.RaiseFeatureLevel(NEXT))
    assert len(leader.log) == before


def test_a_leader_raises_no_level_that_it_does_not_know() -> None:
    leader = form(knows=LOWEST)
    register(leader, NEXT, 1, 2, 3)
    assert leader.image.feature_level == LOWEST


def test_a_broker_below_the_level_cannot_register() -> None:
    refusal = form().refusal(registration(2, LOWEST - 1))
    assert refusal.code == ErrorCode.UNSUPPORTED_VERSION
    assert f"supports level {LOWEST - 1} only: upgrade it" in str(refusal.message)


def test_a_broker_reads_nothing_after_a_level_that_it_does_not_know() -> None:
    leader = form()
    register(leader, NEXT, 1, 2, 3)
    leader.do(commands.ChangeSettings(put={"num.partitions": "7"}))
    image = Image(knows=LOWEST)
    for offset, record in enumerate(leader.log):
        image.replay(HEADER, record, offset)
    assert (image.is_unsupported, image.settings_version) == (True, 0)
    restored = Image(knows=LOWEST)
    restored.restore(leader.image.encode())
    assert restored.is_unsupported


@pytest.mark.parametrize(
    "command",
    [
        commands.ChangeSettings(put={"num.partitions": "7"}),
        commands.AllocateProducerIds(),
        commands.AdmitBroker(4, "disk-4", "h", 1, LOWEST),
        commands.RaiseFeatureLevel(LOWEST - 1),
    ],
)
def test_outdated_metadata_takes_no_other_change_before_its_level_is_raised(
    outdated: ClusterLeader, command: commands.AnyCommand
) -> None:
    assert f"at feature level {STORED}" in str(outdated.refusal(command).message)


def test_outdated_metadata_is_raised_when_its_last_member_registers(outdated: ClusterLeader):
    register(outdated, LOWEST, 1, 2)
    assert outdated.image.feature_level == STORED
    advice = upgrade_window.explain_wait(outdated.image, True, False)
    assert "Start broker 3 with" in advice
    assert "with an empty disk joins only after the level has risen" in advice
    register(outdated, LOWEST, 3)
    assert outdated.image.feature_level == LOWEST


def test_a_request_raises_outdated_metadata_without_an_absent_member(outdated: ClusterLeader):
    register(outdated, LOWEST, 1, 2, raises=False)
    outdated.do(commands.RaiseFeatureLevel(LOWEST))
    assert outdated.image.feature_level == LOWEST


def test_a_pin_keeps_outdated_metadata_but_not_a_restored_backup(outdated: ClusterLeader):
    register(outdated, LOWEST, 1, 2, 3, raises=False)
    assert outdated.image.feature_level == STORED
    restored = ClusterLeader()
    restored.open_stored(STORED)
    register(restored, LOWEST, 1, raises=False)
    assert restored.image.feature_level == LOWEST


def test_only_the_version_that_wrote_outdated_metadata_recovers_it() -> None:
    with pytest.raises(KafkaError, match="with the version that wrote the data"):
        upgrade_window.refuse_recovery(STORED)
    upgrade_window.refuse_recovery(0)
    upgrade_window.refuse_recovery(LOWEST)
