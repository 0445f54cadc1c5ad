"""Runs inside the namespaces: starts the cluster, then relays connections and provisions volumes.

Progress goes to standard output as lines of `begin <step>`, `ready` or `failed <why>`, until the
cluster serves; the caller of `create` reads them. Afterwards that process may have exited, and
everything is written to logs/keeper.log.
"""

import asyncio
import contextlib
import functools
import http.client
import json
import os
import socket
import threading
import time
import traceback
from typing import Any

from quorate_testbed.local import (
    control_plane,
    daemons,
    dns,
    layout,
    network,
    node,
    pki,
    relay,
    sandbox,
    volumes,
)
from quorate_testbed.local.api import Api, ApiError, Object
from quorate_testbed.progress import BedError

POLL_S = 0.4


def main(listener: socket.socket) -> int:
    """Runs the keeper and returns its exit code."""
    (layout.HOME / "logs").mkdir(exist_ok=True)
    log = os.open(layout.HOME / "logs" / "keeper.log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    os.dup2(log, 2)
    settings = json.loads((layout.HOME / "settings.json").read_text())
    try:
        api = bring_up([layout.Node(number + 1) for number in range(settings["nodes"])], settings)
    except Exception as error:  # noqa: BLE001 - any failure is reported to the caller of `create`
        traceback.print_exc()
        say(f"failed {error!s}".replace("\n", " ⏎ "))
        return 1
    changed = threading.Event()
    for path in (volumes.CLAIMS, volumes.VOLUMES):
        threading.Thread(target=_watch, args=(api, path, changed), daemon=True).start()
    provisioner = volumes.Provisioner(api, layout.HOME / "volumes" / settings["name"])
    asyncio.run(keep(listener, provisioner, changed))
    return 0


def say(line: str) -> None:
    """Report progress to the caller of `create`; the start continues if that process has exited."""
    with contextlib.suppress(OSError):
        os.write(1, f"{line}\n".encode())


def bring_up(nodes: list[layout.Node], settings: dict[str, Any]) -> Api:
    say("begin Network, keys")
    network.create(nodes)
    pki.create(layout.HOME / "pki", len(nodes))
    say("begin Control plane")
    control_plane.start_store()
    api_process = control_plane.start_api()
    runtimes = [(one, node.start_runtime(one)) for one in nodes]
    sandbox.write()
    control_plane.await_api(api_process)
    control_plane.start_controllers()
    say("begin Nodes")
    token = (layout.HOME / "pki" / "admin.token").read_text()
    api = Api("127.0.0.1", layout.API_PORT, layout.HOME / "pki" / "ca.crt", token)
    kubelets = []
    for one, process in runtimes:
        node.await_runtime(one, process)
        sandbox.load(one)
        kubelets.append((one, node.start_kubelet(one, settings["cgroup"], settings["minor"])))
    dns.publish(api)
    volumes.publish(api)
    dns_process = dns.start()
    for number, (one, process) in enumerate(kubelets):
        found = functools.partial(_node, api, one)
        try:
            daemons.await_true(f"{one.name}: registered", found, process)
        except BedError:
            if process.poll() is None:
                raise
            # A kubelet can exit at its start, and systemd would restart it on a real node.
            restarted = node.start_kubelet(one, settings["cgroup"], settings["minor"])
            kubelets[number] = one, restarted
            daemons.await_true(f"{one.name}: registered", found, restarted)
        node.start_proxy(
            one, settings["minor"]
        )  # kube-proxy would wait half a minute for an unregistered node
    for one, process in kubelets:
        ready = functools.partial(_ready, api, one)
        daemons.await_true(f"{one.name}: Ready", ready, process)
    dns.await_ready(dns_process)
    return api


def _node(api: Api, one: layout.Node) -> Object | None:
    try:
        return api.get(f"/api/v1/nodes/{one.name}")
    except ApiError as error:
        if error.status == 404:
            return None
        raise


def _ready(api: Api, one: layout.Node) -> bool:
    """Whether the node is Ready and no longer has the taint of a new node."""
    found = _node(api, one)
    if found is None:
        return False
    conditions = {entry["type"]: entry["status"] for entry in found["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and not found["spec"].get("taints")


async def keep(
    listener: socket.socket, provisioner: volumes.Provisioner, changed: threading.Event
) -> None:
    """Relay and provision for as long as the cluster lives."""
    await relay.serve(listener, "127.0.0.1", layout.API_PORT)
    say("ready")
    null = os.open(os.devnull, os.O_RDWR)
    os.dup2(null, 1)
    await asyncio.to_thread(_provision, provisioner, changed)


def _watch(api: Api, path: str, changed: threading.Event) -> None:
    """Sets `changed` for each event. A new watch reports all objects, so no change is missed."""
    while True:
        # Tests stop the API server.
        with contextlib.suppress(OSError, http.client.HTTPException, ValueError):
            for _ in api.watch(path):
                changed.set()
        time.sleep(POLL_S)


def _provision(provisioner: volumes.Provisioner, changed: threading.Event) -> None:
    while True:
        _report_dead()
        try:
            if changed.is_set():
                changed.clear()
                provisioner.step()
        except Exception:  # noqa: BLE001 - a level-triggered loop: logged, and tried again
            traceback.print_exc()
            provisioner.reconnect()
            changed.set()
        time.sleep(POLL_S)


def _report_dead() -> None:
    """Records which daemons died, since a cluster that lacks one is not used again."""
    file = layout.HOME / layout.DEAD
    names = "\n".join(daemons.dead())
    if names and (not file.exists() or file.read_text() != names):
        file.write_text(names)
