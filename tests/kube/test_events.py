"""Events of the operator, as a real API server takes them."""

import asyncio
import datetime

from quorate_operator.clients import access
from quorate_operator.clients.kube import Kube
from quorate_operator.facts import Observed
from quorate_operator.names import Key
from quorate_operator.plan.status.events import Event
from quorate_operator.runtime.cluster.executor import PlanExecutor
from quorate_testbed import cluster as clusters
from quorate_testkit.operator.fake_admin import FakeAdmin

LONG = {"emoji": "x" + "\N{ROCKET}" * 600, "umlauts": "xy" + "ä" * 900, "plain": "z" * 1024}


def test_the_api_server_takes_long_notes_in_any_script(
    cluster: clusters.Cluster, namespace: str
) -> None:
    """It refuses a note of more than 1024 bytes, and half a character is none."""
    metadata = {"name": "orders", "namespace": namespace, "uid": "uid-1"}
    observed = Observed(
        key=Key(namespace, "orders"),
        cluster={"metadata": metadata},
        children={},
        pods=(),
        volumes=(),
        views={},
        now=datetime.datetime.now(datetime.UTC),
    )

    async def story() -> dict[str, str]:
        kube = Kube(await access.configuration({"KUBECONFIG": str(cluster.kubeconfig_path)}))
        try:
            for reason, note in LONG.items():
                event = Event("Warning", reason, "Observe", note)
                await PlanExecutor(kube, FakeAdmin()).emit(observed, event)
            found = await kube.all("Event", namespace, "")
        finally:
            await kube.aclose()
        return {one["reason"]: one["note"] for one in found}

    notes = asyncio.run(story())
    assert notes.keys() == LONG.keys()
    for reason, note in notes.items():
        assert LONG[reason].startswith(note)
        assert 1020 < len(note.encode()) <= 1024
