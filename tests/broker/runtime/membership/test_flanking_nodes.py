"""The list of flanking nodes over a change of the cluster leader."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

from quorate_broker.core.raft.messages import Peer
from quorate_broker.interfaces.admin.flanking.flanking_registry import TIME_TO_LIVE_MS, FlankingNode
from quorate_broker.interfaces.net.peers.calls import Calls
from quorate_broker.interfaces.net.peers.peers import Peers
from quorate_broker.runtime.membership.flanking_nodes import FlankingNodes
from quorate_broker.runtime.metadata.controller import Controller
from quorate_testkit.broker.harnesses.partition_harness import ManualClock


def node(node_id: int) -> FlankingNode:
    return FlankingNode(
        node_id=node_id, pod=f"pod-{node_id}", incarnation="i", ready=True, version="1", proxy=""
    )


class Seen:
    """A flank, and the controller that it sees."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.controller: Any = SimpleNamespace(
            leads=False, partition=SimpleNamespace(state=SimpleNamespace(term=1)), leader_id=2
        )
        self.changes = 0
        peers = cast(Peers, SimpleNamespace(me=Peer(1, "disk")))
        self.flanking_nodes = FlankingNodes(
            1, cast(Controller, self.controller), Calls(peers), self.clock, self._changed
        )

    def _changed(self) -> None:
        self.changes += 1


def test_a_new_leader_continues_with_the_last_list_of_the_old_one() -> None:
    seen = Seen()
    seen.flanking_nodes.update_from_leader((node(101), node(102)), 1)
    seen.controller.leads = True
    assert seen.flanking_nodes.nodes_to_gossip() == (node(101), node(102))
    asyncio.run(seen.flanking_nodes.register(node(101)))
    seen.clock.now_ms = TIME_TO_LIVE_MS - 1
    seen.flanking_nodes.tick(seen.clock.now_ms)
    assert seen.flanking_nodes.nodes() == (node(101), node(102))
    asyncio.run(seen.flanking_nodes.register(node(101)))
    seen.clock.now_ms = TIME_TO_LIVE_MS
    seen.flanking_nodes.tick(seen.clock.now_ms)
    assert seen.flanking_nodes.nodes() == (node(101),)


def test_gossip_of_a_leader_of_an_older_term_is_ignored() -> None:
    seen = Seen()
    seen.flanking_nodes.update_from_leader((node(101),), 5)
    seen.flanking_nodes.update_from_leader((), 4)
    assert seen.flanking_nodes.nodes() == (node(101),)
    seen.flanking_nodes.update_from_leader(None, -1)
    assert seen.flanking_nodes.nodes() == (node(101),)
    seen.flanking_nodes.update_from_leader((), 5)
    assert seen.flanking_nodes.nodes() == ()


def test_a_former_leader_shows_its_last_list_until_it_receives_a_new_one() -> None:
    seen = Seen()
    seen.controller.leads = True
    asyncio.run(seen.flanking_nodes.register(node(101)))
    seen.controller.leads = False
    seen.flanking_nodes.tick(0)
    assert seen.flanking_nodes.nodes() == (node(101),)
    assert seen.flanking_nodes.nodes_to_gossip() is None
    seen.flanking_nodes.update_from_leader((), 2)
    assert seen.flanking_nodes.nodes() == ()


def test_a_new_leader_marks_its_reports_of_processors_as_incomplete_at_first() -> None:
    seen = Seen()
    seen.clock.now_ms, seen.controller.leads = 60_000, True
    assert not asyncio.run(seen.flanking_nodes.processor_reports()).is_complete
    seen.clock.now_ms += TIME_TO_LIVE_MS
    assert asyncio.run(seen.flanking_nodes.processor_reports()).is_complete
