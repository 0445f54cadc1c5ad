"""Writes one record, with acks=all."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

import msgspec

from quorate_broker.client.partitioner import partition_for_key
from quorate_broker.dashboard.actions.plan import Plan
from quorate_broker.dashboard.user import TIMEOUT_MS, Int32, Name, User, check
from quorate_broker.security.principal import Operation
from quorate_broker.text import counted
from quorate_broker.wire import batch
from quorate_broker.wire.messages import produce


@dataclass(frozen=True, slots=True)
class NewRecord:
    name: Name
    partition: Int32 = -1
    """The partition, or -1 to choose it by key, as Java's producer does. With -1, a record without
    a key goes to partition 0."""
    key: str | None = None
    value: str = ""
    headers: Annotated[tuple[tuple[Name, Name], ...], msgspec.Meta(max_length=100)] = ()


async def write(user: User, asked: NewRecord) -> Plan:
    topic = user.topic(asked.name, Operation.WRITE, asked.partition)
    key, value = None if asked.key is None else asked.key.encode(), asked.value.encode()
    index = asked.partition
    if index < 0:
        index = 0 if key is None else partition_for_key(key, len(topic.partitions))

    async def carry_out() -> str:
        headers = tuple((name, text.encode()) for name, text in asked.headers)
        built = batch.build(
            [batch.Record(key, value, headers)], timestamp_ms=user.context.clock.wall_ms()
        )
        data = produce.PartitionProduceData(index=index, records=[built])
        topics = [produce.TopicProduceData(name=topic.name, partition_data=[data])]
        request = produce.ProduceRequest(acks=-1, timeout_ms=TIMEOUT_MS, topic_data=topics)
        response = await user.send(request, produce.ProduceResponse, user.leader(topic, index))
        (result,) = response.responses[0].partition_responses
        check(result.error_code, result.error_message)
        return f"The record was written to partition {index} at offset {result.base_offset}."

    effects = [
        f"A record with a value of {counted(len(value), 'byte')} will be written to partition "
        f"{index} of topic {topic.name}.",
        "The topic's consumers will receive it like any other record.",
    ]
    return Plan(effects, carry_out, pinned={"partition": index})
