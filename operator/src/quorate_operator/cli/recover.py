"""`kubectl quorate recover`: recovers a cluster that has permanently lost a majority of its disks.

`quorate recover` does the work in the container of a surviving broker. This module only finds such
a broker and attaches the terminal to it. The operator is not needed. Once the cluster runs again,
the operator replaces the lost brokers as usual.
"""

from __future__ import annotations

from typing import Annotated, Any, Final

import typer

from quorate_operator.cli import in_pod
from quorate_operator.cli.options import Context, Namespace
from quorate_operator.cli.talk import CommandFailed, Kubectl

COMMAND: Final = ("quorate-broker", "recover")
"""It calls `quorate recover`, and exits with code 2 instead of 1 if the user does not confirm."""


def recover(  # noqa: PLR0913 - one parameter per command-line option
    name: Annotated[str, typer.Argument(help="Name of the BrokerCluster.")],
    lost: Annotated[
        str,
        typer.Option(
            help=(
                "IDs of the brokers whose disks are lost, such as 2,3 (the pods NAME-broker-1"
                " and NAME-broker-2)."
            )
        ),
    ] = "",
    begin_empty: Annotated[
        list[str] | None,
        typer.Option(
            help=(
                "Recreate these partitions empty if all their replicas are lost: TOPIC, TOPIC/0 or"
                " '*'."
            )
        ),
    ] = None,
    yes: Annotated[bool, typer.Option("--yes", help="Do not ask for confirmation.")] = False,
    namespace: Namespace = "",
    context: Context = "",
) -> None:
    """Continue with the remaining disks when a majority is permanently lost.

    Lists what may be missing, then asks for confirmation. Works without the operator, too.
    """
    kubectl = Kubectl(namespace, context)
    cluster = kubectl.cluster(name)
    where = cluster["metadata"]["namespace"]
    pod = _survivor(kubectl, cluster)
    command = [
        *COMMAND,
        *(["--lost", lost] if lost else []),
        *(word for one in begin_empty or () for word in ("--begin-empty", one)),
        *(["--yes"] if yes else []),
    ]
    in_pod.run_with_input(kubectl, where, pod, command)


def _survivor(kubectl: Kubectl, cluster: dict[str, Any]) -> str:
    """Finds a pod whose broker has the cluster's data. A broker with an empty disk has no cluster
    id."""
    nodes = cluster.get("status", {}).get("nodes", [])
    pods = [one["pod"] for one in nodes if one["role"] == "broker"]
    reasons = []
    for pod in pods:
        try:
            kubectl.admin(cluster["metadata"]["namespace"], pod, "/v1/cluster/uuid")
        except CommandFailed as error:
            reasons.append(f"{pod}: {error}")
        else:
            return str(pod)
    said = "".join(f"\n  {reason}" for reason in reasons)
    raise CommandFailed(
        f"{cluster['metadata']['name']}: no running broker has the cluster's data. "
        f"Start one with its old volume, then repeat the command{said}"
    )
