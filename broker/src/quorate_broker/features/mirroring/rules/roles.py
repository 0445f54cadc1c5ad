"""Decides which of two Quorate clusters is the primary, and when it may give up its writes.

A role is stored, so it survives an outage of the other cluster. It changes only on evidence: the
direction in which topics are copied, a promotion, or a reversal. This module performs no I/O.
Read next: `service.pairing`.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from quorate_broker.core.metadata import mirror_history
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.mirrors import History, Mirror, PairRole, Peer, Role, State
from quorate_broker.core.metadata.topics.topic_names import SCHEMAS_TOPIC
from quorate_broker.features.mirroring.rules import transitions
from quorate_broker.features.mirroring.rules.source_view import SourceTopic, SourceView

PRIMARY = PairRole.PRIMARY
STANDBY = PairRole.STANDBY
UNKNOWN = PairRole.UNKNOWN
_SEE_SOURCE = "see `quorate mirror status` there, or name only the other topics"
_IDLE = (State.PROMOTED, State.FAILED)
"""A topic in these states says nothing about the direction of the copy."""


@dataclass(frozen=True, slots=True)
class Pair:
    """What the source has last said about its relation to this cluster."""

    peer: Peer | None = None
    """The source's mirror of this cluster. A source need not report one."""
    is_followed: bool = False
    """Whether the source copies a topic from this cluster that the mirror selects."""

    @property
    def is_peer_primary(self) -> bool:
        return self.peer is not None and self.peer.role is PRIMARY


def observe(view: SourceView, peer: Peer | None, cluster_id: str) -> Pair:
    roles = (one.role for name, one in view.topics.items() if one.role and name != SCHEMAS_TOPIC)
    # A demoted topic does not follow yet: this cluster still has to be promoted.
    following = (one for one in roles if one.state not in (*_IDLE, *transitions.STEPPING_DOWN))
    return Pair(peer, any(one.source_cluster_id == cluster_id for one in following))


def after_promotion(mirror: Mirror, topics: Sequence[Topic]) -> PairRole:
    """Return the role. A cluster that has promoted all topics is the primary, even if cut off."""
    is_whole = not mirror.adds_topics and bool(mirror.promotion)
    was_standby = mirror.role is STANDBY and bool(topics)
    has_taken_over = (is_whole or was_standby) and all(map(_has_taken_over, topics))
    return PRIMARY if mirror.is_quorate and has_taken_over else mirror.role


def _has_taken_over(topic: Topic) -> bool:
    return topic.is_writable and not (topic.mirror and topic.mirror.is_drill)


def decide(mirror: Mirror, topics: Sequence[Topic], pair: Pair) -> PairRole:
    """Return the role. Topics that are copied in both directions leave it as it is."""
    states = [one.mirror.state for one in topics if one.mirror and one.name != SCHEMAS_TOPIC]
    comes_in = any(one not in _IDLE for one in states)
    goes_out = pair.is_followed
    match mirror.role, pair.peer, comes_in, goes_out:
        case _, _, False, True:
            return PRIMARY
        case _, Peer(), True, False:
            return STANDBY
        case PairRole.UNKNOWN, Peer() as peer, False, False:
            return _choose_first(mirror.spec.initial_role, peer)
        case _:
            return mirror.role


def _choose_first(wish: PairRole, peer: Peer) -> PairRole:
    """Choose the role of a new mirror.

    The peer's stored role outranks the initial role, because a rebuilt primary still has its old
    manifest.
    """
    if peer.role is PRIMARY:
        return STANDBY
    if wish is peer.initial_role:
        return UNKNOWN
    return wish or (STANDBY if peer.initial_role is PRIMARY else PRIMARY)


def needs_role(mirror: Mirror, pair: Pair) -> bool:
    return mirror.role is UNKNOWN and pair.peer is not None


