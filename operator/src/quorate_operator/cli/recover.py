"""`kubectl quorate recover`: recovers a cluster that has permanently lost a majority of its disks.

The broker's own command, `quorate-broker recover`, does the work in the container of a surviving
broker. This module only finds such a broker and attaches the terminal to it. The operator is not
needed. Once the cluster runs again, the operator replaces the lost brokers as usual.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Sequence
from typing import Annotated, Any, Final, NoReturn

import typer

from quorate_operator import model
from quorate_operator.cli.options import Context, Namespace
from quorate_operator.cli.talk import NO_KUBECTL, CommandFailed, Kubectl
from quorate_operator.manifests import security

CONTAINER: Final = "broker"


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
        "quorate-broker",
        "recover",
        *sign_in(kubectl, where, pod),
        *(["--lost", lost] if lost else []),
        *(word for one in begin_empty or () for word in ("--begin-empty", one)),
        *(["--yes"] if yes else []),
    ]
    run_in_pod(context, where, pod, command)


def run_in_pod(context: str, namespace: str, pod: str, command: Sequence[str]) -> NoReturn:
    """Runs a command in a broker's container with this terminal, and exits with its exit code."""
    is_terminal = sys.stdin.isatty() and sys.stdout.isatty()
    words = [
        "kubectl",
        *([f"--context={context}"] if context else []),
        f"--namespace={namespace}",
        "exec",
        f"pod/{pod}",
        f"--container={CONTAINER}",
        "--stdin",
        *(["--tty"] if is_terminal else []),
        "--",
        *command,
    ]
    try:
        code = subprocess.run(words, check=False).returncode
    except FileNotFoundError:
        raise CommandFailed(NO_KUBECTL) from None
    raise typer.Exit(code)


def sign_in(kubectl: Kubectl, namespace: str, pod: str) -> list[str]:
    """Returns the TLS arguments of the command, which use the admin certificate in the pod."""
    names = kubectl.find_tls(namespace, pod)
    if names is None:
        return []
    return [
        f"--admin=https://{names.pod_host(pod)}:{model.ADMIN_PORT}",
        f"--cacert={security.DIR}/clients-ca.crt",
        f"--cert={security.DIR}/admin.crt",
        f"--cert-key={security.DIR}/admin.key",
    ]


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
