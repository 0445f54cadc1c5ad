"""Brokers of the previous release understand the calls of this one, and are understood."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest

import quorate_broker
from quorate_testkit.broker.harnesses.in_process_cluster import cluster_with_topic

RELEASED = Path(__file__).with_name("released_methods.txt")
"""The methods that the previous release calls. Rewrite the file after each release."""
MAY_SEND = {"interfaces/net/peers/calls.py"}


@pytest.mark.virtual_time
async def test_a_broker_serves_every_method_that_the_previous_release_calls() -> None:
    async with cluster_with_topic(1) as cluster:
        parts = cluster.nodes[1].parts
        assert parts is not None
        served = {method.name for method in parts.calls.methods}
    assert set(RELEASED.read_text().split()) - served == set()


def uses_untyped_request(node: ast.AST) -> bool:
    is_request = isinstance(node, ast.Attribute) and node.attr == "request"
    return is_request and ast.unparse(node).endswith(("peers.request", "mesh.request"))


def test_only_typed_calls_send_requests_to_other_brokers() -> None:
    root = Path(quorate_broker.__file__).parent
    texts = {file.relative_to(root).as_posix(): file.read_text() for file in root.rglob("*.py")}
    senders = {
        name
        for name, text in texts.items()
        if ".request" in text and any(map(uses_untyped_request, ast.walk(ast.parse(text))))
    }
    assert senders == MAY_SEND, "declare a Method, and send it with Calls.ask"
