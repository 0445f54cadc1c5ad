"""Opens the log of a replica, and decides how far it is trusted. Every open and reopen comes here.

The metadata says only which voters *may* found a partition. The disk says whether they have:

    the folder   the stored term   the log
    has a log    any               has the state that its checkpoint stores (`core.trust`)
    has none     is 0              is founded, if this broker is one of the founders
    has none     is above 0        is LOST, because the replica may have acknowledged entries

A replica syncs a term before it votes or acknowledges, and keeps it until the topic is deleted. A
log is therefore founded at most once. What the process remembers can only lower the trust: a reopen
founds nothing, and a log that returns shorter than it was is DOUBTFUL. Read next:
`log.recovery.recovery`.
"""

from __future__ import annotations

import logging
import uuid
from dataclasses import dataclass

from quorate_broker.core import trust
from quorate_broker.core.log.batched_sync import Steps
from quorate_broker.core.log.datadir import DataDir
from quorate_broker.core.log.disk import Disk
from quorate_broker.core.log.log import Log, LogSettings
from quorate_broker.core.log.recovery import distrust
from quorate_broker.core.log.recovery.recovery import Group
from quorate_broker.core.log.suspicion import COPIED, DOUBTFUL
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.raft import membership
from quorate_broker.core.raft.messages import Peer
from quorate_broker.core.raft.settings import RaftSettings

log = logging.getLogger("quorate_broker.node.replicas.opening")


@dataclass(frozen=True, slots=True)
class ReplicaSpec:
    """A replica that the metadata assigns to this broker."""

    topic_id: uuid.UUID
    index: int
    founders: tuple[Member, ...] | None
    """The initial voters of the Raft group, or None if this broker has joined the group later."""
    log: LogSettings
    raft: RaftSettings
    is_internal: bool = False
    """Whether the partition belongs to an internal topic."""
    is_preferred: bool = False
    """Whether this broker is the partition's preferred leader."""
    has_other_voters: bool = False


@dataclass(frozen=True, slots=True)
class Past:
    """What a broker knows about a replica, besides the files in its folder."""

    has_term: bool
    """Whether the vote journal has a term for the group."""
    synced_index: int | None = None
    """For a reopen, the last index that the log must still have. It is None for a first open."""

    @property
    def may_found(self) -> bool:
        return not self.has_term and self.synced_index is None


@dataclass(frozen=True, slots=True)
class LogOpener:
    """Opens the logs of the data directory of broker `me`."""

    me: Peer
    disk: Disk
    datadir: DataDir

    @property
    def is_copy(self) -> bool:
        """Whether the logs that are not open yet come from a copied data directory."""
        return self.datadir.rules.founds is not trust.LogTrust.INTACT

    def open_steps(
        self, wanted: ReplicaSpec, past: Past, wall_ms: int, is_one_of_many: bool
    ) -> Steps[Log]:
        """Recovers the log, or begins an empty one. Blocking; raises OSError."""
        disk = self.disk
        path = self.datadir.group_path(wanted.topic_id, wanted.index)
        founding = None
        if wanted.founders is not None and past.may_found:
            voters = (Peer(member.node_id, member.incarnation) for member in wanted.founders)
            founding = membership.of(voters).encode()
        if self.datadir.trust is trust.DirectoryTrust.UNVERIFIED:
            yield from distrust.mark_steps(disk, path, COPIED)
        facts = Group(founding, membership.is_replicated, self.is_copy, is_one_of_many)
        opened = yield from Log.open_steps(disk, path, wanted.log, wall_ms, facts)
        if _has_shrunk(opened, past):
            log.error(
                "%s: the log has lost entries while the broker was running, and now ends at offset "
                "%d. The replica does not lead until it has caught up, or you run `quorate "
                "recover`. Check what has changed the files",
                path,
                opened.next_offset,
            )
            yield from opened.close_steps()
            yield from distrust.mark_steps(disk, path, DOUBTFUL)
            opened = yield from Log.open_steps(disk, path, wanted.log, wall_ms, facts)
        if wanted.has_other_voters and self._is_copy_of_sole_voter(opened):
            opened.corrupt = f"{path} is a copy from before the partition had other replicas"
        return opened

    def _is_copy_of_sole_voter(self, opened: Log) -> bool:
        """Whether a copied log would elect its replica without asking any other replica."""
        if not trust.rules_of(opened).has_lost_votes:
            return False
        return membership.decode(opened.membership[1]).voter_sets == (frozenset({self.me}),)


def _has_shrunk(opened: Log, past: Past) -> bool:
    """Whether the files lack synced entries, although they show no damage."""
    if past.synced_index is None or opened.corrupt is not None:
        return False
    return opened.last_index < past.synced_index
