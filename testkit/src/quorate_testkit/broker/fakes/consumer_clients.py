"""Consumers with the newer group protocol, as the coordinator sees them.

Each consumer tracks its epoch and partitions as a real client does: it adopts the assignment of
each response, and reports the partitions that it owns. Next: `tests/broker/core/groups/consumer`.
"""

from __future__ import annotations

from typing import Any

from quorate_broker.core.groups.consumer.commands import ConsumerHeartbeat, ConsumerHeartbeatReply
from quorate_broker.core.groups.consumer.member import Partition
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.harnesses.group_bench import REBALANCE_MS, Bench

REJOIN = (
    ErrorCode.FENCED_MEMBER_EPOCH,
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.GROUP_ID_NOT_FOUND,
)


class Client:
    """One consumer of the group "g"."""

    def __init__(self, bench: Bench, member_id: str, *topics: str, **more: Any) -> None:
        self.bench = bench
        self.member_id = member_id
        self.topics = frozenset(topics)
        self.more = more
        self.epoch = 0
        self.owned: frozenset[Partition] = frozenset()

    def request(self, **more: Any) -> ConsumerHeartbeat:
        """Builds the next heartbeat. Like librdkafka's, it is short even after a lost response."""
        fields: dict[str, Any] = {"owned": self.owned}
        if self.epoch == 0:
            fields |= {"topics": self.topics, "rebalance_timeout_ms": REBALANCE_MS, **self.more}
        elif "instance_id" in self.more:
            fields["instance_id"] = self.more["instance_id"]
        given: dict[str, Any] = {"epoch": self.epoch, **fields, **more}
        return ConsumerHeartbeat("g", self.member_id, **given)

    def beat(self, *, response_is_lost: bool = False, **more: Any) -> ConsumerHeartbeatReply | None:
        """Send a heartbeat; None if the response is lost, or the client has to join again."""
        try:
            reply: ConsumerHeartbeatReply = self.bench.call(self.request(**more))
        except KafkaError as error:
            if error.code not in REJOIN:
                raise
            self.epoch, self.owned = 0, frozenset()
            return None
        if response_is_lost:
            return None
        self.epoch = reply.epoch
        if reply.assigned is not None:
            self.owned = reply.assigned
        return reply

    def subscribe(self, *topics: str) -> None:
        """Change the subscription with the next heartbeat."""
        self.topics = frozenset(topics)
        self.beat(topics=self.topics)

    def leave(self, epoch: int = -1) -> None:
        self.beat(epoch=epoch)
        self.epoch, self.owned = 0, frozenset()


def settle(clients: list[Client], rounds: int = 12) -> None:
    """Sends heartbeats of all clients until the group is Stable. Fails after `rounds` rounds."""
    for _ in range(rounds):
        for client in clients:
            client.beat()
        if clients and clients[0].bench.coordinator.consumer.groups["g"].state_name == "Stable":
            return
    raise AssertionError(f"not Stable after {rounds} rounds")
