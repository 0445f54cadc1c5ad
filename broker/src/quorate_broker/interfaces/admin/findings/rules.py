"""Derives the findings from a broker's overview. This module does no I/O.

A step never asks for what is already so: a broker that runs is not to be started, and a fault that
follows from another one repeats the steps of its cause. Read next: `reported`, then
`failure_points`.
"""

from __future__ import annotations

import functools
from collections.abc import Iterable, Iterator, Sequence

from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.next_steps import Finding, Remedy, Severity, Step
from quorate_broker.interfaces.admin.findings import failure_points, reported, steps
from quorate_broker.interfaces.admin.view import BrokerInfo, Overview
from quorate_broker.shared.config import Settings

TAKE_STORE_HINT = "`quorate store take-ownership`"
ELECTION = steps.wait("An election takes a few seconds.")
CATCH_UP = steps.wait("Replicas catch up by themselves. Stop no broker until then.")


def diagnose(
    overview: Overview, image: Image, settings: Settings, others: Iterable[Finding] = ()
) -> tuple[Finding, ...]:
    """Return all findings, the most urgent first. `others` has those of features."""
    rules = _Rules(overview, settings)
    found = [*reported.explain(overview, settings)]
    found += [one for member in overview.members for one in rules.of_broker(member)]
    found += rules.of_partitions()
    found += failure_points.explain(overview, image, settings)
    found += [*rules.of_nodes(), *others]
    order = list(Severity)
    return tuple(sorted(found, key=lambda one: order.index(one.severity)))


def needs_start(member: BrokerInfo) -> bool:
    """Whether the broker is down, and starting it with its disk would bring it back."""
    is_useless = member.is_forked or member.is_disk_given_up
    return not (member.is_alive or member.has_other_disk or is_useless)


