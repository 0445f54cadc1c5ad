"""Keeps a follower from continuing a log that is older than the leader's oldest tombstone.

Compaction removes a tombstone, or a commit marker, once every member has it. A log can still end
before that tombstone: its replica was no member at the time, its disk is an old copy, or it was
being copied from another leader. If such a log were continued, it would keep the deleted value.

Each log therefore has a *purge mark*: the offset below which it may lack tombstones, together with
the offset up to which it was compacted when it lost the last one. An append that begins below the
leader's mark carries that mark:

    the follower's log                        the follower
    reaches the leader's mark                 continues
    has no records                            adopts the mark, and continues
    has the same mark, so the same origin     continues
    is any other log                          is lost, and starts again with an empty log

Read next: `following`.
"""

from __future__ import annotations

from quorate_broker.core.raft.messages import Buffer, PurgeMark
from quorate_broker.core.raft.ports import RaftLog
from quorate_broker.core.wire import batch


def find_mark(log: RaftLog, entries: tuple[Buffer, ...]) -> PurgeMark | None:
    """Returns the mark that a leader sends with these entries, if they begin below it."""
    mark = log.purge_mark
    is_below = entries and mark[0] and batch.parse_header(entries[0]).base_offset < mark[0]
    return mark if is_below else None


def accept_mark(log: RaftLog, mark: PurgeMark | None, offset: int) -> bool:
    """Returns whether the log may continue at `offset` with entries that came with `mark`."""
    if mark is None or mark[0] <= offset:
        limit_mark(log, offset)
    elif offset <= log.start_offset:
        log.set_purge_mark(mark)
    elif mark != log.purge_mark:
        log.give_up()
        return False
    return True


def limit_mark(log: RaftLog, offset: int) -> None:
    """Notes that the entries from `offset` on come from a log that has all their tombstones."""
    if log.purge_mark[0] > offset:
        log.set_purge_mark((offset, 0))
