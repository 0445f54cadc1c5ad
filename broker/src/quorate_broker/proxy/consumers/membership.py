"""An instance's membership in its group, with the consumer protocol (KIP-848).

The coordinator matches patterns and assigns the partitions, so a member only sends heartbeats.
Each heartbeat has the member's whole state, which makes a lost response harmless.
"""

from __future__ import annotations

import uuid

from quorate_broker.errors import ErrorCode
from quorate_broker.proxy.consumers.shapes import Subscription
from quorate_broker.proxy.payload import Refusal
from quorate_broker.proxy.reading.gateway import ANY_BROKER, Gateway, Partition, check
from quorate_broker.wire.messages import consumer_group_heartbeat as messages
from quorate_broker.wire.messages import metadata

VERSION = 1
JOIN_EPOCH, LEAVE_EPOCH = 0, -1
REBALANCE_TIMEOUT_MS = 60_000
_FENCED = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.GROUP_ID_NOT_FOUND)
_REFUSALS: dict[int, int] = {
    ErrorCode.INVALID_REGULAR_EXPRESSION: 422,
    ErrorCode.INVALID_REQUEST: 422,
    ErrorCode.GROUP_ID_NOT_FOUND: 40903,  # the group is of another type
    ErrorCode.GROUP_MAX_SIZE_REACHED: 40903,
    ErrorCode.UNSUPPORTED_VERSION: 40903,
}

Assignment = dict[Partition, uuid.UUID]
"""Partitions with the ids of their topics, which change if a topic is created again."""


class Member:
    """The methods raise Refusal and the errors of a `Gateway`."""

    def __init__(self, group: str, member_id: str) -> None:
        self.id = member_id
        self.epoch = JOIN_EPOCH
        self.interval_ms = 1_000
        self.owned: Assignment = {}
        """The partitions that the next heartbeat reports as in use."""
        self.group = group
        self._assigned = messages.Assignment()

    async def heartbeat(self, gateway: Gateway, subscription: Subscription) -> Assignment | None:
        """Return the partitions that the member should have, or None if it has to join again."""
        owned: dict[uuid.UUID, list[int]] = {}
        for one, topic_id in self.owned.items():
            owned.setdefault(topic_id, []).append(one.number)
        request = messages.ConsumerGroupHeartbeatRequest(
            group_id=self.group,
            member_id=self.id,
            member_epoch=self.epoch,
            rebalance_timeout_ms=REBALANCE_TIMEOUT_MS,
            subscribed_topic_names=subscription.topics or (),
            subscribed_topic_regex=subscription.topic_pattern or "",
            topic_partitions=[
                messages.TopicPartitions(topic_id=topic_id, partitions=numbers)
                for topic_id, numbers in owned.items()
            ],
        )
        response = await gateway.ask(await gateway.coordinator(self.group), request, VERSION)
        code = response.error_code
        if code in _FENCED and self.epoch != JOIN_EPOCH:
            self.epoch, self.owned = JOIN_EPOCH, {}
            return None
        if code in _REFUSALS:
            reason = response.error_message or ErrorCode(code).name
            raise Refusal(_REFUSALS[code], f"cannot join group {self.group}: {reason}")
        is_about_topic = code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
        check(code, "one of the subscribed topics" if is_about_topic else f"group {self.group}")
        self.epoch, self.interval_ms = response.member_epoch, response.heartbeat_interval_ms
        if response.assignment is not None:  # a response to a join always has one
            self._assigned = response.assignment
        return await self._add_names(gateway, self._assigned)

    async def leave(self, gateway: Gateway) -> None:
        self.epoch, self.owned = JOIN_EPOCH, {}
        request = messages.ConsumerGroupHeartbeatRequest(
            group_id=self.group, member_id=self.id, member_epoch=LEAVE_EPOCH
        )
        response = await gateway.ask(await gateway.coordinator(self.group), request, VERSION)
        check(response.error_code, f"group {self.group}")

    async def _add_names(self, gateway: Gateway, assigned: messages.Assignment) -> Assignment:
        """A topic that the asked broker does not know yet is left for the next heartbeat."""
        names = {topic_id: one.topic for one, topic_id in self.owned.items()}
        unknown = [
            metadata.MetadataRequestTopic(topic_id=one.topic_id, name=None)
            for one in assigned.topic_partitions
            if one.topic_id not in names
        ]
        if unknown:
            request = metadata.MetadataRequest(topics=unknown, allow_auto_topic_creation=False)
            described = (await gateway.ask(ANY_BROKER, request)).topics
            names |= {one.topic_id: one.name for one in described if not one.error_code}
        return {
            Partition(names[one.topic_id], number): one.topic_id
            for one in assigned.topic_partitions
            if one.topic_id in names
            for number in one.partitions
        }
