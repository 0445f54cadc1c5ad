"""Runs the balancer's rounds on the cluster leader, and answers its questions on every broker.

    ask all brokers for reports -> plan -> reassign partitions -> send the history to all brokers

A round runs once per interval. It runs earlier if a move has ended, a broker has come or gone, or
the settings have changed. In the mode `off`, rounds run only while a partition moves, a broker is
being drained or filled, or a replication factor is pending. Read next: `balancing.rules.planner`.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Literal, TypeVar

import msgspec
from msgspec.structs import replace

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.topics.topics import moving_partitions
from quorate_broker.features.balancing.counters import BalancerCounters
from quorate_broker.features.balancing.rules import factors, reports
from quorate_broker.features.balancing.rules.absences import Absences
from quorate_broker.features.balancing.rules.history import History
from quorate_broker.features.balancing.rules.load import LEADER_MOVES_PER_COPY
from quorate_broker.features.balancing.rules.plan import Observation, Plan, max_concurrent_moves
from quorate_broker.features.balancing.rules.planner import Planner, find_pause
from quorate_broker.features.balancing.rules.reports import BrokerReport, Rate
from quorate_broker.features.balancing.rules.status import (
    BalancerMove,
    BalancerStatus,
    ClusterTraffic,
    Goal,
    Key,
)
from quorate_broker.features.balancing.service.intake import Intake
from quorate_broker.features.balancing.service.meter import Meter, run_steps
from quorate_broker.interfaces.net.peers.peers import PeerLost
from quorate_broker.runtime.components import BrokerComponents
from quorate_broker.runtime.membership.dns_readiness import DnsReadiness
from quorate_broker.runtime.replicas.disk_space import DiskSpaceMonitor
from quorate_broker.runtime.replicas.replica_manager import group_name
from quorate_broker.runtime.scan_interval import scan_interval_s
from quorate_broker.shared.errors import ErrorCode, KafkaError

log = logging.getLogger("quorate_broker.node.balancing.balancer")

METHOD = "balancer"
TIMEOUT_MS = 1_500
"""Admin API clients wait only two seconds."""
TICK_MS = 1_000
BUSY_TICK_MS = 100
"""The shortest pause between two rounds while a broker is being drained or filled."""
RESIZING_TICKS = 10
PLAN_US_PER_PARTITION = 10
REQUEST_MS = 60_000
"""How long a user's request to level the leaders waits for the end of a pause."""

T = TypeVar("T")


class BalancerRequest(msgspec.Struct, frozen=True):
    kind: Literal["report", "rates", "status", "level", "history"]
    history: History | None = None


