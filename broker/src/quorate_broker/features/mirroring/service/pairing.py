"""Asks a Quorate source about the pair, and stores the mirror's role and its topics' histories.

Read next: `rules.roles` and `rules.succession`.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Sequence

import msgspec
from msgspec.structs import replace

from quorate_broker.core.metadata import commands, mirror_history
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.mirrors import (
    PEER_KEY,
    REVOKED_KEY,
    SELECTED_KEY,
    Mirror,
    Peer,
    Source,
)
from quorate_broker.core.security.acls import Acl, AclFilter
from quorate_broker.features.mirroring.rules import former_acls, roles, selection, succession
from quorate_broker.features.mirroring.rules.transitions import state_of
from quorate_broker.features.mirroring.service.link import Connect, Link, explain
from quorate_broker.features.mirroring.service.local_cluster import Changes, LocalCluster
from quorate_broker.features.mirroring.source import source_topics
from quorate_broker.interfaces.client import configs
from quorate_broker.interfaces.client.gateway import Gateway
from quorate_broker.shared.errors import KafkaError

log = logging.getLogger("quorate_broker.node.mirroring.controller")

REBUILT = (
    ". A rebuilt source is accepted once it mirrors this cluster, and all topics of this mirror "
    "are writable: force a promotion of the others"
)


async def store_histories(link: Link) -> None:
    """Store a history for each topic whose stored state has none."""
    image = link.local.image
    now_ms = link.local.clock.wall_ms()
    changes = []
    for topic in link.topics():
        if not (state := state_of(topic)).history:
            history = mirror_history.of(image, topic)
            following_ms = now_ms if state.was_primary else 0
            changes.append((topic, replace(state, history=history, following_ms=following_ms)))
    await link.local.store(link.name, changes)


async def store_states(link: Link, changes: Changes, mirror: Mirror) -> None:
    """Store new states. A topic that follows again starts afresh with the source's ACLs."""
    if any(state.is_copy and not state_of(topic).is_copy for topic, state in changes):
        mirror = former_acls.drop_deleted(mirror, link.local.image.acls)
    await link.local.store(link.name, changes, mirror)


async def read_peer(link: Link) -> Peer | None:
    return await _ask(link.source, PEER_KEY, link.local.image.cluster_id, Peer)


async def update_role(link: Link) -> None:
    """Derive the role from the source's topics, which must just have been read."""
    if not link.mirror.is_quorate:
        return
    link.pair = roles.observe(link.view, await read_peer(link), link.local.image.cluster_id)
    role = roles.decide(link.mirror, link.topics(), link.pair)
    await link.local.store(link.name, [], replace(link.mirror, role=role, is_cut_off=False))
    link.findings.needs_role = roles.needs_role(link.mirror, link.pair)


async def step_down(link: Link) -> None:
    """Make the topics read-only that the source has taken over. Its view must be current."""
    if not link.mirror.is_quorate:
        return
    image = link.local.image
    foreign = {one.id for name in link.siblings for one in link.local.topics_of(name)}
    selected = [
        topic
        for topic in image.topics.values()
        if not (topic.internal or topic.id in foreign)
        and selection.selects_topic(link.mirror.spec, topic.name)
    ]
    taken = succession.list_taken_over(selected, link.view, link.mirror)
    await _supersede(link, taken)
    selected = [image.topics_by_id[one.id] for one in selected if one.id in image.topics_by_id]
    if uncopied := succession.list_uncopied(selected, link.view, link.name):
        peer = await read_peer(link)
        if roles.is_superseded(roles.Pair(peer), selected, link.view):
            names = await find_selected(link, configs.TOPIC, [one.name for one, _ in uncopied])
            await _supersede(link, [(one, ms) for one, ms in uncopied if one.name in names])


async def _supersede(link: Link, topics: Sequence[tuple[Topic, int]]) -> None:
    image = link.local.image
    changes = [
        (topic, succession.supersede(topic, mirror_history.of(image, topic), link.name, since_ms))
        for topic, since_ms in topics
    ]
    await link.local.store(link.name, changes)


