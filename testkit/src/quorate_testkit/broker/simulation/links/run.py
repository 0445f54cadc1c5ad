"""Runs one seed: links between whole brokers fail for long, and a right is revoked meanwhile.

Besides the invariants of `whole`, these hold while the links are broken:

- R: no broker acknowledges a write later than the manual allows after an ACL has denied it.
- L: once the failure has settled, every partition whose replicas can form a majority takes writes.
- M: if a third broker bridges each broken link, every broker names every working leader, reports no
  broker as down, names the links, and suggests no recovery.

Some seeds also restart a broker while the links are broken. Next: `failures`, `mutations`.
"""

from __future__ import annotations

import dataclasses
import itertools
import random

from quorate_broker.core.metadata.next_steps import Finding, Remedy
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.broker.simulation.links import failures
from quorate_testkit.broker.simulation.links.clients import GUARDED, Guard, Intruder, Newcomer
from quorate_testkit.broker.simulation.links.failures import Failure, Link
from quorate_testkit.broker.simulation.report import LineWriter
from quorate_testkit.broker.simulation.whole.clients import TOPIC
from quorate_testkit.broker.simulation.whole.machine import Machine
from quorate_testkit.broker.simulation.whole.options import Options
from quorate_testkit.broker.simulation.whole.run import FORM_US, HEAL_US, WholeSimulation

SECOND_US = 1_000_000
LASTING_S = 6
PACKET_BYTES = 1_500
SETTINGS = (
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
    "log.cleaner.backoff.ms=15000",
)
EVENTS = (*(one.name for one in failures.ALL), "broker fenced", "restart behind a broken link")


