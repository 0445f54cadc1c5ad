"""The retention time and the roll time, which users can set in several units."""

import pytest

from quorate_broker.interfaces.kafka.configs import config_entries
from quorate_broker.shared import config
from quorate_broker.shared.config import dynamic_config

WEEK = "604800000"
LISTENER = """[[listeners]]
name = "plain"
port = 9092
advertised = "kafka:9092"
authentication = "none"
"""


@pytest.mark.parametrize(
    ("given", "name", "expected"),
    [
        ({"retention.minutes": "5"}, "retention", 300_000),
        ({"retention.minutes": "-1", "retention.hours": "1"}, "retention", -1),
        ({"retention.minutes": "10080", "retention.hours": "1"}, "retention", int(WEEK)),
        ({"retention.minutes": "5", "retention.ms": "7"}, "retention", 7),
        ({"retention.minutes": "5", "retention.ms": WEEK}, "retention", int(WEEK)),
        ({"roll.hours": "2"}, "roll", 7_200_000),
        ({"roll.hours": "2", "roll.ms": "7"}, "roll", 7),
        ({"roll.hours": "2", "roll.ms": WEEK}, "roll", int(WEEK)),
    ],
)
def test_the_finest_unit_wins_in_a_file_and_in_the_cluster(tmp_path, given, name, expected):
    texts, path = {f"log.{one}": text for one, text in given.items()}, tmp_path / "broker.toml"
    path.write_text("".join(f"{one} = {text}\n" for one, text in texts.items()) + LISTENER)
    file = config.load(path, {}, ["node.id=1", "data.dir=/data"])
    assert dynamic_config.seeds(file) == texts
    running = config.DynamicConfig(file)
    for cluster in (config.ClusterConfig(), config.ClusterConfig(1, texts)):
        running.restore(cluster)
        assert running.current[f"log.{name}.ms"] == expected
        of_topic = {one.name: one.value for one in config_entries.list_for_topic(running, {})}
        assert of_topic["segment.ms" if name == "roll" else "retention.ms"] == str(expected)
    running.restore(config.ClusterConfig(2, {}))
    assert running.current[f"log.{name}.ms"] == int(WEEK)
