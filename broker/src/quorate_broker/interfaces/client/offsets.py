"""Looks up the offsets of partitions, and reads and commits the offsets of groups.

Each function retries after temporary errors, and raises the errors of a `gateway.Gateway`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from quorate_broker.core.groups import placement
from quorate_broker.core.wire.messages import (
    list_groups,
    list_offsets,
    offset_commit,
    offset_fetch,
    share_group_offsets,
)
from quorate_broker.core.wire.messages.list_groups import ListedGroup
from quorate_broker.interfaces.client import coordinators
from quorate_broker.interfaces.client.gateway import (
    Gateway,
    Partition,
    Positions,
    TopicIds,
    by_topic,
    check,
)
from quorate_broker.shared.errors import ErrorCode

LATEST = -1
EARLIEST = -2
NOT_A_MEMBER = (
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.ILLEGAL_GENERATION,
    ErrorCode.REBALANCE_IN_PROGRESS,
    ErrorCode.GROUP_ID_NOT_FOUND,
)
"""The errors of a commit from a client that is not in the group's current generation."""


class Committer(NamedTuple):
    """The sender of a commit. Without a member id, it can commit only to an empty group."""

    group: str
    member_id: str = ""
    generation: int = -1


class Committed(NamedTuple):
    offset: int
    metadata: str


def ask_for(
    partitions: Iterable[Partition], at_ms: int, read_committed: bool = False, replica_id: int = -1
) -> list_offsets.ListOffsetsRequest:
    def ask(partition: Partition) -> list_offsets.ListOffsetsPartition:
        return list_offsets.ListOffsetsPartition(partition_index=partition.number, timestamp=at_ms)

    topics = [
        list_offsets.ListOffsetsTopic(name=name, partitions=[*map(ask, listed)])
        for name, listed in by_topic(partitions).items()
    ]
    return list_offsets.ListOffsetsRequest(
        replica_id=replica_id, isolation_level=int(read_committed), topics=topics
    )


async def find(
    gateway: Gateway, partitions: Collection[Partition], at_ms: int, read_committed: bool = False
) -> Positions:
    """Return the offsets at `EARLIEST`, `LATEST` or a time.

    The result omits a partition that has no record at or after that time.
    """

    async def attempt() -> Positions:
        found = {}
        for leader, led in (await gateway.by_leader(partitions)).items():
            request = ask_for(led, at_ms, read_committed)
            for topic in (await gateway.ask(leader, request)).topics:
                for answered in topic.partitions:
                    check(answered.error_code, f"topic {topic.name}")
                    if answered.offset >= 0:
                        found[Partition(topic.name, answered.partition_index)] = answered.offset
        return found

    return await gateway.retry(attempt)


async def list_groups_on(
    gateway: Gateway, node_id: int, version: int | None = None
) -> Sequence[ListedGroup]:
    """Try once to list the groups that a broker coordinates. Version 5 has their types."""
    request = list_groups.ListGroupsRequest()
    response: list_groups.ListGroupsResponse = await gateway.ask(node_id, request, version)
    check(response.error_code, "the list of groups")
    return response.groups


async def list_all_groups(
    gateway: Gateway, version: int | None = None
) -> list[tuple[int, ListedGroup]]:
    """Return all groups as pairs (coordinator's node id, group), sorted by group id."""
    return await gateway.retry(lambda: list_all_groups_once(gateway, version))


async def list_all_groups_once(
    gateway: Gateway, version: int | None = None
) -> list[tuple[int, ListedGroup]]:
    """Like `list_all_groups`, but raises KafkaError at once if a coordinator is missing."""

    async def ask(node_id: int) -> list[tuple[int, ListedGroup]]:
        return [(node_id, group) for group in await list_groups_on(gateway, node_id, version)]

    found = await coordinators.ask_all(gateway, placement.TOPIC, ask)
    by_id = {group.group_id: (node_id, group) for node_id, group in found}
    return [by_id[group_id] for group_id in sorted(by_id)]


async def committed(
    gateway: Gateway, group: str, partitions: Collection[Partition], require_stable: bool = True
) -> dict[Partition, Committed]:
    """Return a group's offsets, for those partitions that have one."""
    topics = {name: [n for _, n in listed] for name, listed in by_topic(partitions).items()}
    request = offset_fetch.ask_for(group, topics=topics, is_stable=require_stable)

    async def attempt() -> dict[Partition, Committed]:
        coordinator = await gateway.coordinator(group)
        # A coordinator whose metadata lags would return the offsets of a deleted topic.
        await gateway.confirm_ids(coordinator, await gateway.topic_ids(by_topic(partitions)))
        return _parse_committed(
            await gateway.ask(coordinator, request), group, by_topic(partitions)
        )

    return await gateway.retry(attempt)


