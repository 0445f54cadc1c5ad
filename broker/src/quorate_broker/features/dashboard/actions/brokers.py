"""Maintenance mode, leadership transfers and rebalancing. All require Alter on the cluster."""

from __future__ import annotations

from dataclasses import dataclass

from starlette.exceptions import HTTPException

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.replicas import rebalancing
from quorate_broker.core.metadata.topics.topics import eligible_brokers
from quorate_broker.core.security import audit
from quorate_broker.core.security.principal import Operation
from quorate_broker.features.dashboard.actions.plan import Plan
from quorate_broker.features.dashboard.user import Int32, Name, User
from quorate_broker.interfaces.admin.view import CONTROLLER_GROUP_ID
from quorate_broker.shared.text import counted


@dataclass(frozen=True, slots=True)
class Maintenance:
    broker: Int32
    enable: bool


@dataclass(frozen=True, slots=True)
class Transfer:
    broker: Int32
    name: Name | None = None
    """The topic, or None for the cluster metadata."""
    partition: Int32 = 0


async def set_maintenance(user: User, asked: Maintenance) -> Plan:
    user.require(Operation.ALTER)
    view = user.view
    node_id = asked.broker
    if view.image.member(node_id) is None:
        raise HTTPException(404, f"there is no broker {node_id}")

    async def carry_out() -> str:
        await view.controller(commands.MaintainBroker(node_id, asked.enable))
        verb = "started" if asked.enable else "ended"
        audit.log_change(user.client, f"{verb} the maintenance mode of broker {node_id}")
        await view.wait_until_applied(lambda image: (node_id in image.maintenance) == asked.enable)
        return f"Broker {node_id} has {'entered' if asked.enable else 'left'} maintenance mode."

    if not asked.enable:
        return Plan([f"Broker {node_id} will be able to lead partitions again."], carry_out)
    led = [one for one in await view.list_partitions() if one.leader_id == node_id]
    single = sum(len(one.replicas) == 1 for one in led)
    effects = [
        f"Broker {node_id} will transfer the leadership of "
        f"{counted(len(led) - single, 'partition')} "
        "to other brokers. It will keep its replicas, and continue to replicate."
    ]
    if single:
        effects.append(
            f"It has the only replica of {counted(single, 'partition')}, which clients cannot use "
            "while the broker is stopped."
        )
    return Plan(effects, carry_out)


async def transfer(user: User, asked: Transfer) -> Plan:
    user.require(Operation.ALTER)
    states = await user.view.list_partitions()
    if asked.name is None:
        what = "the cluster metadata"
        found = [one for one in states if one.group_id == CONTROLLER_GROUP_ID]
    else:
        what = f"partition {asked.partition} of topic {asked.name}"
        found = [one for one in states if one.path == f"kafka/{asked.name}/{asked.partition}"]
    if not found or asked.broker not in found[0].replicas:
        raise HTTPException(400, f"broker {asked.broker} has no replica of {what}")

    async def carry_out() -> str:
        await user.view.transfer_leadership(found[0].group_id, asked.broker)
        audit.log_change(user.client, f"made broker {asked.broker} the leader of {what}")
        return f"Broker {asked.broker} now leads {what}."

    effects = [
        f"Broker {asked.broker} will become the leader of {what}.",
        "Writes will pause briefly, and clients will find the new leader automatically.",
    ]
    return Plan(effects, carry_out)


async def rebalance(user: User, asked: object) -> Plan:
    user.require(Operation.ALTER)
    held = rebalancing.count_replicas(user.view.image)
    members = [one.node_id for one in eligible_brokers(user.view.image)]
    average = held.total() // max(1, len(members))
    effects = [
        f"Broker {node_id} has {counted(held[node_id], 'replica')}, and will receive up to "
        f"{average - held[node_id]:,} from other brokers while clients continue to work."
        for node_id in members
        if held[node_id] < average
    ]

    async def carry_out() -> str:
        await user.view.controller(commands.Rebalance())
        await user.survey.backend.features.balancing.level_leaders()
        audit.log_change(user.client, "started to rebalance the replicas")
        return "Rebalancing has started."

    nothing = ["No replica will move, because no broker has fewer replicas than the average."]
    leaders = "Unless the balancer is off, leaders will move away from overloaded brokers."
    return Plan([*(effects or nothing), leaders], carry_out)
