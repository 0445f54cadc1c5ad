"""Carries the committed offsets of groups from the source to the coordinators of this cluster.

Read next: `mirroring.rules.group_schedule`, which decides when a group is read, and
`groups.mirrored_offsets`, which decides whether an offset is replaced.
"""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from quorate_broker.core.groups import mirrored_offsets, placement, records
from quorate_broker.core.groups.commands import CommittedOffset
from quorate_broker.core.groups.mirrored_offsets import Rule
from quorate_broker.core.groups.share import copied_states
from quorate_broker.core.metadata.image import Image, Topic
from quorate_broker.core.metadata.mirrors import Loss, State
from quorate_broker.features.mirroring.rules import selection
from quorate_broker.features.mirroring.rules.group_schedule import GroupSchedule, Listed
from quorate_broker.features.mirroring.rules.source_view import SourceTopic, SourceView
from quorate_broker.features.mirroring.rules.transitions import follows_offsets, state_of
from quorate_broker.features.mirroring.service import messages, share_progress
from quorate_broker.features.mirroring.service.deleted_groups import Readers
from quorate_broker.features.mirroring.service.link import (
    PERMISSIONS_MS,
    Link,
    counterparts,
    explain,
)
from quorate_broker.features.mirroring.service.local_cluster import LocalCluster
from quorate_broker.features.mirroring.source import source_groups, source_topics
from quorate_broker.features.mirroring.source.source_groups import GROUPS_PER_REQUEST, SourceGroups
from quorate_broker.interfaces.client.offsets import list_groups_on
from quorate_broker.interfaces.net.peers.calls import Method
from quorate_broker.runtime.context import NodeContext
from quorate_broker.runtime.coordinators.groups import OFFSETS_TOPIC
from quorate_broker.shared.errors import ErrorCode, KafkaError

Commit = tuple[uuid.UUID, int, int, str]
Lowered = list[tuple[int, list[tuple[records.OffsetKey, int]]]]

STORE_OFFSETS = Method[messages.StoreOffsets, list[str]](messages.REQUESTS.name)
LOWER_OFFSETS = Method[messages.LowerOffsets, Lowered](messages.REQUESTS.name)


@dataclass(slots=True)
class _Round:
    """One pass over the source's groups."""

    topics: list[Topic]
    stable: Collection[str]
    view: SourceView
    problems: list[str] = field(default_factory=list)


