"""The person at the keyboard, who interrupts and repeats commands. Next: `broker_tasks`."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import functools
from collections.abc import Awaitable, Callable

from quorate_broker.cli import parsing
from quorate_broker.runtime.storage import slow_disk
from quorate_testkit.broker.harnesses.virtual_terminal import INTERRUPTED, Result, quorate
from quorate_testkit.broker.simulation.administration.advice import Follower
from quorate_testkit.broker.simulation.administration.applications import Applications
from quorate_testkit.broker.simulation.administration.ledger import (
    OFFSETS,
    SCHEMAS,
    TRANSACTIONS,
    Ledger,
)
from quorate_testkit.broker.simulation.administration.site import LARGE, Premises, Server
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.broker.simulation.choices import Choices
from quorate_testkit.broker.simulation.laws import pairs, writers
from quorate_testkit.broker.simulation.laws.auditor import TOPICS, Auditor
from quorate_testkit.broker.simulation.laws.books import CREDITS, DEBITS
from quorate_testkit.broker.simulation.laws.consumers import Consumer

Task = Callable[["Administrator"], Awaitable[None]]
PATIENCE_S = 3


class Administrator:
    """`small_tasks` are those that may come between the steps of a longer one."""

    standby: Administrator
    """The same person at the other cluster, in the layer `combined`."""
    auditor: Auditor | None = None
    """Works beside the applications, in the layer `combined`."""

    def __init__(
        self, site: Premises, ledger: Ledger, drops_oldest: bool, small_tasks: tuple[Task, ...]
    ) -> None:
        self.site, self.ledger, self.drops_oldest = site, ledger, drops_oldest
        self.dice, self.seen, self.trace = site.cluster.dice, site.cluster.seen, site.cluster.trace
        self.choices = Choices(self.dice)
        self.applications = Applications(site, self.ledger)
        self.follower = Follower(site, self.ledger)
        self.actions: list[str] = []
        """The names of the tasks and steps that the administrator has begun."""
        self.consumers: dict[str, Consumer] = {}
        """Those that work beside the auditor, by the feature that they use."""
        self.list_features: Callable[[], list[str]] = list
        """Returns the features that are in use, in the layer `combined`."""
        self._small_tasks = small_tasks

    def count(self, action: str) -> None:
        """Notes that an action begins, and counts its pairs with the features."""
        self.actions.append(action)
        self.seen.update(pairs.name_all([action, *self.list_features()]))

    async def perform(self, task: Task) -> None:
        self.trace(f"task: {task.__name__}")
        self.seen[task.__name__] += 1
        self.count(task.__name__)
        await task(self)

    async def meanwhile(self) -> None:
        """Applications work, and the administrator may turn to something else."""
        await self.applications.work()
        if self.choices.chance("turns_to_small_task", 0.4):
            await self.perform(self.dice.choice(self._small_tasks))

    async def run(self, line: str) -> Result:
        """Runs a command once, and interrupts it only if it takes long."""
        return await self._run(line, 0)

    async def type(self, line: str) -> bool:
        """Runs a command, which may be interrupted, repeated or both. Returns whether it has
        reported a success. Otherwise, it may or may not have taken effect."""
        first = await self._run(line, self.dice.choice((0, 0, self.dice.randint(1, 4))))
        if self.dice.random() >= (0.6 if first.code else 0.2):
            return not first.code
        self.seen["command repeated"] += 1
        return not (await self._run(line, 0)).code or not first.code

    async def _run(self, line: str, interrupt_after: int) -> Result:
        words = *line.split(), "--timeout", str(PATIENCE_S)
        result = await quorate(
            self.site,
            *words,
            interrupt_after=interrupt_after,
            patience_s=PATIENCE_S,
            neighbors=self.site.neighbors,
        )
        self.seen[f"quorate {parsing.split(words)[0]}"] += 1
        self.seen["command interrupted"] += result.code == INTERRUPTED
        shown = line.partition(" /")[0]  # the name of a temporary file differs in each run
        self.trace(
            f"quorate {shown}: {result.code} {result.err[-200:].strip() * bool(result.code)}"
        )
        must("internal error" not in result.err, f"quorate {line}: {result.err}")
        return result

    async def send(self, path: str, body: object = None) -> None:
        """Sends a POST to the Admin API, for what the guides do without a command."""
        with contextlib.suppress(ConnectionError):
            answer = await self.site.request("POST", path, body)
            self.trace(f"POST {path} {body or ''}: {answer.status_code} {answer.text[:200]}")
            must(answer.status_code != 500, f"POST {path}: {answer.text}")

    def pick_running(self) -> Server | None:
        """The broker with the smallest disk is picked most often."""
        running = [one for one in self.site.members if one.is_serving and not one.is_hung]
        running += sorted(running, key=lambda one: one.disk.capacity)[:1] * 3
        ids = [one.node_id for one in running]
        return self.site.servers[self.choices.pick("broker", ids)] if ids else None

    def clone(self, is_snapshot: bool, subnet: str = "") -> Administrator:
        """Returns the same person at a stopped copy of all disks, which shares the store. Unlike a
        copy of the files, a snapshot keeps their inode numbers."""
        members, store = self.site.members, self.site.new_store()
        members = [one for one in members if one.is_enabled or one in self.site.halted]
        store.mount(self.site.store)
        site = self.site.successor(store, max(self.site.servers), subnet=subnet)
        site.servers = {one.node_id: site.servers[one.node_id] for one in members}
        site.machines = list(site.servers.values())
        for original, server in zip(members, site.servers.values(), strict=True):
            server.seeds = original.seeds
            server.set_rack("")
            server.insert(original.disk.snapshot() if is_snapshot else original.disk.copy())
        ledger = copy.deepcopy(self.ledger, {id(self.ledger.numbers): self.ledger.numbers})
        return Administrator(site, ledger, self.drops_oldest, ())

    async def prepare(self) -> None:
        """Makes the cluster healthy and its disks large, so that a mistake is its only fault."""
        await self.follower.follow()
        await self._stop_departed()
        self.site.store.heal()
        for server in self.site.members:
            server.thaw()
            server.make_room()
            server.disk.capacity = max(server.disk.capacity, LARGE)

    async def _stop_departed(self) -> None:
        """Unlike a real broker, a simulated one keeps its listeners open until it is stopped."""
        for node_id in self.site.image.departed:
            await self.site.switch_off(self.site.servers[node_id])

    async def _audit(self, auditor: Auditor) -> None:
        listed = self.ledger.listed_topics
        if not listed.isdisjoint((*TOPICS, OFFSETS, TRANSACTIONS)):
            auditor.books.excuse_all()
        await auditor.conclude()
        if TRANSACTIONS in listed:  # the guide then says how to abort hanging transactions
            for topic in DEBITS, CREDITS, OFFSETS:
                await self.site.gateway.retry(functools.partial(auditor.abort_on, topic))
        for consumer in self.consumers.values() if listed else ():
            consumer.excuse()
        listed.clear()
        await auditor.judge()
        for consumer in self.consumers.values():
            await consumer.judge()

    async def settle(self) -> None:
        """Checks the laws."""
        await self.follower.follow()
        if any(one.is_hung for one in self.site.members):
            await asyncio.sleep(slow_disk.STALL_MS / 1000 + 2)  # until the broker reports it
            await self.follower.follow()
        # An outage of the store is a finding only while a broker needs the store.
        self.site.store.is_down = False
        await self._stop_departed()
        if self.auditor is not None:
            await self._audit(self.auditor)
        await self.applications.check()
        ledger = self.ledger
        registers = {"quotas": ledger.quota, "users": ledger.user, "acls": ledger.acl}
        if SCHEMAS in self.site.image.topics or ledger.schema.possible != {None}:
            registers["schemas"] = ledger.schema
        for family, register in registers.items():
            listed = await self.run(f"{family} list -o json")
            must(not listed.code, f"Q2: a healthy cluster does not list its {family}: {listed.err}")
            rows = [row for row in listed.json if not writers.is_own(str(row))]
            register.check(bool(rows) or None, f"one of the {family}")
