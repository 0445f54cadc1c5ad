"""Derives a broker's id and its seeds. The voters of KRaft become the brokers of the cluster, and
the controller's port carries all traffic between them. For ZooKeeper, see also `zookeeper`."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from quorate_broker.cli.kafka_image.translation.listeners import Listener
from quorate_broker.cli.kafka_image.translation.properties import Container, Properties, split
from quorate_broker.cli.kafka_image.translation.tls import Tls
from quorate_broker.shared import config
from quorate_broker.shared.config.loading.complete import LAST_BROKER_ID
from quorate_broker.shared.config.network import SEED

LOOPBACK = "127.0.0.1"
_VOTERS = "controller.quorum.voters"
_QUORUM = "controller.quorum.bootstrap.servers"
_FACTORS = ("offsets.topic.replication.factor", "default.replication.factor")
_LATER_IDS = range(2, 10)
_PORT = config.Settings().rpc_port
_OWN_NETWORK = ("QUORATE_RPC_HOST", "QUORATE_RPC_ADVERTISED_ADDRESS", "QUORATE_RPC_SSL_MODE")


@dataclass(frozen=True, slots=True)
class ZooKeeper:
    """What the variables say about a broker that may meet others in ZooKeeper."""

    connect: str
    bound_host: str
    advertised_host: str
    """These two are the hosts of the listener between brokers."""
    expected: int = 1
    """The cluster probably has at least this many brokers."""
    has_own_id: bool = True
    """False if the broker's id had to be replaced. Existing data then keeps the id that it has."""
    is_protected: bool = False
    """Whether an open port for other brokers would bypass authentication or ACLs."""
    obstacle: str = ""
    """Why the broker cannot be in a cluster with others."""


def translate(
    given: Properties, container: Container, listeners: Sequence[Listener]
) -> tuple[dict[str, str], list[str]]:
    """Return the settings, and notes for the log. Raises ConfigError."""
    if (roles := given.take("process.roles")) and {*split(roles)} != {"broker", "controller"}:
        raise given.refuse(
            "process.roles",
            f"Quorate has no separate controllers, so use broker,controller instead of {roles}. "
            f"Remove the controllers' services, and list the brokers in {given.origin(_VOTERS)}",
        )
    text = given.take("node.id", "broker.id") or "1"
    if not text.removeprefix("-").isdecimal():
        raise given.refuse("node.id", f"must be a number, not {text!r}")
    own = int(text)
    voters = _read_voters(given)
    notes = []
    meets_others = _uses_zookeeper(given, container)
    if not voters:
        is_named = any(one.is_controller for one in listeners)
        port = _PORT if is_named else choose_port(container, listeners, "rpc.port")
        voters = {own: config.Address(LOOPBACK, port)}
    if not (meets_others or given.values.get(_VOTERS)):
        _refuse_unknown_brokers(given, own, _list_own_hosts(container, listeners))
        notes.append(
            f"This broker is a cluster by itself, since {given.origin(_VOTERS)} is not set. "
            "If there are other brokers, list all of them in that variable"
        )
    if own not in voters:
        raise given.refuse(_VOTERS, f"add this broker, whose id is {own}")
    ids = _choose_ids(voters, is_complete=not meets_others)
    if ids[own] != own:
        notes.append(f"Broker {own} gets the id {ids[own]}, since ids are 1 to {LAST_BROKER_ID}")
    controllers = (one.address for one in listeners if one.is_controller)
    address = next(controllers, config.Address("0.0.0.0", voters[own].port))
    between = _find_listeners_of_brokers(given, listeners)
    if len(voters) == 1:
        voters[own] = address = config.Address(LOOPBACK, address.port)
    settings = {
        "node.id": str(ids[own]),
        "seeds": ",".join(f"{ids[one]}@{voters[one]}" for one in voters),
        "rpc.host": address.host,
        "rpc.port": str(address.port),
    }
    if len(voters) == 1:  # no other broker can reach the port
        settings["cluster.formation.delay.ms"] = "0"
    if len(voters) > 1 and "QUORATE_RPC_SSL_MODE" not in container.environ:
        return settings | _secure(given, container, between), notes
    # The controller's port is closed to other machines, or the user has configured it directly.
    prefixes = tuple(one.prefix for one in listeners if one.is_controller)
    given.ignore(name for name in given.values if name.startswith(prefixes))
    return settings, notes


def _choose_ids(known: Collection[int], *, is_complete: bool) -> dict[int, int]:
    """A broker that does not know the ids of the others cannot use its rank."""
    if not is_complete and min(known) >= 0:
        return {one: one % (LAST_BROKER_ID + 1) or LAST_BROKER_ID for one in known}
    fits = all(1 <= one <= LAST_BROKER_ID for one in known)
    return {one: one if fits else rank for rank, one in enumerate(sorted(known), 1)}


def _uses_zookeeper(given: Properties, container: Container) -> bool:
    is_listed = given.values.get(_VOTERS) or "QUORATE_SEEDS" in container.environ
    return bool(given.values.get("zookeeper.connect")) and not is_listed


