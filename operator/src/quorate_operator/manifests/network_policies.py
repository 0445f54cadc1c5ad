"""Builds the NetworkPolicies, which define the peers that may reach each port of a node.

    port               allowed by default                             overridden by
    listeners          all peers                                      listener's networkPolicyPeers
    proxy              the peers of all internal listeners            networkPolicyPeers.proxy
    registry           the peers of all internal listeners            networkPolicyPeers.registry
    admin              admin clients in the namespace (`CONSOLES`)    networkPolicyPeers.admin
    metrics            all peers                                      networkPolicyPeers.metrics
    flanking.containers   all peers                                   networkPolicyPeers.containers
    rpc                the brokers of the same cluster                -

The cluster's own nodes can always reach its internal listeners, the HTTP Proxy, the schema registry
and the Admin API, and the operator can always reach the Admin API. All other ingress is denied.
Egress is not restricted. The kubelet's probes come from the Kubernetes node and are always allowed.
`docs/guides/connect.md` has the same table for users.

This module does no I/O. Read next: `listeners.py`, for Services that preserve the client address
for an `ipBlock`.
"""

from __future__ import annotations

from typing import Any, Final

from quorate_operator import model
from quorate_operator.manifests import listeners
from quorate_operator.model.cluster import BrokerClusterSpec
from quorate_operator.model.listeners import Listener
from quorate_operator.names import ADMIN_CLIENT_LABEL, OPERATOR_LABELS, Names, Role, selector

Json = dict[str, Any]

CONSOLES: Final[list[Json]] = [
    {"podSelector": {"matchLabels": labels}}
    for labels in ({"app.kubernetes.io/name": "console"}, {ADMIN_CLIENT_LABEL: "true"})
]
"""The default peers of the Admin API. Access is restricted because the API can remove brokers. The
first selector matches a standard installation of Redpanda Console."""


def spec_of(spec: BrokerClusterSpec, names: Names, role: Role, operator: str) -> Json:
    """Returns the policy's `spec`. `operator` is the operator's namespace, or empty if the operator
    runs outside of Kubernetes."""
    peers = spec.network_policy_peers
    ingress = _broker(spec, names) if role == "broker" else _flanking(spec)
    ingress.append(_rule(model.ADMIN_PORT, _admin_peers(peers.admin, names, operator)))
    ingress.append(_rule(model.PROXY_PORT, _http_peers(peers.proxy, spec, names)))
    if spec.schema_registry.enabled:
        ingress.append(_rule(model.REGISTRY_PORT, _http_peers(peers.registry, spec, names)))
    if spec.metrics.enabled:
        ingress.append(_rule(model.METRICS_PORT, peers.metrics))
    return {
        "podSelector": {"matchLabels": selector(names.key, role)},
        "policyTypes": ["Ingress"],
        "ingress": ingress,
    }


def _broker(spec: BrokerClusterSpec, names: Names) -> list[Json]:
    listeners = [_rule(one.port, _peers(one, names)) for one in spec.listeners]
    return [*listeners, _rule(model.RPC_PORT, [_pods(names, "broker")])]


def _peers(listener: Listener, names: Names) -> list[Json]:
    """Returns a listener's peers. Internal listeners also admit the cluster's own pods, because
    flanking nodes (HTTP Proxy nodes) connect as Kafka clients.
    """
    peers = listener.network_policy_peers
    return [*peers, _pods(names)] if peers and not listeners.is_external(listener) else peers


def _http_peers(given: list[Json] | None, spec: BrokerClusterSpec, names: Names) -> list[Json]:
    """Returns the peers of the HTTP Proxy or the schema registry. They include the cluster's own
    pods, because nodes forward requests to each other."""
    peers = _internal_listener_peers(spec, names) if given is None else given
    return [*peers, _pods(names)] if peers and _pods(names) not in peers else peers


def _internal_listener_peers(spec: BrokerClusterSpec, names: Names) -> list[Json]:
    """Returns the peers of all internal listeners. These peers can already produce and consume, so
    by default they may also use the HTTP Proxy and the schema registry.
    """
    several = [_peers(one, names) for one in spec.listeners if not listeners.is_external(one)]
    if not all(several):
        return []
    found: list[Json] = []
    for peer in (one for peers in several for one in peers):
        if peer not in found:
            found.append(peer)
    return found


def _admin_peers(peers: list[Json] | None, names: Names, operator: str) -> list[Json]:
    if peers == []:
        return []
    return [_pods(names), _operator(operator), *(CONSOLES if peers is None else peers)]


def _flanking(spec: BrokerClusterSpec) -> list[Json]:
    ports = [
        (port.get("containerPort"), port.get("protocol", "TCP"))
        for container in spec.flanking.containers
        for port in container.written().get("ports", [])
    ]
    peers = spec.network_policy_peers.containers
    return [_rule(port, peers, protocol) for port, protocol in ports if isinstance(port, int)]


def _rule(port: int, peers: list[Json] | None, protocol: str = "TCP") -> Json:
    """Builds an ingress rule. A rule without peers allows all sources."""
    found: Json = {"ports": [{"port": port, "protocol": protocol}]}
    return found | ({"from": peers} if peers else {})


def _pods(names: Names, role: Role | None = None) -> Json:
    return {"podSelector": {"matchLabels": selector(names.key, role)}}


def _operator(namespace: str) -> Json:
    name = {"kubernetes.io/metadata.name": namespace}
    return {
        "namespaceSelector": {"matchLabels": name} if namespace else {},
        "podSelector": {"matchLabels": OPERATOR_LABELS},
    }
