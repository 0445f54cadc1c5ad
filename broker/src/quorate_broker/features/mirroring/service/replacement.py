"""Replaces a topic whose own records a user has given up, because no log can be shortened.

    note the shared records -> delete the topic -> restore it under another name
    -> the new copy takes the shared records from it -> delete it again

Each step depends only on the metadata, so a new cluster leader continues the work. If the topic
cannot be restored, the source sends all records. Read next: `copying.reuse`.
"""

from __future__ import annotations

import asyncio
import uuid
from typing import Annotated

from msgspec.structs import replace

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.mirrors import Reuse, State
from quorate_broker.core.metadata.topics.deleted_topics import MAX_NAME
from quorate_broker.core.partition.partition import Partition
from quorate_broker.features.mirroring.copying import reuse
from quorate_broker.features.mirroring.rules import predecessors
from quorate_broker.features.mirroring.rules.transitions import state_of
from quorate_broker.features.mirroring.service import messages
from quorate_broker.features.mirroring.service.link import Link
from quorate_broker.features.mirroring.service.local_cluster import LocalCluster
from quorate_broker.features.mirroring.source import source_topics
from quorate_broker.interfaces.client.offsets import EARLIEST
from quorate_broker.interfaces.net.peers.calls import Method
from quorate_broker.runtime.context import NodeContext
from quorate_broker.shared.errors import ErrorCode, KafkaError

PREFIX = "_discarded-"
"""Such a name is among the internal topics, which a mirror selects only if it is asked to."""
RELEASE_BYTES = 64 << 20
"""A partition that is being rebuilt deletes the records that have moved in steps of this size."""
_PERMANENT = (
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.REPLICA_NOT_AVAILABLE,
    ErrorCode.TOPIC_ALREADY_EXISTS,
    ErrorCode.INVALID_TOPIC_EXCEPTION,
)

READ_REPLACED = Method[messages.ReadReplaced, Annotated[bytes, "wrapped in MessagePack"]](
    messages.REQUESTS.name
)


async def advance(link: Link) -> None:
    """Take the next steps. Call this before topics are added. Raises KafkaError."""
    if given_up := _list_given_up(link):
        await _note_shared(link, given_up)
        await _delete(link, _list_given_up(link))
    finished = {name for name, one in link.mirror.reused.items() if await _lend(link, name, one)}
    if finished:
        left = {name: one for name, one in link.mirror.reused.items() if name not in finished}
        await link.local.store(link.name, [], replace(link.mirror, reused=left))


def _list_given_up(link: Link) -> list[Topic]:
    return [
        t for t in link.topics(State.DEMOTED) if state_of(t).discards and state_of(t).diverged_at
    ]


async def _note_shared(link: Link, topics: list[Topic]) -> None:
    settings = link.local.settings
    found = {}
    plain = [one for one in topics if not one.effective_config(settings).compacts]
    sources = {one.name: source for one in plain if (source := link.view.topics.get(one.name))}
    starts = await source_topics.read_ends(link.source, sources, EARLIEST)
    for topic in (one for one in plain if one.name in starts and -1 not in starts[one.name]):
        ends = state_of(topic).diverged_at[: len(starts[topic.name])]
        earlier = predecessors.list_for_copy(topic, ends)
        source_id = sources[topic.name].id
        found[topic.name] = Reuse(str(topic.id), source_id, starts[topic.name], ends, earlier)
    for topic in (one for one in topics if one.name not in found):
        earlier = predecessors.list_for_copy(topic, state_of(topic).diverged_at)
        if earlier and (source := link.view.topics.get(topic.name)):  # it passes on only its table
            found[topic.name] = Reuse(str(topic.id), source.id, (), (), earlier)
    await link.local.store(link.name, [], replace(link.mirror, reused=found | link.mirror.reused))


async def _delete(link: Link, topics: list[Topic]) -> None:
    reply = await link.local.command(commands.DeleteTopics(ids=tuple(str(t.id) for t in topics)))
    problems = [f"topic {one.name}: {one.message}" for one in reply.results if one.code]
    link.findings.warnings["replacement"] = problems