async def note_cut_off(link: Link) -> None:
    """Store that the source cannot be read, so that it does not give up its writes meanwhile."""
    await link.local.store(link.name, [], replace(link.mirror, is_cut_off=link.mirror.is_quorate))


async def note_promotion(link: Link) -> None:
    if not link.mirror.is_deleted:
        role = roles.after_promotion(link.mirror, link.topics())
        await link.local.store(link.name, [], replace(link.mirror, role=role))


async def revoke_acls(link: Link) -> str:
    """Delete a former primary's ACLs that its successor has revoked. Return why that has failed."""
    try:
        warnings = await _revoke_acls(link)
        problem = ""
    except KafkaError as error:
        problem = (
            f"the revoked ACLs are unknown, so correct this or turn off acls: {explain(error)}"
        )
        warnings = [problem]
    link.findings.warnings["former acls"] = warnings
    return problem


async def _revoke_acls(link: Link) -> list[str]:
    topics = link.topics() if link.mirror.spec.acls else []
    followed = former_acls.list_followed(topics, link.local.image.cluster_id)
    if not followed or (source := await source_topics.read_acls(link.source)) is None:
        return []
    revoked = None
    if link.mirror.is_quorate:
        revoked = await _ask(link.source, REVOKED_KEY, link.local.image.cluster_id, frozenset[Acl])
    found = former_acls.review(link.local.image, link.mirror, followed, source, revoked)
    if found.revoked:
        filters = (AclFilter(*msgspec.structs.astuple(one)) for one in found.revoked)
        await link.local.command(commands.DeleteAcls(tuple(filters)))
    advice = "this ACL applies only here, so delete it if it was revoked at the source"
    return [f"{advice}: {one}" for one in found.doubtful]


async def find_selected(link: Link, kind: int, names: Sequence[str]) -> set[str]:
    """Return the topics or groups that the source's mirror of this cluster selects."""
    own = link.local.image.cluster_id
    results = await configs.describe(link.source, kind, names, [SELECTED_KEY])
    return {one.resource_name for one in results if own in (configs.decode(one, list[str]) or ())}


async def _ask[T](source: Gateway, key: str, cluster_id: str, kind: type[T]) -> T | None:
    results = await configs.describe(source, configs.BROKER, [cluster_id], [key])
    return configs.decode(results[0], kind) if results else None


async def find_successor(
    local: LocalCluster, mirror: Mirror, source: Source, connect: Connect
) -> str | None:
    """Return the id of the cluster at this address, if it may replace the mirror's source.

    A rebuilt cluster has a new id. It qualifies if it mirrors this cluster, and no topic here still
    depends on the former source. Raises KafkaError and AuthenticationFailed.
    """
    if not mirror.is_quorate or not all(one.is_writable for one in local.topics_of(mirror.name)):
        return None
    with contextlib.closing(connect(source, "")) as gateway:
        cluster_id = (await gateway.metadata([])).cluster_id
    if not cluster_id or cluster_id in (local.image.cluster_id, mirror.source_cluster_id):
        return None
    with contextlib.closing(connect(source, cluster_id)) as gateway:
        peer = await _ask(gateway, PEER_KEY, local.image.cluster_id, Peer)
    is_independent = all(one.is_writable for one in local.topics_of(mirror.name))
    return cluster_id if peer and is_independent else None


async def replace_source(link: Link, connect: Connect) -> None:
    """Accept a rebuilt source. The mirror's tasks then start again, with new connections."""
    mirror = link.mirror
    if cluster_id := await find_successor(link.local, mirror, mirror.spec.source, connect):
        log.info("Mirror %s accepts the rebuilt cluster %s as its source", link.name, cluster_id)
        await link.local.store(link.name, [], replace(mirror, source_cluster_id=cluster_id))
