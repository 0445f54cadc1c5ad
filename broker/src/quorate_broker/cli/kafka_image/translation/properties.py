"""The properties that Kafka would get, and which of them the translation has used.

Kafka's images turn `_` into a dot, `__` into `_` and `___` into `-`. Only the names of listeners
and mechanisms contain the last two, so this module treats all three as a dot.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable, Iterable, Mapping, Sequence

from quorate_broker.shared import config
from quorate_broker.shared.config.compatibility import kafka_settings
from quorate_broker.shared.config.loading.load import OTHER_NAMES

PREFIX = "KAFKA_"
JAAS_FILE = "java.security.auth.login.config"
_JAVA_OPTIONS = ("JAVA_TOOL_OPTIONS", "EXTRA_ARGS", "KAFKA_JMX_OPTS", "KAFKA_OPTS")
_SECURITY = re.compile(
    r"\b(ssl|m?tls|sasl|jaas|security|auth\w*|acls?|rbac|ldap|kerberos|principal|super"
    r"|encrypt\w*|fips|keystore|truststore)\b"
)
_OTHER_SERVICES = ("zookeeper.", "jmx.", "log4j.", "confluent.metrics.reporter.")
"""The broker has no such connections, so they need no protection."""
_NO_SECURITY = re.compile(r"none|(([\w-]+:)?PLAINTEXT(, *|$))+", re.IGNORECASE)


@dataclasses.dataclass(frozen=True, slots=True)
class Container:
    """What the translation needs from its surroundings."""

    environ: Mapping[str, str]
    host_name: str
    default_folder: str
    read: Callable[[str], bytes]
    """Returns the content of a file. Raises OSError."""
    keep: Callable[[str], str]
    """Stores PEM text, and returns its path."""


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
        self._origins: dict[str, str] = {}
        self._used: set[str] = set()
        self._ignored: set[str] = set()

    def put(self, name: str, value: str, origin: str) -> None:
        self.values[normalize(name)], self._origins[normalize(name)] = value.strip(), origin

    def origin(self, name: str) -> str:
        """Return the name as the user wrote it, or would write it."""
        return self._origins.get(name, PREFIX + name.upper().replace(".", "_"))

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
        return is_off or is_ignored or name.startswith(_OTHER_SERVICES)

    def asks_for_security(self, name: str) -> bool:
        has_protocol = name.endswith("listeners") and re.search("SSL|SASL", self.values[name])
        return bool(_SECURITY.search(name) or has_protocol) and not self.is_harmless(name)

    def list_security(self) -> list[str]:
        return [self.origin(name) for name in self.list_unused() if self.asks_for_security(name)]

    def configures_broker(self) -> bool:
        """A shared file of variables may contain those of clients, which do not count."""
        return bool(self.list_security()) or any(
            name in (*OTHER_NAMES, "listeners", "node.id")
            or is_shared_setting(name)
            or kafka_settings.find_problem(name, self.values[name]) is not None
            for name in self.list_unused()
        )


def is_shared_setting(name: str) -> bool:
    """Whether the cluster stores this setting. Such settings have the same meaning in Kafka."""
    return name in config.SETTINGS and config.SETTINGS[name].scope is not config.Scope.NODE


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
    for variable, value in environ.items():
        if variable.startswith(PREFIX) or variable == "CLUSTER_ID":
            found.put(variable.removeprefix(PREFIX), value, variable)
    for variable in _JAVA_OPTIONS:
        if match := re.search(rf"-D{JAAS_FILE}=+[\"']?([^\s\"']+)", environ.get(variable, "")):
            found.put(JAAS_FILE, match[1], f"{JAAS_FILE} in {variable}")
            found.take(normalize(variable.removeprefix(PREFIX)))
    for name, _, value in (one.partition("=") for one in overrides):
        found.put(name, value, f"--override {name}")
    return found
