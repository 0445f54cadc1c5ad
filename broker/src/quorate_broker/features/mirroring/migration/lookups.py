"""Reads the topics, settings and groups of either cluster. The functions raise KafkaError."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import Any, NamedTuple

from quorate_broker.core.wire.messages.list_groups import ListedGroup
from quorate_broker.features.mirroring.source import source_groups, source_settings
from quorate_broker.interfaces.client import configs, offsets
from quorate_broker.interfaces.client.gateway import ANY_BROKER, Gateway, Partition, check
from quorate_broker.interfaces.client.offsets import Committed


class Group(NamedTuple):
    has_members: bool
    offsets: dict[Partition, Committed]
    is_share: bool = False


async def call(
    gateway: Gateway,
    request: object,
    subject: str,
    results: Callable[[Any], Iterable[Any]] = lambda response: [response],
) -> Any:
    """Repeat a request until the parts that `results` selects have no error."""

    async def attempt() -> Any:
        response = await gateway.ask(ANY_BROKER, request)
        for result in results(response):
            check(result.error_code, subject)
        return response

    return await gateway.retry(attempt)


async def call_all(gateway: Gateway, request: object, subject: str) -> list[Any]:
    """Return the response of each live broker."""

    async def attempt() -> list[Any]:
        brokers = (await gateway.metadata([])).brokers
        responses = [await gateway.ask(one.node_id, request) for one in brokers]
        for resource in responses:
            check(resource.error_code, subject)
        return responses

    return await gateway.retry(attempt)


async def topic_settings(
    gateway: Gateway, topics: Iterable[str], node_id: int = ANY_BROKER
) -> dict[str, configs.TopicSettings]:
    names = list(topics)

    async def attempt() -> dict[str, configs.TopicSettings]:
        results = await configs.describe(gateway, configs.TOPIC, names, node_id=node_id)
        for result in results:
            check(result.error_code, f"the settings of topic {result.resource_name}")
        return {one.resource_name: configs.parse(one) for one in results}

    return await gateway.retry(attempt)


async def group_settings(
    gateway: Gateway, selects: Callable[[str], bool], known: Collection[str] = ()
) -> source_settings.GroupSettings:
    return await gateway.retry(lambda: source_settings.read_groups(gateway, selects, known))


async def list_readers(gateway: Gateway, selects: Callable[[str], bool]) -> dict[str, set[str]]:
    """Return the topics of which each selected group has offsets."""

    async def attempt() -> dict[str, set[str]]:
        found: dict[str, set[str]] = {}
        by_coordinator: dict[int, list[ListedGroup]] = {}
        for node_id, group in await offsets.list_all_groups_once(gateway):
            if selects(group.group_id):
                by_coordinator.setdefault(node_id, []).append(group)
        for node_id, listed in by_coordinator.items():
            for at in range(0, len(listed), source_groups.GROUPS_PER_REQUEST):
                some = listed[at : at + source_groups.GROUPS_PER_REQUEST]
                shared = [one.group_id for one in some if one.protocol_type == "share"]
                plain = [one.group_id for one in some if one.protocol_type != "share"]
                read = await source_groups.read_offsets(gateway, node_id, plain, shared, ())
                found |= {name: {one.topic for one in own} for name, own in read.offsets.items()}
        return found

    return await gateway.retry(attempt)


async def groups(
    gateway: Gateway,
    topics: Collection[str],
    selects: Callable[[str], bool],
    require_stable: bool = False,
) -> dict[str, Group]:
    """Return the selected groups, with their offsets in these topics.

    With `require_stable`, wait for the open transactions of the groups that have no members.
    """
    selected = {}
    for _, group in await offsets.list_all_groups(gateway):
        name = group.group_id
        is_empty = not source_groups.is_active(group)
        if selects(name) and group.protocol_type == "share":
            starts = (await offsets.share_starts(gateway, name)).items()
            committed = {at: Committed(start, "") for at, start in starts if at.topic in topics}
            selected[name] = Group(not is_empty, committed, is_share=True)
        elif selects(name):
            committed = await offsets.committed_in(
                gateway, name, topics, require_stable and is_empty
            )
            selected[name] = Group(not is_empty, committed)
    return selected
