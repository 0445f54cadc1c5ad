"""Reads the topics, settings and groups of either cluster. The functions raise KafkaError."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import Any, NamedTuple

from quorate_broker.client.gateway import ANY_BROKER, Gateway, Partition, check
from quorate_broker.client.offsets import Committed, share_starts
from quorate_broker.wire.messages import describe_configs, list_groups, offset_fetch

TOPIC_RESOURCE = 2
_SET_ON_TOPIC = 1
_TOPICS_PER_REQUEST = 200


class Settings(NamedTuple):
    """The values in effect, and those of them that are set on the topic itself."""

    values: dict[str, str]
    overrides: dict[str, str]

    @property
    def is_compacted(self) -> bool:
        return "compact" in self.values.get("cleanup.policy", "")


class Group(NamedTuple):
    has_members: bool
    offsets: dict[Partition, Committed]
    is_share: bool = False


async def call(
    gateway: Gateway,
    request: object,
    subject: str,
    results: Callable[[Any], Iterable[Any]] = lambda response: [response],
    node_id: int = ANY_BROKER,
) -> Any:
    """Repeat a request until the parts that `results` selects have no error."""

    async def attempt() -> Any:
        response = await gateway.ask(node_id, request)
        for one in results(response):
            check(one.error_code, subject)
        return response

    return await gateway.retry(attempt)


async def call_all(gateway: Gateway, request: object, subject: str) -> list[Any]:
    """Return the response of each live broker."""

    async def attempt() -> list[Any]:
        brokers = (await gateway.metadata([])).brokers
        responses = [await gateway.ask(one.node_id, request) for one in brokers]
        for one in responses:
            check(one.error_code, subject)
        return responses

    return await gateway.retry(attempt)


async def topic_settings(
    gateway: Gateway, topics: Iterable[str], node_id: int = ANY_BROKER
) -> dict[str, Settings]:
    found = {}
    resources = [
        describe_configs.DescribeConfigsResource(resource_type=TOPIC_RESOURCE, resource_name=name)
        for name in topics
    ]
    for at in range(0, len(resources), _TOPICS_PER_REQUEST):
        some = resources[at : at + _TOPICS_PER_REQUEST]
        request = describe_configs.DescribeConfigsRequest(resources=some)
        response = await call(
            gateway, request, "the topics' settings", lambda one: one.results, node_id
        )
        for result in response.results:
            known = [one for one in result.configs if one.value is not None]
            found[result.resource_name] = Settings(
                {one.name: one.value for one in known},
                {one.name: one.value for one in known if one.config_source == _SET_ON_TOPIC},
            )
    return found


async def list_all_groups(gateway: Gateway) -> list[list_groups.ListedGroup]:
    responses = await call_all(gateway, list_groups.ListGroupsRequest(), "the list of groups")
    return sorted((one for each in responses for one in each.groups), key=lambda one: one.group_id)


async def groups(
    gateway: Gateway,
    topics: Collection[str],
    selects: Callable[[str], bool],
    require_stable: bool = False,
) -> dict[str, Group]:
    """Return the selected groups, with their offsets in these topics.

    With `require_stable`, wait for the open transactions of the groups that have no members.
    """
    found = {}
    for one in await list_all_groups(gateway):
        name, is_empty = one.group_id, one.group_state in ("Empty", "Dead")
        if selects(name) and one.protocol_type == "share":
            starts = (await share_starts(gateway, name)).items()
            committed = {at: Committed(start, "") for at, start in starts if at.topic in topics}
            found[name] = Group(not is_empty, committed, is_share=True)
        elif selects(name):
            committed = await _committed(gateway, name, topics, require_stable and is_empty)
            found[name] = Group(not is_empty, committed)
    return found


async def _committed(
    gateway: Gateway, group: str, topics: Collection[str], require_stable: bool
) -> dict[Partition, Committed]:
    request = offset_fetch.OffsetFetchRequest(
        group_id=group, topics=None, require_stable=require_stable
    )

    async def attempt() -> dict[Partition, Committed]:
        response, found = await gateway.ask(await gateway.coordinator(group), request), {}
        check(response.error_code, f"group {group}")
        for topic in response.topics:
            for one in topic.partitions if topic.name in topics else ():
                check(one.error_code, f"topic {topic.name} in group {group}")
                if one.committed_offset >= 0:
                    place = Partition(topic.name, one.partition_index)
                    found[place] = Committed(one.committed_offset, one.metadata or "")
        return found

    return await gateway.retry(attempt)
