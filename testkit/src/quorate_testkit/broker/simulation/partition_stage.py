"""One partition without random faults or clients, on which a scenario causes each event itself.

The checkers of the core layer see every event, as they do in a seed. Next: `run`, `checkers`.
"""

from __future__ import annotations

import dataclasses
import random
from collections.abc import Callable
from typing import Any, NamedTuple

from quorate_broker.core.partition.effects import ProposeResult
from quorate_broker.core.raft.messages import Message, TimeoutNow
from quorate_broker.core.wire import batch
from quorate_broker.shared.errors import KafkaError
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.broker.simulation.clock import EPOCH_MS
from quorate_testkit.broker.simulation.host import Host
from quorate_testkit.broker.simulation.laws.partition_auditor import PartitionAuditor
from quorate_testkit.broker.simulation.lending import LendingProcess
from quorate_testkit.broker.simulation.observed import LOG_PATH
from quorate_testkit.broker.simulation.options import Options
from quorate_testkit.broker.simulation.process import Process
from quorate_testkit.broker.simulation.run import Simulation
from quorate_testkit.scenarios import SEED

_PATIENCE_US = 20_000_000
_FOREVER_US = 1 << 50
_CALM: dict[str, Any] = {
    "nodes": 3,
    "spares": 0,
    "clients": 0,
    "delay_low_us": 900,
    "delay_high_us": 1_000,
    "sync_low_us": 1_900,
    "sync_high_us": 2_000,
    "hole": 0.0,
    "drift": 0,
    "append_bytes": 1 << 20,
    "inflight": 16,
    "segment_bytes": 1 << 20,
    "cache_bytes": 1 << 20,
    "checkpoint_ms": 1_000,
    "eager_commit": False,
    "chaos_us": _FOREVER_US,
    "reads_followers": True,
    "link_bytes_per_s": 0,
}
Results = list[ProposeResult | KafkaError | None]
"""Is empty until the response to a write has arrived."""


class Producer(NamedTuple):
    """The fields of a batch that make it idempotent."""

    id: int
    epoch: int
    sequence: int


_NO_PRODUCER = Producer(-1, -1, -1)


class _LikelyDice(random.Random):
    """Lets an event happen exactly if it is more likely than not. Delays stay random."""

    def getrandbits(self, count: int, /) -> int:
        """Without this override, `randint` and `choice` would be derived from `random`."""
        return super().getrandbits(count)

    def random(self) -> float:
        return 0.5


