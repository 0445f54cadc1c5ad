"""The tiered storage settings of a topic are validated as in Kafka."""

from __future__ import annotations

import pytest

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.topics.topics import Defaults
from quorate_broker.shared.config import Settings
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.harnesses.metadata import ClusterLeader

ENABLED = {"remote.storage.enable": "true"}
WITH_STORE = Settings(object_store_url="/store")


def formed(settings: Settings = WITH_STORE) -> ClusterLeader:
    leader = ClusterLeader(Defaults(1, 1, settings))
    leader.do(commands.FormCluster("cluster", (records.Member(1, "a"),)))
    return leader


def error_of(leader: ClusterLeader, asked: commands.NewTopic | commands.ConfigChange) -> str:
    if isinstance(asked, commands.NewTopic):
        reply = leader.do(commands.CreateTopics((asked,)))
    else:
        reply = leader.do(commands.ChangeTopicConfigs((asked,)))
    assert isinstance(reply, commands.TopicResults)
    (result,) = reply.results
    assert result.code == (ErrorCode.INVALID_CONFIG if result.message else 0)
    return result.message or "accepted"


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ("cleanup.policy=", "accepted"),
        ("cleanup.policy=compact", "Compacted"),
        ("cleanup.policy=delete,compact", "Compacted"),
        ("local.retention.ms=5 retention.ms=5", "accepted"),
        ("local.retention.ms=6 retention.ms=5", "between 0 and retention.ms (5)"),
        ("local.retention.ms=-1", "between 0 and retention.ms (604800000)"),
        ("local.retention.ms=-1 retention.ms=-1", "accepted"),
        ("local.retention.bytes=6", "accepted"),
        ("local.retention.bytes=6 retention.bytes=5", "between 0 and retention.bytes (5)"),
        ("remote.log.copy.disable=true", "accepted"),
        ("remote.log.copy.disable=true local.retention.bytes=5", "from 5 to -2"),
        ("remote.log.copy.disable=true local.retention.ms=5 retention.ms=5", "accepted"),
    ],
)
def test_settings_are_checked_together_only_for_tiered_topics(settings: str, expected: str) -> None:
    leader, own = formed(), dict(pair.split("=") for pair in settings.split())
    assert expected in error_of(leader, commands.NewTopic("new", config=ENABLED | own))
    assert error_of(leader, commands.NewTopic("t", config=own)) == "accepted"
    assert expected in error_of(leader, commands.ConfigChange("t", ENABLED))


def test_enabling_needs_a_store_and_a_users_topic() -> None:
    new = commands.NewTopic("t", config=ENABLED)
    assert "Set object.store.url" in error_of(formed(Settings()), new)
    assert "Internal" in error_of(formed(), commands.NewTopic("t", config=ENABLED, internal=True))


def test_every_way_of_disabling_has_to_be_confirmed() -> None:
    leader, disabled = formed(), {"remote.storage.enable": "false"}
    error_of(leader, commands.NewTopic("t", config=ENABLED))
    for change in (
        commands.ConfigChange("t", disabled),
        commands.ConfigChange("t", drop=tuple(ENABLED)),
        commands.ConfigChange("t", {"retention.ms": "5"}, replace=True),
    ):
        assert "remote.log.delete.on.disable=true" in error_of(leader, change)
    confirmed = disabled | {"remote.log.delete.on.disable": "true"}
    assert error_of(leader, commands.ConfigChange("t", confirmed)) == "accepted"


def test_a_confirmation_ends_when_tiered_storage_is_enabled_again() -> None:
    leader = formed()
    error_of(leader, commands.NewTopic("t", config=ENABLED))
    confirmed = {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}
    for settings in (confirmed, ENABLED):
        assert error_of(leader, commands.ConfigChange("t", settings)) == "accepted"
    assert "To confirm" in error_of(leader, commands.ConfigChange("t", drop=tuple(ENABLED)))
