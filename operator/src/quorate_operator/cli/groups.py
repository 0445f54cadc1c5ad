"""`kubectl quorate explain group NAME`: shows why a consumer group makes no progress.

The brokers diagnose the group and write the messages. This module only displays them. Read next:
`app.py`.
"""

from __future__ import annotations

from typing import Any, Final

from rich.console import Group, RenderableType
from rich.text import Text

from quorate_operator.cli import shared
from quorate_operator.cli.talk import CommandFailed, Kubectl

Json = dict[str, Any]
WORD: Final = "group"
"""The subcommand in `kubectl quorate explain group NAME`."""
USAGE: Final = (
    f"explain takes the name of a BrokerCluster, or `{WORD}` and the name of a consumer group"
)


def find_cluster_name(kubectl: Kubectl, name: str) -> str:
    """Returns `name`, or the name of the only cluster if `name` is empty."""
    if name:
        return name
    found: list[Json] = kubectl.clusters()
    if len(found) != 1:
        names = ", ".join(one["metadata"]["name"] for one in found)
        raise CommandFailed(
            f"the namespace has {len(found)} BrokerClusters: name one of them with --cluster"
            f" ({names})"
            if found
            else "the namespace has no BrokerCluster: add --namespace"
        )
    return str(found[0]["metadata"]["name"])


def fetch(kubectl: Kubectl, namespace: str, pod: str, group: str) -> Json:
    """Fetches the brokers' diagnosis of the group."""
    found: Json = kubectl.admin(namespace, pod, shared.group_path(group))
    return found


def text(found: Json) -> RenderableType:
    """Formats the diagnosis: the summary first, then each finding with its advice below it."""
    return Group(*(Text(*line) for line in shared.explain_group(found)))
