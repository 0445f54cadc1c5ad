"""ListConfigResources (74): the names of everything that has a configuration (KIP-1142).

The response lists topics, brokers, broker loggers, client metrics subscriptions, and the groups
that have their own settings. Next: `describe_configs`.
"""

from __future__ import annotations

from quorate_broker.core.security.principal import Operation
from quorate_broker.core.wire.messages import list_config_resources as messages
from quorate_broker.interfaces.kafka.configs.config_entries import Resource
from quorate_broker.interfaces.kafka.context import Call, Context
from quorate_broker.interfaces.kafka.failures import top_level
from quorate_broker.interfaces.kafka.security.permissions import is_allowed_on_cluster
from quorate_broker.shared.errors import ErrorCode

_ALL_KINDS_SINCE_VERSION = 1

failed = top_level(messages.ListConfigResourcesResponse)


def handle(
    context: Context, call: Call, request: messages.ListConfigResourcesRequest
) -> messages.ListConfigResourcesResponse:
    if not is_allowed_on_cluster(context, call, Operation.DESCRIBE_CONFIGS):
        code = ErrorCode.CLUSTER_AUTHORIZATION_FAILED
        return messages.ListConfigResourcesResponse(error_code=code)
    supported = frozenset(Resource)
    if call.version < _ALL_KINDS_SINCE_VERSION:
        supported = frozenset({Resource.CLIENT_METRICS})
    wanted = frozenset(request.resource_types) or supported
    if not wanted <= supported:
        return messages.ListConfigResourcesResponse(error_code=ErrorCode.UNSUPPORTED_VERSION)
    return messages.ListConfigResourcesResponse(
        config_resources=[
            messages.ConfigResource(resource_name=name, resource_type=kind)
            for kind in sorted(wanted)
            for name in _names(context, kind)
        ]
    )


def _names(context: Context, kind: int) -> list[str]:
    match kind:
        case Resource.TOPIC:
            return sorted(context.image.topics)
        case Resource.BROKER | Resource.BROKER_LOGGER:
            return [str(node_id) for node_id in sorted(context.image.brokers)]
        case Resource.GROUP:
            return sorted(context.image.group_configs)
        case Resource.CLIENT_METRICS:
            return sorted(context.image.client_metrics)
        case _:
            return []
