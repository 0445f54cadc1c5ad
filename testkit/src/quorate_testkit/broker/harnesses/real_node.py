"""A complete broker in the test's own event loop, with a real disk, sockets and threads.

Unlike `single_node` it runs the native data path; unlike `processes`, a test can look inside.
"""

from __future__ import annotations

import asyncio
import contextlib
import pathlib
import random
import ssl
from collections.abc import AsyncIterator

from quorate_broker.cli.dev import plan
from quorate_broker.core.log.disk import OsDisk
from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.partition.partition import Partition, Traffic
from quorate_broker.core.raft.progress import NEVER_MS
from quorate_broker.node.main import Node
from quorate_broker.runtime.data_path.data_path import DataPath
from quorate_broker.runtime.environment import system_environment
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.shared import config
from quorate_broker.shared.clock import SystemClock
from quorate_testkit.broker.certificates import Authority
from quorate_testkit.broker.clients.kafka_client import KafkaClient, until
from quorate_testkit.broker.processes import reserve_options

PATIENCE_S = 120
KEEP_OLD_RECORDS = "log.retention.ms=-1"
"""The batches of tests are dated 1970, so retention would delete them during a slow test."""
LONG_LEASE = "raft.election.timeout.ms=10000"
"""A busy machine must not end the loans that a test counts on."""


class RealNode:
    """The only broker of its cluster."""

    def __init__(
        self, folder: pathlib.Path, *overrides: str, has_tls: bool = False, mechanism: str = ""
    ) -> None:
        options = reserve_options(self, 1)
        (planned,) = plan.nodes(options, folder)
        plan.write([planned])
        self.client_tls = _add_tls(planned.config_file) if has_tls else None
        if mechanism:
            sasl = f'protocol = "SASL_PLAINTEXT"\nsasl.enabled.mechanisms = "{mechanism}"'
            text = planned.config_file.read_text()
            planned.config_file.write_text(text.replace('authentication = "none"', sasl))
        defaults = plan.FORMS_AT_ONCE, KEEP_OLD_RECORDS, LONG_LEASE
        settings = config.load(planned.config_file, {}, (*defaults, *overrides))
        self.port = options.port
        self.stop = asyncio.Event()
        environment = system_environment(settings, SystemClock(), random.Random(1), OsDisk())
        self.node = Node(settings, environment, self.stop)
        self.clients: list[KafkaClient] = []

    @property
    def replicas(self) -> ReplicaManager:
        assert self.node.parts is not None
        return self.node.parts.replica_manager

    @property
    def traffic(self) -> Traffic:
        """The broker's traffic counters, refreshed to this moment."""
        self.replicas.refresh()
        return self.replicas.traffic

    @property
    def lent_connections(self) -> int:
        lending = self.replicas.lending
        return 0 if lending is None else lending.count_lent()[1]

    async def end_idle_loans(self) -> None:
        """Take back all logs and connections. A log is lent again only after its next append."""
        lending = self.replicas.lending
        assert isinstance(lending, DataPath), "the native data path runs"
        for partition in self.replicas:
            partition._feed(partition._replica.end_loan)
            partition._replica._lender._appended_ms = NEVER_MS
        for loan in lending.clients._lent:
            loan.revoke()
        await until(lambda: lending.count_lent() == (0, 0))

    async def connect(self) -> KafkaClient:
        """A connection that is closed with the broker."""
        self.clients.append(await KafkaClient.connect(self.port, tls=self.client_tls))
        return self.clients[-1]

    async def create_topic(self, name: str, partitions: int = 1, **own: str) -> Topic:
        """Creates a topic and waits for its leaders. Setting names use `_` for `.`."""
        settings = {key.replace("_", "."): value for key, value in own.items()}
        new = commands.NewTopic(name, partitions, 1, config=settings)
        await self.node.context.controller(commands.CreateTopics((new,)))
        await until(lambda: name in self.node.context.image.topics)
        topic = self.node.context.image.topics[name]

        def is_led(index: int) -> bool:
            partition = self.replicas.get(topic.id, index)
            is_announced = self.node.context.leader(topic.id, index).leader_id >= 0
            return partition is not None and partition.is_leader and is_announced

        await until(lambda: all(map(is_led, range(partitions))))
        return topic

    def partition(self, topic: Topic, index: int = 0) -> Partition:
        found = self.replicas.get(topic.id, index)
        assert found is not None
        return found


def _add_tls(config_file: pathlib.Path) -> ssl.SSLContext:
    """Enables TLS on the only listener. Returns the TLS context for clients."""
    authority = Authority(config_file.parent / "tls")
    server = authority.issue("server")
    lines = f'protocol = "SSL"\nssl.keystore.location = "{server.certificate}"\n'
    lines += f'ssl.keystore.key.location = "{server.key}"'
    config_file.write_text(config_file.read_text().replace('authentication = "none"', lines))
    return ssl.create_default_context(cafile=authority.certificate)


@contextlib.asynccontextmanager
async def running(
    folder: pathlib.Path, *overrides: str, has_tls: bool = False, mechanism: str = ""
) -> AsyncIterator[RealNode]:
    """A broker that serves; it is stopped at the end of the block."""
    broker = RealNode(folder, *overrides, has_tls=has_tls, mechanism=mechanism)
    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(broker.node.run())
        try:
            async with asyncio.timeout(PATIENCE_S):
                await until(lambda: broker.node.serving or task.done())
                yield broker
        finally:
            for client in broker.clients:
                await client.close()
            broker.stop.set()
            await task


def has_direct_io(path: pathlib.Path) -> bool:
    """Whether the data path uses direct I/O on the file system of this folder."""
    mounts = [line.split() for line in pathlib.Path("/proc/mounts").read_text().splitlines()]
    _, kind = max((at, kind) for _, at, kind, *_ in mounts if path.is_relative_to(at))
    return kind in ("ext4", "xfs")
