"""The stored forms of erasures, and of the links along which the product copies records.

A *link* says that records of one topic have gone to another place, so an erasure has to follow
them. Links connect names and not ids, because backups, mirrors and clients keep the names. This
module performs no I/O. Read next: `topics.erasure_commands`.
"""

from __future__ import annotations

import enum
from collections.abc import Collection, Iterable, Mapping

import msgspec

DEADLINE_MS = 3_600_000
"""The time within which a running broker carries out an `Erasure`."""
MAX_LINKS_PER_TOPIC = 256
"""A topic with this many links may have further copies, which the cluster has not recorded."""
MAX_SOURCES = 100_000
"""Beyond this number of topics with links, those that no longer exist lose theirs."""


class Erasure(msgspec.Struct, frozen=True, array_like=True, order=True):
    """Asks the replicas of a partition to drop all removable records from their files now."""

    requested_ms: int
    end_offset: int
    """A compacted log is compacted up to this offset."""
    start_offset: int
    """The records before this offset are trimmed, and leave the first segment."""


class LinkKind(enum.StrEnum):
    """What has copied the records. `core.inventory.COPIES` describes each kind."""

    DEAD_LETTERS = "dead-letters"
    OUTPUT = "output"
    OTHER_KEYS = "other-keys"
    RESTORE = "restore"
    UNDELETE = "undelete"
    MIRROR = "mirror"
    UNRECORDED = "unrecorded"
    FOREIGN = "foreign"


class Link(msgspec.Struct, frozen=True, array_like=True, order=True):
    """`target` is the id of a cluster for a mirror, and otherwise the name of a topic."""

    source: str
    target: str
    kind: str
    """A `LinkKind`. It is stored as text, so that later versions can add kinds."""

    @property
    def leaves_cluster(self) -> bool:
        return self.kind == LinkKind.MIRROR


Links = dict[str, tuple[Link, ...]]
"""The links by their source, with the oldest source first."""


def mark_unrecorded(name: str) -> Link:
    """Return the link, without a target, of a topic whose records are older than links. They may be
    copies of any other topic. A topic needs it only if its own time of creation does not say so."""
    return Link(name, "", LinkKind.UNRECORDED)


def mark_foreign(name: str) -> Link:
    """Return the link, without a target, of a topic that was restored from another cluster's
    backup. That cluster may have left tables, so the link outlasts the topic's purge."""
    return Link(name, "", LinkKind.FOREIGN)


def is_full(links: Mapping[str, Collection[Link]], source: str) -> bool:
    return len(links.get(source, ())) >= MAX_LINKS_PER_TOPIC


def is_new(links: Mapping[str, Collection[Link]], link: Link) -> bool:
    """Whether `store` would keep the link."""
    is_loop = link.source == link.target
    return not (is_loop or is_full(links, link.source) or link in links.get(link.source, ()))


def store(links: Links, link: Link) -> None:
    if is_new(links, link):
        links[link.source] = (*links.get(link.source, ()), link)


def add(links: Links, added: Iterable[Link], topics: Collection[str]) -> None:
    """Store links within `MAX_SOURCES`. `topics` are the names of the topics that exist."""
    for link in added:
        store(links, link)
    while len(links) > MAX_SOURCES:
        if (gone := next((name for name in links if name not in topics), None)) is None:
            return
        del links[gone]


def list_renamed(links: Links, old_name: str, name: str) -> list[Link]:
    """Return the links of a topic that is undeleted under another name. Its copies stay its own."""
    inherited = [Link(name, link.target, link.kind) for link in links.get(old_name, ())]
    return [*inherited, Link(old_name, name, LinkKind.UNDELETE)]


def drop_target(links: Links, name: str) -> None:
    """Forget the links to a purged topic, unless they lead on to further copies."""
    if name in links:
        return
    for source, own in tuple(links.items()):
        kept = tuple(link for link in own if link.leaves_cluster or link.target != name)
        if kept:
            links[source] = kept
        else:
            del links[source]


def follow(links: Mapping[str, Collection[Link]], names: Iterable[str]) -> list[Link]:
    """Return the links that lead from these topics to their copies, and to the copies of those."""
    waiting = sorted(set(names))
    seen = set(waiting)
    found = []
    for name in waiting:  # the list grows meanwhile
        for link in links.get(name, ()):
            if link.kind in (LinkKind.UNRECORDED, LinkKind.FOREIGN):
                continue
            found.append(link)
            if not link.leaves_cluster and link.target not in seen:
                seen.add(link.target)
                waiting.append(link.target)
    return found


def list_connected(stored: Iterable[Link], name: str) -> list[Link]:
    """Return the links that lead to a topic or away from it, over any number of copies."""
    forward: Links = {}
    backward: dict[str, list[Link]] = {}
    for link in stored:
        store(forward, link)
        if not link.leaves_cluster:
            backward.setdefault(link.target, []).append(_reverse(link))
    arriving = map(_reverse, follow(backward, [name]))
    return [*forward.get(name, ()), *follow(forward, [name]), *arriving]


def _reverse(link: Link) -> Link:
    return Link(link.target, link.source, link.kind)