class GroupCopier:
    """Copies the offsets of one mirror, one round at a time, so that no older offset wins."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self._round = asyncio.Lock()
        self._schedule = GroupSchedule()
        self._states: list[tuple[uuid.UUID, int, int]] = []
        self._hidden: list[str] = []
        """The patterns that may select groups which the source hides."""
        self._checked: tuple[int, tuple[str, ...]] = 0, ()
        """The time of the last check for hidden groups, and the patterns that it covered."""
        self._readers = Readers(link)

    async def copy(self, stable: Collection[str] = ()) -> str:
        """Return why some offsets were not copied, or an empty string.

        The offsets of the `stable` topics must be final, because these are being promoted.
        """
        link = self._link
        async with self._round:
            topics = link.topics(State.MIRRORING, State.PROMOTING, State.PROMOTED)
            drills = {n for n, one in link.view.topics.items() if one.role and one.role.is_drill}
            topics = [one for one in topics if not (one.is_writable and one.name in drills)]
            current = _Round(topics, stable, link.view)
            if topics and link.mirror.spec.groups:
                await self._copy(current)
            else:
                link.findings.warnings.pop("group patterns", None)
                link.findings.unfollowed_groups.clear()
        link.findings.warnings["groups"] = current.problems + [
            f"group {group!r} is in use here, so its offsets are not copied"
            for group in sorted(link.findings.unfollowed_groups)
        ]
        return current.problems[0] if current.problems else ""

    async def _copy(self, current: _Round) -> None:
        link = self._link
        spec = self._link.mirror.spec
        await self._start_over_if_changed(current)
        await self._check_visibility(current)
        listed = await self._list(current)
        names = {one.group_id for one in listed}
        if not current.problems:
            link.findings.share_groups = {one.group_id for one in listed if one.is_share}
        link.findings.unfollowed_groups &= names
        unmatched = selection.list_unmatched("group", spec.groups, names)
        link.findings.warnings["group patterns"] = [] if current.problems else unmatched
        due = self._schedule.choose(listed, link.source.clock.monotonic_ms())
        due = listed if current.stable else due
        await asyncio.gather(*(self._copy_from(one, due, current) for one in current.view.brokers))
        if not current.problems:
            await self._delete_missing(names, current)
        if current.stable:
            before = current.view
            after = await link.read_topics()
            has_asked_all = set(after.coordinators) <= set(before.brokers)
            if not (has_asked_all and before.coordinators == after.coordinators):
                current.problems.append("the source is electing a group coordinator")

    async def _start_over_if_changed(self, current: _Round) -> None:
        """After a change of the topics, and for a promotion, compare all groups again."""
        states = [(t.id, state_of(t).version, len(t.partitions)) for t in current.topics]
        if states == self._states and not current.stable:
            return
        self._states = []
        self._schedule.send_again()
        try:
            await self._readers.refresh(current.topics)
        except KafkaError as error:
            current.problems.append(f"this cluster's groups cannot be listed: {explain(error)}")
        else:
            self._states = states

    async def _delete_missing(self, listed: Collection[str], current: _Round) -> None:
        """Delete the offsets of the groups that the source has deleted."""
        readers = self._readers
        size = GROUPS_PER_REQUEST
        for node_id in current.view.brokers:
            missing = readers.list_missing(listed)
            try:
                for at in range(0, len(missing), size):
                    deleted = await readers.confirm_deleted(node_id, missing[at : at + size])
                    empty = SourceGroups({name: [] for name in deleted})
                    await self._store(node_id, empty, [], current)
            except KafkaError as error:
                current.problems.append(_unreadable(node_id, error))

    async def _check_visibility(self, current: _Round) -> None:
        link = self._link
        now_ms = self._link.source.clock.monotonic_ms()
        patterns = link.mirror.spec.groups
        (checked_ms, checked) = self._checked
        if current.stable or patterns != checked or now_ms - checked_ms >= PERMISSIONS_MS:
            self._hidden = await source_groups.find_hidden(link.source, patterns)
            self._checked = now_ms, patterns
        if self._hidden:
            current.problems.append(source_groups.explain_hidden(self._hidden))

    async def _list(self, current: _Round) -> list[Listed]:
        """Ask each broker separately, so that one broker that is down holds up no other."""
        source = self._link.source
        spec = self._link.mirror.spec
        leaders = current.view.coordinators

        async def ask(node_id: int) -> list[Listed]:
            led = SourceTopic("", tuple(one if one == node_id else -1 for one in leaders), 0)
            try:
                groups = await list_groups_on(source, node_id)
            except KafkaError as error:
                current.problems.append(_unreadable(node_id, error))
                return []
            found = await source_topics.read_ends(source, {OFFSETS_TOPIC: led} if groups else {})
            ends = tuple(one for one in found.get(OFFSETS_TOPIC, ()) if one >= 0)
            position = ends if ends and len(ends) == leaders.count(node_id) else None
            return [
                Listed(name, node_id, group.group_state, is_share, None if is_share else position)
                for group in groups
                for name, is_share in [(group.group_id, group.protocol_type == "share")]
                if selection.selects_group(spec, name)
            ]

        answers = await asyncio.gather(*map(ask, current.view.brokers))
        return [one for groups in answers for one in groups]

    async def _copy_from(self, node_id: int, due: Sequence[Listed], current: _Round) -> None:
        own = [one for one in due if one.coordinator == node_id]
        size = GROUPS_PER_REQUEST
        try:
            for at in range(0, len(own), size):
                await self._copy_some(node_id, own[at : at + size], current)
        except KafkaError as error:
            current.problems.append(_unreadable(node_id, error))

    async def _copy_some(self, node_id: int, groups: Sequence[Listed], current: _Round) -> None:
        link = self._link
        schedule = self._schedule
        shared = [one.group_id for one in groups if one.is_share]
        others = [one.group_id for one in groups if not one.is_share]
        at_source = await source_groups.read_offsets(
            link.source, node_id, others, shared, current.stable
        )
        await share_progress.add_states(link, node_id, shared, at_source)
        current.problems += at_source.problems.values()
        now_ms = link.source.clock.monotonic_ms()
        digests = {name: hash(frozenset(offsets)) for name, offsets in at_source.offsets.items()}
        changed = {
            name: offsets
            for name, offsets in at_source.offsets.items()
            if not schedule.is_stored(name, digests[name], now_ms)
        }
        news = SourceGroups(changed, incomplete=at_source.incomplete | at_source.problems.keys())
        missing = await self._add_pages(node_id, news, shared, current)
        missing |= await self._store(node_id, news, shared, current) | at_source.problems.keys()
        for group in groups:
            name = group.group_id
            digest = None if name in missing else digests[name]
            schedule.note(group, len(at_source.offsets.get(name, ())), digest, now_ms)

    async def _add_pages(
        self, node_id: int, found: SourceGroups, shared: list[str], current: _Round
    ) -> set[str]:
        """Return the share groups whose schedules need another round."""
        unfinished = set()
        for name in (one for one in shared if one in found.offsets):
            if not await share_progress.add_pages(self._link, node_id, name, found):
                unfinished.add(name)
                current.problems.append(f"the waiting retries of group {name!r} are being copied")
        return unfinished

    async def _store(
        self, node_id: int, found: SourceGroups, shared: list[str], current: _Round
    ) -> set[str]:
        """Store what a coordinator has returned. Return the groups that differ here afterwards."""
        offsets = found.offsets
        readers = self._readers
        used = {one.topic for group in offsets.values() for one in group}
        used_here = {one for name in offsets for one in readers.topics_of(name)}
        if not (topics := [t for t in current.topics if t.name in used or t.id in used_here]):
            return set()
        # Offsets are read by topic name, and the source may have deleted or replaced the topic.
        names = dict.fromkeys(one.name for one in topics)
        source = self._link.source
        view = await source_topics.read_topics(source, lambda _: False, names, (), node_id)
        same = counterparts(view, topics)
        ids = {one.name: one.id for one in topics if one.name in same}
        valid = set(ids.values())
        complete = {
            name: sorted(valid.intersection(readers.topics_of(name)))
            for name in offsets.keys() - found.incomplete
        }
        groups = {
            name: commits
            for name, group in offsets.items()
            if (commits := [(ids[one.topic], *one[1:]) for one in group if one.topic in ids])
            or complete.get(name)
        }
        pages = {
            name: [(ids[topic], n, changes) for (topic, n), changes in own.items() if topic in ids]
            for name, own in found.pages.items()
        }
        local = self._link.local
        request = messages.StoreOffsets(groups, shared, local.image.version, complete, pages)
        try:
            behind = await _send(local, request) if groups else set()
        except KafkaError as error:
            current.problems.append(f"some group offsets cannot be stored: {explain(error)}")
            return set(offsets)
        for name in offsets:
            unchecked = set(readers.topics_of(name)).difference(complete.get(name, ()))
            readers.note(name, [*unchecked, *(one[0] for one in groups.get(name, ()))])
        findings = self._link.findings
        findings.unfollowed_groups = (findings.unfollowed_groups - offsets.keys()) | behind
        return set(offsets) if view.errors else behind


def _unreadable(node_id: int, error: KafkaError) -> str:
    return f"the groups on broker {node_id} cannot be read: {explain(error)}"


async def _send(local: LocalCluster, request: messages.StoreOffsets) -> set[str]:
    """Return the groups that stay behind these offsets. Raises KafkaError."""
    leaders = await local.list_coordinators()
    led: dict[int, list[str]] = {}
    for group_id in request.groups:
        led.setdefault(leaders[placement.partition_for(group_id, len(leaders))], []).append(
            group_id
        )

    def select(names: list[str]) -> messages.StoreOffsets:
        pages = {name: request.pages[name] for name in names if name in request.pages}
        return replace(request, groups={name: request.groups[name] for name in names}, pages=pages)

    asked = (local.ask(node_id, STORE_OFFSETS, select(names)) for node_id, names in led.items())
    behind: set[str] = set()
    # All requests end before the next round begins, even if one of them fails.
    for answer in await asyncio.gather(*asked, return_exceptions=True):
        if isinstance(answer, BaseException):
            raise answer
        behind.update(answer)
    return behind


async def lower(
    local: LocalCluster, ends: dict[uuid.UUID, tuple[int, ...]], validate_only: bool
) -> dict[str, list[Loss]]:
    """Lower the offsets that are above these ends, and list them by topic. Raises KafkaError."""
    if not ends:
        return {}
    request = messages.LowerOffsets(ends, validate_only, local.image.version)
    losses: dict[str, list[Loss]] = {}
    for key, offset in sorted(await local.ask_coordinators(LOWER_OFFSETS, request)):
        message = (
            f"group {key.group_id[:255]!r} was set back from offset {offset} to the end of the copy"
        )
        losses.setdefault(key.topic, []).append(Loss("group-offset", key.partition, message))
    return losses


# -- on the coordinators


async def store_here(context: NodeContext, request: messages.StoreOffsets) -> list[str]:
    require_metadata(context, request.metadata_version)
    image = context.image
    copies = {t.id: t for t in image.topics.values() if t.mirror and follows_offsets(t.mirror)}
    following_ms = {one.name: state_of(one).following_ms for one in copies.values()}

    async def store(group_id: str) -> bool:
        if (host := context.groups.find_host(group_id)) is None:
            raise KafkaError(ErrorCode.NOT_COORDINATOR)
        complete = [copies[one] for one in request.complete.get(group_id, ()) if one in copies]
        commands = _make_commands(image, request, group_id, complete, following_ms)
        return any(await asyncio.gather(*map(host.submit, commands)))

    behind = await asyncio.gather(*map(store, request.groups))
    return [one for one, is_behind in zip(request.groups, behind, strict=True) if is_behind]


def _make_commands(
    image: Image,
    request: messages.StoreOffsets,
    group_id: str,
    complete: Sequence[Topic],
    following_ms: dict[str, int],
) -> Iterator[mirrored_offsets.CopyOffsets]:
    """Yield a command for the offsets that clients see, and one for those beneath a drill."""
    is_share = group_id in request.share_groups
    offsets = list(_add_rules(image, request.groups[group_id], is_share))
    pages = {
        (topic.name, index): changes
        for topic_id, index, changes in request.pages.get(group_id, ())
        if (topic := image.topics_by_id.get(topic_id)) and follows_offsets(state_of(topic))
    }
    for is_beneath in False, True:
        own = tuple(
            (commit, rule)
            for commit, rule in offsets
            if state_of(image.topics[commit.topic]).has_offsets_beneath == is_beneath
        )
        topics = (one for one in complete if state_of(one).has_offsets_beneath == is_beneath)
        if (places := set(map(share_progress.place_of, topics))) or own:
            yield mirrored_offsets.CopyOffsets(
                group_id, own, is_share, following_ms, places, pages, is_beneath
            )


def _add_rules(
    image: Image, commits: Iterable[Commit], is_share: bool
) -> Iterator[tuple[CommittedOffset, Rule]]:
    """The topic's current state decides, because it may have changed since the offset was read."""

    def find_copy(source_id: uuid.UUID) -> uuid.UUID:
        wanted = str(source_id)
        copies = (
            t for t in image.topics.values() if t.mirror and t.mirror.source_topic_id == wanted
        )
        return next((one.id for one in copies), source_id)

    for topic_id, index, offset, metadata in commits:
        topic = image.topics_by_id.get(topic_id)
        if topic is None or topic.mirror is None or not 0 <= index < len(topic.partitions):
            continue
        state = topic.mirror
        text = copied_states.rename_topics(metadata, find_copy) if is_share else metadata
        commit = CommittedOffset(
            topic.name, index, offset, -1, text, share_progress.place_of(topic)
        )
        if follows_offsets(state):
            yield commit, Rule.OVERTAKE if state.was_primary else Rule.FOLLOW
        elif state.state is State.PROMOTED and index < len(state.copied_ends):
            offset_here = min(offset, state.copied_ends[index])
            yield (
                commit._replace(offset=offset_here, metadata="" if is_share else text),
                Rule.FINISH,
            )


async def lower_here(context: NodeContext, request: messages.LowerOffsets) -> Lowered:
    require_metadata(context, request.metadata_version)
    topics = filter(None, map(context.image.topics_by_id.get, request.ends))
    ends = {
        t.id: request.ends[t.id] for t in topics if t.mirror and t.mirror.state is State.SEALING
    }
    return await context.coordinate_all(mirrored_offsets.LowerOffsets(ends, request.validate_only))


def require_metadata(context: NodeContext, version: int) -> None:
    if context.image.version < version:
        message = f"broker {context.me} has not received the newest metadata yet"
        raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, message)
