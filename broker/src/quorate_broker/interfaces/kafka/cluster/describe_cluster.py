"""DescribeCluster (60): the cluster's id, its brokers and the controller.

A request for the controllers' endpoints is rejected. Clients do not need these endpoints, because
any broker forwards admin requests. If the request asks for fenced brokers (KIP-1073), the response
also lists the brokers that are down. Next: `metadata`, whose response includes the same data.
"""

from __future__ import annotations

from quorate_broker.core.metadata.image import BrokerRegistration
from quorate_broker.core.metadata.records import Endpoint
from quorate_broker.core.security.principal import CLUSTER_NAME, ResourceType
from quorate_broker.core.wire.messages import describe_cluster
from quorate_broker.interfaces.kafka.cluster import brokers
from quorate_broker.interfaces.kafka.context import Call, Context
from quorate_broker.interfaces.kafka.failures import top_level
from quorate_broker.interfaces.kafka.security.permissions import authorized_operations
from quorate_broker.shared.errors import ErrorCode

_BROKERS = 1
_CONTROLLERS = 2

failed = top_level(describe_cluster.DescribeClusterResponse)


def handle(
    context: Context, call: Call, request: describe_cluster.DescribeClusterRequest
) -> describe_cluster.DescribeClusterResponse:
    if request.endpoint_type != _BROKERS:
        return _refuse(request.endpoint_type)
    image = context.image
    reachable = list(brokers.reachable(context, image, call.listener))
    response = describe_cluster.DescribeClusterResponse(
        error_code=0,
        cluster_id=image.cluster_id,
        controller_id=brokers.controller(
            context, call, frozenset(broker.node_id for broker, _ in reachable)
        ),
        brokers=[_broker(*one, is_fenced=False) for one in reachable],
    )
    if request.include_fenced_brokers:
        down = brokers.unreachable(context, image, call.listener)
        response.brokers = [*response.brokers, *(_broker(*one, is_fenced=True) for one in down)]
    if request.include_cluster_authorized_operations:
        response.cluster_authorized_operations = authorized_operations(
            context, call, ResourceType.CLUSTER, CLUSTER_NAME
        )
    return response


def _refuse(endpoint_type: int) -> describe_cluster.DescribeClusterResponse:
    code = ErrorCode.UNSUPPORTED_ENDPOINT_TYPE
    message = f"There are no endpoints of type {endpoint_type}."
    if endpoint_type == _CONTROLLERS:
        code = ErrorCode.MISMATCHED_ENDPOINT_TYPE
        message = "This is a broker, not a controller: use --bootstrap-server."
    return describe_cluster.DescribeClusterResponse(
        error_code=code, error_message=message, endpoint_type=endpoint_type
    )


def _broker(
    broker: BrokerRegistration, endpoint: Endpoint, *, is_fenced: bool
) -> describe_cluster.DescribeClusterBroker:
    return describe_cluster.DescribeClusterBroker(
        broker_id=broker.node_id,
        host=endpoint.host,
        port=endpoint.port,
        rack=broker.rack,
        is_fenced=is_fenced,
    )
