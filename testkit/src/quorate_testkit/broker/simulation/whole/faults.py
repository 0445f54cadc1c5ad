"""Injects faults into machines and links; `heal` ends all of them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from quorate_broker.core.log import reserve
from quorate_testkit.broker.simulation import journal_writer
from quorate_testkit.broker.simulation.whole import damage
from quorate_testkit.broker.simulation.whole.cluster import Cluster
from quorate_testkit.broker.simulation.whole.machine import CLIENTS, RESERVE_BYTES, Machine
from quorate_testkit.broker.simulation.whole.versions import NEWER, OLDER, Version

MACHINE_KINDS = (
    "crash",
    "kill",
    "stop",
    "pause",
    "crash_all",
    "partition",
    "one_way",
    "bridge",
    "cut_connections",
    "cut_clients",
    "slow_disk",
    "full_disk",
    "clock_jump",
)
KINDS = (
    *MACHINE_KINDS,
    "admin",
    "trim",
    "wipe",
    "old_disk",
    "restore",
    "rot",
    "upgrade",
    "downgrade",
    "recreate",
    "short_disk",
    "undelete",
)
_ALL_KINDS = (*KINDS, "damage")
"""`damage` is not in `KINDS`, because it has a weight only in the seeds that also choose their
number of brokers, replication factor and payload at random."""


class Run(Protocol):
    """The parts of the run that faults use."""

    @property
    def level(self) -> int:
        """The cluster's feature level."""
        ...

    def is_whole(self, least: int) -> bool: ...
    def meddle(self) -> None:
        """Performs an action of the admin client."""

    def trim(self) -> None:
        """Lets the admin client delete records."""

    def recreate(self) -> None:
        """Lets the admin client delete and recreate a topic."""

    def undelete(self) -> None:
        """Lets a client delete a topic and restore it."""


