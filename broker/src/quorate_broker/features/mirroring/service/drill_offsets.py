"""Has all group coordinators take the steps of `groups.drill_offsets`. Each can be repeated."""

from __future__ import annotations

import dataclasses
import uuid
from collections.abc import Iterable
from typing import Literal

from quorate_broker.core.groups import drill_offsets
from quorate_broker.core.metadata.image import Image, Topic
from quorate_broker.core.metadata.mirrors import DrillEnd, State
from quorate_broker.features.mirroring.rules.transitions import state_of
from quorate_broker.features.mirroring.service import messages
from quorate_broker.features.mirroring.service.group_offsets import require_metadata
from quorate_broker.features.mirroring.service.local_cluster import LocalCluster
from quorate_broker.interfaces.net.peers.calls import Method
from quorate_broker.runtime.context import NodeContext

Groups = list[tuple[int, list[tuple[str, bool]]]]

MOVE_OFFSETS = Method[messages.MoveDrillOffsets, Groups](messages.REQUESTS.name)
LIST_GROUPS = Method[messages.ListDrillGroups, Groups](messages.REQUESTS.name)


async def move(
    local: LocalCluster, step: Literal["set-aside", "put-back", "forget"], topics: Iterable[Topic]
) -> None:
    """Raises KafkaError unless all coordinators have finished."""
    named = {one.name: one.id for one in topics}
    if named or step == "forget":
        request = messages.MoveDrillOffsets(step, named, local.image.version)
        await local.ask_coordinators(MOVE_OFFSETS, request)


async def list_groups(local: LocalCluster, topics: Iterable[Topic]) -> dict[str, bool]:
    """Return whether each group of a drill has members that read its topics. Raises KafkaError."""
    request = messages.ListDrillGroups({one.name: one.id for one in topics})
    return dict(await local.ask_coordinators(LIST_GROUPS, request))


# -- on the coordinators


async def list_here(context: NodeContext, request: messages.ListDrillGroups) -> Groups:
    return await context.coordinate_all(drill_offsets.ListDrillGroups(request.topics))


async def move_here(context: NodeContext, request: messages.MoveDrillOffsets) -> Groups:
    require_metadata(context, request.metadata_version)
    listed = await context.coordinate_all(drill_offsets.ListDrillGroups(request.topics))
    version = -1
    for group_id in (name for _, groups in listed for name, _ in groups):
        is_done = False
        while not is_done:
            if version != context.image.version:  # a late request must not touch an open topic
                version = context.image.version
                step = _make_step(context.image, request)
            is_done = await context.coordinate(
                group_id, dataclasses.replace(step, group_id=group_id)
            )
    return [(index, []) for index, _ in listed]


def _make_step(image: Image, request: messages.MoveDrillOffsets) -> drill_offsets.Step:
    drills = [one.drill for one in image.mirrors.values() if one.drill]
    if request.step == "forget":
        every = (*image.topics.values(), *(one.topic for one in image.deleted_topics.values()))
        needed = {one.name for one in every if one.mirror and one.mirror.beneath}
        return drill_offsets.Forget("", needed.union(*(one.rebuilds for one in drills)))
    known = filter(None, map(image.topics_by_id.get, request.topics.values()))
    topics = [(one, state_of(one)) for one in known if one.mirror and one.mirror.beneath]
    if request.step == "set-aside":
        return drill_offsets.SetAside(
            "", {t.name: t.id for t, s in topics if s.state is State.SEALING}
        )
    ending = [(t, state) for t, state in topics if state.drill_end and state.has_offsets_beneath]
    ends = {
        topic.name: state.copied_ends
        for topic, state in ending
        if state.drill_end is DrillEnd.PROMOTE and state.state is State.DEMOTING
    }
    new_ids = {uuid.UUID(a): uuid.UUID(b) for one in drills for a, b in one.new_ids.items()}
    return drill_offsets.PutBack("", {t.name: t.id for t, _ in ending}, ends, new_ids)
