"""Reads the settings of a cluster's groups, clients and brokers, and changes nothing.

The functions try once, and raise the errors of a `client.gateway.Gateway`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from quorate_broker.core.wire.apis import ApiKey
from quorate_broker.core.wire.messages import describe_client_quotas, list_config_resources
from quorate_broker.features.mirroring.rules.differences import Named, name_quota
from quorate_broker.features.mirroring.source import source_topics
from quorate_broker.interfaces.client import configs
from quorate_broker.interfaces.client.gateway import ANY_BROKER, Gateway, check, is_temporary
from quorate_broker.interfaces.client.offsets import list_all_groups_once
from quorate_broker.shared.errors import ErrorCode, KafkaError

_ALL_KINDS_VERSION = 1


class GroupSettings(NamedTuple):
    """`own` has an entry for each group that was read, even if it has no settings."""

    own: Named
    denied: list[str]
    """The groups whose settings the cluster refuses to describe, for whatever lasting reason."""
    is_listed: bool
    """Whether all groups with settings are known. Otherwise, those that exist were read."""


async def read_groups(
    gateway: Gateway, selects: Callable[[str], bool], known: Iterable[str] = ()
) -> GroupSettings:
    """Read the selected groups that have settings, and the `known` ones."""
    if not await _has_group_settings(gateway):
        return GroupSettings({name: {} for name in known if selects(name)}, [], True)
    names = await _list_configured(gateway, configs.GROUP)
    found = GroupSettings({}, [], names is not None)
    if names is None:
        names = [group.group_id for _, group in await list_all_groups_once(gateway)]
    wanted = sorted(one for one in {*names, *known} if one and selects(one))
    for result in await configs.describe(gateway, configs.GROUP, wanted):
        name = result.resource_name
        try:
            check(result.error_code, f"the settings of group {name!r}")
            found.own[name] = configs.parse(result).overrides
        except KafkaError as error:
            if is_temporary(error):
                raise
            found.denied.append(name)
    return found


async def _has_group_settings(gateway: Gateway) -> bool:
    """They came with Kafka 4.0, like this version. Kafka 3 logs an error for each request."""
    return await source_topics.offers(gateway, ApiKey.CONSUMER_GROUP_HEARTBEAT, 1)


async def read_group_defaults(gateway: Gateway, sample: str) -> dict[str, str] | None:
    """`sample` names a group that need not exist. Return None if the cluster refuses."""
    if not await _has_group_settings(gateway):
        return {}
    (result,) = await configs.describe(gateway, configs.GROUP, [sample])
    if result.error_code:
        return None
    values = configs.parse(result)
    return {name: text for name, text in values.values.items() if name not in values.overrides}


async def _list_configured(gateway: Gateway, kind: int) -> list[str] | None:
    """Return None if the cluster refuses, as it does before Kafka 4.1, or without a permission."""
    request = list_config_resources.ListConfigResourcesRequest(resource_types=[kind])
    try:
        response = await gateway.ask(ANY_BROKER, request, _ALL_KINDS_VERSION)
        check(response.error_code, "the list of resources with settings")
    except KafkaError as error:
        if is_temporary(error):
            raise
        return None
    return [one.resource_name for one in response.config_resources]


async def read_client_metrics(gateway: Gateway) -> Named:
    request = list_config_resources.ListConfigResourcesRequest()
    try:
        response = await gateway.ask(ANY_BROKER, request, 0)
    except KafkaError as error:
        if error.code is not ErrorCode.UNSUPPORTED_VERSION:
            raise
        return {}
    check(response.error_code, "the subscriptions to client metrics")
    names = [one.resource_name for one in response.config_resources]
    return await _read_own(gateway, configs.CLIENT_METRICS, names)


async def read_cluster(gateway: Gateway) -> Named:
    """Return each setting that was made for all brokers, as a resource of its own."""
    own = (await _read_own(gateway, configs.BROKER, [""])).get("", {})
    return {name: {name: text} for name, text in own.items()}


async def _read_own(gateway: Gateway, kind: int, names: list[str]) -> Named:
    results = await configs.describe(gateway, kind, names)
    for result in results:
        check(result.error_code, "the settings")
    return {one.resource_name: configs.parse(one).overrides for one in results}


async def read_quotas(gateway: Gateway) -> Named:
    response = await gateway.ask(ANY_BROKER, describe_client_quotas.DescribeClientQuotasRequest())
    check(response.error_code, "the quotas")
    found = {}
    for entry in response.entries or ():
        name = name_quota({one.entity_type: one.entity_name for one in entry.entity})
        found[name] = {one.key: str(one.value) for one in entry.values}
    return found
