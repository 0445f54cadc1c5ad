"""`kubectl quorate explain group NAME`: shows why a consumer group makes no progress.

The brokers diagnose the group and write the messages. This module only displays them. Read next:
`app.py`.
"""

from __future__ import annotations

from typing import Any, Final
from urllib.parse import quote

from rich.console import Group, RenderableType
from rich.text import Text

from quorate_operator.cli.talk import CommandFailed, Kubectl

Json = dict[str, Any]
WORD: Final = "group"
"""The subcommand in `kubectl quorate explain group NAME`."""
MAX_LISTED_MEMBERS: Final = 20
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
    path = f"/v1/groups/{quote(group, safe='')}"
    found: Json = kubectl.admin(namespace, pod, path)
    return found


def text(found: Json) -> RenderableType:
    """Formats the diagnosis: the summary first, then each finding with its advice below it."""
    first, *others = found["findings"]
    lines = [Text(first["message"], style="bold")]
    for one in others:
        lines.append(Text(f"  {one['message']}"))
        if one["advice"]:
            lines.append(Text(f"    {one['advice']}", "yellow"))
    members = found["members"]
    lines += [Text(_member(one)) for one in members[:MAX_LISTED_MEMBERS]]
    if len(members) > MAX_LISTED_MEMBERS:
        lines.append(
            Text(f"  and {len(members) - MAX_LISTED_MEMBERS} more members (-o json has all)")
        )
    return Group(*lines)


def _member(one: Json) -> str:
    """Formats a member. Clients choose their own client IDs and instance IDs, so control characters
    are replaced."""
    name = f"{one['instance_id'] or one['client_id']} on {one['client_host']}"
    parts = [f"{topic} {_ranges(numbers)}" for topic, numbers in one["partitions"].items()]
    line = f"  {name} has {'; '.join(parts) or 'no partition'}"
    return "".join(each if each.isprintable() else "\N{REPLACEMENT CHARACTER}" for each in line)


def _ranges(numbers: list[int]) -> str:
    """Formats numbers as ranges, for example `0-3, 7` for 0, 1, 2, 3 and 7."""
    runs: list[list[int]] = []
    for number in sorted(numbers):
        if runs and number == runs[-1][-1] + 1:
            runs[-1][1:] = [number]
        else:
            runs.append([number])
    return ", ".join("-".join(map(str, run)) for run in runs)
