"""Plans the moves that change the replication factor of a topic, at a user's request.

A partition keeps as many of its replicas as it can, so a higher factor copies only the new
replicas, and a lower factor copies nothing. A topic changes only if all its new replicas fit.

The request itself starts as many copies as the limit on moves allows. The metadata keeps the factor
for the remaining partitions (`Topic.pending_factor`), and later rounds `resume` the change.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from quorate_broker.core.metadata.commands import Reassignment
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.replicas import placement, replication_factor
from quorate_broker.features.balancing.rules.plan import NO_ROOM, Assignment, Plan, Steps
from quorate_broker.features.balancing.rules.status import Cause, Goal
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.text import counted

Result = list[Reassignment] | KafkaError
REASON = "A user changes the replication factor."


def change_all(plan: Plan, asked: Iterable[tuple[str, int]], results: list[Result]) -> Steps:
    """Fill an empty plan, and add each topic's first reassignments or its refusal to `results`."""
    yield from plan.survey()
    free_slots = _count_free_slots(plan)
    for name, factor in asked:
        moves: list[tuple[Reassignment, bool]] = []
        try:
            yield from _change(plan, name, factor, moves)
        except KafkaError as error:
            results.append(error)
            continue
        first = []
        for move, copies in moves:
            if not copies or (free_slots := free_slots - 1) >= 0:
                first.append(move)
        results.append(first)


def _count_free_slots(plan: Plan) -> int:
    """A new replica on a broker that is down takes a slot too, because it is copied later."""
    growing = sum(len(one.info.wanted) > len(one.info.voters) for one in plan.moving)
    return plan.seen.max_moves - max(plan.copies, growing)


def resume(plan: Plan) -> Steps:
    """Plan the next moves of the topics that have a pending factor."""
    goal = Goal.REASSIGNMENT
    free_slots = _count_free_slots(plan)
    for topic in [one for one in plan.seen.image.topics.values() if one.pending_factor]:
        factor = topic.pending_factor
        fault = f"Topics cannot get the requested {counted(factor, 'replica')}."
        for info in topic.partitions:
            yield
            assignment = plan.partitions.get((topic.name, info.index))
            if (
                free_slots <= 0
                or assignment is None
                or assignment.is_moving
                or len(assignment.replicas) == factor
            ):
                continue
            if factor > len(plan.members):
                message = f"{fault} The cluster has too few brokers."
                plan.report(goal, Cause.TOO_FEW_BROKERS, message, (), assignment)
            elif len(after := _choose(plan, assignment, factor)) < factor:
                plan.report(goal, Cause.NO_ROOM, f"{fault} {NO_ROOM}", (), assignment)
            else:
                plan.move(assignment, after, goal, REASON)
                free_slots -= 1


def _change(plan: Plan, name: str, factor: int, moves: list[tuple[Reassignment, bool]]) -> Steps:
    """Add each move to `moves`, together with whether it copies data. Raises KafkaError, and then
    leaves the room on the disks to other topics."""
    topic = plan.seen.image.topics.get(name)
    if topic is None or (name, len(topic.partitions) - 1) not in plan.partitions:
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"There is no topic {name}.")
    start = f"Topic {name} cannot have {counted(factor, 'replica')}"
    if refusal := _find_refusal(plan, topic, factor):
        raise KafkaError(ErrorCode.INVALID_REPLICATION_FACTOR, start + refusal)
    before = plan.held.copy(), plan.arriving_bytes.copy()
    for assignment in (plan.partitions[name, info.index] for info in topic.partitions):
        if len(assignment.replicas) != factor:
            if len(after := _choose(plan, assignment, factor)) < factor:
                plan.held, plan.arriving_bytes = before
                raise KafkaError(
                    ErrorCode.INVALID_REPLICATION_FACTOR,
                    f"{start}, because no other broker is known to have room for partition "
                    f"{assignment.info.index} ({plan.size(assignment):,} bytes): add or start a "
                    "broker, enlarge the disks, or lower the topics' retention.",
                )
            moves.append(
                (Reassignment(*assignment.key, after), not set(after) <= set(assignment.replicas))
            )
            plan.move(assignment, after, Goal.REASSIGNMENT, REASON)
        yield


def _find_refusal(plan: Plan, topic: Topic, factor: int) -> str:
    if not 1 <= factor <= len(plan.members):
        return f": choose a number from 1 to {len(plan.members)}, or add brokers."
    if all(len(info.voters) <= factor for info in topic.partitions):
        return ""
    required = topic.effective_config(plan.settings).min_insync_replicas
    if factor < required:
        return f", because its min.insync.replicas is {required}: lower that first."
    kept = replication_factor.internal_factors(plan.seen.image, plan.settings).get(topic.name, 0)
    if factor < kept:
        return (
            f", because the cluster keeps it at {kept}: first lower "
            "offsets.topic.replication.factor or transaction.state.log.replication.factor."
        )
    return ""


def _choose(plan: Plan, assignment: Assignment, factor: int) -> tuple[int, ...]:
    """Return the new replicas, which are too few if the disks lack room. Brokers that cannot take
    replicas now are the last choice."""
    after = [node_id for node_id in assignment.replicas if node_id in plan.members]
    while len(after) > factor:
        after.remove(_choose_surplus(plan, assignment, after))
    fitting = [
        node_id for node_id in plan.members if plan.fits(assignment, node_id, Goal.REASSIGNMENT)
    ]
    while len(after) < factor and (free := [i for i in fitting if i not in after]):
        able = [node_id for node_id in free if node_id in plan.takers] or free
        after.append(placement.choose_broker(able, after, plan.held, plan.racks))
    return tuple(after)


def _choose_surplus(plan: Plan, assignment: Assignment, replicas: list[int]) -> int:
    """Choose the replica whose removal costs the least safety, and then the least balance."""
    in_sync = plan.seen.in_sync(assignment.topic, assignment.info.index)
    in_rack = Counter(plan.racks.get(node_id) for node_id in replicas)
    return max(
        replicas,
        key=lambda node_id: (
            node_id not in in_sync,
            node_id not in plan.takers,
            in_rack[plan.racks.get(node_id)],
            node_id != replicas[0],
            plan.held[node_id],
        ),
    )
