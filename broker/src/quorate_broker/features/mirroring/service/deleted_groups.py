"""Finds the offsets that this cluster still has, although the source has deleted them.

The source does not report deletions. A mirror therefore lists the groups that have offsets of its
topics here, and compares them with the source's groups. Read next: `group_offsets`.
"""

from __future__ import annotations

import uuid
from collections.abc import Collection, Iterable, Sequence

from quorate_broker.core.groups import mirrored_offsets
from quorate_broker.core.metadata.image import Topic
from quorate_broker.features.mirroring.rules import selection
from quorate_broker.features.mirroring.rules.transitions import follows_offsets, state_of
from quorate_broker.features.mirroring.service import messages, pairing
from quorate_broker.features.mirroring.service.link import Link
from quorate_broker.features.mirroring.source import source_groups
from quorate_broker.interfaces.client import configs
from quorate_broker.interfaces.client.offsets import list_groups_on
from quorate_broker.interfaces.net.peers.calls import Method
from quorate_broker.runtime.context import NodeContext

ListedReaders = list[tuple[int, list[tuple[str, uuid.UUID]]]]

LIST_READERS = Method[messages.ListReaders, ListedReaders](messages.REQUESTS.name)


class Readers:
    """The selected groups that have offsets of a mirror's topics here. Methods raise KafkaError."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self._topics: dict[str, set[uuid.UUID]] = {}

    async def refresh(self, topics: Sequence[Topic]) -> None:
        link = self._link
        copying = [one for one in topics if follows_offsets(state_of(one))]
        self._topics = {}
        found = dict[str, set[uuid.UUID]]()
        if not copying:
            return
        request = messages.ListReaders([one.id for one in copying])
        for name, topic_id in await link.local.ask_coordinators(LIST_READERS, request):
            found.setdefault(name, set()).add(topic_id)
        names: Collection[str] = [n for n in found if selection.selects_group(link.mirror.spec, n)]
        if link.mirror.is_quorate and any(state_of(one).was_primary for one in copying):
            # The source cannot have deleted a group that it was never meant to copy.
            names = await pairing.find_selected(link, configs.GROUP, list(names))
        self._topics = {name: found[name] for name in names}

    def topics_of(self, group_id: str) -> Collection[uuid.UUID]:
        return self._topics.get(group_id, ())

    def note(self, group_id: str, topic_ids: Iterable[uuid.UUID]) -> None:
        """Remember of which topics a group has offsets after its copy."""
        if found := set(topic_ids):
            self._topics[group_id] = found
        else:
            self._topics.pop(group_id, None)

    def list_missing(self, listed: Collection[str]) -> list[str]:
        """Return the groups that the source no longer lists."""
        spec = self._link.mirror.spec
        missing = (name for name in self._topics if name not in listed)
        return sorted(name for name in missing if selection.selects_group(spec, name))

    async def confirm_deleted(self, node_id: int, names: Sequence[str]) -> list[str]:
        """Return the groups that this broker coordinates, and does not have.

        A list of groups proves nothing by itself, because it omits those that are changing their
        coordinator or are hidden. A request for their offsets fails in both cases.
        """
        source = self._link.source
        found = await source_groups.read_offsets(source, node_id, names, (), ())
        for name in found.denied:
            self.note(name, ())
        unclear = found.problems.keys() | found.incomplete
        if not (empty := [n for n in names if n not in unclear and not found.offsets[n]]):
            return []
        # That request returns no offsets of a share group, but the list has such a group.
        listed = {one.group_id for one in await list_groups_on(source, node_id)}
        return [name for name in empty if name not in listed]


async def list_here(context: NodeContext, request: messages.ListReaders) -> ListedReaders:
    return await context.coordinate_all(mirrored_offsets.ListReaders(request.topic_ids))
