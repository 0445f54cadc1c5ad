"""Stores the changes of mirrors and of their topics.

A decision about a mirror takes several requests to other brokers, and a user may act in the
meantime. A change is therefore stored only if the state on which it was based is still current.
Read next: `mirroring.rules.transitions`.
"""

from __future__ import annotations

import uuid
from collections.abc import Iterator, Mapping, Sequence

from msgspec.structs import replace

from quorate_broker.core.metadata import commands, erasures, mirror_history, records
from quorate_broker.core.metadata.image import Image, Topic
from quorate_broker.core.metadata.mirrors import (
    Mirror,
    PairRole,
    Peer,
    Role,
    State,
    TopicMirror,
    is_local_setting,
)
from quorate_broker.core.metadata.security import acls
from quorate_broker.core.metadata.topics import table_topics
from quorate_broker.core.security.acls import Acl
from quorate_broker.shared.errors import ErrorCode, KafkaError

MAX_DELETED_TOPICS = 10_000
"""A mirror remembers this many promoted topics that were deleted, and drops the oldest."""


def change(
    image: Image, command: commands.ChangeMirror
) -> tuple[list[records.MetadataRecord], commands.Reply]:
    """Raises KafkaError if the mirror or one of the topics has changed in the meantime."""
    written: list[records.MetadataRecord] = []
    old = image.mirrors.get(command.name)
    if command.mirror and _check_change(old, command.mirror):
        written.append(records.MirrorChanged(command.name, command.mirror))
        written += _change_acls(image, old, command.mirror) if old else ()
    for topic_id, state in command.topics.items():
        topic = image.topics_by_id.get(uuid.UUID(topic_id))
        if topic is not None and _check_change(topic.mirror, state):
            written.append(records.TopicMirrorChanged(topic_id, state))
    mirror = command.mirror or old
    if mirror and mirror.is_deleted and not (mirror.drill or _has_read_only_topics(image, mirror)):
        written.append(records.MirrorChanged(mirror.name, None))
    return written, commands.Done()


def _has_read_only_topics(image: Image, mirror: Mirror) -> bool:
    name = mirror.name
    return any(
        t.mirror and t.mirror.name == name for t in image.topics.values() if not t.is_writable
    )


def _change_acls(image: Image, old: Mirror, new: Mirror) -> Iterator[records.MetadataRecord]:
    """Create and delete the copied ACLs, except those of users that another tool manages."""
    managed = list_managed_principals(image, new)
    before, after = (
        {a for a in one.copied_acls if a.principal not in managed} for one in (old, new)
    )
    if gone := tuple(one for one in sorted(before - after) if one in image.acls):
        yield records.AclsDeleted(gone)
    added = commands.CreateAcls(tuple(sorted(after - before)))
    yield from acls.create(image.acls, added)[0]


def list_managed_principals(image: Image, mirror: Mirror) -> set[str]:
    return {*(f"User:{user}" for user in image.user_managers), *mirror.spec.exclude_principals}


def _check_change(old: Mirror | TopicMirror | None, new: Mirror | TopicMirror) -> bool:
    """Return whether `new` differs. Raises KafkaError if it is based on an older version."""
    if new == old:
        return False
    if new.version != (old.version + 1 if old else 0):
        message = f"mirror {new.name} was changed by another request; try again"
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, message)
    return True


def note_deletions(image: Image, deleted: Sequence[Topic]) -> Iterator[records.MetadataRecord]:
    """Keep mirrors from copying a promoted topic again, whose records at the source are outdated.

    A read-only topic is deleted in order to be copied again, but only by its current mirror. A
    topic in a drill comes back too, because nothing that a drill does may outlast it.
    """
    for mirror in image.mirrors.values():
        known = dict(mirror.deleted_topics)
        for topic in deleted:
            own = topic.mirror if topic.mirror and topic.mirror.name == mirror.name else None
            if own and (own.is_drill or not topic.is_writable):
                known.pop(topic.name, None)
            elif source_id := find_source_id(image, mirror, topic):
                known[topic.name] = source_id
        if known != mirror.deleted_topics:
            newest = dict(list(known.items())[-MAX_DELETED_TOPICS:])
            changed = replace(mirror, deleted_topics=newest, version=mirror.version + 1)
            yield records.MirrorChanged(mirror.name, changed)


def find_source_id(image: Image, mirror: Mirror, topic: Topic) -> str:
    """Return the id that the topic had when it was in the mirror's source, or an empty string."""
    if topic.mirror is None:
        return ""
    if topic.mirror.name == mirror.name:
        return topic.mirror.source_topic_id
    writer = mirror_history.find_last_in(mirror_history.of(image, topic), mirror.source_cluster_id)
    return writer.topic_id if writer else ""


def check_exists(image: Image, name: str) -> None:
    if name not in image.mirrors or image.mirrors[name].is_deleted:
        raise KafkaError(ErrorCode.RESOURCE_NOT_FOUND, f"Mirror '{name}' was deleted.")


def find_rebuilder(image: Image, topic: Topic) -> Mirror | None:
    """Return the mirror that moves records out of this topic or into it, at the end of a drill."""
    for mirror in image.mirrors.values():
        for name, rebuild in mirror.drill.rebuilds.items() if mirror.drill else ():
            is_old = str(topic.id) == rebuild.topic_id
            if is_old == (topic.name == name):
                continue  # it is another topic, or the old one has yet to be set aside
            state = image.topics[name].mirror if name in image.topics else None
            if state.beneath if state else is_old:
                return mirror
    return None


