"""Running Java and librdkafka clients move from Apache Kafka to Quorate, while leaders are killed.

The clients reach Kafka through forwarded ports. At the switch, these ports close with requests in
flight, the topic is promoted, and the bootstrap address begins to lead to Quorate.

That is enough for Java. librdkafka 2.16 cancels its new bootstrap for good if it handles a Metadata
response just after its last connection has closed, so the brokers' addresses then lead to Quorate
too. The recovery strategy `none` makes librdkafka depend on these addresses in every run.
"""

import collections
import contextlib
import pathlib
import subprocess
import sys

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from quorate_testkit.broker import processes
from quorate_testkit.broker.clients import running_application
from quorate_testkit.broker.forwarded_port import ForwardedPort
from quorate_testkit.broker.kafka import apache_kafka, kafka_tools
from quorate_testkit.broker.kafka.migration import PATIENCE_S, Mirror, read_all
from quorate_testkit.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.full, pytest.mark.timeout(1200)]

TOPIC = "orders"
PARTITIONS = range(running_application.PARTITIONS)
JAVA = pathlib.Path(__file__).with_name("RunningApplication.java")
FEW = ["offsets.topic.num.partitions=3"]


class Applications:
    """One application for each client library, and what their clients have reported."""

    def __init__(self, stack, folder, jars, bootstrap, protocols):
        commands = {
            "java": kafka_tools.from_source(jars, JAVA),
            "librdkafka": [sys.executable, "-m", running_application.__name__],
        }
        self.producers = [f"{library}-producer" for library in commands]
        self.consumers = [f"{library}-{one}" for library in commands for one in protocols]
        self._files, self._processes = [folder / f"{one}.events" for one in commands], []
        for command, file in zip(commands.values(), self._files, strict=True):
            with file.open("ab") as output:
                words = [*command, bootstrap, TOPIC, *protocols]
                process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=output)
            self._processes.append(stack.enter_context(process))
            stack.callback(process.kill)

    def events(self, *verbs):
        found = collections.defaultdict(list)
        for line in (one for file in self._files for one in file.read_text().split("\n")[:-1]):
            client, verb, *words = line.split()
            assert verb != "failed", line
            if verb in verbs:
                found[client].append((verb, *(int(w) if w.isdigit() else w for w in words)))
        return found

    def ends(self):
        """The offset after the last acknowledged record of each partition."""
        acked = [one for some in self.events("acked").values() for one in some]
        return {at: offset + 1 for _, at, offset, _ in sorted(acked)}

    def wait_for(self, clients, ends):
        def check():
            found = self.events("acked", "read")
            for client in clients:
                there = {at for _, at, offset, _ in found[client] if offset + 1 >= ends[at]}
                if there != set(PARTITIONS):
                    raise LookupError(f"{client} is at {found[client][-1:]}")
            return True

        eventually(check, f"the offsets {ends}", PATIENCE_S, every_s=0.5, retried=(LookupError,))

    def wait_for_progress(self, library=""):
        ends = self.ends()
        clients = [one for one in self.producers + self.consumers if one.startswith(library)]
        self.wait_for(clients, {p: ends.get(p, 0) + 20 for p in PARTITIONS})

    def finish(self):
        for process in self._processes:
            process.stdin.close()
        eventually(lambda: len(self.events("done")) == 2, "the producers' end", PATIENCE_S)
        self.wait_for(self.consumers, self.ends())


def start_kafka(stack, folder, jars):
    """Returns three brokers, and the forwarded ports of their clients. The first is for the
    bootstrap."""
    nodes, ports = apache_kafka.cluster(folder, jars, 3), []
    for node in nodes:
        inner = processes.free_port()
        for _ in range(1 if ports else 2):
            ports.append(stack.enter_context(contextlib.closing(ForwardedPort())))
            ports[-1].lead_to(inner)
        node.add_listener("CLIENTS", inner)
        advertised = f"PLAIN://{node.bootstrap},CLIENTS://{ports[-1].address}"
        node.settings["advertised.listeners"] = advertised
        stack.callback(node.kill)
        node.format()
    for node in nodes:
        node.start()
    for node in nodes:
        node.wait_ready()
    return nodes, ports


def check_producers(applications, log):
    acked, done = applications.events("acked"), applications.events("done")
    for producer in applications.producers:
        ((_, count),) = done[producer]
        library = producer.removesuffix("producer")
        for at in PARTITIONS:
            stored = [value for (p, _), value in log.items() if p == at and library in value]
            assert stored == [f"{library}{n}" for n in range(at, count, len(PARTITIONS))]
        assert len(acked[producer]) == count
        assert [one for one in acked[producer] if log.get(one[1:3]) != one[3]] == []


def check_consumer(name, events, log):
    """A consumer skips nothing. It reads a record again only if its commit did not succeed."""
    position, committed = dict.fromkeys(PARTITIONS, 0), dict.fromkeys(PARTITIONS, 0)
    for verb, at, offset, *value in events:
        if verb == "committed":
            committed[at] = offset
            continue
        lowest = position[at] if name.endswith("none") else committed[at]
        assert lowest <= offset <= position[at], f"{name} jumps in partition {at}"
        assert value == [log[at, offset]]
        position[at] = offset + 1


@pytest.mark.parametrize(
    ("broker_jars", "protocols", "recovery"),
    [
        ("jars", ("none", "classic", "consumer"), "rebootstrap"),
        ("kafka_3_jars", ("none", "classic"), "none"),
    ],
    ids=["kafka-4", "kafka-3"],
)
def test_running_clients_lose_and_repeat_nothing(
    request, monkeypatch, tmp_path, jars, broker_jars, protocols, recovery
):
    monkeypatch.setenv("RECOVERY_STRATEGY", recovery)
    with contextlib.ExitStack() as stack:
        nodes, ports = start_kafka(stack, tmp_path / "kafka", request.getfixturevalue(broker_jars))
        kafka = ",".join(node.bootstrap for node in nodes)
        quorate = stack.enter_context(processes.cluster(tmp_path / "quorate", settings=FEW))
        admin = AdminClient({"bootstrap.servers": kafka, "log_level": 0})
        admin.create_topics([NewTopic(TOPIC, len(PARTITIONS), 3)])[TOPIC].result(PATIENCE_S)
        mirror = Mirror(quorate, kafka).create()
        mirror.reach("mirroring", TOPIC)
        applications = Applications(stack, tmp_path, jars, ports[0].address, protocols)
        applications.wait_for_progress()

        led = admin.list_topics(TOPIC, PATIENCE_S).topics[TOPIC].partitions.values()
        nodes[max(one.leader for one in led) - 1].kill()
        quorate.kill(victim := quorate.partition_leader(TOPIC))
        applications.wait_for_progress()
        quorate.start(victim)
        quorate.wait_ready()

        for port in ports:
            port.close()
        mirror.act("promote")
        quorate.kill(quorate.wait_leader())
        mirror.reach("promoted", TOPIC)
        copied = read_all(quorate.bootstrap, TOPIC, "read_committed")
        target = int(quorate.bootstrap_of(quorate.running[0]).rpartition(":")[2])
        ports[0].lead_to(target)
        applications.wait_for_progress("java")
        for port in ports[1:]:
            port.lead_to(target)
        applications.wait_for_progress()
        applications.finish()

        assert copied == read_all(kafka, TOPIC, "read_committed")
        records = read_all(quorate.bootstrap, TOPIC, "read_committed")
        log = {one[:2]: one[2].decode() for one in records}
        check_producers(applications, log)
        for name in applications.consumers:
            check_consumer(name, applications.events("read", "committed")[name], log)
