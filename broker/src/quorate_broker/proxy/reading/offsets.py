"""Looks up the offsets of partitions, and reads and commits the offsets of groups.

Each function retries after temporary errors, and raises the errors of a `gateway.Gateway`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from quorate_broker.proxy.reading.gateway import Gateway, Partition, Positions, check
from quorate_broker.wire.messages import list_offsets, offset_commit, offset_fetch

LATEST, EARLIEST = -1, -2


def by_topic(partitions: Iterable[Partition]) -> dict[str, list[Partition]]:
    groups: dict[str, list[Partition]] = {}
    for one in partitions:
        groups.setdefault(one.topic, []).append(one)
    return groups


async def find(
    gateway: Gateway, partitions: Collection[Partition], at_ms: int, read_committed: bool = False
) -> Positions:
    """Return the offsets at `EARLIEST`, `LATEST` or a time.

    The result omits a partition that has no record at or after that time.
    """

    async def attempt() -> Positions:
        found = {}
        for leader, led in (await gateway.by_leader(partitions)).items():
            topics = [
                list_offsets.ListOffsetsTopic(
                    name=name,
                    partitions=[
                        list_offsets.ListOffsetsPartition(partition_index=number, timestamp=at_ms)
                        for _, number in listed
                    ],
                )
                for name, listed in by_topic(led).items()
            ]
            request = list_offsets.ListOffsetsRequest(
                replica_id=-1, isolation_level=int(read_committed), topics=topics
            )
            for topic in (await gateway.ask(leader, request)).topics:
                for one in topic.partitions:
                    check(one.error_code, f"topic {topic.name}")
                    if one.offset >= 0:
                        found[Partition(topic.name, one.partition_index)] = one.offset
        return found

    return await gateway.retry(attempt)


async def committed(gateway: Gateway, group: str, partitions: Iterable[Partition]) -> Positions:
    """Return a group's offsets, for those partitions that have one."""
    topics = [
        offset_fetch.OffsetFetchRequestTopic(name=name, partition_indexes=[n for _, n in listed])
        for name, listed in by_topic(partitions).items()
    ]
    request = offset_fetch.OffsetFetchRequest(group_id=group, topics=topics, require_stable=True)

    async def attempt() -> Positions:
        response = await gateway.ask(await gateway.coordinator(group), request)
        check(response.error_code, f"group {group}")
        found = {}
        for topic in response.topics:
            for one in topic.partitions:
                check(one.error_code, f"topic {topic.name} in group {group}")
                if one.committed_offset >= 0:
                    found[Partition(topic.name, one.partition_index)] = one.committed_offset
        return found

    return await gateway.retry(attempt)


async def commit(
    gateway: Gateway, group: str, positions: Positions, member_id: str = "", generation: int = -1
) -> None:
    """Commit offsets. Without a member id, this works only while the group has no members."""
    topics = [
        offset_commit.OffsetCommitRequestTopic(
            name=name,
            partitions=[
                offset_commit.OffsetCommitRequestPartition(
                    partition_index=one.number, committed_offset=positions[one]
                )
                for one in listed
            ],
        )
        for name, listed in by_topic(positions).items()
    ]
    request = offset_commit.OffsetCommitRequest(
        group_id=group, member_id=member_id, generation_id_or_member_epoch=generation, topics=topics
    )

    async def attempt() -> None:
        for topic in (await gateway.ask(await gateway.coordinator(group), request)).topics:
            for one in topic.partitions:
                check(one.error_code, f"topic {topic.name} in group {group}")

    await gateway.retry(attempt)
