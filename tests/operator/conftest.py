"""Fixtures: a cluster in memory (`quorate_testkit.operator.scene`), and a leader for its status."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator
from typing import Any

import pytest
import typer.main

from quorate_testkit.operator.scene import Scene


@pytest.fixture(scope="module")
def cached_commands() -> Iterator[None]:
    """Typer's test runner would build all commands again for each call."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("typer.testing._get_command", functools.cache(typer.main.get_command))
        yield


@pytest.fixture
def scene() -> Scene:
    return Scene()


@pytest.fixture
def leader() -> Callable[..., dict[str, Any]]:
    """A leader, in the form of `status.leader`."""

    def make(node_id: int, epoch: int) -> dict[str, Any]:
        return {
            "nodeId": node_id,
            "pod": f"orders-broker-{node_id - 1}",
            "epoch": epoch,
            "since": "2026-01-01T00:00:00Z",
        }

    return make
