"""Lists the addresses at which the nodes reach each other's HTTP Proxy.

Read next: `proxy.consumers.forwarding`, which uses them.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate_broker.core.metadata.image import Image
from quorate_broker.interfaces.admin.flanking.flanking_registry import FlankingNode
from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.interfaces.net.peers.peers import Peers
from quorate_broker.shared import config
from quorate_broker.shared.config import DynamicConfig
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.tcp import listening

PROXY_ADDRESS = Method[None, str]("proxy-address")


class ProxyAddresses:
    """Asks the brokers for the addresses of their HTTP Proxy, and answers for this one."""

    def __init__(
        self, image: Image, peers: Peers, calls: Calls, dynamic_config: DynamicConfig
    ) -> None:
        self._image = image
        self._peers = peers
        self._calls = calls
        calls.handle(PROXY_ADDRESS, lambda _: _find_own(dynamic_config.current))

    async def of_brokers(self) -> dict[int, str]:
        """Return the addresses of the connected brokers, except for those that are still starting.
        The address is empty without an answer."""
        asked = [self._peers.me.node_id, *connected_brokers(self._image, self._peers)]
        responses = await self._calls.ask_all(asked, PROXY_ADDRESS, None)
        silent = [one for one, error in responses.failed.items() if not is_starting(error)]
        return responses.received | dict.fromkeys(silent, "")


def is_starting(error: Exception) -> bool:
    """Whether a broker has refused a call because it is starting. It has no consumers yet."""
    return isinstance(error, KafkaError) and error.code is ErrorCode.NOT_CONTROLLER


def _find_own(settings: config.Settings) -> str:
    host = settings.proxy_host
    if listening.is_wildcard(host):
        host = settings.rpc_advertised.host
    return str(config.Address(host, settings.proxy_port))


def connected_brokers(image: Image, peers: Peers) -> list[int]:
    others = image.brokers.keys() - {peers.me.node_id}
    return [node_id for node_id in sorted(others) if peers.incarnation(node_id) is not None]


def of_flanking(nodes: Iterable[FlankingNode], settings: config.Settings) -> dict[int, str]:
    """Return the addresses of flanking nodes.

    A flanking pod registers its bare name, which resolves only in the domain of the headless
    Service. The brokers' pods are in the same domain."""
    own_name, _, domain = settings.rpc_advertised.host.partition(".")
    found = {}
    for node in nodes:
        host, _, port = node.proxy.rpartition(":")
        is_pod = domain and own_name == settings.pod_name and host and host == node.pod
        found[node.node_id] = f"{host}.{domain}:{port}" if is_pod else node.proxy
    return found
