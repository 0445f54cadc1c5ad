"""The properties that Kafka would get, and which of them the translation has used.

Kafka's images turn `_` into a dot, `__` into `_` and `___` into `-`. Only the names of listeners
and mechanisms contain the last two, so this module treats all three as a dot.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

from quorate_broker.cli.kafka_image.files import BITNAMI_MOUNTED_CONFIG
from quorate_broker.shared import config
from quorate_broker.shared.config.compatibility import kafka_settings
from quorate_broker.shared.config.loading.load import (
    OTHER_NAMES,
    SERVICE_LINK_NAME,
    SERVICE_LINK_VALUE,
)

PREFIX = "KAFKA_"
BITNAMI_PREFIX = "KAFKA_CFG_"
_BITNAMI_VARIABLES = ("ALLOW_PLAINTEXT_LISTENER", "KAFKA_ENABLE_KRAFT", "KAFKA_KRAFT_CLUSTER_ID")
JAAS_FILE = "java.security.auth.login.config"
_JAVA_OPTIONS = ("JAVA_TOOL_OPTIONS", "EXTRA_ARGS", "KAFKA_JMX_OPTS", "KAFKA_OPTS")
_SECURITY = re.compile(
    r"\b(ssl|m?tls|sasl|jaas|security|auth\w*|acls?|rbac|ldap|kerberos|principal|super"
    r"|encrypt\w*|fips|keystore|truststore)\b"
)
_OF_BROKERS = re.compile(
    rf"confluent\..*|ssl\.\w+\.(filename|credentials)|advertised\.listeners|{JAAS_FILE}"
)
"""What brokers read besides the settings that Quorate has or lists. Kafka ignores other names."""
_OF_CLIENTS = re.compile(
    r"(zookeeper|confluent\.(metrics\.reporter|license|support)).*|(.*\.)?sasl\.jaas\.config"
)
"""The broker has no such connections. A JAAS entry that no listener uses only admits nobody."""
_NOT_OF_KAFKA = ("log.level", "log.format", "log.loggers", "cluster.name")
"""Only Quorate has these settings, so such a variable is meant for an application."""
_NO_SECURITY = re.compile(r"none|(([\w-]+:)?PLAINTEXT(, *|$))+", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Container:
    """What the translation needs from its surroundings."""

    environ: Mapping[str, str]
    host_name: str
    read: Callable[[str], bytes]
    """Returns the content of a file. Raises FileNotFoundError or another OSError."""
    keep: Callable[[str], str]
    """Stores PEM text, and returns its path."""
    choose_folder: Callable[[str], str]
    """Returns the data folder, given the first of `log.dirs` or ""."""
    reserve_port: Callable[[int], int]
    """Returns this port if it is available, or else another one. 0 asks for another one."""


def normalize(name: str) -> str:
    return re.sub(r"[-_.]+", ".", name.lower())


def split(text: str) -> list[str]:
    return [part.strip() for part in text.split(",") if part.strip()]


def describe_ignored(origins: Iterable[str]) -> str:
    return f"These settings for Kafka have no effect here: {', '.join(origins)}"


class Properties:
    """Values by their normalized names. An empty value counts as missing."""

    def __init__(self) -> None:
        self.values: dict[str, str] = {}
        self.is_for_bitnami = False
        self.skipped: list[str] = []
        """The variables that Bitnami's image ignores, because its properties file is mounted."""
        self._origins: dict[str, str] = {}
        self._used: set[str] = set()
        self._ignored: set[str] = set()

    def put(self, name: str, value: str, origin: str) -> None:
        self.values[normalize(name)] = value.strip()
        self._origins[normalize(name)] = origin

    def suggest(self, name: str, value: str) -> None:
        """Set a default, which need not be used."""
        if value and not self.values.get(name):
            self.values[name] = value
            self._used.add(name)

    def origin(self, name: str) -> str:
        """Return the name as the user wrote it, or would write it."""
        is_prefixed = any(one.startswith(BITNAMI_PREFIX) for one in self._origins.values())
        prefix = BITNAMI_PREFIX if is_prefixed else PREFIX
        return self._origins.get(name, prefix + name.upper().replace(".", "_"))

    def take(self, *names: str) -> str:
        """Return the first of these properties that is set, or "", and mark all as used."""
        self._used.update(names)
        return next(filter(None, map(self.values.get, names)), "")

    def ignore(self, names: Iterable[str]) -> None:
        """Declare that these properties may stay unused."""
        self._ignored.update(names)

    def refuse(self, name: str, problem: str) -> config.ConfigError:
        return config.ConfigError((f"{self.origin(name)}: {problem}",))

    def list_unused(self) -> list[str]:
        return sorted(name for name in self.values.keys() - self._used if self.values[name])

    def is_harmless(self, name: str) -> bool:
        """Whether ignoring the property cannot weaken security, whatever its name suggests."""
        is_off = bool(_SECURITY.search(name) and _NO_SECURITY.fullmatch(self.values[name]))
        is_ignored = name in self._ignored or bool(kafka_settings.explain_ignored(name))
        return is_off or is_ignored or bool(_OF_CLIENTS.fullmatch(name))

    def asks_for_security(self, name: str) -> bool:
        has_protocol = name.endswith("listeners") and re.search("SSL|SASL", self.values[name])
        is_known = name in config.SETTINGS or bool(_OF_BROKERS.fullmatch(name))
        is_known |= kafka_settings.find_problem(name, self.values[name]) is not None
        concerns_security = bool(_SECURITY.search(name) or has_protocol)
        return is_known and concerns_security and not self.is_harmless(name)

    def list_security(self) -> list[str]:
        return [self.origin(name) for name in self.list_unused() if self.asks_for_security(name)]

    def configures_broker(self) -> bool:
        """A shared file of variables may contain those of clients, which do not count."""
        if self.is_for_bitnami or self.list_security():
            return True
        return any(
            name in (*OTHER_NAMES, "listeners", "node.id", "advertised.host.name")
            or is_shared_setting(name)
            or kafka_settings.find_problem(name, self.values[name]) is not None
            for name in self.list_unused()
        )


