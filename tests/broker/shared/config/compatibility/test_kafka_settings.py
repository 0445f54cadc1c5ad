"""Settings that people bring along from Kafka's `server.properties`."""

from __future__ import annotations

import pathlib

import pytest

from quorate_broker.shared import config
from quorate_broker.shared.config import dynamic_config
from quorate_broker.shared.config.compatibility import accepted, kafka_settings

NODE = ('listeners=[{name="p",host="127.0.0.1",port=9092,authentication="none"}]', "node.id=2")
TUNED = """
num.network.threads = 3
"num.io.threads" = 8
socket.send.buffer.bytes = 102400
log.flush.interval.messages = 10000
remote.log.reader.threads = 4
zookeeper.connect = "localhost:2181"
metric.reporters = ["a", "b"]
controlled.shutdown.enable = true
"""


def load(folder: pathlib.Path, text: str, *overrides: str, **environ: str) -> config.Settings:
    path = folder / "quorate.toml"
    path.write_text(text)
    return config.load(path, environ, [*NODE, *overrides])


def test_settings_that_only_tune_kafka_are_accepted_from_every_source(
    tmp_path: pathlib.Path,
) -> None:
    environ = {"QUORATE_NUM_REPLICA_FETCHERS": "4"}
    found = load(tmp_path, TUNED, "background.threads=10", **environ)
    assert found.without_effect == (
        *("num.network.threads", "num.io.threads", "socket.send.buffer.bytes"),
        *("log.flush.interval.messages", "remote.log.reader.threads", "zookeeper.connect"),
        *("metric.reporters", "controlled.shutdown.enable"),
        *("num.replica.fetchers", "background.threads"),
    )


def test_a_broker_starts_with_them_on_its_command_line() -> None:
    chosen = [*NODE, "num.io.threads=8", "max.connections=5"]
    environ = {"QUORATE_NUM_IO_THREADS": "8"}
    held = config.DynamicConfig(config.load(None, environ, chosen), config.pinned(environ, chosen))
    assert held.pinned == {"max.connections"}


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("num.io.thread = 8", "unknown setting; did you mean num.io.threads?"),
        ("num.partition = 8", "unknown setting; did you mean num.partitions?"),
        ('ssl.keystore.password = "x"', "certificates and keys are PEM files without a password"),
        (
            'zookeeper.ssl.keystore.password = "x"',
            "a broker does not authenticate as a SASL client",
        ),
        ('rsm.config.aws.secret.access.key = "x"', "use object.store.url instead"),
        ('listener.name.plain.ssl.client.auth = "x"', "set it in each [[listeners]] table instead"),
        ('principal.builder.class = "org.x.Y"', "this broker cannot load Java classes"),
        ("transaction.two.phase.commit.enable = true", "two-phase commit (KIP-939) is not"),
        ('log.dirs = "/data"', "unknown setting; did you mean data.dir?"),
    ],
)
def test_others_are_refused_with_what_to_do(
    tmp_path: pathlib.Path, line: str, message: str
) -> None:
    with pytest.raises(config.ConfigError) as caught:
        load(tmp_path, line)
    (problem,) = caught.value.problems
    assert f"quorate.toml: {line.partition(' =')[0]}: {message}" in problem


def test_the_same_holds_for_settings_of_the_cluster() -> None:
    texts = {"num.io.threads": "8", "zookeeper.connect": "a:1", "sasl.jaas.config": "secret"}
    for one_broker in (False, True):
        found = dynamic_config.problems(texts, {}, one_broker=one_broker)
        assert list(found) == ["sasl.jaas.config"]
    held = config.DynamicConfig(config.Settings())
    held.update(config.ClusterConfig(1, texts, {"of.the.future": "1"}))
    assert held.without_effect == {"num.io.threads", "zookeeper.connect"}
    assert held.unknown == ("sasl.jaas.config", "of.the.future")


def test_no_name_has_two_meanings() -> None:
    lists = (kafka_settings.WITHOUT_EFFECT, kafka_settings.REFUSED)
    names = [name for groups in lists for text in groups.values() for name in text.split()]
    names += [*config.SETTINGS, *accepted.BY_BROKERS]
    assert len(names) == len(set(names))
    for name in config.SETTINGS:
        assert kafka_settings.find_problem(name, "1") is None, name
