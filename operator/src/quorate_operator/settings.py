"""The operator's settings: each is a flag and an environment variable. The flag takes precedence.

The chart sets the variables. An empty variable counts as unset.

Read next: `clients/access.py`, which selects the Kubernetes cluster; `__main__.py`.
"""

from __future__ import annotations

import argparse
import dataclasses
import os
import re
import socket
from collections.abc import Mapping, Sequence
from typing import Final

import pydantic

from quorate_operator import VERSION
from quorate_operator.facts import DefaultImage
from quorate_operator.model.base import DefaultRequests

DEFAULT_ROLLOUTS: Final = 1
DEFAULT_REQUESTS: Final = (
    '{"broker": {"cpu": "200m", "memory": "256Mi"}, "flanking": {"cpu": "50m", "memory": "128Mi"}}'
)
LEVELS: Final = ("debug", "info", "warning", "error")
LEASE_NAME: Final = "quorate-operator"
"""The default name of the lease."""
_LABEL: Final = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")
_NAME: Final = re.compile(r"[a-z0-9]([-.a-z0-9]{0,251}[a-z0-9])?")


class SettingsError(Exception):
    """A setting that cannot be used; the message names it."""


@dataclasses.dataclass(frozen=True, slots=True)
class Option:
    """A setting of the operator, with its flag and environment variable."""

    flag: str
    variable: str
    default: str
    metavar: str
    help: str

    @property
    def name(self) -> str:
        """The option's attribute name in argparse."""
        return self.flag.removeprefix("--").replace("-", "_")


OPTIONS: Final = (
    Option(
        "--namespaces",
        "QUORATE_OPERATOR_NAMESPACES",
        "",
        "A,B",
        "namespaces whose BrokerClusters are managed; default: all",
    ),
    Option(
        "--broker-repository",
        "QUORATE_OPERATOR_BROKER_REPOSITORY",
        "quorate-broker",
        "IMAGE",
        "broker image for BrokerClusters that do not specify one",
    ),
    Option("--broker-tag", "QUORATE_OPERATOR_BROKER_TAG", VERSION, "TAG", "tag of that image"),
    Option(
        "--default-requests",
        "QUORATE_OPERATOR_DEFAULT_REQUESTS",
        DEFAULT_REQUESTS,
        "JSON",
        "CPU and memory requests of new BrokerClusters that set none, or {} for no requests",
    ),
    Option(
        "--rollouts",
        "QUORATE_OPERATOR_ROLLOUTS",
        str(DEFAULT_ROLLOUTS),
        "N",
        "maximum number of BrokerClusters in a rolling update at the same time",
    ),
    Option("--log-level", "QUORATE_OPERATOR_LOG_LEVEL", "info", "LEVEL", ", ".join(LEVELS)),
    Option(
        "--http-port",
        "QUORATE_OPERATOR_HTTP_PORT",
        "8080",
        "PORT",
        "port of /livez, /readyz and /metrics",
    ),
    Option(
        "--lease-namespace",
        "QUORATE_OPERATOR_LEASE_NAMESPACE",
        "",
        "NAMESPACE",
        "namespace of the lease; default: that of the pod, or of the kubeconfig's context",
    ),
    Option(
        "--lease-name",
        "QUORATE_OPERATOR_LEASE_NAME",
        LEASE_NAME,
        "NAME",
        "lease that decides which of several operators is active",
    ),
    Option(
        "--identity",
        "QUORATE_OPERATOR_POD",
        "",
        "NAME",
        "name of this process in the lease; default: host name and process id",
    ),
    Option(
        "--kubeconfig",
        "KUBECONFIG",
        "",
        "FILE",
        "kubeconfig file for running outside a cluster; default: ~/.kube/config, which needs --yes",
    ),
    Option(
        "--context",
        "QUORATE_OPERATOR_CONTEXT",
        "",
        "NAME",
        "context of the kubeconfig; default: its current one",
    ),
)


@dataclasses.dataclass(frozen=True, slots=True)
class KubeTarget:
    """Selects the Kubernetes cluster. The default is the cluster that the pod runs in, or else the
    cluster in the user's kubeconfig."""

    kubeconfig: str = ""
    is_flag: bool = False
    """Whether the kubeconfig was given as a flag, which overrides the pod's own cluster."""
    context: str = ""
    confirmed: bool = False
    """Whether `--yes` confirmed the use of the user's default kubeconfig."""


