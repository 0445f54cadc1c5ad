"""Delivers the records of dead letters to their share group again, or discards them."""

from __future__ import annotations

from dataclasses import dataclass

from starlette.exceptions import HTTPException

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.security.principal import Operation, ResourceType
from quorate_broker.features.dashboard.actions.plan import Plan
from quorate_broker.features.dashboard.user import Int32, Int64, Name, User
from quorate_broker.features.dashboard.views import groups, jobs
from quorate_broker.interfaces.client import offsets, redrive
from quorate_broker.interfaces.client.gateway import Partition
from quorate_broker.shared.text import counted


@dataclass(frozen=True, slots=True)
class Choice:
    """A group, and a part of its dead-letter topic."""

    name: Name
    partition: Int32 = -1
    time: Int64 = 0
    first: Int64 = 0
    last: Int64 | None = None
    previewed: dict[Int32, Int64] | None = None
    """The end of each partition during the preview. Later letters were not confirmed."""


async def deliver_again(user: User, asked: Choice) -> Plan:
    user.require(Operation.READ, ResourceType.GROUP, asked.name)
    if not (name := groups.dead_letter_topic(user, asked.name)):
        raise HTTPException(409, f"group {asked.name} has no dead-letter topic")
    letters = await _choose(user, user.topic(name, Operation.READ, asked.partition), asked)
    choice = redrive.Choice(asked.name, letters)
    plan = await redrive.plan(user.gateway, choice)
    if not plan.count:
        problem = f"This range has no record that group {asked.name} can receive again."
        reasons = *plan.explain_repeated(), *plan.explain_skipped()
        raise HTTPException(409, " ".join([problem, *reasons]).rstrip("."))

    async def carry_out() -> str:
        done = await redrive.carry_out(user.gateway, choice)
        return f"The group will receive {counted(done.count, 'record')} again."

    return Plan(plan.explain(), carry_out, plan.list_rows(), _pin(letters))


async def discard(user: User, asked: Choice) -> Plan:
    user.require(Operation.READ, ResourceType.GROUP, asked.name)
    name = jobs.require_letters_topic(user, asked.name)
    letters = await _choose(user, user.topic(name, Operation.READ, asked.partition), asked)
    topics = frozenset(one.topic for one in await jobs.read_states(user, asked.name))
    choice = redrive.Choice(asked.name, letters, discards=True, topics=topics)
    plan = await redrive.plan(user.gateway, choice)
    if not plan.count:
        raise HTTPException(409, f"group {asked.name} has no such dead jobs any more")

    async def carry_out() -> str:
        done = await redrive.carry_out(user.gateway, choice)
        return f"Discarded {counted(done.count, 'dead job')}."

    return Plan([plan.explain_discarding()], carry_out, plan.list_rows(), _pin(letters))


def _pin(letters: dict[Partition, range]) -> dict[str, dict[int, int]]:
    return {"previewed": {one.number: chosen.stop for one, chosen in letters.items()}}


async def _choose(user: User, topic: Topic, asked: Choice) -> dict[Partition, range]:
    indexes = [asked.partition] if asked.partition >= 0 else range(len(topic.partitions))
    starts = await user.offsets_at(topic, indexes, asked.time or offsets.EARLIEST)
    ends = asked.previewed or await user.offsets_at(topic, indexes, offsets.LATEST)
    if asked.last is not None:
        ends = {index: min(end, asked.last + 1) for index, end in ends.items()}
    return {
        Partition(topic.name, index): range(max(start, asked.first), ends.get(index, 0))
        for index, start in starts.items()
    }
