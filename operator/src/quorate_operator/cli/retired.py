"""`kubectl quorate retired`: runs `quorate retired` in a broker's container.

Any broker passes a request on to the broker that has the files.
"""

from __future__ import annotations

from typing import Annotated

import typer

from quorate_operator.cli import in_pod
from quorate_operator.cli.leader import call_leader
from quorate_operator.cli.options import Context, Namespace
from quorate_operator.cli.talk import Kubectl


def retired(
    name: Annotated[str, typer.Argument(help="Name of the BrokerCluster.")],
    words: Annotated[
        list[str] | None,
        typer.Argument(help="A command of `quorate retired`, with its arguments (default: list)."),
    ] = None,
    namespace: Namespace = "",
    context: Context = "",
) -> None:
    """List, read or delete the files that brokers have set aside in their volumes."""
    kubectl = Kubectl(namespace, context)

    def find_member(where: str, pod: str) -> tuple[str, str]:
        kubectl.admin(where, pod, "/v1/retired")  # a broker that is not ready can answer too
        return where, pod

    where, pod = call_leader(kubectl, name, find_member)
    in_pod.run_with_input(kubectl, where, pod, ["quorate", "retired", *(words or ["list"])])
