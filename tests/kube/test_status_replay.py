"""Kubernetes accepts and stores every kind of status change that the simulated operator makes.

The simulator's model of server-side apply is more lenient than the real one.
"""

import asyncio
import contextlib
import itertools
from collections.abc import Iterator
from typing import Any

import pytest

from quorate_operator import model
from quorate_operator.clients import access, kube
from quorate_operator.model.status import BrokerClusterStatus
from quorate_operator.model.topic import BrokerTopicStatus
from quorate_operator.model.user import BrokerUserStatus
from quorate_operator.names import STATUS_MANAGER
from quorate_testbed import api_server
from quorate_testkit.operator.objects import Json, copied
from quorate_testkit.operator.scene import SPEC
from quorate_testkit.operator.simulation import api, stalls, tls, world

REFERENCE = {"clusterRef": {"name": "orders"}}
KINDS: dict[str, tuple[Json, Any]] = {
    model.KIND: (SPEC, BrokerClusterStatus),
    model.TOPIC_KIND: (REFERENCE, BrokerTopicStatus),
    model.USER_KIND: (REFERENCE, BrokerUserStatus),
}
SIMULATIONS = (world.run, world.run_with_topics, world.run_with_users, stalls.run, tls.run)


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[api_server.ApiServer]:
    with api_server.running(tmp_path_factory.mktemp("api-server")) as running:
        yield running


def record(monkeypatch: pytest.MonkeyPatch, seeds: range) -> dict[tuple[str, str], list[Json]]:
    """Returns the statuses of each resource, in the order in which they were written."""
    found: dict[tuple[str, str], list[Json]] = {}
    apply = api.Api.apply

    async def recording(self: api.Api, manifest: Json, manager: str, **options: Any) -> Json:
        if manager == STATUS_MANAGER:
            key = manifest["kind"], manifest["metadata"]["name"]
            found.setdefault(key, []).append(copied(manifest["status"]))
        return await apply(self, manifest, manager, **options)

    monkeypatch.setattr(api.Api, "apply", recording)
    for simulate, seed in itertools.product(SIMULATIONS, seeds):
        simulate(seed)
    return found


def list_parts(value: Any, path: str = "") -> Iterator[str]:
    """Yields the paths of all fields, and the reasons, which stand for the messages."""
    yield f"{path}={value}" if path.endswith(".reason") else path
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from list_parts(inner, f"{path}.{name}")
    elif isinstance(value, list):
        for inner in value:
            yield from list_parts(inner, f"{path}[]")


def emptied(value: Any) -> Any:
    """Returns the status with nothing in its lists, which the simulator may never produce."""
    if isinstance(value, dict):
        return {name: emptied(inner) for name, inner in value.items()}
    return [] if isinstance(value, list) else value


def select(recorded: dict[tuple[str, str], list[Json]]) -> Iterator[tuple[str, Json, Json]]:
    """Yields one change for each part of a status that appears or disappears."""
    seen: set[tuple[str, str, bool]] = set()
    for (kind, _), statuses in recorded.items():
        for before, written in itertools.pairwise(statuses):
            for after in (written, KINDS[kind][1].model_validate(emptied(before)).dump()):
                old, new = set(list_parts(before)), set(list_parts(after))
                if changes := {(kind, part, part in new) for part in old ^ new} - seen:
                    seen |= changes
                    yield kind, before, after


def without_empty(value: Any) -> Any:
    if not isinstance(value, dict):
        return value
    pairs = ((name, without_empty(inner)) for name, inner in value.items())
    return {name: inner for name, inner in pairs if inner not in ([], {})}


async def replay(server: api_server.ApiServer, changes: list[tuple[str, Json, Json]]) -> None:
    configuration = await access.configuration({"KUBECONFIG": str(server.kubeconfig)})
    async with contextlib.aclosing(kube.Kube(configuration)) as client:
        for number, (kind, *statuses) in enumerate(changes):
            metadata = {"name": f"change-{number}", "namespace": "default"}
            head = {"apiVersion": kube.KINDS[kind][0], "kind": kind, "metadata": metadata}
            await client.create(head | {"spec": KINDS[kind][0]})
            for status in statuses:
                manifest = head | {"status": status}
                stored = await client.apply(manifest, STATUS_MANAGER, force=True, part="/status")
                assert without_empty(stored["status"]) == without_empty(status)


def test_every_kind_of_status_change_is_stored_as_it_was_sent(monkeypatch, server):
    changes = list(select(record(monkeypatch, range(2))))
    assert {kind for kind, _, _ in changes} == KINDS.keys()
    assert any(before.get("config") and not after.get("config") for _, before, after in changes)
    asyncio.run(replay(server, changes))
