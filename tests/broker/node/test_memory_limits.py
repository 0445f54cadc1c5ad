"""A running broker fits its replication buffers to the memory that the process has left."""

import dataclasses
from unittest import mock

import pytest

from quorate_broker.node.main import Node
from quorate_broker.runtime import memory_watch
from quorate_broker.shared import portability
from quorate_broker.shared.garbage_collector import Collector
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.harnesses.in_process_cluster import InProcessCluster

pytestmark = pytest.mark.virtual_time

MIB = 1 << 20


class OwnProcess(InProcessCluster):
    """Only a broker that has a collector watches the memory of its process."""

    def _node(self, node_id: int, chosen: list[str]) -> Node:
        node = super()._node(node_id, chosen)
        environment = dataclasses.replace(node._environment, collector=mock.Mock(spec=Collector))
        return Node(node._settings, environment, self.stop)


async def test_the_queue_and_catch_up_of_followers_shrink_and_grow_again(monkeypatch) -> None:
    resident_bytes = mock.Mock(return_value=96 * MIB)
    monkeypatch.setattr(portability, "resident_bytes", resident_bytes)
    # A thread that returns free memory would not keep to virtual time.
    monkeypatch.setattr(memory_watch.MemoryWatch, "_is_trim_due", lambda *_: False)
    async with OwnProcess(1, f"memory.limit.bytes={256 * MIB}").serving() as cluster:
        broker = cluster.broker()
        backlogs, window = broker._peers.backlogs, broker.parts.replica_manager.window
        for resident_mib, queue_mib, catch_up_mib in (96, 24, 12), (200, 8, 4), (128, 16, 8):
            resident_bytes.return_value = resident_mib * MIB
            await virtual_time.advance(2 * memory_watch.INTERVAL_S)
            assert backlogs.queue_bytes == queue_mib * MIB
            assert window.limit_bytes == catch_up_mib * MIB
