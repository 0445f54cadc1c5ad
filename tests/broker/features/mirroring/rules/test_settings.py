"""Each topic setting of the source is copied, stays with its cluster, or is reported."""

import pytest

from quorate_broker.core.metadata.mirrors import is_local_setting
from quorate_broker.features.mirroring.rules import settings
from quorate_broker.interfaces.client.configs import TopicSettings
from quorate_broker.shared.config.definitions.topic_config import TOPIC_SETTINGS

UNLIMITED = str((1 << 63) - 1)
AFTER, BEFORE, DIFFERENCE = (
    f"message.timestamp.{one}.max.ms" for one in ("after", "before", "difference")
)
DEFAULTS = {AFTER: "3600000", BEFORE: UNLIMITED, "min.insync.replicas": "1"}


def test_the_defaults_that_are_not_copied_concern_only_brokers_and_disks():
    others = {one for one in TOPIC_SETTINGS if one not in settings.INHERITED}
    assert {one for one in others if not is_local_setting(one)} == {*settings.DISK_LAYOUT}


@pytest.mark.parametrize(
    ("name", "value"),
    [
        (AFTER, UNLIMITED),
        (BEFORE, "5"),
        ("max.compaction.lag.ms", "60000"),
        ("min.cleanable.dirty.ratio", "0.1"),
        ("segment.ms", "60000"),
        ("compression.type", "zstd"),
    ],
)
def test_a_default_of_the_source_becomes_a_setting_of_the_copy(name, value):
    source = TopicSettings({name: value}, {})
    assert settings.carry(source, {name: "other"}) == ({name: value}, {})
    assert settings.carry(source, {name: value}) == ({}, {})


@pytest.mark.parametrize(
    ("values", "kept"),
    [
        ({DIFFERENCE: UNLIMITED}, {AFTER: UNLIMITED}),
        ({DIFFERENCE: "9", AFTER: UNLIMITED, BEFORE: "5"}, {AFTER: "9", BEFORE: "5"}),
    ],
)
def test_the_timestamp_limit_of_kafka_3_becomes_the_two_newer_ones(values, kept):
    for overrides in ({}, {DIFFERENCE: values[DIFFERENCE]}):
        assert settings.carry(TopicSettings(values, overrides), DEFAULTS) == (kept, {})


def test_a_guarantee_that_stays_behind_and_an_unknown_setting_are_reported():
    values = {"min.insync.replicas": "2", "vendor.own": "x", "vendor.default": "y"}
    carried = settings.carry(TopicSettings(values, {"vendor.own": "x"}), DEFAULTS)
    assert (carried.kept, sorted(carried.dropped)) == ({}, ["min.insync.replicas", "vendor.own"])


def test_a_schema_check_is_copied():
    own = {"confluent.value.schema.validation": "true"}
    source = TopicSettings(own, own)
    assert settings.carry(source, DEFAULTS) == (own, {})
