"""`kubectl quorate dashboard` with real brokers. A script stands in for kubectl, and reports each
broker's own port as the forwarded port."""

from __future__ import annotations

import base64
import collections
import contextlib
import http.server
import json
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import httpx
import pytest

from quorate_testbed import demo_page, terminal
from quorate_testkit.broker.certificates import Authority
from quorate_testkit.broker.processes import Cluster, eventually

pytestmark = pytest.mark.process

KUBECTL = """#!/bin/sh
cd "$(dirname "$0")"
case "$*" in
*port-forward*broker-0*) echo $$ >forward.pid; cat forward-1; exec sleep 300 ;;
*port-forward*broker-1*) echo $$ >forward.pid; cat forward-2; exec sleep 300 ;;
*"get pod"*) cat pod ;;
*"get configmap orders-ca"*) cat configmap ;;
*"get secret orders-operator"*) cat secret || { echo Forbidden >&2; exit 1; } ;;
*"get brokerclusters"*) cat cluster || { echo 'Error from server (NotFound)' >&2; exit 1; } ;;
*) echo 'Error from server (Forbidden)' >&2; exit 1 ;;
esac
"""


def write_script(path: Path, text: str) -> None:
    path.write_text(text)
    path.chmod(0o755)


def trust(folder: Path, authority: Authority) -> None:
    data = {"ca.crt": authority.certificate.read_text()}
    (folder / "configmap").write_text(json.dumps({"data": data}))


@contextlib.contextmanager
def brokers(
    folder: Path, count: int, authority: Authority | None = None, *more: str
) -> Iterator[Cluster]:
    settings = []
    if authority is not None:
        server = authority.issue("server", hosts=("DNS:*.orders-brokers.shop.svc",))
        settings = [
            "admin.protocol=HTTPS",
            f"ssl.keystore.location={server.certificate}",
            f"ssl.keystore.key.location={server.key}",
            *more,
        ]
    cluster = Cluster(folder / "data", count, settings=settings)
    nodes = [{"pod": f"orders-broker-{n}", "role": "broker", "ready": True} for n in range(count)]
    metadata = {
        "namespace": "shop",
        "labels": {"quorate.dev/cluster": "orders"},
        "annotations": {"quorate.dev/admin-protocol": "HTTPS"} if authority else {},
    }
    (folder / "cluster").write_text(json.dumps({"metadata": metadata, "status": {"nodes": nodes}}))
    (folder / "pod").write_text(json.dumps({"metadata": metadata}))
    for node_id in cluster.brokers:
        port = urlsplit(cluster.url(node_id)).port
        (folder / f"forward-{node_id}").write_text(f"Forwarding from 127.0.0.1:{port} -> 9644\n")
    write_script(folder / "kubectl", KUBECTL)
    write_script(folder / "browser", f'#!/bin/sh\necho "$1" >{folder}/opened\n')
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.stop()


@contextlib.contextmanager
def dashboard(folder: Path, *flags: str) -> Iterator[subprocess.Popen[bytes]]:
    command = [str(terminal.SCRIPTS / "kubectl-quorate"), "dashboard", "orders", *flags]
    environment = {"PATH": f"{folder}:/usr/bin:/bin", "BROWSER": str(folder / "browser")}
    with (
        (folder / "out").open("w") as out,
        (folder / "err").open("w") as err,
        subprocess.Popen(command, env=environment, stdout=out, stderr=err) as process,
    ):
        try:
            yield process
        finally:
            process.terminate()
            sys.stderr.write((folder / "err").read_text())


def wait_for_text(file: Path, text: str) -> str:
    eventually(lambda: (file.exists() and text in file.read_text()) or None, f"{text} in {file}")
    return file.read_text().strip()


def broker_behind(address: str) -> int | None:
    with contextlib.suppress(httpx.TransportError):
        url = address.replace("/ui/", "/v1/node_config")
        return int(httpx.get(url, timeout=30, trust_env=False).json()["node_id"])
    return None


def test_the_address_stays_the_same_when_a_broker_or_a_forward_is_lost(tmp_path: Path) -> None:
    with brokers(tmp_path, 2) as cluster:
        cluster.wait_ready()
        with dashboard(tmp_path) as process:
            address = wait_for_text(tmp_path / "out", "/ui/")
            entrance = wait_for_text(tmp_path / "opened", "/ui/")
            assert httpx.get(entrance, follow_redirects=True, trust_env=False).url == address
            assert httpx.get(entrance, trust_env=False).status_code == 404, "it works once"
            assert broker_behind(address) == 1

            os.kill(int((tmp_path / "forward.pid").read_text()), signal.SIGKILL)
            eventually(lambda: broker_behind(address) == 2 or None, "the second broker")
            cluster.kill(2)
            eventually(lambda: broker_behind(address) == 1 or None, "the first broker")

            (tmp_path / "cluster").unlink()
            cluster.kill(1)
            assert process.wait(60) == 1
            assert (tmp_path / "err").read_text().endswith("(NotFound)\n")


