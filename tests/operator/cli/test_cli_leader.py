"""Commands of `kubectl quorate` that need the leader, while brokers restart."""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path
from typing import Any

import pytest

from quorate_operator.cli import leader, talk
from quorate_operator.cli.leader import call_leader
from quorate_operator.cli.talk import BrokerUnavailable, CommandFailed, Kubectl


class Clock:
    """Time passes only while the command pauses."""

    now_s = 0.0

    def monotonic(self) -> float:
        return self.now_s

    def pause(self, seconds: float) -> None:
        self.now_s += seconds


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    found = Clock()
    monkeypatch.setattr(leader, "SystemClock", lambda: found)
    monkeypatch.setattr(leader, "pause", found.pause)
    return found


def cluster(leads: int | None, *down: int, **spec: Any) -> dict[str, Any]:
    nodes = [
        {"nodeId": n, "pod": f"orders-broker-{n - 1}", "role": "broker", "ready": n not in down}
        for n in (1, 2, 3)
    ]
    nodes.append({"nodeId": 101, "pod": "orders-flanking-0", "role": "flanking", "ready": True})
    status: dict[str, Any] = {"nodes": nodes}
    if leads is not None:
        status["leader"] = {"nodeId": leads, "pod": f"orders-broker-{leads - 1}"}
    return {"metadata": {"name": "orders", "namespace": "shop"}, "spec": spec, "status": status}


def kubectl(*statuses: dict[str, Any]) -> Kubectl:
    """Reports these clusters, one after the other, and the last one from then on."""
    left = list(statuses)
    return Kubectl(runs=lambda _: json.dumps(left.pop(0) if len(left) > 1 else left[0]))


def test_the_other_brokers_are_asked_while_the_leader_restarts(
    clock: Clock, capsys: pytest.CaptureFixture[str]
) -> None:
    asked = []

    def call(namespace: str, pod: str) -> str:
        asked.append(pod)
        if pod == "orders-broker-1":
            raise BrokerUnavailable("pod is not running")
        return namespace

    assert call_leader(kubectl(cluster(2, 1, 2)), "orders", call) == "shop"
    assert asked == ["orders-broker-1", "orders-broker-2"]
    printed = capsys.readouterr()
    assert printed.out == ""
    assert printed.err == "orders-broker-1: pod is not running\nTrying for up to 60 s\n"


def test_the_status_is_read_again_until_a_broker_can_answer(clock: Clock) -> None:
    def call(_: str, pod: str) -> str:
        if clock.now_s < 20:
            raise BrokerUnavailable("the group has no leader")
        return pod

    assert call_leader(kubectl(cluster(2), cluster(None), cluster(3)), "orders", call) == (
        "orders-broker-2"
    )
    assert clock.now_s == 20


def test_the_command_fails_after_the_stated_time_with_the_last_reason(clock: Clock) -> None:
    def call(_: str, __: str) -> None:
        raise BrokerUnavailable("broker 2 is still starting")

    with pytest.raises(CommandFailed) as failed:
        call_leader(kubectl(cluster(2)), "orders", call)
    assert str(failed.value) == (
        "orders: no broker could handle the request within 60 s."
        " The last error came from orders-broker-1: broker 2 is still starting\n"
        "To see the state of the cluster, run kubectl quorate explain orders"
    )
    assert clock.now_s == leader.WAIT_S


def test_a_refusal_ends_the_command_at_once(clock: Clock) -> None:
    def call(_: str, __: str) -> None:
        raise CommandFailed("broker 2 is in maintenance mode")

    with pytest.raises(CommandFailed, match="maintenance mode"):
        call_leader(kubectl(cluster(2)), "orders", call)
    with pytest.raises(CommandFailed, match="kubectl quorate wake orders"):
        call_leader(kubectl(cluster(None, hibernate=True)), "orders", call)
    empty = cluster(None) | {"status": {}}
    with pytest.raises(CommandFailed, match="has no brokers yet"):
        call_leader(kubectl(empty), "orders", call)
    assert clock.now_s == 0


@pytest.mark.parametrize(
    ("message", "lasts"),
    [
        ("error: unable to forward port because pod is not running. Current status=Pending", False),
        ("error: lost connection to pod", False),
        ('Error from server (NotFound): pods "orders-broker-1" not found', False),
        ('pods "orders-broker-1" is forbidden: User "ann" cannot create "pods/portforward"', True),
        ("error: You must be logged in to the server (Unauthorized)", True),
    ],
)
def test_a_missing_right_is_no_reason_to_wait(
    message: str, lasts: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "kubectl"
    program.write_text(f"#!/bin/sh\necho '{message}' >&2\nexit 1\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}{os.environ['PATH']}")
    for attempt in (
        lambda: talk.ask(["port-forward"], "GET", "/v1/brokers"),
        lambda: Kubectl().find_tls("shop", "orders-broker-1"),
    ):
        with pytest.raises(CommandFailed) as failed:
            attempt()
        assert isinstance(failed.value, BrokerUnavailable) != lasts
        assert str(failed.value) == message


ANSWERS = """
import http.server
class Answer(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response({status}); self.end_headers()
        self.wfile.write(b'{{"message": "the group has no leader", "code": {status}}}')
    def log_message(self, *_): pass
server = http.server.HTTPServer(("127.0.0.1", 0), Answer)
print(f"Forwarding from 127.0.0.1:{{server.server_port}} -> 9644", flush=True)
server.handle_request()
"""


@pytest.mark.parametrize(("status", "lasts"), [(503, False), (504, False), (400, True)])
def test_an_error_of_a_broker_is_shown_as_its_message(
    status: int, lasts: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "kubectl"
    program.write_text(f"#!{sys.executable}{ANSWERS.format(status=status)}")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    with pytest.raises(CommandFailed) as failed:
        talk.ask([], "GET", "/v1/brokers")
    assert isinstance(failed.value, BrokerUnavailable) != lasts
    assert str(failed.value) == (
        f"the broker answered GET /v1/brokers with status {status}: the group has no leader"
    )