@dataclasses.dataclass(frozen=True, slots=True)
class Settings:
    namespaces: tuple[str, ...]
    """The namespaces in which clusters are managed; empty means all namespaces."""
    image: DefaultImage
    http_port: int
    log_level: str
    lease_namespace: str
    """The lease's namespace; empty for this process's own namespace (`clients/access.py`)."""
    lease_name: str
    identity: str
    """The name of this process in the lease."""
    rollouts: int
    """The maximum number of clusters that roll out at the same time."""
    reach: KubeTarget = KubeTarget()


def parser() -> argparse.ArgumentParser:
    found = argparse.ArgumentParser(
        "quorate-operator",
        description="Runs Quorate clusters on Kubernetes, until SIGTERM.",
        epilog="Each flag has an environment variable, named in [brackets]; the flag takes "
        "precedence.",
        allow_abbrev=False,
    )
    found.add_argument("--version", action="store_true", help="print the version")
    found.add_argument(
        "--yes",
        action="store_true",
        help="outside of a cluster: act on the current context of ~/.kube/config",
    )
    for option in OPTIONS:
        default = f"; default: {option.default}" if option.default else ""
        text = f"{option.help}{default} [{option.variable}]"
        found.add_argument(option.flag, metavar=option.metavar, help=text)
    return found


def load(environ: Mapping[str, str], arguments: Sequence[str] = ()) -> Settings:
    """Loads the settings from the environment and the command line, which may include `--yes`."""
    given = parser().parse_args(arguments)
    chosen = {one.name: _value(one, getattr(given, one.name), environ) for one in OPTIONS}
    source = {
        one.name: one.variable if getattr(given, one.name) is None else one.flag for one in OPTIONS
    }
    requests = _requests(chosen["default_requests"], source["default_requests"])
    return Settings(
        namespaces=_namespaces(chosen["namespaces"], source["namespaces"]),
        image=DefaultImage(chosen["broker_repository"], chosen["broker_tag"], requests=requests),
        http_port=_number(chosen["http_port"], source["http_port"], "a port", 0, 65535),
        log_level=_level(chosen["log_level"], source["log_level"]),
        lease_namespace=_check_name(chosen["lease_namespace"], source["lease_namespace"], _LABEL),
        lease_name=_check_name(chosen["lease_name"], source["lease_name"], _NAME),
        rollouts=_number(chosen["rollouts"], source["rollouts"], "a number of clusters", 1, 10**6),
        identity=chosen["identity"] or f"{socket.gethostname()}-{os.getpid()}",
        reach=KubeTarget(
            kubeconfig=chosen["kubeconfig"],
            is_flag=given.kubeconfig is not None,
            context=chosen["context"],
            confirmed=given.yes,
        ),
    )


def _value(option: Option, given: str | None, environ: Mapping[str, str]) -> str:
    return given if given is not None else environ.get(option.variable) or option.default


def _namespaces(text: str, source: str) -> tuple[str, ...]:
    names = tuple(name.strip() for name in text.split(",") if name.strip())
    return tuple(_check_name(name, source, _LABEL) for name in names)


def _check_name(text: str, source: str, pattern: re.Pattern[str]) -> str:
    if text and not pattern.fullmatch(text):
        raise SettingsError(f"{source}: {text[:80]!r} is not a valid Kubernetes name")
    return text


def _number(text: str, source: str, what: str, least: int, most: int) -> int:
    if not text.isdecimal() or not least <= int(text[:10]) <= most:
        raise SettingsError(f"{source} must be {what} from {least} to {most}, not {text[:80]!r}")
    return int(text)


def _requests(text: str, source: str) -> str:
    try:
        found = DefaultRequests.model_validate_json(text)
    except pydantic.ValidationError:
        message = f"{source} must be JSON such as {DEFAULT_REQUESTS}, not {text[:80]!r}"
        raise SettingsError(message) from None
    return found.model_dump_json() if found.broker or found.flanking else ""


def _level(text: str, source: str) -> str:
    if text not in LEVELS:
        raise SettingsError(f"{source} must be one of {', '.join(LEVELS)}, not {text[:80]!r}")
    return text
