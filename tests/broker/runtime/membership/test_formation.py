"""From empty disks to one cluster: every step on a real disk, over simulated connections."""

from __future__ import annotations

import asyncio
import pathlib
import random
from collections.abc import Callable
from typing import cast

import msgspec
import pytest

from quorate_broker.cli.dev.plan import FORMS_AT_ONCE
from quorate_broker.core.log.datadir import DataDir
from quorate_broker.core.log.disk import OsDisk
from quorate_broker.core.metadata.membership.genesis import Genesis, Phase
from quorate_broker.core.raft.messages import Peer
from quorate_broker.interfaces.net.peers.calls import Calls
from quorate_broker.interfaces.net.peers.peers import PeerLost, Peers
from quorate_broker.runtime.membership import formation
from quorate_broker.runtime.membership.formation import Formation
from quorate_broker.runtime.membership.memory import KnownCluster
from quorate_broker.runtime.storage.disks import Disks
from quorate_broker.shared import config

SEEDS = "seeds=" + ",".join(f"{i}@127.0.0.1:{i}" for i in (1, 2, 3))
LISTENER = 'listeners=[{name="plain", host="127.0.0.1", port=1, authentication="none"}]'


class Lines:
    """Connections between formations in one process; `cut` has the ids of unreachable nodes."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        self.nodes: dict[int, Formation] = {}
        self.dirs: dict[int, DataDir] = {}
        self.cut: set[int] = set()
        self.garbled: set[int] = set()
        self.asked = 0

    def start(self, node_id: int, incarnation: str = "") -> Formation:
        path = str(self.folder / str(node_id))
        datadir = DataDir.open(OsDisk(), path, node_id, incarnation or f"disk-{node_id}")
        own = [f"node.id={node_id}", f"data.dir={path}"]
        settings = config.load(None, {}, [*own, SEEDS, LISTENER, FORMS_AT_ONCE])

        made = Formation(
            settings, datadir, cast(Disks, self), random.Random(node_id), KnownCluster()
        )
        self.nodes[node_id], self.dirs[node_id] = made, datadir
        return made

    async def call(self, blocking: Callable[[], None]) -> None:
        blocking()

    def alive(self, node_id: int) -> bool:
        return node_id in self.nodes

    def find_last_frames_ms(self) -> dict[int, int]:
        return {}

    def list_callers(self) -> dict[int, str]:
        return {}

    def stop(self, node_id: int) -> None:
        del self.nodes[node_id]
        self.dirs.pop(node_id).close()

    def close(self) -> None:
        for node_id in list(self.nodes):
            self.stop(node_id)

    @property
    def me(self) -> Peer:
        """All nodes share this network, and none of them calls itself."""
        return Peer(-1, "")

    async def request(
        self, node_id: int, method: str, body: bytes, bulk: object, timeout_ms: int
    ) -> bytes:
        self.asked += 1
        await asyncio.sleep(0)
        if node_id in self.cut or node_id not in self.nodes:
            raise PeerLost("it is not there")
        if node_id in self.garbled:
            return b"\xc1"
        return msgspec.msgpack.encode(self.nodes[node_id].state)

    async def form(self, *node_ids: int) -> list[Genesis]:
        async with asyncio.timeout(5):
            ways = (
                self.nodes[i].run(cast(Peers, self), Calls(cast(Peers, self))) for i in node_ids
            )
            return list(await asyncio.gather(*ways))

    async def waits(self, *node_ids: int) -> None:
        """They keep sending requests, and none of them forms a cluster."""
        trying = asyncio.ensure_future(self.form(*node_ids))
        self.asked = 0
        while self.asked < 100:
            await asyncio.sleep(0)
            assert not trying.done()
        trying.cancel()
        await asyncio.wait([trying])


@pytest.fixture(autouse=True)
def at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(formation, "ASK_INTERVAL_S", 0)


def test_three_empty_disks_become_one_cluster(tmp_path: pathlib.Path) -> None:
    lines = Lines(tmp_path)
    for node_id in (3, 1, 2):
        lines.start(node_id)
    found = asyncio.run(lines.form(3, 2, 1))
    assert len(set(found)) == 1
    assert [voter.node_id for voter in found[0].voters] == [1, 2, 3]
    lines.close()


def test_no_cluster_is_formed_while_a_seed_is_missing_or_sends_garbage(
    tmp_path: pathlib.Path,
) -> None:
    lines = Lines(tmp_path)
    for node_id in (1, 2, 3):
        lines.start(node_id)
    lines.cut = {3}
    asyncio.run(lines.waits(1, 2))
    lines.cut, lines.garbled = set(), {3}
    asyncio.run(lines.waits(1, 2))
    assert lines.nodes[1].state.phase is Phase.EMPTY
    lines.close()


def test_a_formation_that_was_interrupted_continues_after_a_restart(tmp_path: pathlib.Path) -> None:
    lines = Lines(tmp_path)
    for node_id in (1, 2, 3):
        lines.start(node_id)

    async def until_prepared() -> None:
        trying = asyncio.ensure_future(lines.form(1, 2))
        while lines.nodes[2].state.phase is not Phase.PREPARED:
            await asyncio.sleep(0)
        trying.cancel()
        await asyncio.wait([trying])

    asyncio.run(until_prepared())
    genesis = lines.nodes[2].genesis
    lines.stop(2)
    lines.start(2, "another process, the same disk")
    assert lines.nodes[2].state.incarnation == "disk-2"
    assert asyncio.run(lines.form(1, 2, 3)) == [genesis] * 3
    lines.close()


def test_members_that_lost_all_but_their_identity_form_no_second_cluster(
    tmp_path: pathlib.Path,
) -> None:
    lines = Lines(tmp_path)
    for node_id in (1, 2, 3):
        lines.start(node_id)
    genesis, *_ = asyncio.run(lines.form(1, 2, 3))
    for node_id in (1, 2, 3):
        lines.stop(node_id)
        lines.start(node_id, "the same disk, without groups and votes")
    asyncio.run(lines.waits(1, 2, 3))
    assert {one.node.cluster_id for one in lines.dirs.values()} == {genesis.cluster_id}
    assert [one.state.phase for one in lines.nodes.values()] == [Phase.EMPTY] * 3
    lines.close()
