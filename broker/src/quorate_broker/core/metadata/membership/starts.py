"""Distinguishes a broker's newest data directory from an older state of that directory.

A directory counts its starts, and gives each a random id. Before a broker serves clients, the
metadata records its start. A clean stop counts as another start. A directory that lacks the
recorded start is *outdated*: the broker has run on another copy since, and may have voted and
acknowledged records there.

    the directory has    the metadata has
    1a 2b 3c             2b                   the directory was in use last
    1a 2b 3c             3x or 4y             the directory is outdated

If most brokers start from outdated directories at once, nobody notices, and the cluster's history
*forks*. The logs of the two histories then have different entries with the same index and term, so
their brokers must never replicate to each other. A directory belongs to another history if it is
outdated, and the metadata also lacks a start that the directory knows to be recorded.

    1a 2b 3c (recorded)  1a 2b 3x 4y          the directory belongs to another history

The two histories may also differ only in the starts of other brokers. Brokers therefore compare
their `Timeline`s too. A history begins to differ with a start, which the other one lacks although
its metadata log has passed that offset.

A snapshot of a running broker has all recorded starts until the broker starts again, so only its
position tells that it is older (`log.progress`). It is outdated if another broker has heard a later
position. If nobody remembers one, the history forks, and the origin of the next start shows that:

    the directory has    the metadata has
    1a 2b, second 90     1a 2b 3x+2.500       the directory is outdated
    1a 2b, second 900    1a 2b 3x+2.500       the cluster has gone on from an older state

A disk may also have heard a later position than such an origin. Neither is a fork if the disk's
logs had stopped moving before the origin, as in an idle cluster (`History.at_rest`).

Read next: `runtime.membership.copies` and `net.peers.handshake`, which act on the results.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Mapping, Sequence

import msgspec

from quorate_broker.core.log.progress import Progress, follows_crash, parse_origin
from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.records import Member, Start
from quorate_broker.core.metadata.topics.topics import Decision
from quorate_broker.shared.errors import ErrorCode, KafkaError

_UNCOMMITTED = 2**62
"""The offset of a start that may not be committed. No log has passed it, so no log has missed the
start. Only another start with the same number contradicts it."""


class History(msgspec.Struct, frozen=True):
    """The ids of a directory's latest starts. The last id belongs to start number `count`."""

    count: int
    ids: tuple[str, ...]
    recorded: Start | None = None
    """The last start for which the cluster has confirmed that it is recorded."""
    progress: Progress = Progress()
    start_id: str = ""
    """The id of the current start, which `ids` may not list yet."""

    @property
    def last(self) -> Start:
        return self.count, self.ids[-1]

    def at_rest(self) -> History:
        """Returns the history without the counts that the disk has reached or heard while its logs
        rested."""
        if (rest := self.progress.rest) is None:
            return self
        progress = msgspec.structs.replace(
            self.progress,
            heard=self.progress.heard | rest.heard,
            position=rest.own or self.progress.position,
        )
        return msgspec.structs.replace(self, progress=progress)

    def has(self, start: Start) -> bool:
        age = self.count - start[0]
        return 0 <= age < len(self.ids) and self.ids[-1 - age] == start[1]

    def lacks(self, start: Start) -> bool:
        """Whether the start took place elsewhere. A start before all known ones proves nothing."""
        return start[0] > self.count - len(self.ids) and not self.has(start)

    def has_forked(self, known: Sequence[Start]) -> bool:
        """Whether the directory belongs to another history than the metadata that lists the starts
        `known`. A start before all listed ones proves nothing."""
        if self.recorded is None or not known or not self.lacks(known[-1]):
            return False
        return self.recorded[0] >= known[0][0] and self.recorded not in known

    def is_behind(self, start: Start, seconds: int) -> bool:
        """Whether the directory is older than a position that its broker has reported."""
        position = self.progress.position
        is_exact = self.has(start) and not self.progress.is_incomplete
        return is_exact and position is not None and position < (start[0], seconds)

    def is_newer(self, known: Sequence[Start], in_doubt: bool) -> bool:
        """Whether the starts `known` go on from an older state of this directory. The answer is
        `in_doubt` for a directory that is at most one count older, which may not be synced."""
        for before, start in itertools.pairwise(known):
            is_missed = self.has(before) and self.lacks(start) and start[1] != self.start_id
            if is_missed and follows_crash(start[1]):
                own = self.progress.position
                origin = parse_origin(start[1])
                if own is None or origin is None:
                    return in_doubt
                return own > origin or (in_doubt and (own.run, own.seconds + 1) >= origin)
        return False