def read_zookeeper(
    given: Properties, container: Container, listeners: Sequence[Listener], own: config.Settings
) -> ZooKeeper | None:
    """`own` is the validated result of the translation."""
    if not _uses_zookeeper(given, container):
        return None
    between = _find_listeners_of_brokers(given, listeners)
    obstacle = ""
    if secured := [one for one in between if one.protocol != "PLAINTEXT"]:
        obstacle = f"brokers that use {secured[0].protocol} cannot meet through ZooKeeper"
    elif named := [name for name in _OWN_NETWORK if name in container.environ]:
        obstacle = f"brokers that set {named[0]} cannot meet through ZooKeeper"
    elif given.values.get("zookeeper.set.acl", "").lower() == "true":
        obstacle = (
            f"Quorate cannot apply {given.origin('zookeeper.set.acl')} to its list of brokers"
        )
    text = given.take("node.id", "broker.id")
    hints = (own.offsets_topic_replication_factor, own.default_replication_factor)
    return ZooKeeper(
        given.take("zookeeper.connect"),
        between[0].address.host,
        between[0].advertised.host,
        max(*hints, int(text) if text.isdecimal() and int(text) in _LATER_IDS else 1),
        text == str(own.node_id) or "QUORATE_NODE_ID" in container.environ,
        bool(own.authorizer_class_name) or any(one.protocol != "PLAINTEXT" for one in listeners),
        obstacle,
    )


def choose_port(container: Container, listeners: Sequence[Listener], setting: str) -> int:
    """Return a port that Kafka's configuration does not name, and that must not stop the start."""
    row = config.SETTINGS[setting]
    if (named := container.environ.get(row.environment, "")).isdecimal():
        return int(named)
    usual = int(str(row.default))
    return container.reserve_port(0 if any(o.address.port == usual for o in listeners) else usual)


def _list_own_hosts(container: Container, listeners: Sequence[Listener]) -> set[str]:
    return {"localhost", LOOPBACK, container.host_name, *(o.advertised.host for o in listeners)}


def _read_voters(given: Properties) -> dict[int, config.Address]:
    voters = {}
    for text in split(given.take(_VOTERS)):
        try:
            if (match := SEED.fullmatch(text)) is None:
                raise ValueError(f"each voter must be ID@HOST:PORT, not {text!r}")
            voters[int(match["id"])] = config.parse_address(match["address"])
        except ValueError as error:
            raise given.refuse(_VOTERS, str(error)) from None
    return voters


def _refuse_unknown_brokers(given: Properties, own: int, own_hosts: set[str]) -> None:
    """Brokers that would meet through a dynamic quorum must not become separate clusters."""
    has_replicas = any(given.values.get(name, "") not in ("", "1", "-1") for name in _FACTORS)
    has_others = "," in given.values.get(_QUORUM, "") or given.values.get(f"{_VOTERS}.command")
    if own > 1 or has_replicas or has_others:
        raise given.refuse(
            _VOTERS,
            "this broker seems to be one of several, and Quorate cannot find the others through "
            "a dynamic quorum. List all brokers in this variable, even a single one, "
            f"such as 1@kafka1:{_PORT},2@kafka2:{_PORT},3@kafka3:{_PORT}",
        )
    # Ids are unique, so at most one of the brokers that share a meeting place passes this check.
    place = given.values.get(_QUORUM)
    is_shared = place and place.partition(":")[0] not in own_hosts
    if is_shared and given.take("node.id", "broker.id") != "1":
        raise given.refuse(
            "node.id" if "node.id" in given.values else "broker.id",
            "set it to 1 if this is the only broker. Quorate cannot find other brokers through "
            f"{place}, so several brokers must be listed in {given.origin(_VOTERS)}",
        )


def _find_listeners_of_brokers(given: Properties, listeners: Sequence[Listener]) -> list[Listener]:
    """Return the listeners over which Kafka's brokers and controllers would connect."""
    names = ("inter.broker.listener.name", "security.inter.broker.protocol")
    name = given.take(*names).upper()
    found = [one for one in listeners if one.name == (name or "PLAINTEXT")]
    if name and not found:
        setting = names[0] if names[0] in given.values else names[1]
        raise given.refuse(setting, f"there is no listener {name}")
    return [*(found or listeners), *(one for one in listeners if one.is_controller)]


def _secure(given: Properties, container: Container, between: Sequence[Listener]) -> dict[str, str]:
    for listener in between:
        if listener.protocol.startswith("SASL"):
            raise given.refuse(
                "listeners",
                f"brokers would authenticate each other with SASL on {listener.name}, but "
                "Quorate's brokers use certificates. Use an SSL listener between brokers, or set "
                "QUORATE_RPC_SSL_MODE=disabled if you trust all programs in their network",
            )
    secured = next((one for one in between if one.protocol == "SSL"), None)
    return Tls(given, container, secured).between_brokers() if secured else {}
