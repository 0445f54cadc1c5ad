"""The cluster's settings in its metadata."""

from __future__ import annotations

import pytest

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.state_machine import Defaults
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.harnesses.metadata import VOTERS, ClusterLeader
from quorate_testkit.broker.harnesses.replaying import HEADER


class Leader(ClusterLeader):
    def __init__(self, knows: int = records.FEATURE_LEVEL) -> None:
        super().__init__(knows=knows)
        self.do(commands.FormCluster("c1", VOTERS))

    def register(self, level: int, *node_ids: int, raises: bool = True) -> commands.Reply:
        for node_id in node_ids:
            reply = self.do(
                commands.RegisterBroker(
                    node_id, f"disk-{node_id}", "h", 1, (), None, "1", level, raises
                )
            )
        return reply

    def change(self, **fields: object) -> commands.SettingsResult:
        reply = self.do(commands.ChangeSettings(**fields))  # type: ignore[arg-type]
        assert isinstance(reply, commands.SettingsResult), reply
        return reply

    def refused(self, command: commands.AnyCommand) -> tuple[int, str]:
        reply = self.refusal(command)
        return reply.code, reply.message or ""


@pytest.fixture
def leader() -> Leader:
    made = Leader()
    made.register(records.FEATURE_LEVEL, 1, 2, 3)
    return made


def test_settings_are_put_and_removed_and_each_change_has_a_version(leader: Leader) -> None:
    assert leader.change(put={"num.partitions": "7", "fetch.max.bytes": "4096"}).version == 1
    assert leader.image.settings == {0: {"num.partitions": "7", "fetch.max.bytes": "4096"}}
    assert leader.change(put={"num.partitions": "7"}).version == 1
    assert leader.change(drop=("num.partitions", "max.connections")).version == 2
    assert leader.image.settings == {0: {"fetch.max.bytes": "4096"}}
    assert leader.change(put={"max.connections": "5"}, replace=True).version == 3
    assert leader.image.settings == {0: {"max.connections": "5"}}


def test_one_invalid_setting_rejects_the_change_and_each_is_reported(leader: Leader) -> None:
    before = len(leader.log)
    result = leader.change(
        put={
            "num.partitions": "many",
            "num.partition": "7",
            "rpc.port": "7",
            "fetch.max.bytes": "4096",
        }
    )
    assert len(leader.log) == before
    assert result.problems == {
        "num.partitions": "must be an integer, not 'many'",
        "num.partition": "unknown setting; did you mean num.partitions?",
        "rpc.port": "can only be set in the configuration file of each node",
    }


def test_settings_that_contradict_each_other_are_reported_for_the_changed_one(
    leader: Leader,
) -> None:
    result = leader.change(put={"group.max.session.timeout.ms": "5"})
    assert list(result.problems) == ["group.max.session.timeout.ms"]
    both = {"group.max.session.timeout.ms": "5", "group.min.session.timeout.ms": "5"}
    assert leader.change(put=both).problems == {}
    result = leader.change(drop=("group.max.session.timeout.ms", "group.min.session.timeout.ms"))
    assert result.problems == {}


def test_a_dry_run_reports_the_same_and_writes_nothing(leader: Leader) -> None:
    before = len(leader.log)
    assert leader.change(put={"num.partitions": "7"}, validate_only=True).problems == {}
    assert leader.change(put={"num.partitions": "x"}, validate_only=True).problems
    assert len(leader.log) == before


def test_one_broker_has_settings_of_its_own_where_brokers_may_differ(leader: Leader) -> None:
    leader.change(node_id=2, put={"max.connections": "5"})
    assert leader.image.settings == {2: {"max.connections": "5"}}
    result = leader.change(node_id=2, put={"num.partitions": "7"})
    assert "can only be set for the whole cluster" in result.problems["num.partitions"]
    code, _ = leader.refused(commands.ChangeSettings(9, {"max.connections": "5"}))
    assert code == ErrorCode.RESOURCE_NOT_FOUND


def test_a_brokers_own_settings_are_removed_with_it(leader: Leader) -> None:
    leader.change(node_id=3, put={"max.connections": "5"})
    leader.do(commands.DrainBroker(3, True))
    leader.do(commands.RemoveBroker(3, "disk-3"))
    assert leader.image.settings == {}


def test_the_first_settings_are_those_of_a_file_and_are_taken_once(leader: Leader) -> None:
    assert leader.change(put={"num.partitions": "7"}, seed=True).version == 1
    assert leader.change(put={"num.partitions": "9"}, seed=True).version == 1
    assert leader.image.settings == {0: {"num.partitions": "7"}}


def test_a_file_without_settings_seeds_an_empty_configuration(leader: Leader) -> None:
    assert leader.change(seed=True).version == 1
    assert leader.image.settings == {}


def test_a_setting_of_a_newer_version_is_kept_until_it_is_changed(leader: Leader) -> None:
    record = records.SettingsChanged(0, {"of.the.future": "1"})
    leader.machine.replay(HEADER, records.to_batch_record(record), 0)
    assert leader.change(put={"num.partitions": "7"}).problems == {}
    assert leader.image.settings[0] == {"of.the.future": "1", "num.partitions": "7"}
    assert leader.change(put={"of.the.future": "2"}).problems
    assert leader.change(drop=("of.the.future",)).problems == {}


def test_a_snapshot_holds_the_settings(leader: Leader) -> None:
    leader.change(put={"num.partitions": "7"})
    leader.change(node_id=2, put={"max.connections": "5"})
    restored = Image.decode(leader.image.encode())
    assert restored.settings == leader.image.settings
    assert restored.settings_version == 2


def test_new_defaults_of_topics_count_for_the_next_topic(leader: Leader) -> None:
    leader.machine.configure(Defaults(5, 1))
    leader.do(commands.CreateTopics((commands.NewTopic("t"),)))
    assert len(leader.image.topics["t"].partitions) == 5