class MachineFaults:
    """The faults of processes, disks, clocks and links that destroy no synced data."""

    kinds: tuple[str, ...] = MACHINE_KINDS

    def __init__(self, cluster: Cluster, machines: list[Machine]) -> None:
        self._cluster = cluster
        self._machines = machines
        self._is_over = False
        self._weights = [getattr(cluster.options, kind) for kind in self.kinds]

    def begin(self) -> None:
        self._next()
        self._keep_alive()

    def _next(self) -> None:
        mean_us = self._cluster.options.fault_every_us
        self._after(self._cluster.dice.randint(mean_us // 4, 2 * mean_us), self._act)

    def _after(self, delay_us: int, event: Callable[[], None]) -> None:
        self._cluster.scheduler.after(delay_us, event)

    def _act(self) -> None:
        if self._is_over:
            return
        if any(self._weights):
            kind = self._cluster.dice.choices(self.kinds, self._weights)[0]
            self._cluster.seen[kind] += 1
            self._cluster.trace(kind)
            getattr(self, f"_{kind}")()
        self._next()

    def _keep_alive(self) -> None:
        """Restarts processes that ended, as a supervisor does."""
        for machine in self._machines:
            if machine.has_fenced and (self._is_over or self._cluster.dice.random() < 0.2):
                machine.kill()  # as an administrator would after an alert
            if not machine.is_up:
                machine.start()
        self._after(self._cluster.dice.randint(200_000, 2_000_000), self._keep_alive)

    def heal(self) -> None:
        self._is_over = True
        fabric = self._cluster.fabric
        fabric.is_faulty = False
        fabric.rates.clear()
        fabric.blocked.clear()
        for machine in self._machines:
            machine.has_faults = False
            machine.slow_until_us = 0
            machine.make_room()
            machine.doom = None

    # -------------------------------------------------------------------------------- machines

    def _any(self) -> Machine:
        return self._cluster.dice.choice(self._machines)

    def _crash(self) -> None:
        self._end(self._any())

    def _crash_all(self) -> None:
        for machine in self._machines:
            self._end(machine)

    def _end(self, machine: Machine) -> None:
        """Cuts the machine's power now, or in the middle of its next disk operation."""
        if self._cluster.dice.random() < 0.7:
            machine.doom = machine.power_cut
        else:
            machine.power_cut()

    def _kill(self) -> None:
        self._any().kill()

    def _stop(self) -> None:
        self._any().stop()

    def _pause(self) -> None:
        machine = self._any()
        left_us = self._cluster.options.chaos_us - self._cluster.scheduler.now_us
        duration_us = min(left_us, self._cluster.dice.choice((300_000, 2_000_000, 5_000_000)))
        machine.paused_until_us = self._cluster.scheduler.now_us + max(0, duration_us)
        machine.pauses_only_python = machine.is_native and self._cluster.dice.random() < 0.5

    def _slow_disk(self) -> None:
        now_us = self._cluster.scheduler.now_us
        self._any().slow_until_us = now_us + self._cluster.dice.randint(500_000, 5_000_000)

    def _full_disk(self) -> None:
        """Fills the disk as another program would, and frees the space later."""
        machine = self._any()
        machine.disk.fill()
        delay_us = self._cluster.dice.choice((500_000, 3_000_000))
        self._after(delay_us, machine.make_room)

    def _clock_jump(self) -> None:
        dice = self._cluster.dice
        self._any().clock.wrong_ms = dice.choice((-1, 1)) * dice.choice((3_600_000, 1_000))

    # ----------------------------------------------------------------------------------- links

    def _partition(self) -> None:
        addresses = self._shuffled()
        cut = self._cluster.dice.randint(1, max(1, len(addresses) - 1))
        self._block(addresses[:cut], addresses[cut:], both=True)

    def _one_way(self) -> None:
        addresses = self._shuffled()
        self._block(addresses[:1], addresses[1:], both=False)

    def _bridge(self) -> None:
        """Blocks links so that A reaches B and B reaches C, but A does not reach C."""
        addresses = self._shuffled()
        middle = len(addresses) // 2
        self._block(addresses[:middle], addresses[middle + 1 :], both=True)

    def _cut_clients(self) -> None:
        """Cuts the clients off from one broker, which the other brokers still reach."""
        self._block([CLIENTS], [self._any().address], both=True)

    def _cut_connections(self) -> None:
        one = self._any().address
        for other in self._machines:
            self._cluster.fabric.reset_some(one, other.address)

    def _shuffled(self) -> list[str]:
        addresses = [machine.address for machine in self._machines]
        self._cluster.dice.shuffle(addresses)
        return addresses

    def _block(self, some: list[str], others: list[str], both: bool, duration_us: int = 0) -> None:
        links = {(a, b) for a in some for b in others}
        if both:
            links |= {(b, a) for a, b in links}
        blocked = self._cluster.fabric.blocked
        blocked.update(links)
        delay_us = duration_us or self._cluster.dice.choice((500_000, 2_000_000, 5_000_000))
        self._after(delay_us, lambda: blocked.difference_update(links))


class Faults(MachineFaults):
    """Adds lost data, changes of the version, and the actions of administrators."""

    kinds = _ALL_KINDS

    def __init__(self, cluster: Cluster, machines: list[Machine], run: Run) -> None:
        super().__init__(cluster, machines)
        self._run = run
        self._bad: Machine | None = None
        """The only machine whose data may be corrupted, so that a majority has intact copies. With
        two brokers, the other broker has them, provided that no broker joins and the corrupt data
        is not read at startup (fault atlas)."""
        self._may_rot = False
        self._next_damage_us = 0

    def begin(self) -> None:
        options, count = self._cluster.options, len(self._machines)
        may_rot = options.rot and (count >= 3 or (count == 2 and not options.joins))
        self._may_rot = bool(may_rot)
        if may_rot or options.damage or (options.misread and count >= 3):
            self._bad = self._any()
            self._bad.lies = count >= 3
        if options.damage:  # later, other faults often leave no moment with all replicas in sync
            self._after(1_000_000, self._damage)
        super().begin()

    def heal(self) -> None:
        super().heal()
        for machine in self._machines:
            if machine.is_older:
                self._restart_as(machine, NEWER)

    def _wipe(self) -> None:
        """Erases a disk, if every partition has intact copies on a majority (fault atlas)."""
        machine = self._bad or self._any()
        if len(self._machines) < 3 or not self._run.is_whole(3) or not self._run.level:
            return
        machine.kill()
        machine.wipe()
        self._cluster.seen["wiped"] += 1

    def _old_disk(self) -> None:
        """Waits for a finished disk replacement, which few seeds have at a random moment."""
        if not self._is_over and not self.bring_back_old_disk():
            self._after(100_000, self._old_disk)

    def bring_back_old_disk(self) -> bool:
        """Gives a broker its replaced disk again. The others reject it, and it restarts empty.

        Returns False if no disk was replaced, or if a replica is out of sync.
        """
        lost = ((machine, machine.old_disk) for machine in self._machines)
        machine, disk = next(((one, old) for one, old in lost if old), (None, None))
        if machine is None or disk is None or not self._run.is_whole(3):
            return False
        machine.kill()
        machine.take_disk(disk)
        machine.make_room()  # the disk may have been full when it was replaced
        self._cluster.trace(f"{machine.node_id} has the disk that it once lost")
        self._cluster.seen["old disk"] += 1
        return True

    def _restore(self) -> None:
        """Copies a disk while its broker runs, and later replaces the disk with the copy."""
        machine = self._bad or self._any()
        copy = machine.disk.copy()

        def put_back() -> None:
            if self._is_over or len(self._machines) < 3:
                return
            if not self._run.is_whole(3) or not self._run.level:
                self._after(100_000, put_back)
                return
            machine.kill()
            machine.take_disk(copy)
            self._cluster.trace(f"{machine.node_id} has its disk as it was once")
            self._cluster.seen["restored"] += 1

        self._after(self._cluster.dice.randint(500_000, 4_000_000), put_back)

    def _rot(self) -> None:
        copies = min(3, len(self._machines))
        if not self._may_rot or self._cluster.scheduler.now_us < self._next_damage_us:
            return
        if self._bad is None or self._bad.is_rotten or not self._run.is_whole(copies):
            return
        self._bad.kill()
        dice = self._cluster.dice
        in_journal = self._bad.is_native and copies == 3 and dice.random() < 0.5
        if in_journal and journal_writer.corrupt_block(self._bad.disk, dice):
            self._bad.power_cut()
            self._cluster.trace(f"{self._bad.node_id} has a corrupt append journal")
            self._cluster.seen["corrupt append journal"] += 1
            return
        self._cluster.seen["rotten segment"] += self._bad.rot(is_read_late=copies == 2)

    def _damage(self) -> None:
        now_us, victim = self._cluster.scheduler.now_us, self._bad
        if victim is None or victim.is_rotten or now_us < self._next_damage_us:
            return
        if self._run.is_whole(1) and self._run.level:
            self._next_damage_us = now_us + damage.LAG_US + damage.REPAIR_US
            damage.Damage(self._cluster, self._machines, victim, self._isolate).begin()

    def _upgrade(self) -> None:
        older = [machine for machine in self._machines if machine.is_older]
        if older:
            self._restart_as(self._cluster.dice.choice(older), NEWER)

    def _downgrade(self) -> None:
        """Downgrades a broker, even if the cluster's feature level no longer allows it."""
        newer = [machine for machine in self._machines if not machine.is_older]
        if newer:
            self._restart_as(self._cluster.dice.choice(newer), OLDER)

    def _restart_as(self, machine: Machine, version: Version) -> None:
        machine.next_version = version
        is_late = version is OLDER and self._run.level > version.level
        what = (
            "upgraded" if version is NEWER else "downgraded too late" if is_late else "downgraded"
        )
        self._cluster.seen[what] += 1
        self._cluster.trace(f"{machine.node_id} is {what}")
        machine.stop()

    def _short_disk(self) -> None:
        """Almost fills a disk, so that the broker deletes old records while that lasts."""
        machine = self._any()
        machine.disk.fill(reserve.SCARCE * RESERVE_BYTES - self._cluster.dice.randint(1, 4_000))
        self._after(self._cluster.dice.choice((500_000, 3_000_000)), machine.make_room)

    def _admin(self) -> None:
        self._run.meddle()

    def _trim(self) -> None:
        self._run.trim()

    def _recreate(self) -> None:
        self._run.recreate()

    def _undelete(self) -> None:
        self._run.undelete()

    def _isolate(self, machines: list[Machine], duration_us: int) -> None:
        some = [each.address for each in machines]
        others = [each.address for each in self._machines if each not in machines]
        self._block(some, others, both=True, duration_us=duration_us)
        for one in some:
            for other in others:
                self._cluster.fabric.reset_some(one, other)
