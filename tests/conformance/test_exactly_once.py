"""Kafka Streams and Kafka Connect process each record exactly once while brokers are killed.

Both are real, and use transactions as in production. Every broker is killed once while they work.
Kafka Streams also runs through a rolling restart, with a Spring listener that reads its results.
"""

from __future__ import annotations

import json
import pathlib
import re
import signal
import subprocess
import threading
import urllib.error
import urllib.request
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from quorate_testkit.broker import processes
from quorate_testkit.broker.kafka import kafka_jars, kafka_tools
from quorate_testkit.broker.processes import Cluster, eventually

pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

PATIENCE_S = 240.0
SENTENCES, LINES = 1500, 3000
WORDS = 13


@pytest.fixture
def three(tmp_path: pathlib.Path) -> Iterator[Cluster]:
    with processes.cluster(tmp_path / "cluster") as made:
        yield made


@contextmanager
def running(command: list[str], log: pathlib.Path) -> Iterator[subprocess.Popen[bytes]]:
    """A program that ends with its standard input, or when it is asked to."""
    with log.open("wb") as file:
        process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=file, stderr=file)
    try:
        yield process
        assert process.poll() is None, log.read_text()[-4000:]
    finally:
        process.terminate()
        process.wait(PATIENCE_S)
        assert process.stdin is not None
        process.stdin.close()


def create(cluster: Cluster, **topics: int) -> None:
    """Topics with this number of partitions."""
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    new = [NewTopic(name, partitions, 3) for name, partitions in topics.items()]
    for future in admin.create_topics(new).values():
        future.result(30)


def kill_each(cluster: Cluster) -> Iterator[int]:
    """Kills the brokers in turn. Yields while one is gone, and has all back at the end."""
    for node_id in cluster.brokers:
        cluster.kill(node_id)
        yield node_id
        cluster.start(node_id)
        cluster.wait_ready(node_id)


def sentence(number: int) -> str:
    return f"w{number % WORDS} x{number * 7 % WORDS} of"