class Balancer:
    """`run` is the background task."""

    def __init__(
        self,
        parts: BrokerComponents,
        disk: DiskSpaceMonitor,
        dns: DnsReadiness,
        changed: Callable[[], None],
    ) -> None:
        """`changed` is called when `latest` has changed in more than its measurements."""
        self._parts = parts
        self._dns = dns
        self._changed = changed
        self._meter = Meter(parts, disk)
        self._intake = Intake(parts, disk)
        self._absences = Absences()
        self._history = History()
        """The history that this broker has last sent or received."""
        self._planner: Planner | None = None
        self.latest: BalancerStatus | None = None
        """The result of the latest round, if this broker is the cluster leader."""
        self.avoided: frozenset[int] = frozenset()
        """The brokers that get no new topics although they may run, because they do not keep up."""
        self._planned_ms = 0
        self._planned_for: object = None
        self._requested_ms: int | None = None
        self._started: Counter[Goal] = Counter()

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._intake.run(), name="incoming replicas")
            await self._run_rounds()

    async def _run_rounds(self) -> None:
        parts = self._parts
        while True:
            await asyncio.sleep(self._choose_tick_ms() / 1000)
            scheduler = parts.replica_manager.scheduler
            now_ms = parts.clock.monotonic_ms()
            settings = parts.settings
            members = (one.node_id for one in parts.controller.image.members)
            alive = {node_id: parts.peers.alive(node_id) for node_id in members}
            self._absences.observe(alive, now_ms, settings.balancer_broker_absence_ms)
            if scheduler.election_gate.leaderless:
                continue  # a plan would delay the elections, and be outdated after them
            if now_ms - self._meter.sampled_ms >= settings.balancer_interval_ms:
                await run_steps(self._meter.sample())
            if not parts.controller.leads or not self._has_work():
                self._planner = self._planned_for = self._requested_ms = None
                self.avoided = frozenset()
                self._publish(None)
            elif parts.controller.caught_up:
                try:
                    await self._plan_if_due(now_ms)
                except KafkaError as error:
                    log.info("The balancer could not start its moves, and will retry: %s", error)
                except Exception:  # the same input would stop one cluster leader after another
                    log.exception("The balancer's round failed with an internal error")

    @property
    def _is_resizing(self) -> bool:
        if not self._parts.controller.leads:
            return False
        image = self._parts.controller.image
        pending = (topic.pending_factor for topic in image.topics.values())
        return bool(image.draining or image.departures or image.filling or any(pending))

    def _choose_tick_ms(self) -> float:
        tick_ms = min(TICK_MS, self._parts.settings.balancer_interval_ms)
        count = self._parts.controller.image.partition_count
        busy_ms = max(BUSY_TICK_MS, 1000 * scan_interval_s(count, PLAN_US_PER_PARTITION))
        return min(tick_ms, busy_ms) if self._is_resizing else tick_ms

    def _has_work(self) -> bool:
        if self._parts.settings.balancer_mode != "off" or self._is_resizing:
            return True
        return any(moving_partitions(self._parts.controller.image))

    # -- the rounds of the cluster leader

    async def _plan_if_due(self, now_ms: int) -> None:
        parts = self._parts
        image = self._parts.controller.image
        planner = self._planner = self._planner or Planner(self._history)
        delay_ms = parts.settings.balancer_broker_absence_ms
        overdue = {i: ms >= delay_ms for i, ms in self._absences.durations(now_ms).items()}
        leaving = image.draining, image.departures
        brokers = image.maintenance, leaving, image.filling, self._find_able()
        state = overdue, image.settings_version, brokers, self._requested_ms
        interval_ms = parts.settings.balancer_interval_ms
        if self._is_resizing:  # an administrator waits for the end
            interval_ms = min(interval_ms, RESIZING_TICKS * round(self._choose_tick_ms()))
        is_due = now_ms - self._planned_ms >= interval_ms
        if not (is_due or state != self._planned_for or planner.history.find_ended(image)):
            return
        self._planned_ms = now_ms
        self._planned_for = state
        plan = Plan(await self._observe())
        await run_steps(planner.fill(plan))
        if not parts.controller.leads or parts.settings is not plan.settings:
            return
        self.avoided = frozenset(plan.excluded)
        started = await self._reassign(planner.choose(plan))
        planner.record(started)
        await self._end_filling(plan)
        self._publish(planner.describe(plan))
        is_paused = find_pause(plan) is not None
        has_more = len(started) >= LEADER_MOVES_PER_COPY * plan.seen.max_moves
        if plan.seen.is_requested and not (has_more or is_paused or image.filling):
            self._requested_ms = None
        # A broker that has just restarted, which pauses the balancer, has lost its copy.
        if planner.history != self._history or (is_paused and planner.history != History()):
            self._history = planner.history
            running, ended = map(
                self._for_all_versions, (self._history.running, self._history.ended)
            )
            sent = replace(self._history, running=running, ended=ended)
            await self._ask_all(BalancerRequest("history", sent), bool)
        if not is_paused:
            await self._refill_returned(planner)

    def _for_all_versions(self, moves: Iterable[BalancerMove]) -> tuple[BalancerMove, ...]:
        """Replace the goals that a broker of an older version could not decode."""
        if self._parts.controller.image.feature_level >= records.PLANNED_RESIZING:
            return tuple(moves)
        return tuple(
            replace(one, goal=Goal.REASSIGNMENT) if one.goal.is_requested else one for one in moves
        )

    def _find_alive(self) -> set[int]:
        members = self._parts.controller.image.members
        peers = self._parts.peers
        return {one.node_id for one in members if peers.alive(one.node_id)}

    def _find_able(self) -> set[int]:
        parts = self._parts
        leaders = self._parts.leaders
        unable = leaders.starting | leaders.stopping | leaders.short | leaders.hung
        healthy = self._find_alive() - unable - parts.controller.image.maintenance
        return {i for i in healthy if i == parts.settings.node_id or self._dns.is_resolvable(i)}

    async def _observe(self) -> Observation:
        parts = self._parts
        leaders = self._parts.leaders
        image = self._parts.controller.image
        found = await self._ask_all(BalancerRequest("report"), BrokerReport)
        now_ms = parts.clock.monotonic_ms()
        alive = self._find_alive()
        absent_ms = self._absences.agree(found.values(), now_ms)
        requested_ms = self._requested_ms
        return Observation(
            image=image,
            settings=parts.settings,
            now_ms=now_ms,
            wall_ms=parts.clock.wall_ms(),
            reports=found,
            alive=alive,
            able=self._find_able(),
            in_sync=self._find_in_sync,
            max_moves=max_concurrent_moves(image),
            absent_ms={i: ms for i, ms in absent_ms.items() if i not in alive},
            restarting=alive & (leaders.starting | leaders.stopping),
            hung=alive & leaders.hung,
            is_requested=requested_ms is not None and now_ms < requested_ms + REQUEST_MS,
        )

    def _find_in_sync(self, topic: Topic, index: int) -> Collection[int]:
        lead = self._parts.leaders.get(group_name(topic.id, index))
        return lead.isr if self._parts.peers.alive(lead.leader_id) else ()

    async def _reassign(
        self, chosen: dict[BalancerMove, commands.Reassignment]
    ) -> list[BalancerMove]:
        """Start or cancel moves, and return those that the cluster has accepted."""
        if not chosen:
            return []
        command = commands.ReassignPartitions(tuple(chosen.values()))
        reply = await self._parts.controller.command(command, self._parts.peers)
        accepted = [move for move, one in zip(chosen, reply.results, strict=True) if not one.code]
        for move in accepted:
            self._started[move.goal] += 1 if move.state == "running" else 0
            verb = "moves" if move.state == "running" else "no longer moves"
            details = *move.key, verb, list(move.before), list(move.after), move.reason
            log.info("%s-%d %s from brokers %s to %s. %s", *details)
        return accepted

    def _publish(self, status: BalancerStatus | None) -> None:
        known = {one.message for one in self.latest.problems} if self.latest else set()
        for problem in status.problems if status else ():
            if not problem.waiting and problem.message not in known:
                log.info("The balancer cannot solve a problem. %s", problem.message)
        before, after = (one and replace(one, brokers=()) for one in (self.latest, status))
        self.latest = status
        if after != before:
            self._changed()

    async def _end_filling(self, plan: Plan) -> None:
        if plan.filled:
            command = commands.EndFilling(tuple(plan.filled))
            await self._parts.controller.command(command, self._parts.peers)
        for node_id, share in plan.filled.items():
            log.info("Broker %d has %s", node_id, share)

    async def _refill_returned(self, planner: Planner) -> None:
        parts = self._parts
        returned = tuple(sorted({*self._absences.returned, *planner.laggards.recovered}))
        if returned and parts.settings.balancer_mode == "on":
            await parts.controller.command(commands.Rebalance(returned), parts.peers)
            log.info("Brokers %s are back, and get their share of the replicas", list(returned))
        self._absences.returned.clear()
        planner.laggards.recovered.clear()

    # -- requests between brokers

    async def serve(self, body: bytes) -> bytes:
        asked = msgspec.msgpack.decode(body, type=BalancerRequest)
        now_ms = self._parts.clock.monotonic_ms()
        answer: object = True
        match asked.kind:
            case "report":
                answer = await self._meter.report(self._absences.durations(now_ms))
            case "rates":
                answer = self._meter.rates
            case "status":
                if self.latest is None:
                    raise KafkaError(ErrorCode.NOT_CONTROLLER, "the balancer has not run here yet")
                age_s = (now_ms - self._planned_ms) // 1000
                moves = self._for_all_versions(self.latest.moves)
                answer = replace(self.latest, moves=moves, seconds_since_last_tick=age_s)
            case "level":
                self._requested_ms = now_ms
            case "history":
                self._history = asked.history or History()
        return msgspec.msgpack.encode(answer)

    async def _ask(self, node_id: int, request: BalancerRequest, kind: type[T]) -> T | None:
        """Returns None if the broker does not answer, or runs a version without the balancer."""
        peers = self._parts.peers
        body = msgspec.msgpack.encode(request)
        with contextlib.suppress(PeerLost, TimeoutError, KafkaError, msgspec.MsgspecError):
            if node_id == peers.me.node_id:
                return msgspec.msgpack.decode(await self.serve(body), type=kind)
            if peers.alive(node_id):
                answer = await peers.request(node_id, METHOD, body, timeout_ms=TIMEOUT_MS)
                return msgspec.msgpack.decode(answer, type=kind)
        return None

    async def _ask_all(self, request: BalancerRequest, kind: type[T]) -> dict[int, T]:
        members = [one.node_id for one in self._parts.controller.image.members]
        async with asyncio.TaskGroup() as tasks:
            asked = {i: tasks.create_task(self._ask(i, request, kind)) for i in members}
        return {i: answer for i, task in asked.items() if (answer := task.result()) is not None}

    # -- the Admin API

    async def status(self) -> BalancerStatus:
        mode = self._parts.settings.balancer_mode
        leader_id = self._parts.controller.leader_id
        found = await self._ask(leader_id, BalancerRequest("status"), BalancerStatus)
        if mode == "off":
            return found if found and found.status == "off" else BalancerStatus("off", mode)
        cause = "The cluster leader is new, does not answer, or runs an older version."
        return found or BalancerStatus("starting", mode, cause)

    async def plan_factors(self, asked: Sequence[tuple[str, int]]) -> list[factors.Result]:
        """Implements `runtime.feature_ports.FactorPlanner`."""
        results: list[factors.Result] = []
        await run_steps(factors.change_all(Plan(await self._observe()), asked, results))
        return results

    async def level_leaders(self) -> None:
        await self._ask(self._parts.controller.leader_id, BalancerRequest("level"), bool)

    async def traffic(self, limit: int) -> ClusterTraffic:
        found = await self._ask_all(BalancerRequest("rates"), list[Rate])
        image = self._parts.controller.image
        rates = [rate for some in found.values() for rate in some if rate.topic in image.topics]

        def find_leader(key: Key) -> int:
            return self._parts.leaders.get(group_name(image.topics[key[0]].id, key[1])).leader_id

        return ClusterTraffic(
            reports.busiest_topics(rates, limit),
            reports.busiest_partitions(rates, limit, find_leader),
            tuple(one.node_id for one in image.members if one.node_id not in found),
        )

    def counters(self) -> BalancerCounters:
        problems = self.latest.problems if self.latest else ()
        return BalancerCounters(
            topics=tuple(self._meter.list_totals()),
            busiest=self._meter.list_busiest(),
            moves=self._started.copy(),
            problems=Counter(one.goal for one in problems if not one.waiting),
        )