def is_shared_setting(name: str) -> bool:
    """Whether the cluster stores this setting. Such settings have the same meaning in Kafka."""
    is_known = name in config.SETTINGS and name not in _NOT_OF_KAFKA
    return is_known and config.SETTINGS[name].scope is not config.Scope.NODE


def collect(
    files: Mapping[str, Mapping[str, str]],
    environ: Mapping[str, str],
    overrides: Sequence[str] = (),
) -> Properties:
    """Combine the sources. A later one overrides an earlier one."""
    found = Properties()
    for path, values in files.items():
        for name, value in values.items():
            found.put(name, value, f"{name} in {path}")
    has_only_file = f"{BITNAMI_MOUNTED_CONFIG}/server.properties" in files
    # Bitnami's image also has some variables without its prefix, and they override the others.
    for variable in sorted(environ, key=lambda variable: not variable.startswith(BITNAMI_PREFIX)):
        value = environ[variable]
        prefix = BITNAMI_PREFIX
        found.is_for_bitnami |= variable.startswith(prefix) or variable in _BITNAMI_VARIABLES
        is_link = SERVICE_LINK_NAME.fullmatch(variable) or SERVICE_LINK_VALUE.fullmatch(value)
        if is_link or not (variable.startswith(PREFIX) or variable == "CLUSTER_ID"):
            continue
        if has_only_file and variable not in _JAVA_OPTIONS:
            found.skipped.append(variable)
        else:
            found.put(variable.removeprefix(prefix).removeprefix(PREFIX), value, variable)
    for variable in _JAVA_OPTIONS:
        if match := re.search(rf"-D{JAAS_FILE}=+[\"']?([^\s\"']+)", environ.get(variable, "")):
            found.put(JAAS_FILE, match[1], f"{JAAS_FILE} in {variable}")
            found.take(normalize(variable.removeprefix(PREFIX)))
    for name, _, value in (one.partition("=") for one in overrides):
        found.put(name, value, f"--override {name}")
    return found