async def _lend(link: Link, name: str, found: Reuse) -> bool:
    """Keep a replaced topic readable while its new copy needs it. Return whether that is over."""
    image = link.local.image
    old = image.topics_by_id.get(uuid.UUID(found.topic_id))
    new = image.topics.get(name)
    if old is not None and old.name == name:  # it could not be deleted, or is in use again
        return old not in _list_given_up(link)
    if new is None:
        is_lent = bool(found.ends) and await set_aside(link, name, found.topic_id)
        return not (is_lent or _has_table_to_pass_on(link, name, found))
    if new.mirror and new.mirror.is_copying:
        reports = zip((await link.local.inspect([new]))[name], found.ends, strict=False)
        if not all(one and (one.end >= end or one.progress.is_verified) for one, end in reports):
            return old is None
    if old is not None and old.name in _list_names(name, found.topic_id):
        await _delete(link, [old])
    return True


def _has_table_to_pass_on(link: Link, name: str, found: Reuse) -> bool:
    """The table outlasts a purge of its topic, for as long as the source can give a new copy."""
    source = link.view.topics.get(name)
    has_source = source.id == found.source_topic_id if source else name in link.view.errors
    return bool(found.predecessors) and has_source


async def set_aside(link: Link, name: str, topic_id: str) -> bool:
    """Restore a deleted topic under another name. Return False if that is impossible."""
    first, second = _list_names(name, topic_id)
    return await restore(link, topic_id, first) or await restore(link, topic_id, second)


async def restore(link: Link, topic_id: str, name: str = "") -> bool:
    """Return False if the topic can never be restored under this name. Raises KafkaError."""
    try:
        await link.local.command(commands.RestoreTopic(topic_id, name))
    except KafkaError as error:
        if error.code not in _PERMANENT:
            raise
        return False
    return True


def _list_names(name: str, topic_id: str) -> tuple[str, str]:
    return (PREFIX + name)[:MAX_NAME], PREFIX + topic_id


async def read(local: LocalCluster, request: messages.ReadReplaced) -> bytes:
    """Ask the leader of a replaced partition. Raises KafkaError."""
    if request.topic_id not in local.image.topics_by_id:
        return b""
    leader = local.context.leader(request.topic_id, request.index)
    return await local.ask(leader.leader_id, READ_REPLACED, request)


def _is_worth_releasing(
    context: NodeContext, partition: Partition, request: messages.ReadReplaced
) -> bool:
    """The old log shrinks while the new one grows, so that the disk need not hold both."""
    topic = context.image.topics_by_id.get(request.topic_id)
    start = max(partition.state.local_start_offset, partition.state.start_offset)
    if topic is None or request.stored_end <= start:
        return False
    step = min(RELEASE_BYTES, topic.effective_config(context.settings).segment_bytes)
    return partition.log.size_between(start, request.stored_end) >= step


async def read_here(context: NodeContext, request: messages.ReadReplaced) -> bytes:
    offset = request.offset
    partition = context.partition(request.topic_id, request.index)
    if partition is not None and offset >= partition.state.local_start_offset:
        is_visible = offset < partition.find_visible_end()
        if is_visible and (loading := partition.prefetch(offset, reuse.READ_BYTES)):
            await loading
    if partition is None or partition.is_stopped or offset >= partition.state.high_watermark:
        raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "the partition is electing a leader")
    if _is_worth_releasing(context, partition, request):
        await context.before_purge(request.topic_id, request.index, request.stored_end)
        await partition.move_start(request.stored_end)
        return await read_here(context, replace(request, stored_end=0))
    if (
        request.may_download
        and partition.state.start_offset <= offset < partition.state.local_start_offset
    ):
        remote = context.remote_partition(request.topic_id, request.index)
        if download := remote.prefetch(offset):
            await asyncio.wait([download])
        return b"".join(remote.read(offset, reuse.READ_BYTES).buffers)
    if offset < max(partition.state.local_start_offset, partition.state.start_offset):
        return b""
    return b"".join(partition.scan(offset, reuse.READ_BYTES, partition.state.high_watermark))
