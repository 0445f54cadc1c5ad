"""Measures how fast a mirror and MirrorMaker 2 copy the same backlog, one after the other."""

from __future__ import annotations

import contextlib
import functools
import os
import pathlib
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence

from comparison import load_programs, systems
from comparison.cases import LIBRDKAFKA, RECORD_BYTES
from comparison.costs.case import CostCase, Rows, Run
from comparison.topics import Topics
from quorate_testkit.broker import usage
from quorate_testkit.broker.kafka import apache_kafka, kafka_jars, kafka_tools
from quorate_testkit.broker.kafka.migration import PATIENCE_S, Mirror
from quorate_testkit.waiting import eventually

TOPIC, RENAMED = "backlog", "kafka.backlog"
PARTITIONS = 16
MEGABYTES = 300
WARM_UP_ROUNDS = 3
POLL_S = 0.05
MIRROR_MAKER = f"""
clusters = kafka, quorate
kafka->quorate.enabled = true
topics = {TOPIC}
replication.factor = 3
tasks.max = 2
quorate.producer.batch.size = 524288
offset-syncs.topic.location = target
emit.heartbeats.enabled = false
emit.checkpoints.enabled = false
sync.topic.acls.enabled = false
quorate.plugin.discovery = service_load
quorate.session.timeout.ms = 120000
quorate.rebalance.timeout.ms = 120000
"""
"""The long timeouts let the process be suspended while the next backlog is written."""


def measure(run: Run) -> Rows:
    records = run.size(MEGABYTES) * 1_000_000 // RECORD_BYTES
    with contextlib.ExitStack() as stack:
        kafka = systems.Kafka(run.folder / "kafka", 1)
        stack.callback(kafka.kill_all)
        kafka.start()
        quorate = stack.enter_context(run.cluster(3))
        Topics(kafka.bootstrap, 1).create(TOPIC, PARTITIONS)
        maker = stack.enter_context(_mirror_maker(run.folder, kafka.bootstrap, quorate.bootstrap))
        mirror = Mirror(quorate, kafka.bootstrap).create(topics=[TOPIC], replication_factor=3)
        mirror.reach("mirroring", TOPIC)
        program = stack.enter_context(load_programs.started([LIBRDKAFKA], run.folder))[LIBRDKAFKA]
        copies = _Copies(quorate.bootstrap, [maker, *map(quorate.pid, quorate.running)], records)
        fill = functools.partial(program.run, "produce", bootstrap=kafka.bootstrap, topic=TOPIC)
        shape = {"record_bytes": RECORD_BYTES, "batch_bytes": 64 << 10, "in_flight": 5}
        label = f"MirrorMaker 2 ({kafka_jars.version(kafka_jars.CONNECT_POM)})"
        os.kill(maker, signal.SIGSTOP)
        for number in range(-run.size(WARM_UP_ROUNDS), run.rounds):
            mirror.act("pause")
            fill(partitions=PARTITIONS, records=records, **shape)
            theirs = copies.measure(RENAMED, lambda: os.kill(maker, signal.SIGCONT))
            os.kill(maker, signal.SIGSTOP)
            ours = copies.measure(TOPIC, lambda: mirror.act("resume"))
            if number >= 0:
                yield from ((f"mirror of Kafka {kafka_jars.version()}", ours), (label, theirs))


class _Copies:
    """Watches the two copies, each of which grows by `records` in a round."""

    def __init__(self, bootstrap: str, pids: Sequence[int], records: int) -> None:
        self._topics, self._pids, self._records = Topics(bootstrap, 3), pids, records
        self._expected = dict.fromkeys((TOPIC, RENAMED), 0)
        listed = functools.partial(self._topics.all_partitions, list(self._expected))
        eventually(lambda: listed() or None, "both copies", PATIENCE_S, every_s=0.5)

    def measure(self, topic: str, begin: Callable[[], None]) -> dict[str, float]:
        self._expected[topic] += self._records
        os.sync()
        began_s, cpu_s = time.perf_counter(), sum(map(usage.cpu_seconds, self._pids))
        begin()
        while (found := self._topics.count_records(topic, PARTITIONS)) != self._expected[topic]:
            if time.perf_counter() > began_s + PATIENCE_S:
                raise OSError(f"{topic} has {found} records instead of {self._expected[topic]}")
            time.sleep(POLL_S)
        took_s, megabytes = time.perf_counter() - began_s, self._records * RECORD_BYTES / 1e6
        cpu_s = sum(map(usage.cpu_seconds, self._pids)) - cpu_s
        return {"MB/s": megabytes / took_s, "CPU s per GB": 1000 * cpu_s / megabytes}


@contextlib.contextmanager
def _mirror_maker(folder: pathlib.Path, kafka: str, quorate: str) -> Iterator[int]:
    """Yields the process id."""
    file = folder / "mirror-maker.properties"
    addresses = f"kafka.bootstrap.servers = {kafka}\nquorate.bootstrap.servers = {quorate}\n"
    file.write_text(MIRROR_MAKER + addresses)
    jars, main = kafka_jars.fetch(kafka_jars.CONNECT_POM), "connect-mirror-maker.sh"
    command = ["java", *apache_kafka.JVM, "-cp", f"{jars}/*", kafka_tools.CLASSES[main]]
    with subprocess.Popen([*command, str(file), "--clusters", "quorate"]) as process:
        try:
            yield process.pid
        finally:
            process.kill()


CASE = CostCase(
    "First copy",
    f"""Each round copies a backlog of {MEGABYTES} MB in {PARTITIONS} partitions, with records of
    1 KiB in batches of 64 KiB. MirrorMaker 2 has two tasks and batches of 512 KiB, and writes to
    the same Quorate cluster. Both first copy {WARM_UP_ROUNDS * MEGABYTES} MB to warm up. The CPU
    time is that of Quorate's brokers and MirrorMaker 2.""",
    measure,
)
