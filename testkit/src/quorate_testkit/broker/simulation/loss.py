"""The last phase of some runs: clients write, a majority of the disks is lost, and the group
recovers.

The product assesses the loss (`core.metadata.membership.quorum_loss`) and recovers
(`Replica.recover_quorum`). The invariants: everything that a surviving replica had committed stays,
in the same order; no term has two leaders; no lost entry is ever committed again (`Checkers`, with
the shortened history); new disks are filled, and a client writes. Next: `run`, which calls this
module.
"""

from __future__ import annotations

from quorate_broker.core.metadata.membership import quorum_loss
from quorate_broker.core.metadata.membership.quorum_loss import Recoverability, ReplicaState
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.broker.simulation.controller import Controller
from quorate_testkit.broker.simulation.host import Host
from quorate_testkit.broker.simulation.observed import GROUP
from quorate_testkit.broker.simulation.process import Process
from quorate_testkit.broker.simulation.world import World

WRITING_US = 400_000
NOTICED_US = 4_000_000
"""Time after which a surviving leader has detected that it has no majority."""


def choose(world: World, controller: Controller) -> list[Host]:
    """Chooses the members that survive, which are fewer than a majority."""
    members = [host for host in world.hosts if host.peer in controller.target]
    world.dice.shuffle(members)
    return members[: world.dice.randint(1, max(1, (len(members) - 1) // 2))]


def lose(world: World, controller: Controller, survivors: list[Host]) -> None:
    """Erases the disks of all nodes except the survivors, and restarts those nodes."""
    after = {}
    for host in world.hosts:
        if host not in survivors:
            host.kill()
            before = host.peer
            host.wipe()
            after[before] = host.peer
            host.start()
            # With shared heartbeats, only the broken connection shows that the process is new.
            for survivor in survivors if world.options.lends else ():
                world.network.reset(survivor.node, host.node)
    controller.lose(after)
    world.seen["majority lost"] += 1


def go_on(world: World, survivors: list[Host]) -> None:
    """Recovers the group's quorum, as `runtime.recovery.quorum_recovery` does."""
    left = {host.peer: host.process for host in survivors if host.process is not None}
    outlook = quorum_loss.assess_group({peer: _held(process) for peer, process in left.items()})
    must(
        outlook.recoverability in (Recoverability.COMPLETE, Recoverability.INCOMPLETE),
        f"G: {outlook.recoverability} with {len(left)}",
    )
    best = next(process for peer, process in left.items() if peer.node_id == outlook.survivor)
    for peer, process in left.items():
        index = process.replica.state.commit_index
        same = process.log.term_at(index) == best.log.term_at(index)
        is_there = index <= best.log.last_index and (index < best.log.first_index or same)
        must(is_there, f"A: {peer} had committed {index}, and node {outlook.survivor} goes on")
    gone = world.checkers.truncate_history(best.log.last_index, best.log.term_at)
    world.seen["committed entries lost with the majority"] += gone > 0
    voting = [peer for peer, process in left.items() if not process.replica.state.is_lost]
    known_term = max(process.replica.state.term for process in left.values())
    must(best.recover_quorum(voting, known_term), "G: the survivor does not go on")


def _held(process: Process) -> ReplicaState:
    replica, log = process.replica, process.log
    last = log.last_term, log.last_index
    ends = log.start_offset, log.next_offset
    return ReplicaState(
        GROUP, replica.state.term, *last, *ends, replica.state.members, not replica.state.is_lost
    )
