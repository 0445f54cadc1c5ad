"""Checks a client's permissions on the cluster, and lists its permissions for responses (KIP-430).

Next: `security.principal`.
"""

from __future__ import annotations

from quorate_broker.core.security.principal import CLUSTER_NAME, Operation, ResourceType
from quorate_broker.interfaces.kafka.context import Call, Context
from quorate_broker.shared.errors import ErrorCode, KafkaError

_TOPIC_OPERATIONS = (
    Operation.READ,
    Operation.WRITE,
    Operation.CREATE,
    Operation.DELETE,
    Operation.ALTER,
    Operation.DESCRIBE,
    Operation.DESCRIBE_CONFIGS,
    Operation.ALTER_CONFIGS,
)
_CLUSTER_OPERATIONS = (
    Operation.CREATE,
    Operation.ALTER,
    Operation.DESCRIBE,
    Operation.CLUSTER_ACTION,
    Operation.DESCRIBE_CONFIGS,
    Operation.ALTER_CONFIGS,
    Operation.IDEMPOTENT_WRITE,
)
_GROUP_OPERATIONS = (
    Operation.READ,
    Operation.DELETE,
    Operation.DESCRIBE,
    Operation.DESCRIBE_CONFIGS,
    Operation.ALTER_CONFIGS,
)
_OPERATIONS = {
    ResourceType.TOPIC: _TOPIC_OPERATIONS,
    ResourceType.CLUSTER: _CLUSTER_OPERATIONS,
    ResourceType.GROUP: _GROUP_OPERATIONS,
}


def is_allowed_on_cluster(context: Context, call: Call, operation: Operation) -> bool:
    return context.authorizer.allows(call.client, operation, ResourceType.CLUSTER, CLUSTER_NAME)


def require_on_cluster(context: Context, call: Call, operation: Operation) -> None:
    if not is_allowed_on_cluster(context, call, operation):
        raise KafkaError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED)


def authorized_operations(context: Context, call: Call, resource: ResourceType, name: str) -> int:
    """Return a bit field in which bit `1 << code` is set for each allowed operation.

    As in Kafka, the operations on the cluster are reported only to a client that may describe the
    cluster.
    """
    shows = context.authorizer.shows
    if resource is ResourceType.CLUSTER and not shows(
        call.client, Operation.DESCRIBE, resource, name
    ):
        return 0
    return sum(
        1 << operation
        for operation in _OPERATIONS[resource]
        if shows(call.client, operation, resource, name)
    )
