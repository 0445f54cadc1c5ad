"""The Services of a listener, and the addresses that brokers advertise for it.

    internal      the pods' own DNS names; one bootstrap Service for all internal listeners
    clusterIP     a Service per broker; each broker advertises its Service's DNS name
    nodeport      a Service per broker; brokers advertise the host of their pod, and the node
                  port that the spec sets or Kubernetes chose
    loadbalancer  a Service per broker; each broker advertises its load balancer's address. With
                  `sharedLoadBalancer`, there is one Service (`shared_load_balancer.py`)
    tlsroute      a Service and a TLSRoute per broker; brokers advertise the host name that the
                  Gateway routes by, and the Gateway's port
    route         like tlsroute, but with OpenShift Routes; OpenShift assigns missing host names

Addresses that are known in advance are written to the brokers' configuration file. Addresses that
Kubernetes assigns are passed to each broker while it runs (`plan/network/addresses.py`). The
operator cannot wait for these addresses before it creates the pods, because some of the addresses
are assigned only after the pods exist.

This module does no I/O. Read next: `config_file.py`, `render.py`, `routes.py`.
"""

from __future__ import annotations

import re
from typing import Final

from quorate_operator.model.exposure import ROUTED, Bootstrap, BrokerExposure
from quorate_operator.model.listeners import Listener
from quorate_operator.names import Names

DUAL_STACK: Final = "PreferDualStack"
"""The IP family policy of every Service: IPv4 and IPv6, where both are available."""
ASSIGNED_ADDRESS: Final = "{pod_info}"
"""The placeholder that makes a broker read its advertised address from a pod annotation. The
operator writes that annotation once Kubernetes has assigned the address."""
SERVICE_TYPES: Final = {
    "nodeport": "NodePort",
    "loadbalancer": "LoadBalancer",
    "clusterIP": "ClusterIP",
    "tlsroute": "ClusterIP",
    "route": "ClusterIP",
}
GATEWAY_PORT: Final = "443"
"""The default TLS port of gateways."""
_DIFFERS: Final = re.compile(r"\{(nodeId|ordinal|pod)\}")
_BROKER_PLACEHOLDERS: Final = {"nodeId": "{node_id}", "ordinal": "{ordinal}", "pod": "{pod}"}


def is_external(listener: Listener) -> bool:
    """Whether the listener has its own Services."""
    return listener.type != "internal"


def is_routed(listener: Listener) -> bool:
    """Whether a gateway routes the listener's connections by TLS server name (SNI)."""
    return listener.type in ROUTED


def external_traffic_policy(listener: Listener) -> str:
    """Returns the `externalTrafficPolicy` of the listener's Services, or "" for the default.

    With `Local`, a Service preserves the client's source address. With the default policy,
    connections appear to come from a Kubernetes node, so a NetworkPolicy's `ipBlock` could not
    match the client.
    """
    if listener.shared_load_balancer:
        return ""  # with Local, a Kubernetes node would drop the connections to other brokers
    if listener.external_traffic_policy:
        return listener.external_traffic_policy
    from_outside = listener.type in ("nodeport", "loadbalancer")
    has_block = any("ipBlock" in peer for peer in listener.network_policy_peers)
    return "Local" if from_outside and has_block else ""


def host_template(listener: Listener, names: Names) -> str:
    """Returns the host template, with placeholders such as `{nodeId}`, or "" if Kubernetes assigns
    the address."""
    written = listener.advertised.host_template if listener.advertised else None
    if written:
        return written
    if listener.type == "internal":
        return names.pod_host("{pod}")
    if listener.type == "clusterIP":
        return names.host(names.listener_service(listener.name, "{ordinal}"))
    return ""


def bootstrap_service(listener: Listener, names: Names) -> str:
    """Returns the name of the Service that the clients of an external listener connect to first."""
    if listener.shared_load_balancer:
        return names.listener_service(listener.name, "shared")
    return names.listener_bootstrap(listener.name)


def broker_service(listener: Listener, names: Names, node_id: int) -> str:
    """Returns the name of the Service that leads to one broker."""
    if listener.shared_load_balancer:
        return bootstrap_service(listener, names)
    return names.listener_service(listener.name, node_id - 1)


def bootstrap_host(listener: Listener, names: Names) -> str:
    """Returns the bootstrap host from the spec, or "" if it has none."""
    written = listener.bootstrap.host if listener.bootstrap else None
    return _fill_cluster_name(written or "", names)


def port_template(listener: Listener) -> str:
    """Returns the port template, with placeholders such as `{nodeId}`, or "" if the operator passes
    the port to each broker."""
    written = listener.advertised.port_template if listener.advertised else None
    if written or listener.type == "nodeport" or listener.shared_load_balancer:
        return written or ""
    return GATEWAY_PORT if is_routed(listener) else str(listener.port)


def advertised(listener: Listener, names: Names) -> str:
    """Returns the advertised address for the brokers' configuration file, with the placeholders
    that brokers fill in."""
    host = host_template(listener, names)
    port = port_template(listener)
    if not host or not port:
        return ASSIGNED_ADDRESS
    text = _fill_cluster_name(join_address(host, port), names)
    return _DIFFERS.sub(lambda found: _BROKER_PLACEHOLDERS[found[1]], text)


def join_address(host: str, port: str) -> str:
    """Joins host and port. An IPv6 address is put in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def fill_template(template: str, names: Names, node_id: int) -> str:
    """Fills in the placeholders for one broker."""
    values = {"nodeId": node_id, "ordinal": node_id - 1, "pod": names.broker_pod(node_id)}
    return _DIFFERS.sub(lambda found: str(values[found[1]]), _fill_cluster_name(template, names))


def service_annotations(listener: Listener, names: Names, node_id: int | None) -> dict[str, str]:
    """Returns the annotations of a broker's Service, or of the bootstrap Service if `node_id` is
    None."""
    own = find_overrides(listener, node_id).annotations
    if node_id is None:
        shared = {k: v for k, v in listener.annotations.items() if not _DIFFERS.search(v)}
        return {key: _fill_cluster_name(value, names) for key, value in {**shared, **own}.items()}
    written = {**listener.annotations, **own}
    return {key: fill_template(value, names, node_id) for key, value in written.items()}


def find_overrides(listener: Listener, node_id: int | None) -> Bootstrap | BrokerExposure:
    """Returns what the spec sets for a broker's Service, or for the bootstrap Service."""
    if node_id is None:
        return listener.bootstrap or Bootstrap()
    found = (one for one in listener.brokers if one.node_id == node_id)
    return next(found, BrokerExposure(node_id=node_id))


def _fill_cluster_name(template: str, names: Names) -> str:
    key = names.key
    return template.replace("{cluster}", key.name).replace("{namespace}", key.namespace)
