"""Checks whether an operator still manages a cluster. The cluster's status cannot show this,
because the status simply stops changing when the operator is gone.

The check uses two sources, as far as the user's permissions allow:

    the lease      shows when the operator last ran. `status.operator` names the lease. The
                   fallback is the lease `quorate-operator`, which every Helm release renews.
    the brokers    count the operator's open watch requests (`quorate_admin_watchers`), and report
                   how long they have had no such request. A running operator always has a
                   watch request open at each broker.

If neither source can be read, nothing is reported.
"""

from __future__ import annotations

import datetime
import json
from typing import Any, Final

from quorate_operator.cli.talk import CommandFailed, Kubectl
from quorate_operator.settings import LEASE_NAME

Json = dict[str, Any]
ABSENT_AFTER_S: Final = 60.0
"""The time after which the operator counts as absent. It is longer than any failover."""
UNWATCHED: Final = "quorate_admin_unwatched_seconds"
IMPACT: Final = (
    "The status has not been updated since then. Brokers still serve clients and elect leaders, "
    "but changes to the spec are not applied, and no broker is restarted or replaced."
)


def find_absence(kubectl: Kubectl, cluster: Json | None, now: datetime.datetime) -> str:
    """Returns a warning that says when an operator last managed the cluster, and what to check.

    Returns "" if an operator manages it.

    If `cluster` is None, only the fallback lease is checked.
    """
    named = (cluster or {}).get("status", {}).get("operator", "")
    lease = _named_lease(kubectl, named) if named else _newest_lease(kubectl)
    if lease is not None:
        since = datetime.datetime.fromisoformat(lease["spec"]["renewTime"])
        if (now - since).total_seconds() > ABSENT_AFTER_S:
            return _describe_lease(lease, since)
    if cluster is None:
        return ""
    idle_s = _unwatched_s(kubectl, cluster)
    return _describe_cluster(cluster, now, idle_s) if idle_s > ABSENT_AFTER_S else ""


def _named_lease(kubectl: Kubectl, named: str) -> Json | None:
    """Returns the lease, or None if it is missing or the user may not read it."""
    namespace, _, name = named.partition(" ")[0].partition("/")
    try:
        found: Json = json.loads(
            kubectl("get", "lease", name, f"--namespace={namespace}", "--output=json")
        )
    except CommandFailed:
        return None
    return found if found.get("spec", {}).get("renewTime") else None


def _newest_lease(kubectl: Kubectl) -> Json | None:
    """Returns the newest lease, or None if there is none or the user may not list leases of other
    namespaces.
    """
    words = ("leases", "--all-namespaces", f"--field-selector=metadata.name={LEASE_NAME}")
    try:
        found: list[Json] = json.loads(kubectl("get", *words, "--output=json"))["items"]
    except CommandFailed:
        return None
    dated = [one for one in found if one.get("spec", {}).get("renewTime")]
    return max(dated, key=lambda lease: str(lease["spec"]["renewTime"]), default=None)


def _unwatched_s(kubectl: Kubectl, cluster: Json) -> float:
    """Returns the time since any broker was last watched, or 0 if no broker can report it."""
    nodes = cluster.get("status", {}).get("nodes", [])
    for node in nodes:
        if node["role"] != "broker" or not node["ready"]:
            continue
        try:
            page = kubectl.admin_text(cluster["metadata"]["namespace"], node["pod"], "/metrics")
        except CommandFailed:
            continue
        values = [line.split()[1] for line in page.splitlines() if line.startswith(UNWATCHED + " ")]
        return float(values[0]) if values else 0.0
    return 0.0


def _describe_lease(lease: Json, since: datetime.datetime) -> str:
    namespace = lease["metadata"]["namespace"]
    name = lease["metadata"]["name"]
    return (
        f"No operator has run since {since:%Y-%m-%d %H:%M:%S} UTC: its lease {namespace}/{name}"
        f" has not been renewed. {IMPACT} To find the cause, run kubectl get"
        f" deployments,pods,events --namespace {namespace}"
    )


def _describe_cluster(cluster: Json, now: datetime.datetime, idle_s: float) -> str:
    since = now - datetime.timedelta(seconds=idle_s)
    namespace = cluster["metadata"]["namespace"]
    return (
        f"No operator has managed this cluster since {since:%Y-%m-%d %H:%M:%S} UTC. {IMPACT} "
        f"Either no operator is running, or its watchNamespaces do not include {namespace}, or it "
        "cannot reach port 9644 of the brokers. To find the cause, run kubectl get deployments "
        "--all-namespaces --selector app.kubernetes.io/name=quorate-operator"
    )