def leaves_topics_alone(mirror: Mirror, pair: Pair) -> bool:
    """Whether this cluster is the source's primary, and so copies none of the source's topics."""
    match mirror.role, pair.peer and pair.peer.role:
        case PairRole.PRIMARY, PairRole.STANDBY | PairRole.UNKNOWN:
            return True
        case PairRole.PRIMARY, None:
            return pair.is_followed
        case PairRole.UNKNOWN, None:
            return mirror.is_quorate and mirror.spec.initial_role is PRIMARY
        case _:
            return False


def has_counterpart(
    topic: Topic, history: History, source: SourceTopic | None, mirror: Mirror
) -> bool:
    """Whether the source's topic of this name has a common past with the local one."""
    return source is not None and (
        transitions.is_related(history, transitions.history_of(source, mirror))
        or transitions.is_copied_from(source, topic)
    )


def is_superseded(pair: Pair, topics: Iterable[Topic], view: SourceView) -> bool:
    """Whether the source has become the primary after this cluster last promoted these topics.

    The source then also decides on the topics that it has deleted, or has never received.
    """
    return pair.is_peer_primary and not any(
        topic.mirror.generation > source.role.generation
        for topic in topics
        if topic.mirror and (source := view.topics.get(topic.name)) and source.role
        if transitions.is_related(topic.mirror.history, source.role.history)
        or topic.mirror.source_topic_id == source.id
    )


def find_unready(
    topic: Topic, history: History, ends: Sequence[int], source: SourceTopic | None, mirror: Mirror
) -> str:
    """Return why the source cannot take over the writes of a topic, or an empty string."""
    if source is None or (role := source.role) is None:
        return f"the source has no copy of it: {_SEE_SOURCE}"
    if role.is_drill:
        return "it is in a drill at the source: end that with `quorate mirror follow` there"
    if not has_counterpart(topic, history, source, mirror):
        return f"the source has an unrelated topic with this name: {_SEE_SOURCE}"
    if role.state in (State.MIRRORING, State.PROMOTING, State.SEALING):
        is_ours = transitions.is_copied_from(source, topic)
        return "" if is_ours else "the source copies it from another cluster"
    if role.state not in (State.PROMOTED, State.DEMOTED):
        return f"it is {role.state} at the source: see `quorate mirror status` there"
    shared = mirror_history.find_shared_ends(history, transitions.history_of(source, mirror))
    return _find_outdated(role, topic.mirror.generation if topic.mirror else 0, shared, ends)


def find_behind(
    peer: Peer | None, wanted: Mapping[str, Sequence[int]], copied: Mapping[str, Sequence[int]]
) -> str:
    """Return what keeps the source's copies from the `wanted` ends, or an empty string."""
    if peer and peer.is_cut_off:
        return "its mirror cannot read this cluster: see `quorate mirror status` there"
    for name, ends in wanted.items():
        for index, (own, end) in enumerate(itertools.zip_longest(ends, copied[name], fillvalue=-1)):
            if min(own, end) < 0:
                return f"partition {index} of topic {name} has no leader on one of the clusters"
            if end < own:
                return f"its copy of partition {index} of topic {name} lacks {own - end:,} offsets"
    return ""


def _find_outdated(role: Role, generation: int, shared: Sequence[int], ends: Sequence[int]) -> str:
    """Judge a source that has accepted writes itself. The later of the two promotions wins."""
    if role.generation > generation:
        return ""
    if role.state is State.DEMOTED:
        will_follow = _are_equal(role.demoted_ends, shared)
        return (
            "" if will_follow else "it is demoted at the source, and does not follow this cluster"
        )
    if role.generation == generation or _are_equal(ends, shared):
        return ""
    return (
        "the source lacks what was written here since the promotion. If applications still use "
        "the source, run `quorate mirror follow` here. Only if they have all left it, reverse the "
        "topic there first"
    )


def _are_equal(first: Sequence[int], other: Sequence[int]) -> bool:
    return all(a == b for a, b in itertools.zip_longest(first, other, fillvalue=0))
