"""A replica is closed as soon as it may be removed, even if its files are deleted much later.

Found by chaos (`reassign`, to one broker and back): replicas acknowledged that they were members
again, and deleted their data a moment later. Only one of the voters had any data left, and no
leader could be elected any more.
"""

from __future__ import annotations

import asyncio
import uuid
from types import SimpleNamespace
from typing import Any, cast

import pytest

from quorate_broker.core.metadata.records import Member
from quorate_broker.core.raft.messages import Peer
from quorate_broker.runtime.replicas import replica_removal
from quorate_broker.runtime.replicas.replica_reconciler import ReplicaReconciler
from quorate_broker.shared import waiting

TOPIC = uuid.UUID(int=7)


def test_a_replica_is_closed_before_its_removal_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    steps: list[str] = []

    async def may_leave(parts: object, partition: object) -> bool:
        return True

    async def remove(topic_id: uuid.UUID, index: int) -> None:
        steps.append("removal waits")
        await asyncio.sleep(0)

    async def run() -> None:
        partition = SimpleNamespace(close=lambda: steps.append("closed"))
        info = SimpleNamespace(holders=(Member(2, "b"),))
        image = SimpleNamespace(topics_by_id={TOPIC: SimpleNamespace(partitions=(info,))})
        replica_manager = SimpleNamespace(get=lambda *_: partition, remove=remove, names=str)
        replica_manager.changes = waiting.Changes()
        parts = SimpleNamespace(
            controller=SimpleNamespace(image=image),
            peers=SimpleNamespace(me=Peer(1, "a")),
            replica_manager=replica_manager,
            disks=None,
            backups=SimpleNamespace(unrestored=set()),
        )
        coordinators = SimpleNamespace(unhost=lambda *_: None)
        context = SimpleNamespace(groups=coordinators, transactions=coordinators)
        replicas = ReplicaReconciler(
            cast(Any, parts), cast(Any, context), cast(Any, None), cast(Any, None)
        )
        replicas._open.add((TOPIC, 0))
        await replicas._remove_moved_replicas()

    monkeypatch.setattr(replica_removal, "may_leave", may_leave)
    asyncio.run(run())
    assert steps == ["closed", "removal waits"]
