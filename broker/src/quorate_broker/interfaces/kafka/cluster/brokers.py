"""Selects the brokers for metadata responses, with their addresses on the client's listener.

Next: `metadata` and `describe_cluster`, which list these brokers.
"""

from __future__ import annotations

from collections.abc import Iterator

from quorate_broker.core.metadata.image import BrokerRegistration, Image
from quorate_broker.core.metadata.records import Endpoint
from quorate_broker.interfaces.kafka.cluster.recent_brokers import is_librdkafka
from quorate_broker.interfaces.kafka.context import Call, Context


def reachable(
    context: Context, image: Image, listener: str
) -> Iterator[tuple[BrokerRegistration, Endpoint]]:
    """Yield the live brokers that have an address for `listener`, in the order of their ids.

    If this broker cannot reach a majority of the brokers, the result also includes the brokers that
    appear to be down. In that case this broker is probably isolated or was just removed, so its
    clients need the addresses of the other brokers.
    """
    live = image.brokers.keys() if is_cut_off(context, image) else context.live_brokers
    for node_id in sorted(live & image.brokers.keys()):
        broker = image.brokers[node_id]
        endpoint = broker.endpoint(listener)
        if endpoint is not None:
            yield broker, endpoint


def unreachable(
    context: Context, image: Image, listener: str
) -> Iterator[tuple[BrokerRegistration, Endpoint]]:
    """Yield the brokers that have an address for `listener` but are down."""
    listed = {broker.node_id for broker, _ in reachable(context, image, listener)}
    for node_id in sorted(image.brokers.keys() - listed):
        broker = image.brokers[node_id]
        endpoint = broker.endpoint(listener)
        if endpoint is not None:
            yield broker, endpoint


def listed(
    context: Context, image: Image, call: Call
) -> Iterator[tuple[BrokerRegistration, Endpoint]]:
    """The brokers that a Metadata response lists.

    The response always lists the reachable brokers. For librdkafka clients, it also lists brokers
    that went down recently (see `recent_brokers`). Only reachable brokers may be named as leaders
    or coordinators.
    """
    yield from reachable(context, image, call.listener)
    if is_librdkafka(call.software):
        now_ms = context.clock.monotonic_ms()
        for broker, endpoint in unreachable(context, image, call.listener):
            if context.metadata_cache.brokers.includes(broker.node_id, now_ms):
                yield broker, endpoint


def is_cut_off(context: Context, image: Image) -> bool:
    """Whether this broker reaches neither a majority of the brokers nor of the metadata's voters.

    In that case, the rest of the cluster may be running without this broker.
    """
    live = context.live_brokers & image.brokers.keys()
    if not image.brokers or 2 * len(live) > len(image.brokers):
        return False
    voters = context.metadata_voters
    return 2 * len(live & voters) <= len(voters)


def controller(context: Context, call: Call, reachable_ids: frozenset[int]) -> int:
    """Return the broker id to report as the controller. Clients send admin requests there.

    The result is the cluster leader if clients can reach it. Otherwise the result is this broker,
    because any broker can forward admin requests. While there is no cluster leader, the result is
    -1, which makes clients ask again.

    librdkafka asks again only when a connection opens or closes, so it would wait until its request
    times out. It therefore gets a broker that waits for the election on its behalf. Only a broker
    that is cut off gives it -1, because that broker closes the connection.
    """
    if context.controller_id in reachable_ids:
        return context.controller_id
    if context.controller_id >= 0 and context.me in reachable_ids:
        return context.me
    if is_librdkafka(call.software) and not is_cut_off(context, context.image):
        return min(reachable_ids, default=-1)
    return -1
