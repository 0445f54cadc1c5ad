"""Clients of seven languages and libraries behind one small interface, for one table of scenarios.

The Python clients run in the test's process (`clients`). The others are programs that take one
command per line; `tests/conformance/golang/main.go` lists the commands.
"""

from __future__ import annotations

import asyncio
import subprocess
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Literal, Protocol

import aiokafka.admin
import confluent_kafka.admin
from confluent_kafka.cimpl import NewTopic

from quorate_testkit.broker.clients import clients
from quorate_testkit.broker.clients.clients import (
    PATIENCE_S,
    How,
    Joining,
    Member,
    Message,
    Refused,
    kafka,
)

End = Literal["commit", "abort"]
ALL_CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
REPLICAS = 3
LONG_POLL_S = 10.0
"""The poll timeout of kafka-python, which commits and leaves only after a poll."""
TEXT = b"%040d"
"""The format of a number, which is long enough to be worth compressing."""


class ScenarioClient(Protocol):
    """A library connected to one cluster. Its methods raise `Refused` with Kafka's error code."""

    @property
    def codecs(self) -> Sequence[str]: ...

    def create(self, topic: str, partitions: int) -> None: ...

    def write(self, topic: str, values: range, codec: str = "none") -> None:
        """Writes the numbers in the format `TEXT`, with acks=all."""

    def transact(self, topic: str, id_: str, values: range, end: End) -> None:
        """Writes the numbers in one transaction of a producer with this transactional id."""

    def join(self, group: str, topic: str) -> Member:
        """Adds a group member that reads committed records."""

    def close(self) -> None: ...


class Program:
    """A client that runs as a process of its own, which is started once for all scenarios."""

    def __init__(self, command: Sequence[str], codecs: Sequence[str] = ALL_CODECS) -> None:
        self.codecs = codecs
        self._members = 0
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def ask(self, *words: object) -> list[str]:
        """Sends a command; returns the words of its result."""
        asked, answers = self._process.stdin, self._process.stdout
        assert asked is not None
        assert answers is not None
        print(*words, file=asked, flush=True)
        state, *result = answers.readline().split()
        if state == "ok":
            return result
        code, *text = result
        refused = Refused(int(code))
        refused.add_note(" ".join(text))
        raise refused

    def create(self, topic: str, partitions: int) -> None:
        self.ask("create", topic, partitions)

    def write(self, topic: str, values: range, codec: str = "none") -> None:
        self.ask("write", topic, codec, values.start, len(values))

    def transact(self, topic: str, id_: str, values: range, end: End) -> None:
        self.ask("transact", topic, id_, values.start, len(values), end)

    def join(self, group: str, topic: str) -> Member:
        self._members += 1
        name = f"member-{self._members}"
        self.ask("join", name, group, topic)
        return _MemberOfProgram(self, name)

    def close(self) -> None:
        assert self._process.stdin is not None
        self._process.stdin.close()
        try:
            self._process.wait(PATIENCE_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        assert self._process.stdout is not None
        self._process.stdout.close()


@dataclass(frozen=True, slots=True)
class _MemberOfProgram:
    program: Program
    name: str

    def poll(self) -> list[bytes | None]:
        return [value.encode() for value in self.program.ask("poll", self.name)]

    def assignment(self) -> set[int]:
        return set(map(int, self.program.ask("assignment", self.name)))

    def commit(self) -> None:
        self.program.ask("commit", self.name)

    def close(self) -> None:
        self.program.ask("close", self.name)


@dataclass(frozen=True, slots=True)
class Library:
    """A client in Python."""

    bootstrap: str
    library: Joining
    creates: Callable[[str, str, int], None]
    transacts: Callable[[str, str, str, range, End], None]
    codecs: Sequence[str] = ALL_CODECS

    def create(self, topic: str, partitions: int) -> None:
        self.creates(self.bootstrap, topic, partitions)

    def write(self, topic: str, values: range, codec: str = "none") -> None:
        messages = [Message(b"%d" % value, TEXT % value) for value in values]
        self.library.write(self.bootstrap, topic, messages, How(codec, idempotent=True))

    def transact(self, topic: str, id_: str, values: range, end: End) -> None:
        self.transacts(self.bootstrap, topic, id_, values, end)

    def join(self, group: str, topic: str) -> Member:
        return self.library.join(self.bootstrap, group, topic)

    def close(self) -> None:
        """Does nothing, since a Python client leaves nothing running."""


def confluent(bootstrap: str) -> Library:
    return Library(bootstrap, clients.Confluent(), _create_by_confluent, _transact_by_confluent)


def kafka_python(bootstrap: str) -> Library:
    return Library(
        bootstrap,
        clients.KafkaPython(LONG_POLL_S),
        _create_by_kafka_python,
        _transact_by_kafka_python,
    )


def aio_kafka(bootstrap: str) -> Library:
    return Library(bootstrap, clients.AioKafka(), _create_by_aiokafka, _transact_by_aiokafka)


def _create_by_confluent(bootstrap: str, topic: str, partitions: int) -> None:
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": bootstrap})
    wanted = NewTopic(topic, partitions)
    try:
        admin.create_topics([wanted])[topic].result(PATIENCE_S)
    except confluent_kafka.KafkaException as error:
        raise Refused(error.args[0].code()) from error


def _create_by_kafka_python(bootstrap: str, topic: str, partitions: int) -> None:
    admin = kafka.KafkaAdminClient(bootstrap_servers=bootstrap)
    try:
        admin.create_topics({topic: {"num_partitions": partitions}})
    except kafka.errors.BrokerResponseError as error:
        raise Refused(error.errno) from error
    finally:
        admin.close()


def _create_by_aiokafka(bootstrap: str, topic: str, partitions: int) -> None:
    async def create() -> int:
        admin = aiokafka.admin.AIOKafkaAdminClient(bootstrap_servers=bootstrap)
        await admin.start()
        try:
            wanted = aiokafka.admin.NewTopic(topic, partitions, REPLICAS)
            ((_, code, _),) = (await admin.create_topics([wanted])).topic_errors
            return int(code)
        finally:
            await admin.close()

    if code := asyncio.run(create()):
        raise Refused(code)


def _transact_by_confluent(bootstrap: str, topic: str, id_: str, values: range, end: End) -> None:
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "transactional.id": id_})
    producer.init_transactions(PATIENCE_S)
    producer.begin_transaction()
    for value in values:
        producer.produce(topic, TEXT % value)
    _end(producer, end)


def _transact_by_kafka_python(
    bootstrap: str, topic: str, id_: str, values: range, end: End
) -> None:
    producer = kafka.KafkaProducer(bootstrap_servers=bootstrap, transactional_id=id_)
    try:
        producer.init_transactions()
        producer.begin_transaction()
        for value in values:
            producer.send(topic, TEXT % value)
        _end(producer, end)
    finally:
        producer.close()


def _end(producer: Any, end: End) -> None:
    """Ends a transaction of confluent-kafka or kafka-python, which have the same methods."""
    if end == "commit":
        producer.commit_transaction()
    else:
        producer.flush(PATIENCE_S)  # an abort would drop unsent records
        producer.abort_transaction()


def _transact_by_aiokafka(bootstrap: str, topic: str, id_: str, values: range, end: End) -> None:
    async def transact() -> None:
        producer = aiokafka.AIOKafkaProducer(bootstrap_servers=bootstrap, transactional_id=id_)
        async with producer:
            await producer.begin_transaction()
            for value in values:
                await producer.send_and_wait(topic, TEXT % value)
            await (producer.commit_transaction if end == "commit" else producer.abort_transaction)()

    asyncio.run(transact())
