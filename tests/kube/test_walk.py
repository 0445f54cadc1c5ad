"""README and guides, typed one after the other on the cluster of `make demo`.

Each command runs as it stands, in the order of the pages, on what the one before it left. What is
missing for one of them is missing for every reader. Commands that cannot run here are in ELSEWHERE,
each with the test that runs it.
"""

from __future__ import annotations

import os
import re
import shlex
import signal
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from quorate_testbed import demo, pages, paths
from quorate_testbed.terminal import summarize

CLUSTER = "walk"
WALK_S = 1800
"""Some hundred commands, beside other tests, on two slow cores."""
ELSEWHERE = {
    "make dev": ".ci/first-minute",
    ".venv/bin/quorate ": ".ci/first-minute",
    "http://127.0.0.1:8082/topics/orders/records": ".ci/first-minute",
    "make demo": "the first step of this test",
    "make test": "this test is part of make test-full",
    "python3 -m venv": "tests/docs/test_without_kubernetes.py",
    "quorate-broker inspect DIR": "tests/broker/cli/inspection",
    "quorate topics undelete orders --admin": "tests/broker/processes/test_undelete.py",
    "kubectl patch configmap argocd-cm": "tests/gitops, with Argo CD's own code",
    "kubectl apply -f examples/gitops/argo-cd": "tests/kube/test_gitops.py",
    "kubectl apply -f examples/gitops/flux": "tests/gitops, with Flux's own code",
    "metrics.podMonitor.enabled": "needs the Prometheus operator: tests/gitops, tests/charts",
    "quorate retired ": "needs a damaged log: tests/kube/test_retired.py",
    " rescued": "needs a damaged log: tests/kube/test_retired.py",
    "quorate --profile prod": "needs a secured cluster: tests/broker/cli",
    "kafka-client-metrics.sh": "tests/conformance/test_client_metrics.py",
    "kafka-configs.sh": "tests/conformance/test_quotas_tool.py",
    "kafka-consumer-groups.sh": "tests/conformance/test_move_from_kafka.py",
    "kafka-topics.sh": "tests/conformance/test_share_groups.py",
    "client.rack": "needs a pod that knows its zone: tests/conformance/test_three_brokers.py",
    "kubectl quorate renew-certificates": "needs TLS: tests/operator/cli/test_cli.py",
    "kubectl quorate unbind": "needs a lost Kubernetes node: tests/kube/test_nodes.py",
}
MISHAPS = {
    "kubectl quorate topics undelete orders": """python -c '
import json
from confluent_kafka.admin import AdminClient

admin = AdminClient(json.load(open("/bindings/quickstart-app/librdkafka.json")))
admin.delete_topics(["orders"])["orders"].result(60)
'""",
}
"""What has happened to a reader who needs such a command."""
UNTIL_INTERRUPTED = "--watch"
"""Such a command goes on until it is ended, here once it has shown something."""
ANSWERED = {"kubectl quorate recover": "yes"}
"""What is typed when such a command asks."""
IN_A_POD = ("curl", "python")
"""The pages say that these run inside the cluster: here in the pod `client` of the demo."""
READERS_BINDING = "/bindings/kafka"
"""A reader mounts the Secret there. The demo's pod has it in a folder with the Secret's name."""


@dataclass(slots=True)
class Terminal:
    """One shell after the other, each with the variables that `make demo` says to export."""

    home: Path
    exports: str = ":"
    failed: list[str] = field(default_factory=list)

    def type(self, command: str, timeout_s: float = 600) -> str:
        """Run one command; keep what fails, and go on as a reader would."""
        if command.startswith("export "):
            self.exports += f"\n{command}"
        began = time.monotonic()
        process = subprocess.Popen(
            ["bash", "-eu", "-c", f"{self.exports}\n{command}"],
            cwd=paths.REPOSITORY,
            env=os.environ
            | {
                "HOME": str(self.home),
                "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
                "QUORATE_CACHE": str(paths.cache()),
                "QUORATE_CLUSTER": CLUSTER,
                "UV_CACHE_DIR": str(Path("~/.cache/uv").expanduser()),
            },
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )
        output = ""
        with process:
            assert process.stdout is not None
            if UNTIL_INTERRUPTED in command:
                output = process.stdout.readline()
                os.killpg(process.pid, signal.SIGTERM)
            try:
                output += process.communicate(timeout=timeout_s)[0]
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, signal.SIGKILL)
        worked = process.returncode == 0 or (UNTIL_INTERRUPTED in command and bool(output))
        took_s = time.monotonic() - began
        shown = f"$ {command}\n[{took_s:.1f} s, exit code {process.returncode}]\n{output}"
        print(shown)
        if not worked:
            self.failed.append(f"{summarize(command, process.returncode, output)}\n{shown}")
        return output


@pytest.fixture
def terminal(tmp_path: Path) -> Iterator[Terminal]:
    """After `make demo`; afterwards `make demo-down`."""
    found = Terminal(tmp_path)
    try:
        found.type("make demo-down")  # of a run that was killed
        printed = found.type("make demo")
        assert not found.failed, printed
        (exports,) = re.findall(r"^ *(export KUBECONFIG=.*)$", printed, re.MULTILINE)
        found.exports = exports
        yield found
    finally:
        found.exports = ":"
        found.type("make demo-down")
        (paths.REPOSITORY / "quickstart-bundle.tar.gz").unlink(missing_ok=True)


def typed(page: Path) -> Iterator[str]:
    """What a page says to type, in its order: lines of shell, and programs in Python."""
    for block in pages.blocks_of(page):
        if block.language == "python":
            yield f"python -c {shlex.quote(block.text)}"
        elif block.language == "bash":
            yield from (line for line in block.text.splitlines() if line.strip())


def as_typed(command: str) -> str:
    """Where it runs, and with a terminal that answers where it asks."""
    if command.startswith(IN_A_POD):
        in_pod = command.replace(READERS_BINDING, demo.BINDING)
        return f"kubectl exec client -- sh -c {shlex.quote(in_pod)}"
    for start, answer in ANSWERED.items():
        if command.startswith(start):
            return f"echo {answer} | script -qec {shlex.quote(command)} /dev/null"
    return command


@pytest.mark.full
@pytest.mark.timeout(WALK_S)
def test_each_command_of_readme_and_guides_works_where_the_one_before_left_off(
    terminal: Terminal,
) -> None:
    for page in (paths.REPOSITORY / "README.md", *map(pages.path, pages.GUIDES)):
        for command in typed(page):
            if not any(part in command for part in ELSEWHERE):
                if command in MISHAPS:
                    terminal.type(as_typed(MISHAPS[command]))
                terminal.type(as_typed(command))
    assert not terminal.failed, "\n\n".join(terminal.failed)
    settled = terminal.type("kubectl get brokerclusters --all-namespaces --no-headers")
    assert "quickstart" in settled