class _Rules:
    def __init__(self, overview: Overview, settings: Settings) -> None:
        self._overview = overview
        self._step = functools.partial(steps.make, settings)
        self._speed_up = steps.speed_up(settings)
        self._reported_causes = reported.list_causes(overview, settings)
        self._explained = reported.find_explained(overview)

    def of_broker(self, member: BrokerInfo) -> Iterator[Finding]:
        name, step = f"Broker {member.node_id}", self._step
        ids = (member.node_id,)
        if not member.is_alive:
            yield from [self._of_absent(member)] * (member.node_id not in self._explained)
        elif member.disk_hung:
            message = f"The disk of broker {member.node_id} completes no writes."
            repairs = step(Remedy.REPAIR_DISK, ids), step(Remedy.START_EMPTY, ids)
            yield Finding("disk_hung", Severity.PROBLEM, message, repairs)
        elif member.disk_full:
            message = f"{name} rejects writes because its disk is full."
            more_space = step(Remedy.ENLARGE_DISK, ids), step(Remedy.FREE_SPACE, ids)
            yield Finding("disk_full", Severity.OUTAGE, message, more_space)
        elif member.lacks_metadata and self._overview.controller_id >= 0:
            checks = step(Remedy.REPAIR_DISK, ids), step(Remedy.RESTART_BROKER, ids)
            message = f"{name} runs, but its replica of the metadata is out of sync."
            yield Finding("metadata_behind", Severity.PROBLEM, message, (CATCH_UP, *checks))
        if error := member.tiered_storage_error:
            message = f"Tiered storage fails on broker {member.node_id}: {error}."
            actions = [Remedy.CHECK_STORE, *[Remedy.TAKE_STORE] * (TAKE_STORE_HINT in error)]
            of_store = tuple(step(one, ids) for one in actions)
            yield Finding("tiered_storage", Severity.PROBLEM, message, of_store)
        if member.in_maintenance:
            message = f"{name} is in maintenance mode."
            resume = step(Remedy.END_MAINTENANCE, ids)
            yield Finding("maintenance", Severity.PROBLEM, message, (resume,))
        if member.membership_status == "draining":
            keep = steps.wait("Keep the broker running until its replicas have moved.")
            ways = keep, *self._speed_up, step(Remedy.RECOMMISSION, ids)
            yield Finding("decommission", Severity.NOTE, f"{name} is being decommissioned.", ways)
        elif member.filling and member.is_alive:
            ways = steps.wait("Clients can use the cluster meanwhile."), *self._speed_up
            message = f"{name} is receiving replicas from other brokers."
            yield Finding("filling", Severity.NOTE, message, ways)
        if member.is_alive and member.standing is not None and member.standing.restart:
            message = f"{name} has not applied a changed setting."
            restart = step(Remedy.RESTART_BROKER, ids)
            yield Finding("restart_needed", Severity.NOTE, message, (restart,))

    def _of_absent(self, member: BrokerInfo) -> Finding:
        name, ids, step = f"Broker {member.node_id}", (member.node_id,), self._step
        if member.is_forked:
            message = (
                f"{name} is refused, because its disk belongs to another history of this cluster. "
                "Brokers have run with old disks, so each set of disks may have records that the "
                "other set lacks."
            )
            match = step(Remedy.MATCH_DISKS, ids)
            return Finding("history_forked", Severity.PROBLEM, message, (match,))
        if member.has_other_disk:
            message = f"{name} runs with another disk, which the cluster has not admitted yet."
            joins = steps.wait("The broker joins as soon as the cluster has a leader.")
            ways = joins, step(Remedy.REATTACH_DISK, ids), step(Remedy.RECOVER)
            return Finding("broker_not_admitted", Severity.PROBLEM, message, ways)
        actions = [Remedy.START_BROKER] * (not member.is_disk_given_up) + [Remedy.START_EMPTY]
        if self._overview.controller_id >= 0 and member.membership_status != "draining":
            actions.append(Remedy.DECOMMISSION)
        lost = ", and its disk was declared lost" * member.is_disk_given_up
        found = tuple(step(one, ids) for one in actions)
        return Finding("broker_down", Severity.PROBLEM, f"{name} is down{lost}.", found)

    def _restore_brokers(self) -> list[Step]:
        """The steps that bring back the brokers whose replicas cannot work."""
        members = [one for one in self._overview.members if one.node_id not in self._explained]
        running = [one for one in self._overview.members if one.is_alive]
        causes = {
            Remedy.MATCH_DISKS: [one.node_id for one in members if one.is_forked],
            Remedy.START_BROKER: [one.node_id for one in members if needs_start(one)],
            Remedy.REPAIR_DISK: [one.node_id for one in running if one.disk_hung],
            Remedy.ENLARGE_DISK: [one.node_id for one in running if one.disk_full],
        }
        seen = [self._step(action, ids) for action, ids in causes.items() if ids]
        return [*self._reported_causes, *seen]

    def of_partitions(self) -> Iterator[Finding]:
        overview, step, causes = self._overview, self._step, self._restore_brokers()
        elect = (*(causes or [ELECTION]), step(Remedy.RECOVER))
        if not overview.members:
            message = "This broker has not joined a cluster yet."
            form = steps.wait("A new cluster forms once all its seed brokers run.")
            yield Finding("no_controller", Severity.OUTAGE, message, (form, step(Remedy.READ_LOG)))
        elif overview.controller_id < 0:
            message = "There is no cluster leader, so topics and users cannot be changed."
            yield Finding("no_controller", Severity.OUTAGE, message, elect)
        if paths := overview.unavailable_partitions:
            message = "Clients cannot use the partitions that have no leader."
            anew = step(Remedy.BEGIN_EMPTY, topics=[paths[0].split("/")[1]])
            yield _about(paths, "leaderless", Severity.OUTAGE, message, (*elect, anew))
        behind = [one.node_id for one in overview.members if one.behind and one.is_alive]
        checks = (Remedy.REPAIR_DISK, Remedy.RESTART_BROKER) if behind else ()
        catch_up = causes or [CATCH_UP, *self._speed_up, *(step(one, behind) for one in checks)]
        if paths := overview.unwritable_partitions:
            message = "Writes with acks=all fail where fewer than min.insync.replicas are in sync."
            yield _about(paths, "unwritable", Severity.OUTAGE, message, catch_up)
        if paths := overview.under_replicated_partitions:
            message = "Replicas are out of sync."
            yield _about(paths, "under_replicated", Severity.PROBLEM, message, catch_up)

    def of_nodes(self) -> Iterator[Finding]:
        if ids := tuple(one.node_id for one in self._overview.members if one.has_wrong_clock):
            message = (
                f"The time of {steps.name_brokers(ids)} differs by more than a minute from that "
                "of other brokers."
            )
            set_clock = self._step(Remedy.SET_CLOCK, ids)
            yield Finding("wrong_clock", Severity.RISK, message, (set_clock,))
        for excess in self._overview.too_many_replicas:
            ways = (self._step(Remedy.ADD_BROKER),)
            yield Finding("too_many_replicas", Severity.RISK, excess.message, ways)
        for node in self._overview.flanking:
            if not node.ready:
                read = Step(Remedy.READ_LOG, f"Read the log of {node.pod or 'that node'}.")
                message = f"Flanking node {node.node_id} is not ready."
                yield Finding("flanking_not_ready", Severity.RISK, message, (read,))


def _about(
    paths: Sequence[str], kind: str, severity: Severity, message: str, ways: Iterable[Step]
) -> Finding:
    named = tuple(one.removeprefix("kafka/") for one in paths[: reported.NAMED_PARTITIONS])
    return Finding(kind, severity, message, tuple(ways), len(paths), named)