class LinksSimulation(WholeSimulation):
    """Consecutive seeds have consecutive failures, unless a test prescribes the `failure`."""

    def __init__(
        self, seed: int, write_line: LineWriter | None = None, failure: Failure | None = None
    ) -> None:
        self.failure = failure or failures.ALL[seed % len(failures.ALL)]
        self._dice = random.Random(f"links {seed}")
        super().__init__(seed, write_line)
        self.cluster.settings = (*SETTINGS, *self.failure.settings)
        self.cluster.checks_repeats = True
        client = self.cluster, self.history, self.options.nodes
        self._guard = Guard(*client, "guard")
        self._newcomer = Newcomer(*client, "new")
        self._intruders = {one.node_id: Intruder(*client, "intruder") for one in self.machines}
        self._broken: list[Link] = []
        self._revoked_us = 0
        """No write that begins after this time may be acknowledged."""
        ids = list(self._intruders)
        self._assignment = [[*ids[at:], *ids][:3] for at in range(len(ids))]

    def _adapt(self, options: Options) -> Options:
        nodes = self._dice.choice(self.failure.nodes)
        clients = {"producers": 1, "consumers": 0, "transactional": 0, "compacted": False}
        faults = {"older": 0.0, "recreate": 0, "undelete": 0, "short_disk": 0, "scarce_files": 0.0}
        return dataclasses.replace(
            options,
            nodes=nodes,
            partitions=nodes,
            record_bytes=PACKET_BYTES,
            think_us=150_000,
            segment_bytes=1 << 30,
            retention_bytes=-1,
            scrub_ms=3_600_000,
            **clients | faults,  # type: ignore[arg-type]
        )

    def _run(self) -> int:
        self._form()
        self._break_links()
        settled_us = self.scheduler.now_us + self.failure.settled_s * SECOND_US
        self._pass(self._dice.randint(0, 4 * SECOND_US))
        self._revoke()
        self._pass(max(0, settled_us - self.scheduler.now_us))
        self._check_service()
        for _ in range(LASTING_S if self.failure.only_large else 0):  # connections may reopen
            self._pass(SECOND_US)
            self._check_service()
        if self.failure.is_bridged and self._dice.random() < 0.3:
            self._restart(self._dice.choice(self.machines))
        self.trace("heal")
        healed_us = self.scheduler.now_us
        self.cluster.fabric.blocked.clear()
        self.cluster.fabric.max_packet.clear()
        self._until(self._has_no_findings, HEAL_US, "M: a finding outlasts the failure:")
        for client in (*self.producers, *self._intruders.values()):
            client.is_stopped = True
        self._read_all()
        self._check_at_rest()
        self._check_revoked()
        return self.scheduler.now_us - healed_us

    def _form(self) -> None:
        for machine in self.machines:
            machine.has_faults = False
            machine.start()
        self._look()
        for name, rows in (TOPIC, self._assignment), (GUARDED, [[one] for one in self._intruders]):
            made = self._client(self._guard.make(name, rows))
            self._until(made.done, FORM_US, "G: no cluster is formed, or no topic made")
        self.producers[0].writes_in_turn = True
        self._start_clients()
        for node_id, intruder in self._intruders.items():
            self._client(intruder.run(node_id))
        self._pass(self._dice.randint(SECOND_US, 3 * SECOND_US))
        intruders = self._intruders.values()
        self._until(lambda: all(one.acked_us > 0 for one in intruders), FORM_US, "G: no writes")

    def _break_links(self) -> None:
        fabric, address_of = self.cluster.fabric, self.cluster.address_of
        ids = self._dice.sample(sorted(self._intruders), len(self.machines))
        leaders = [one.node_id for one in self.machines if one.parts and one.parts.controller.leads]
        self._broken = self.failure.choose(sorted(ids, key=lambda one: one not in leaders))
        self.seen[self.failure.name] += 1
        self.trace(f"{self.failure.name}: {self._broken}")
        resets = not self.failure.only_large and self._dice.random() < 0.3
        for sender, to in self._broken:
            link = address_of(sender), address_of(to)
            if self.failure.only_large:
                fabric.max_packet[link] = PACKET_BYTES
            else:
                fabric.blocked.add(link)
            if resets:
                fabric.reset_some(*link)

    def _restart(self, machine: Machine) -> None:
        self.seen["restart behind a broken link"] += 1
        machine.kill()
        self._pass(self._dice.randint(0, 2 * SECOND_US))
        machine.start()
        self._until(lambda: machine.is_serving, HEAL_US, "L: a broker does not start")
        self._pass(self.failure.settled_s * SECOND_US)
        self._check_service()

    # ------------------------------------------------------------------------------------ the laws

    def _revoke(self) -> None:
        denied = self._client(self._guard.deny())
        self._until(denied.done, HEAL_US, "L: no ACL can be created")
        self.trace("denied")
        denied_us, intruders = self.scheduler.now_us, self._intruders.values()
        self._revoked_us = denied_us + self.failure.revoked_s * SECOND_US
        while any(one.refused_us < denied_us for one in intruders):
            self._pass(SECOND_US // 2)
            self._check_revoked()
        self._revoked_us = min(self._revoked_us, self.scheduler.now_us)
        self.seen["broker fenced"] += any(self._is_fenced(one) for one in self.machines)

    def _check_revoked(self) -> None:
        for node_id, intruder in self._intruders.items():
            must(
                intruder.acked_us <= self._revoked_us,
                f"R: broker {node_id} acknowledges a write whose right was revoked",
            )

    def _check_service(self) -> None:
        wanted = {at for at, replicas in enumerate(self._assignment) if self._can_commit(replicas)}
        writer = self._client(self._write_to(wanted))
        self._until(writer.done, 3 * SECOND_US, "L: a partition takes no writes:")
        if self.failure.is_bridged:
            self._until(self._knows_leaders, SECOND_US, "M: a working leader is hidden:")
            for machine in self.machines:
                self._check_findings(machine)
        self._check_revoked()

    def _can_commit(self, replicas: list[int]) -> bool:
        """Whether two replicas reach each other, and a broker that serves clients can lead."""
        return any(
            {pair, pair[::-1]}.isdisjoint(self._broken)
            and not all(self._is_fenced(self.machines[one - 1]) for one in pair)
            for pair in itertools.combinations(replicas, 2)
        )

    async def _write_to(self, partitions: set[int]) -> None:
        for index in sorted(partitions):
            self.where = f"{TOPIC}-{index}"
            await self._newcomer.write(index)

    def _check_findings(self, machine: Machine) -> None:
        found = self._list_findings(machine)
        shown = f"broker {machine.node_id} reports {[one.message for one in found]}"
        kinds = {one.kind for one in found}
        must("link_broken" in kinds and "broker_down" not in kinds, f"M: {shown}")
        actions = {step.action for one in found for step in one.steps}
        must(Remedy.RECOVER not in actions, f"M: {shown}, and suggests a recovery")
        has_majorities = all(map(self._can_commit, self._assignment))
        must(("leaderless" in kinds) != has_majorities, f"M: {shown}")

    def _has_no_findings(self) -> bool:
        found = [one for machine in self.machines for one in self._list_findings(machine)]
        self.where = str([one.message for one in found])
        return all(one.kind == "single_point_of_failure" for one in found)

    @staticmethod
    def _list_findings(machine: Machine) -> tuple[Finding, ...]:
        assert machine.node is not None
        return machine.node._view.overview().findings

    @staticmethod
    def _is_fenced(machine: Machine) -> bool:
        return machine.parts is not None and bool(machine.parts.controller.refusal)
