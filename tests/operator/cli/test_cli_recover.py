"""`kubectl quorate recover` runs the recovery in a pod that still has its disk."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from quorate_operator.cli import in_pod
from quorate_operator.cli.talk import Kubectl

NODES = [
    {"nodeId": n, "pod": f"orders-broker-{n - 1}", "role": "broker", "ready": False}
    for n in (1, 2, 3)
]
CLUSTER = {"metadata": {"name": "orders", "namespace": "shop"}, "status": {"nodes": NODES}}
KUBECTL = """#!/bin/sh
echo "$@" >> "$0.asked"
case "$*" in
  *"get brokerclusters"*) cat "$0.cluster" ;;
  *"get pod"*) echo '{pod}' ;;
  *port-forward*broker-{survivor}*) exec {python} "$0.py" ;;
  *port-forward*) echo "error: pod is not running" >&2; exit 1 ;;
  *exec*) echo "listed"; exit 2 ;;
esac
"""
ANSWERS = """
import http.server
class Answer(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200); self.end_headers(); self.wfile.write(b'{"cluster_uuid": "c"}')
    def log_message(self, *_): pass
server = http.server.HTTPServer(("127.0.0.1", 0), Answer)
print(f"Forwarding from 127.0.0.1:{server.server_port} -> 9644", flush=True)
server.handle_request()
"""


WITH_TLS = {
    "labels": {"quorate.dev/cluster": "orders"},
    "annotations": {"quorate.dev/admin-protocol": "HTTPS"},
}


def run(
    where: Path, survivor: int, *words: str, command: str = "recover"
) -> tuple[subprocess.CompletedProcess[str], str]:
    kubectl = where / "kubectl"
    kubectl.write_text(KUBECTL.format(survivor=survivor, python=sys.executable, pod="{}"))
    kubectl.chmod(0o755)
    (where / "kubectl.cluster").write_text(json.dumps(CLUSTER))
    (where / "kubectl.py").write_text(ANSWERS)
    environment = os.environ | {"PATH": f"{where}{os.pathsep}{os.environ['PATH']}"}
    program = "from quorate_operator.cli.app import main; main()"
    done = subprocess.run(
        [sys.executable, "-c", program, command, "orders", *words],
        env=environment,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    return done, (where / "kubectl.asked").read_text()


def test_recover_runs_in_a_pod_that_still_has_its_disk_and_returns_its_exit_code(
    tmp_path: Path,
) -> None:
    done, asked = run(tmp_path, 2, "--lost", "1,2", "--begin-empty", "a", "--begin-empty", "b/0")
    assert (done.returncode, done.stdout) == (2, "listed\n"), done.stderr
    assert asked.splitlines()[-1] == (
        "--namespace=shop exec pod/orders-broker-2 --container=broker --stdin -- "
        "quorate-broker recover --lost 1,2 --begin-empty a --begin-empty b/0 --admin=127.0.0.1:9644"
    )


@pytest.mark.parametrize("survivor", [9])
def test_recover_reports_the_error_of_each_pod_if_none_can_run_it(
    tmp_path: Path, survivor: int
) -> None:
    done, asked = run(tmp_path, survivor, "--yes")
    assert done.returncode == 1
    assert "orders-broker-2: error: pod is not running" in done.stderr
    assert " exec " not in asked


def test_in_a_cluster_with_tls_the_command_signs_in_by_a_certificate_of_the_pod() -> None:
    pods = {"metadata": WITH_TLS}
    kubectl = Kubectl(runs=lambda _: json.dumps(pods))
    assert in_pod.sign_in(kubectl, "shop", "orders-broker-2") == [
        "--admin=https://orders-broker-2.orders-brokers.shop.svc:9644",
        "--cacert=/etc/quorate-tls/clients-ca.crt",
        "--cert=/etc/quorate-tls/admin.crt",
        "--cert-key=/etc/quorate-tls/admin.key",
    ]


def test_retired_passes_its_words_to_the_command_in_a_broker(tmp_path: Path) -> None:
    done, asked = run(tmp_path, 1, "delete", "2", "--yes", "-n", "shop", command="retired")
    assert (done.returncode, done.stdout) == (2, "listed\n"), done.stderr
    assert asked.splitlines()[-1] == (
        "--namespace=shop --namespace=shop exec pod/orders-broker-1 --container=broker --stdin -- "
        "quorate retired delete 2 --yes --admin=127.0.0.1:9644"
    )
