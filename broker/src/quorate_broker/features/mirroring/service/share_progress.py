"""Reads the acknowledgements, attempts and waiting retries of a Quorate source's share groups.

A state whose pages do not all fit into one response is stored as its start offset alone, which
repeats jobs but skips none. The next rounds bring the other pages. Read next: `group_offsets`.
"""

from __future__ import annotations

import uuid
from collections.abc import Sequence

from quorate_broker.core.groups import drill_offsets
from quorate_broker.core.groups.share import copied_states
from quorate_broker.core.groups.share.copied_states import KnownPages
from quorate_broker.core.metadata.image import Topic
from quorate_broker.features.mirroring.service import messages
from quorate_broker.features.mirroring.service.link import Link
from quorate_broker.features.mirroring.source import source_groups
from quorate_broker.features.mirroring.source.source_groups import GroupOffset, SourceGroups
from quorate_broker.interfaces.net.peers.calls import Method
from quorate_broker.runtime.context import NodeContext
from quorate_broker.shared.errors import ErrorCode, KafkaError

LIST_CHECKSUMS = Method[messages.ListChecksums, list[dict[int, int]]](messages.REQUESTS.name)


async def add_states(link: Link, node_id: int, names: Sequence[str], found: SourceGroups) -> None:
    """Replace the start offsets of these groups with their states. Raises KafkaError."""
    wanted = [one for one in names if link.mirror.is_quorate and one not in found.problems]
    states = await source_groups.read_states(link.source, node_id, wanted) if wanted else {}
    for name, group in states.items():
        found.offsets[name] = [GroupOffset(s.topic, s.partition, s.start, s.text) for s in group]
    link.findings.whole_share_groups -= set(names)
    link.findings.whole_share_groups |= states.keys()


async def add_pages(link: Link, node_id: int, name: str, found: SourceGroups) -> bool:
    """Read a group again with the pages that this cluster lacks, if it has a schedule.

    Return whether that makes the copy complete. Raises KafkaError.
    """
    topics = link.local.image.topics
    paged = [
        (topics[one.topic], one.partition)
        for one in found.offsets[name]
        if copied_states.has_pages(one.metadata) and one.topic in topics
    ]
    if not paged:
        return True
    request = messages.ListChecksums(name, [(place_of(topic), index) for topic, index in paged])
    coordinator = await link.local.find_coordinator(name)
    listed = await link.local.ask(coordinator, LIST_CHECKSUMS, request)
    known = [KnownPages(t.name, n, own) for (t, n), own in zip(paged, listed, strict=True)]
    asked = {(one.topic, one.partition) for one in known}
    states = (await source_groups.read_states(link.source, node_id, [name], known)).get(name)
    if states is None:
        raise KafkaError(ErrorCode.NOT_COORDINATOR, f"the source has not described group {name!r}")
    is_complete = True
    found.offsets[name] = []
    for state in states:
        where = state.topic, state.partition
        is_new = (
            where not in asked and state.topic in topics and copied_states.has_pages(state.text)
        )
        text = state.text if state.is_complete and not is_new else ""
        is_complete = is_complete and text == state.text
        found.offsets[name].append(GroupOffset(*where, state.start, text))
        if where in asked:
            found.pages.setdefault(name, {})[where] = state.pages
    if not is_complete:
        link.findings.whole_share_groups.discard(name)
    return is_complete


def place_of(topic: Topic) -> uuid.UUID:
    """Return the topic id under which the source's offsets are stored."""
    is_beneath = topic.mirror is not None and topic.mirror.has_offsets_beneath
    return drill_offsets.id_beneath(topic.name) if is_beneath else topic.id


async def list_here(
    context: NodeContext, request: messages.ListChecksums
) -> list[copied_states.Checksums]:
    command = copied_states.ListChecksums(request.group_id, request.partitions)
    return await context.coordinate(request.group_id, command)