class LossyForward(http.server.BaseHTTPRequestHandler):
    """A forwarded port that closes the connection of the first N requests for the path /N."""

    def do_GET(self) -> None:
        seen = self.server.seen
        seen[self.command, self.path] += 1
        lost = self.path.removeprefix("/")
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        if not lost.isdecimal() or seen[self.command, self.path] > int(lost):
            self.send_response(200 if self.server.is_ready else 503)
            self.end_headers()
            self.wfile.write(body)

    def do_POST(self) -> None:
        self.do_GET()


def test_a_request_without_a_response_is_repeated_only_if_it_changes_nothing(
    tmp_path: Path,
) -> None:
    with (
        brokers(tmp_path, 1),
        http.server.ThreadingHTTPServer(("127.0.0.1", 0), LossyForward) as forward,
        contextlib.ExitStack() as stack,
    ):
        forward.seen = collections.Counter()
        forward.is_ready = True
        threading.Thread(target=forward.serve_forever, daemon=True).start()
        stack.callback(forward.shutdown)
        (tmp_path / "forward-1").write_text(f"Forwarding from 127.0.0.1:{forward.server_port}\n")
        stack.enter_context(dashboard(tmp_path, "--no-browser"))
        address = wait_for_text(tmp_path / "out", "/ui/").removesuffix("ui/")
        browser = stack.enter_context(httpx.Client(base_url=address, trust_env=False, timeout=120))

        assert browser.get("1").status_code == 200
        with pytest.raises(httpx.TransportError):
            browser.post("1")
        assert forward.seen["POST", "/1"] == 1
        assert "kubectl quorate status" in browser.get("9").json()["message"]
        assert forward.seen["GET", "/9"] == 3

        forward.is_ready = False
        wait_for_text(tmp_path / "err", "the broker is not ready")
        with pytest.raises(httpx.TimeoutException):
            browser.post("abandoned", content=b"{}", timeout=httpx.Timeout(120, read=0.1))
        forward.is_ready = True
        assert browser.post("awaited", content=b"{}").text == "{}"
        assert forward.seen["POST", "/abandoned"] == 0


def test_with_tls_only_a_certificate_from_the_clusters_ca_is_accepted(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "ca")
    trust(tmp_path, Authority(tmp_path / "other"))
    with brokers(tmp_path, 1, authority), dashboard(tmp_path, "--no-browser") as process:
        wait_for_text(tmp_path / "err", "certificate is not trusted")
        assert (tmp_path / "out").read_text() == ""
        trust(tmp_path, authority)
        assert broker_behind(wait_for_text(tmp_path / "out", "/ui/")) == 1
        process.terminate()
        assert process.wait(60) == 0
    assert not Path("/proc", (tmp_path / "forward.pid").read_text().strip()).exists()
    assert not (tmp_path / "opened").exists()
    assert "Traceback" not in (tmp_path / "err").read_text()


def test_only_requests_with_the_printed_path_are_signed_in(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "ca")
    trust(tmp_path, authority)
    user = authority.issue("quorate-operator")
    files = {"tls.crt": user.certificate, "tls.key": user.key, "ca.crt": authority.certificate}
    data = {name: base64.b64encode(path.read_bytes()).decode() for name, path in files.items()}
    (tmp_path / "secret").write_text(json.dumps({"data": data}))
    settings = (
        "admin.authentication.required=true",
        "admin.ssl.client.auth=requested",
        f"ssl.truststore.location={authority.certificate}",
    )
    with (
        brokers(tmp_path, 1, authority, *settings),
        dashboard(tmp_path, "--no-browser"),
        httpx.Client(trust_env=False, timeout=30) as browser,
    ):
        address = wait_for_text(tmp_path / "out", "/ui/")
        origin = f"http://{urlsplit(address).netloc}"
        assert browser.get(f"{address}main.js").status_code == 200
        assert "quorate-operator" in browser.get(f"{address}api/views/session").text
        assert browser.get(f"{origin}/ui/api/views/session").status_code == 401
        assert browser.get(f"{origin}/wrong/ui/api/views/session").status_code == 401


def test_a_port_in_use_is_reported(tmp_path: Path) -> None:
    with (
        brokers(tmp_path, 1),
        socket.create_server(("127.0.0.1", 0)) as taken,
        dashboard(tmp_path, f"--port={taken.getsockname()[1]}") as process,
    ):
        assert process.wait(60) == 1
    assert "Choose another port with --port" in (tmp_path / "err").read_text()


def test_the_address_of_the_demo_works_until_the_demo_is_removed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    demo = (
        "from pathlib import Path; from quorate_testbed import demo_page;"
        "print(demo_page.start('demo', Path.cwd() / 'kubectl', Path('unused'), 'orders'))"
    )
    with brokers(tmp_path, 1):
        monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
        try:
            address = subprocess.check_output([sys.executable, "-c", demo], cwd=tmp_path, text=True)
            assert broker_behind(address.strip()) == 1
        finally:
            demo_page.stop("demo")
        eventually(lambda: broker_behind(address.strip()) is None or None, "the port to close")