class Timeline(msgspec.Struct, frozen=True):
    """The starts that the committed metadata log records before `offset`."""

    offset: int = 0
    starts: dict[str, tuple[tuple[Start, int], ...]] = {}
    """The latest starts of each disk, each with an offset before which it was recorded."""

    def of(self, incarnation: str) -> list[Start]:
        return [start for start, _ in self.starts.get(incarnation, ())]

    def with_starts(self, starts: Mapping[Member, Sequence[Start]], offset: int) -> Timeline:
        """Returns the timeline of a log that has these starts at `offset`."""
        found = {}
        for member, latest in starts.items():
            seen = dict(self.starts.get(member.incarnation, ()))
            found[member.incarnation] = tuple(
                (start, min(offset, seen.get(start, offset))) for start in latest
            )
        return Timeline(offset, found)

    def with_uncommitted(self, starts: Mapping[Member, Sequence[Start]]) -> Timeline:
        """Adds the later ones of these starts, which the log has after `offset`."""
        found = dict(self.starts)
        for member, latest in starts.items():
            known = found.get(member.incarnation, ())
            later = (start for start in latest if not known or start[0] > known[-1][0][0])
            found[member.incarnation] = (*known, *((start, _UNCOMMITTED) for start in later))
        return Timeline(self.offset, found)

    def is_ahead_of(self, offset: int) -> bool:
        """Whether the committed log up to `offset` may lack a part of this timeline."""
        ends = (latest[-1][1] for latest in self.starts.values() if latest)
        return offset < max((self.offset, *ends))

    def shorten(self) -> Timeline:
        """Returns only the last start of each disk, which is what a handshake carries."""
        return Timeline(self.offset, {disk: one[-1:] for disk, one in self.starts.items()})

    def contradicts(self, other: Timeline) -> bool:
        """Whether neither log can be the beginning of the other. `other` may be shortened. A disk
        that only one of them lists proves nothing, because the other may have retired it."""
        for disk, theirs in other.starts.items():
            if not (theirs and (mine := self.starts.get(disk))):
                continue
            last, last_offset = theirs[-1]
            for start, offset in mine:
                is_missed = start[0] > last[0] and offset <= other.offset
                if is_missed or (start[0] == last[0] and start != last):
                    return True
            oldest = mine[0][0]
            if last_offset <= self.offset and last[0] >= oldest[0] and last not in dict(mine):
                return True
        return False

    def has_left_behind(self, disk: str, history: History, timeline: Timeline) -> bool:
        """Whether this log may go on from older snapshots than the disk with this history and
        timeline. That disk may then have the last copy of acknowledged records.

        An equal position leaves that open, because a copy of a crashed broker has it too. It
        counts only if another broker has crashed as well, which may have gone back with it.
        """
        reports = dict(history.progress.heard.values())
        has_other_crash = False
        for other, before, start in self._list_crashes(timeline):
            origin = parse_origin(start[1])
            if origin and before in reports and origin < (before[0], reports[before]):
                return True
            has_other_crash |= other != disk
        return history.is_newer(self.of(disk), in_doubt=has_other_crash)

    def _list_crashes(self, other: Timeline) -> Iterator[tuple[str, Start, Start]]:
        """Yields the starts after a crash that `other` lacks, with their disk and predecessor."""
        for disk in self.starts:
            last_number = max((number for number, _ in other.of(disk)), default=0)
            for before, start in itertools.pairwise(self.of(disk)):
                if start[0] > last_number and follows_crash(start[1]):
                    yield disk, before, start


def record(image: Image, command: commands.RecordStart) -> Decision:
    """Record a member's start, unless a later one is recorded. The command is idempotent."""
    member = command.member
    if member not in image.members:
        raise KafkaError(
            ErrorCode.BROKER_ID_NOT_REGISTERED,
            f"broker {member.node_id} with incarnation {member.incarnation} is not a member",
        )
    if any(command.start[0] <= number for number, _ in image.starts.get(member, ())):
        return [], commands.Done()
    return [
        records.BrokerStarted(member.node_id, member.incarnation, command.start)
    ], commands.Done()