def check_deletion(image: Image, topic: Topic) -> None:
    """Raise KafkaError if the topic has records that only the end of a drill brings together."""
    if (mirror := find_rebuilder(image, topic)) and not mirror.is_deleted:
        raise KafkaError(
            ErrorCode.POLICY_VIOLATION,
            f"Topic '{topic.name}' has records that the end of a drill is still moving. Wait for "
            f"it, or first delete the mirror {mirror.name} to give them up.",
        )


def check_growth(topic: Topic, is_by_mirror: bool) -> None:
    """Raise KafkaError unless the sender may add partitions to the topic."""
    if is_by_mirror:
        _require_copying(topic)
    elif not topic.is_writable:
        message = f"Topic '{topic.name}' is mirrored: add partitions at the source, or promote it."
        raise KafkaError(ErrorCode.POLICY_VIOLATION, message)


def check_settings(topic: Topic, is_by_mirror: bool, config: Mapping[str, str]) -> None:
    """Raise KafkaError if the mirror would undo the change.

    A stopped copy accepts changes, so that a user can correct a retention before a promotion.
    """
    changed = sorted(name for name, _ in config.items() ^ topic.config.items())
    if topic.mirror and topic.mirror.hides_source:
        if is_by_mirror and not topic.mirror.drill_end:
            _require_copying(topic)
        for name in () if is_by_mirror else changed:
            # The drill's end could not bring back the rows that a table has given up.
            shapes_table = name == "cleanup.policy" and table_topics.has_table(topic)
            if topic.mirror.drill_end or name.startswith(("remote.", "table.")) or shapes_table:
                message = f"Topic '{topic.name}' is in a drill: change {name} after its end."
                raise KafkaError(ErrorCode.POLICY_VIOLATION, message)
    elif is_by_mirror:
        _require_copying(topic)
    elif topic.mirror and topic.mirror.is_copying:
        for name in changed:
            if not is_local_setting(name):
                message = f"Topic '{topic.name}' is mirrored: change {name} at the source."
                raise KafkaError(ErrorCode.POLICY_VIOLATION, message)


def _require_copying(topic: Topic) -> None:
    if not (topic.mirror and topic.mirror.is_copying):
        raise KafkaError(ErrorCode.POLICY_VIOLATION, f"Topic '{topic.name}' is no longer copied.")


def role_of(image: Image, topic: Topic | None) -> Role:
    """Describe a topic to another cluster's mirror."""
    role = _describe_succession(image, topic)
    if topic is None or image.feature_level < records.ERASURES:
        return role
    links = image.links.get(topic.name, ())
    if not topic.created_ms:
        links += (erasures.mark_unrecorded(topic.name),)
    return replace(role, links=links, erasures=dict(topic.erasures))


def _describe_succession(image: Image, topic: Topic | None) -> Role:
    """A superseded topic has not been handed over, so other clusters still see it as the writer."""
    if topic is None or (state := topic.mirror) is None:
        return Role(raises=topic.raises.count if topic else 0)
    mirror = image.mirrors.get(state.name)
    state = state.take_back() if state.is_superseded else state
    return Role(
        state.state,
        state.is_copy,
        mirror.source_cluster_id if mirror else "",
        state.source_topic_id,
        state.generation,
        state.shared_ends,
        state.demoted_ends,
        mirror_history.of(image, topic),
        topic.raises.count,
        state.is_handed_over and state.state in (State.DEMOTING, State.DEMOTED),
        state.is_drill,
    )


def _list_mirrors_of(image: Image, cluster_id: str) -> list[Mirror]:
    found = (one for _, one in sorted(image.mirrors.items()) if not one.is_deleted)
    return [one for one in found if one.source_cluster_id == cluster_id]


def describe_peer(image: Image, cluster_id: str) -> Peer | None:
    """Return None unless this cluster has a mirror of that cluster."""
    mirrors = _list_mirrors_of(image, cluster_id)
    deleted = tuple(topic_id for one in mirrors for topic_id in one.deleted_topics.values())
    peers = [Peer(one.role, one.spec.initial_role, one.is_cut_off, deleted) for one in mirrors]
    return max(peers, key=lambda peer: peer.role is not PairRole.UNKNOWN, default=None)


def list_revoked_acls(image: Image, cluster_id: str) -> list[Acl] | None:
    """Return the ACLs of that cluster that were deleted here, or None if no mirror knows them."""
    mirrors = [one for one in _list_mirrors_of(image, cluster_id) if one.spec.acls]
    revoked: set[Acl] = set()
    for mirror in mirrors:
        managed = list_managed_principals(image, mirror)
        taken = (*mirror.copied_acls, *mirror.shared_acls)
        revoked.update(a for a in taken if a.principal not in managed and a not in image.acls)
    return sorted(revoked) if mirrors else None


def list_revoked_settings(image: Image, group_id: str) -> list[str]:
    """Return the names of a group's settings that a mirror has copied, and a user has deleted."""
    copied = {
        name for one in image.mirrors.values() for name in one.group_settings.get(group_id, ())
    }
    return sorted(copied - image.group_configs.get(group_id, {}).keys())
