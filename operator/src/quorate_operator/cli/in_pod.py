"""Runs a command of `quorate` in a broker's container, so that the plugin implements none of them.

The plugin chooses a pod, adds the address and the certificate, and passes on the output and the
exit code. During an upgrade the pod has the previous release, so the plugin may use only the
commands and options of that release.
"""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Sequence
from typing import Final, NoReturn

import typer

from quorate_operator import model
from quorate_operator.cli import leader
from quorate_operator.cli.talk import NO_KUBECTL, BrokerUnavailable, CommandFailed, Kubectl
from quorate_operator.manifests import security

HEALTH_PATH: Final = "/v1/cluster/health_overview"


def run_quorate(kubectl: Kubectl, name: str, words: Sequence[str]) -> NoReturn:
    """Runs a command that asks no question, in a broker that has joined the cluster `name`."""

    def require_member(namespace: str, pod: str) -> tuple[str, str]:
        if not kubectl.admin(namespace, pod, HEALTH_PATH)["cluster_id"]:
            raise BrokerUnavailable("the broker has not joined the cluster yet")
        return namespace, pod

    namespace, pod = leader.call_leader(kubectl, name, require_member)
    options = [*sign_in(kubectl, namespace, pod), f"--timeout={leader.WAIT_S:.0f}"]
    # Without --stdin, kubectl leaves the input of a calling script alone.
    _exit_with([*kubectl.exec_arguments(namespace, pod), "--", "quorate", *options, *words])


def run_with_input(kubectl: Kubectl, namespace: str, pod: str, command: Sequence[str]) -> NoReturn:
    """Runs a command that may ask the user for a confirmation."""
    is_terminal = sys.stdin.isatty() and sys.stdout.isatty()
    streams = ["--stdin", "--tty"] if is_terminal else ["--stdin"]
    options = sign_in(kubectl, namespace, pod)
    _exit_with([*kubectl.exec_arguments(namespace, pod), *streams, "--", *command, *options])


def _exit_with(arguments: Sequence[str]) -> NoReturn:
    """Runs kubectl on this terminal, and exits with its exit code."""
    try:
        code = subprocess.run(["kubectl", *arguments], check=False).returncode
    except FileNotFoundError:
        raise CommandFailed(NO_KUBECTL) from None
    raise typer.Exit(code)


def sign_in(kubectl: Kubectl, namespace: str, pod: str) -> list[str]:
    """Returns the options that lead to the pod's Admin API, with the pod's admin certificate."""
    names = kubectl.find_tls(namespace, pod)
    if names is None:
        return [f"--admin=127.0.0.1:{model.ADMIN_PORT}"]
    return [
        f"--admin=https://{names.pod_host(pod)}:{model.ADMIN_PORT}",
        f"--cacert={security.DIR}/clients-ca.crt",
        f"--cert={security.DIR}/admin.crt",
        f"--cert-key={security.DIR}/admin.key",
    ]