class PartitionStage(Simulation):
    """A group that has a leader and one committed batch. `changes` are fields of `Options`.

    Use it in a `with` statement, at whose end all replicas must come to agree.
    """

    dice_type = _LikelyDice

    def __init__(self, **changes: Any) -> None:
        self._changes = _CALM | changes
        self._batches = 0
        super().__init__(SEED)

    def _adjust(self, drawn: Options) -> Options:
        return dataclasses.replace(drawn, **self._changes)

    def __enter__(self) -> PartitionStage:
        for host in self.hosts:
            self.start(host)
        self._gossip()
        self.store()
        self.wait(50)
        if self.options.lends:
            self.await_loans()
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        if error_type is None:
            self.heal()
            self.store()
            self.await_agreement()

    # -- time

    def wait(self, duration_ms: int) -> None:
        self._until(self.scheduler.now_us + 1_000 * duration_ms)

    def until(self, condition: Callable[[], object], what: str) -> None:
        """Stops right after the event that makes the condition true."""
        end_us = self.scheduler.now_us + _PATIENCE_US
        while not condition():
            must(self.scheduler.now_us < end_us, f"G: the scenario waits in vain for {what}")
            self.scheduler.step()

    def await_loans(self) -> None:
        members = [running(host) for host in self.members]
        self.until(lambda: all(one.replica.state.loan for one in members), "the loans")

    def await_agreement(self) -> None:
        """Waits until all members have committed the common history, and compares their logs."""

        def has_all(host: Host) -> bool:
            return running(host).replica.state.commit_index >= self.checkers.canon[-1].last_index

        self.until(lambda: all(map(has_all, self.members)), "all members to commit")
        for host in self.members:
            host.must_agree()

    # -- roles

    @property
    def members(self) -> list[Host]:
        return [host for host in self.hosts if host.peer in self.controller.target]

    def find_leader(self, other_than: Host | None = None) -> Host:
        """Waits until exactly one of the eligible nodes serves."""

        def list_serving() -> list[Host]:
            eligible = (one for one in self.hosts if one.is_up and one is not other_than)
            return [one for one in eligible if running(one).replica.state.serving]

        self.until(lambda: len(list_serving()) == 1, "a leader")
        return list_serving()[0]

    def list_roles(self) -> list[Host]:
        """Returns the leader, and then the followers."""
        leader = self.find_leader()
        return [leader, *(host for host in self.members if host is not leader)]

    def tell(self, sender: Host, to: Host, message: Message) -> None:
        """Delivers a message at once, whatever the state of the network."""
        to.receive(sender.peer, to.peer, message)

    def campaign(self, host: Host, leader: Host) -> None:
        """Makes a follower stand for election now, as a transfer of the leadership does."""
        self.tell(leader, host, TimeoutNow(running(host).replica.state.term))

    # -- clients

    def write(self, host: Host, producer: Producer = _NO_PRODUCER, size: int = 100) -> Results:
        """Sends a batch of one record, and does not wait for the response."""
        self._batches += 1
        content = batch.build(
            [batch.Record(None, self._last_value.ljust(size))],
            timestamp_ms=EPOCH_MS,
            producer_id=producer.id,
            producer_epoch=producer.epoch,
            base_sequence=producer.sequence,
        )
        results: Results = []

        def answer(result: ProposeResult | KafkaError | None) -> None:
            if isinstance(result, ProposeResult) and not result.duplicate:
                self.checkers.was_acked(result.base_offset, batch.parse_header(content).crc)
            results.append(result)

        host.produce(bytes(content), answer)
        return results

    def offer(self, producer: Producer = _NO_PRODUCER, size: int = 100) -> bool:
        """Sends a batch to the leader, and returns whether it was acknowledged."""
        results = self.write(self.find_leader(), producer, size)
        self.until(lambda: results, "a response")
        return isinstance(results[0], ProposeResult)

    def store(self, producer: Producer = _NO_PRODUCER, size: int = 100) -> None:
        must(self.offer(producer, size), "G: the leader rejects a batch")

    def read(self, host: Host) -> None:
        """Reads often enough to meet each of the last offsets."""
        for _ in range(100):
            running(host).read(self.world.dice)

    def audit(self) -> None:
        PartitionAuditor(self.world, self.members, self._until).audit()

    @property
    def _last_value(self) -> bytes:
        return b"value %d." % self._batches

    # -- faults

    def start(self, host: Host) -> None:
        host.has_faults = False
        host.start()
        if isinstance(host.process, LendingProcess):
            host.process.lend_chance = host.process.report_chance = 1.0

    def restart(self, host: Host) -> None:
        """Kills the process, whose jobs in progress write nothing, and starts another."""
        host.kill()
        self.start(host)

    def block(self, sender: Host, *recipients: Host) -> None:
        """Drops the messages in one direction, and nobody gets an error."""
        self.network.blocked.update((sender.node, to.node) for to in recipients)

    def isolate(self, host: Host) -> None:
        """Breaks all connections of the node, which both ends notice."""
        for other in self.hosts:
            if other is not host:
                self.block(host, other)
                self.block(other, host)
                self.network.reset(host.node, other.node)

    def slow_down(self, *hosts: Host) -> None:
        """Makes each job that these disks begin from now on take 400 ms."""
        for host in hosts:
            host.slow_until_us = _FOREVER_US

    def corrupt_last_batch(self, host: Host) -> None:
        """Flips a bit in the value of the batch that was written last."""
        path = f"{LOG_PATH}/{max(one for one in host.disk.listdir(LOG_PATH) if '.log' in one)}"
        host.disk.flip(path, host.disk.content(path).index(self._last_value), 1)

    def heal(self) -> None:
        """Ends the faults of the network and of the disks, and starts the stopped nodes."""
        self.network.blocked.clear()
        for host in self.hosts:
            host.slow_until_us = 0
            if not host.is_up:
                self.start(host)


def running(host: Host) -> Process:
    assert host.process is not None, f"node {host.node} is down"
    return host.process
