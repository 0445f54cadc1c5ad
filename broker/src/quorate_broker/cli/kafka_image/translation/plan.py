"""Translates all properties, and validates the result as any other configuration."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Iterator, Sequence

from quorate_broker.cli.kafka_image.translation import listeners, membership, properties, sasl
from quorate_broker.cli.kafka_image.translation.listeners import Listener
from quorate_broker.cli.kafka_image.translation.properties import Container, Properties
from quorate_broker.cli.kafka_image.translation.tls import Tls
from quorate_broker.shared import config
from quorate_broker.shared.config.compatibility import kafka_settings
from quorate_broker.shared.config.loading.mistakes import Source

SUBFOLDER = "quorate"
NODE_SETTINGS = ("authorizer.", "super.users", "allow.everyone.", "sasl.oauthbearer.")
"""The beginnings of the node's settings that have the same meaning in Kafka."""
RENAMED = (
    ("broker.rack", "rack", 1),
    ("log.retention.minutes", "log.retention.ms", 60_000),
    ("log.roll.hours", "log.roll.ms", 3_600_000),
    ("log.message.timestamp.difference.max.ms", "log.message.timestamp.before.max.ms", 1),
    ("log.message.timestamp.difference.max.ms", "log.message.timestamp.after.max.ms", 1),
)
"""Kafka's name, Quorate's name, and the factor between their units."""
AUTHORIZERS = dict.fromkeys(
    ("kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer"),
    "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
)
HTTP_PORTS = ("admin", "proxy", "registry")
_UNAPPLIED = (
    "asks for security that would not take effect, because Quorate lacks this setting or no "
    "listener uses it; remove it, or correct the listeners"
)


@dataclasses.dataclass(frozen=True, slots=True)
class Plan:
    settings: config.Settings
    folder: str
    """The first of Kafka's `log.dirs`."""
    users: dict[str, str] = dataclasses.field(repr=False)
    notes: list[str]


def make(given: Properties, container: Container) -> Plan:
    """QUORATE_… variables override the translation. Raises ConfigError."""
    every = listeners.read(given, container.host_name)
    served = [one for one in every if not one.is_controller]
    values, notes = membership.translate(given, container, every)
    folders = properties.split(given.take("log.dirs", "log.dir"))
    folder, *others = folders or [container.default_folder]
    if others:
        notes.append(f"A broker has one data directory, so only {folder} is used")
    values["data.dir"] = f"{folder}/{SUBFOLDER}"
    values["listeners"] = json.dumps([_to_table(given, container, one) for one in served])
    values |= _protect_http(served) | dict(_take_settings(given))
    users = sasl.read_users(given, container, every)
    if given.values.get("security.protocol") in {one.protocol for one in served}:
        given.ignore(["security.protocol"])  # only clients have this setting
    overrides = [
        f"{name}={text}"
        for name, text in values.items()
        if config.SETTINGS[name].environment not in container.environ
    ]
    settings, mistakes = config.check(None, container.environ, overrides)
    if problems := (*_check_unused(given), *(_explain(given, one) for one in mistakes)):
        raise config.ConfigError(problems)
    if unused := given.list_unused():
        notes.append(properties.describe_ignored(map(given.origin, unused)))
    return Plan(settings, folder, users, notes)


def _to_table(given: Properties, container: Container, listener: Listener) -> dict[str, object]:
    table: dict[str, object] = {
        "name": listener.name,
        "host": listener.address.host,
        "port": listener.address.port,
        "advertised": str(listener.advertised),
        "protocol": listener.protocol,
    }
    if listener.protocol.endswith("SSL"):
        table |= Tls(given, container, listener).for_clients()
    if listener.protocol.startswith("SASL"):
        table["sasl.enabled.mechanisms"] = ",".join(sasl.read_mechanisms(given, listener))
    return table


def _protect_http(served: Sequence[Listener]) -> dict[str, str]:
    """Kafka has no HTTP ports, so they must not admit a client that its listeners would refuse."""
    values = {"http.host.check.always": "true"}
    is_secured = any(one.protocol != "PLAINTEXT" for one in served)
    if is_secured or not any(one.address.host in ("0.0.0.0", "::") for one in served):
        values |= {f"{port}.host": membership.LOOPBACK for port in HTTP_PORTS}
    if is_secured:
        values |= {f"{port}.authentication.required": "true" for port in HTTP_PORTS}
    return values


def _take_settings(given: Properties) -> Iterator[tuple[str, str]]:
    """A later value overrides an earlier one, as milliseconds override minutes in Kafka."""
    for theirs, ours, factor in RENAMED:
        if text := given.take(theirs):
            yield ours, str(int(text) * factor) if factor > 1 and text.isdecimal() else text
    if given.values.get("log.retention.ms") or given.values.get("log.retention.minutes"):
        given.take("log.retention.hours")
    for name in given.list_unused():
        is_same = name in config.SETTINGS and name.startswith(NODE_SETTINGS)
        if is_same or properties.is_shared_setting(name):
            text = given.take(name)
            yield name, AUTHORIZERS.get(text, text)


def _check_unused(given: Properties) -> Iterator[str]:
    for name in given.list_unused():
        if given.asks_for_security(name):
            yield f"{given.origin(name)}: {_UNAPPLIED}"
        elif not given.is_harmless(name) and (
            problem := kafka_settings.find_problem(name, given.values[name])
        ):
            yield f"{given.origin(name)}: {problem}"


def _explain(given: Properties, mistake: config.Mistake) -> str:
    if mistake.place.source is not Source.COMMAND_LINE:
        return str(mistake)
    name = mistake.setting
    return f"{given.origin(name) if name in given.values else name}: {mistake.text}"