async def committed_in(
    gateway: Gateway, group: str, topics: Collection[str], require_stable: bool
) -> dict[Partition, Committed]:
    """Like `committed`, for all partitions of these topics."""
    request = offset_fetch.ask_for(group, is_stable=require_stable)

    async def attempt() -> dict[Partition, Committed]:
        response = await gateway.ask(await gateway.coordinator(group), request)
        return _parse_committed(response, group, topics)

    return await gateway.retry(attempt)


def _parse_committed(
    response: offset_fetch.OffsetFetchResponse, group: str, topics: Collection[str]
) -> dict[Partition, Committed]:
    check(response.error_code, f"group {group}")
    found = {}
    for topic in response.topics:
        for answered in topic.partitions if topic.name in topics else ():
            check(answered.error_code, f"topic {topic.name} in group {group}")
            if answered.committed_offset >= 0:
                partition = Partition(topic.name, answered.partition_index)
                found[partition] = Committed(answered.committed_offset, answered.metadata or "")
    return found


async def commit(
    gateway: Gateway,
    committer: Committer,
    positions: Positions,
    ids: TopicIds | None = None,
    metadata: Mapping[Partition, str] | None = None,
) -> None:
    """Commit offsets. `ids` identifies the topics that were read, so that a new topic with the
    same name never gets their offsets. Raises NotFound if such a topic is gone."""
    group, member_id, generation = committer
    partitions = {
        name: [
            offset_commit.OffsetCommitRequestPartition(
                partition_index=partition.number,
                committed_offset=positions[partition],
                committed_metadata=(metadata or {}).get(partition, ""),
            )
            for partition in listed
        ]
        for name, listed in by_topic(positions).items()
    }

    async def attempt() -> None:
        current = await gateway.topic_ids(partitions, ids)
        names = {topic_id: name for name, topic_id in current.items()}
        topics = [
            offset_commit.OffsetCommitRequestTopic(
                name=name, topic_id=current[name], partitions=listed
            )
            for name, listed in partitions.items()
        ]
        request = offset_commit.OffsetCommitRequest(
            group_id=group,
            member_id=member_id,
            generation_id_or_member_epoch=generation,
            topics=topics,
        )
        for topic in (await gateway.ask(await gateway.coordinator(group), request)).topics:
            name = topic.name or names[topic.topic_id]
            for answered in topic.partitions:
                check(answered.error_code, f"topic {name} in group {group}")

    await gateway.retry(attempt)


async def share_starts(gateway: Gateway, group: str) -> Positions:
    """Return the start offsets of a share group."""
    wanted = share_group_offsets.DescribedGroup(group_id=group, topics=None)
    request = share_group_offsets.DescribeShareGroupOffsetsRequest(groups=[wanted])

    async def attempt() -> Positions:
        (described,) = (await gateway.ask(await gateway.coordinator(group), request)).groups
        check(described.error_code, f"group {group}")
        found = {}
        for topic in described.topics:
            for answered in topic.partitions:
                check(answered.error_code, f"topic {topic.topic_name} in group {group}")
                if answered.start_offset >= 0:
                    found[Partition(topic.topic_name, answered.partition_index)] = (
                        answered.start_offset
                    )
        return found

    return await gateway.retry(attempt)


async def set_share_starts(gateway: Gateway, group: str, starts: Positions) -> None:
    """Set the start offsets of a share group that has no members."""
    topics = [
        share_group_offsets.AlteredTopic(
            topic_name=name,
            partitions=[
                share_group_offsets.AlteredPartition(
                    partition_index=partition.number, start_offset=starts[partition]
                )
                for partition in listed
            ],
        )
        for name, listed in by_topic(starts).items()
    ]
    request = share_group_offsets.AlterShareGroupOffsetsRequest(group_id=group, topics=topics)

    async def attempt() -> None:
        response = await gateway.ask(await gateway.coordinator(group), request)
        check(response.error_code, f"group {group}")
        for topic in response.responses:
            for answered in topic.partitions:
                check(answered.error_code, f"topic {topic.topic_name} in group {group}")

    await gateway.retry(attempt)