def test_kafka_streams_counts_each_word_once_while_brokers_are_killed(
    three: Cluster, jars: pathlib.Path, tmp_path: pathlib.Path
) -> None:
    create(three, sentences=3, counts=3)
    source = pathlib.Path(__file__).with_name("WordCount.java")
    command = kafka_tools.from_source(jars, source)
    command += [three.bootstrap, str(tmp_path / "state")]
    expected = Counter(word for number in range(SENTENCES) for word in sentence(number).split())
    counts: dict[str, list[int]] = defaultdict(list)
    consumer = confluent_kafka.Consumer(
        {
            "bootstrap.servers": three.bootstrap,
            "group.id": "reader",
            "isolation.level": "read_committed",
            "auto.offset.reset": "earliest",
        }
    )
    consumer.subscribe(["counts"])

    def read() -> int:
        for record in consumer.consume(1000, 0.2):
            assert record.error() is None, record.error()
            counts[(record.key() or b"").decode()].append(int(record.value() or b""))
        return sum(map(len, counts.values()))

    producer = confluent_kafka.Producer(
        {"bootstrap.servers": three.bootstrap, "enable.idempotence": True}
    )
    written = 0

    def write(until: int) -> None:
        nonlocal written
        for number in range(written, until):
            producer.produce("sentences", sentence(number))
        assert producer.flush(PATIENCE_S) == 0
        written = until

    try:
        with running(command, tmp_path / "streams.log"):
            write(SENTENCES // 4)
            eventually(lambda: read() > 0, "the first counts", PATIENCE_S)
            for turn, _ in enumerate(kill_each(three), start=2):
                before = read()
                write(SENTENCES * turn // 4)
                eventually(lambda before=before: read() > before, "counts go on", PATIENCE_S)
            eventually(lambda: read() >= expected.total(), "all counted", PATIENCE_S)
            read()
    finally:
        consumer.close()
    assert counts == {word: list(range(1, count + 1)) for word, count in expected.items()}


@contextmanager
def steady_sentences(cluster: Cluster, words: Counter[str]) -> Iterator[None]:
    """Writes sentences during the block, and adds the acknowledged words to `words`."""
    producer = confluent_kafka.Producer(
        {"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True}
    )
    has_ended, errors = threading.Event(), []

    def delivered(error: object, message: Any) -> None:
        errors.append(error)
        words.update(message.value().decode().split())

    def write() -> None:
        while not has_ended.wait(0.02):
            text = sentence(len(errors))
            producer.produce("sentences", text, key=text, on_delivery=delivered)
            producer.poll(0)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        has_ended.set()
        writer.join()
    assert producer.flush(PATIENCE_S) == 0
    assert not any(errors)


@pytest.mark.full
def test_kafka_streams_and_a_spring_listener_are_exact_through_a_rolling_restart(
    three: Cluster, jars: pathlib.Path, tmp_path: pathlib.Path
) -> None:
    create(three, sentences=3, counts=3)
    here = pathlib.Path(__file__).parent
    streams = kafka_tools.from_source(jars, here / "WordCount.java")
    streams += [three.bootstrap, str(tmp_path / "state")]
    spring_jars = kafka_jars.fetch(here / "spring/pom.xml")
    spring = [*kafka_tools.from_source(spring_jars, here / "spring/Listener.java"), three.bootstrap]
    expected: Counter[str] = Counter()

    def read() -> list[tuple[str, str]]:
        text = "".join(log.read_text() for log in sorted(tmp_path.glob("spring-*.log")))
        return re.findall(r"counted (\w+) (\d+)\n", text)

    def catch_up() -> None:
        eventually(lambda: len(read()) >= expected.total(), "all counted", PATIENCE_S)

    def go_on() -> None:
        wanted = len(read()) + 300
        eventually(lambda: len(read()) >= wanted, "counts go on", PATIENCE_S)

    with running(streams, tmp_path / "streams.log"):
        with running(spring, tmp_path / "spring-1.log"):
            with steady_sentences(three, expected):
                go_on()
                for node_id in three.brokers:
                    three.signal(node_id, signal.SIGTERM)
                    assert three.wait_ended(node_id) == 0
                    go_on()
                    three.start(node_id)
                    three.wait_ready(node_id)
                    go_on()
            catch_up()
        # A new listener repeats or skips records unless the committed offsets are exact, too.
        with running(spring, tmp_path / "spring-2.log"):
            with steady_sentences(three, expected):
                go_on()
            catch_up()
    counts = defaultdict(list)
    for word, count in read():
        counts[word].append(int(count))
    assert counts == {word: list(range(1, count + 1)) for word, count in expected.items()}


class Connect:
    """One worker of Kafka Connect, whose sources write exactly once."""

    def __init__(self, cluster: Cluster, folder: pathlib.Path, jars: pathlib.Path) -> None:
        self._url = f"http://127.0.0.1:{processes.free_port()}"
        converter = "org.apache.kafka.connect.storage.StringConverter"
        settings = {
            "bootstrap.servers": cluster.bootstrap,
            "group.id": "connect",
            "listeners": self._url,
            "key.converter": converter,
            "value.converter": converter,
            "config.storage.topic": "connect-configs",
            "offset.storage.topic": "connect-offsets",
            "offset.storage.partitions": 3,
            "status.storage.topic": "connect-status",
            "exactly.once.source.support": "enabled",
            "consumer.isolation.level": "read_committed",
            "plugin.discovery": "service_load",
        }
        file = folder / "connect.properties"
        file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        program = "org.apache.kafka.connect.cli.ConnectDistributed"
        self.command = ["java", *kafka_tools.QUICK, "-cp", f"{jars}/*", program, str(file)]

    def run(self, name: str, **config: str) -> None:
        """Have a connector, as soon as the worker takes it."""
        body = json.dumps({"name": name, "config": config}).encode()

        def taken() -> bool:
            answer = self._ask("POST", "/connectors", body)
            return answer is not None and answer["name"] == name

        eventually(taken, f"connector {name}", PATIENCE_S)

    def _ask(self, method: str, path: str, body: bytes) -> Any:
        request = urllib.request.Request(self._url + path, body, method=method)
        request.add_header("Content-Type", "application/json")
        try:
            with urllib.request.urlopen(request, timeout=90) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            with error:
                said = error.read().decode()
            if error.code not in (404, 409, 500, 503):
                raise AssertionError(said) from error
            return None
        except OSError:
            return None


def test_kafka_connect_copies_each_line_once_while_brokers_are_killed(
    three: Cluster, connect_jars: pathlib.Path, tmp_path: pathlib.Path
) -> None:
    create(three, lines=1)
    source, target = tmp_path / "source.txt", tmp_path / "target.txt"
    source.touch()
    target.touch()
    written = 0

    def write(until: int) -> None:
        nonlocal written
        with source.open("a") as file:
            file.writelines(f"line {number}\n" for number in range(written, until))
        written = until

    def copied() -> int:
        return len(target.read_text().splitlines())

    connect = Connect(three, tmp_path, connect_jars)
    package = "org.apache.kafka.connect.file"
    with running(connect.command, tmp_path / "connect.log"):
        connect.run(
            "reads",
            **{"connector.class": f"{package}.FileStreamSourceConnector"},
            file=str(source),
            topic="lines",
        )
        connect.run(
            "writes",
            **{"connector.class": f"{package}.FileStreamSinkConnector"},
            file=str(target),
            topics="lines",
        )
        write(LINES // 4)
        eventually(lambda: copied() > 0, "the first lines", PATIENCE_S)
        for turn, _ in enumerate(kill_each(three), start=2):
            before = copied()
            write(LINES * turn // 4)
            eventually(lambda before=before: copied() > before, "lines go on", PATIENCE_S)
        eventually(lambda: copied() >= LINES, "all copied", PATIENCE_S)
    assert target.read_text() == source.read_text()
