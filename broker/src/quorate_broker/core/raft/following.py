"""The follower's side of replication.

- The follower appends entries if its log has the preceding entry, with the same index and term. It
  truncates conflicting entries first, but never committed entries. Raft rules out a leader that
  lacks them, but disks that lose data do not, so the follower checks (`check_committed`).
- An acknowledgement reports the index up to which the log is on disk *and* equal to the leader's
  log. The follower sends one acknowledgement after each sync, for all appends that the sync covers.
  With write caching, the follower also replies immediately with the last index that it has in
  memory.
- A batch is valid if its offsets continue the log and its checksum is correct. Its term must also
  lie between the log's last term and the leader's term. The follower stops at the first invalid
  batch, and the leader sends that batch again.
- A verified run of batches (`wire.ranges`) that continues the log is appended as a whole. Only a
  run that overlaps the log, or arrives at a full disk, is handled batch by batch.
- A replica that is new or has lost its log is *recovering*. It must install a snapshot before it
  accepts entries. Only the snapshot lists the group's initial members, which the replica needs in
  order to start an election.
- If a message comes from the leader of an older term, the follower replies with the newer term,
  which makes the old leader step down.
"""

from __future__ import annotations

from collections.abc import Iterator

from quorate_broker.core.raft import purges
from quorate_broker.core.raft.contradiction import ContradictionError, LostCommitError
from quorate_broker.core.raft.messages import (
    Append,
    AppendReply,
    Buffer,
    Heartbeat,
    HeartbeatReply,
    Peer,
    VerifiedAppend,
)
from quorate_broker.core.raft.state import Role, State
from quorate_broker.core.wire import batch, compacted
from quorate_broker.core.wire.batch import BatchError, BatchHeader
from quorate_broker.core.wire.ranges import Run


def on_append(state: State, sender: Peer, message: Append) -> None:
    if message.term < state.term:
        state.send(sender, AppendReply(state.term, -1, -1))
        return
    accept_leader(state, sender, message.term)
    if not _fits(state, message):
        _reject(state, sender, message)
        return
    if not _has_all_tombstones(state, message):
        return
    state.incoming = None
    last = _append_entries(state, message)
    state.read_members()
    state.matched = max(state.matched, last)
    state.leader_commit = max(message.commit, state.leader_commit or 0)
    _update_commit(state, message.commit)
    is_synced = state.log.synced_index >= last
    if is_synced or state.caches_writes:
        _acknowledge(state, sender)
    if not is_synced:
        state.ack_due = True


def on_heartbeat(state: State, sender: Peer, message: Heartbeat) -> None:
    if message.term < state.term:
        state.send(sender, HeartbeatReply(state.term, -1, -1))
        return
    accept_leader(state, sender, message.term)
    if message.commits_whole_log:
        state.leader_commit = max(message.commit, state.leader_commit or 0)
    _update_commit(state, message.commit)
    if message.nonce and message.nonce == state.nonce and state.recovery_index is None:
        state.recovery_index = message.last_index
        _finish_recovery(state)
    state.quiesced = message.quiesce and _can_quiesce(state)
    match = min(state.log.synced_index, state.matched)
    place = (state.term, state.matched, match, message.at_ms)
    shared = state.shares_heartbeats = message.shared and state.contacts is not None
    state.send(sender, HeartbeatReply(*place, state.quiesced, state.nonce, state.paused, shared))


def synced(state: State) -> None:
    """Acknowledge the newly synced entries after the log's `synced_index` has advanced."""
    _finish_recovery(state)
    if not state.ack_due or state.leader is None:
        return
    match = min(state.log.synced_index, state.matched)
    if match > state.acked:
        _acknowledge(state, state.leader)
    state.ack_due = match < state.matched


def accept_leader(state: State, sender: Peer, term: int) -> None:
    """Follow `sender`, the leader of `term`, and restart the election timer."""
    if term > state.term or state.leader != sender or state.role is not Role.FOLLOWER:
        state.follow(term, sender)
    state.quiesced = False
    state.leader_contact_ms = state.now_ms
    state.failed_elections = 0
    state.restart_timer()


def _can_quiesce(state: State) -> bool:
    ends = (state.commit_index, state.matched, state.log.synced_index)
    return not state.nonce and set(ends) == {state.log.last_index}


def _finish_recovery(state: State) -> None:
    """End the recovery once every entry that this replica may have acknowledged is on disk.

    A recovering replica identifies itself with a random number, its nonce. When the leader sees the
    nonce, it replies with its last index (`recovery_index`). That index covers everything that the
    replica acknowledged to this leader, and everything that earlier leaders committed. Recovery
    ends when:

    - the replica has synced the log up to `recovery_index`,
    - an entry of the current term is committed, so that all earlier commits are known, and
    - the replica knows the voters.
    """
    if state.recovery_index is None or not state.log.recovering:
        return
    match = min(state.log.synced_index, state.matched)
    if (
        match >= max(state.recovery_index, state.commit_index)
        and state.log.term_at(state.commit_index) == state.term
        and state.members.voters
    ):
        state.log.finish_recovery()


def _fits(state: State, message: Append) -> bool:
    prev = message.prev_index
    if not state.is_initialized:
        return False
    # A committed entry always matches, even if retention has deleted it from this log.
    if prev <= state.commit_index:
        check_committed(state, prev, message.prev_term)
        return True
    return prev <= state.log.last_index and state.log.term_at(prev) == message.prev_term


def check_committed(state: State, index: int, term: int) -> None:
    """Raises LostCommitError unless the leader's `term` at a committed `index` is this log's."""
    log = state.log
    own = log.term_at(index)
    if own is None:  # the entry is deleted, but its term cannot exceed that of a later entry
        own = min(term, log.term_at(log.first_index - 1) or 0)
    if own != term:
        raise LostCommitError(
            f"the leader lacks committed entries: it has an entry of term {term} at index {index}"
        )


def _has_all_tombstones(state: State, message: Append) -> bool:
    """Whether this log and the new entries together have every tombstone that the log needs."""
    log = state.log
    if message.purge_mark is None and log.purge_mark[0] <= log.next_offset:
        return True
    last = message.prev_index - message.skip
    for header, _ in _batches(message.entries):
        end = last + (1 if header.is_internal else header.last_offset_delta + 1)
        if not _has_entry(state, end, header.leader_epoch):
            front = max(0, _common_end(state, end, header.leader_epoch) - last)
            return purges.accept_mark(log, message.purge_mark, header.base_offset + front)
        last = end
    return True


def _reject(state: State, sender: Peer, message: Append) -> None:
    hint_term, hint_index = state.log.end_of_term(message.prev_term)
    match = min(state.log.synced_index, state.matched)
    state.send(
        sender,
        AppendReply(
            state.term,
            state.matched,
            match,
            message.prev_index,
            hint_term,
            hint_index,
            state.nonce,
        ),
    )


def _acknowledge(state: State, leader: Peer) -> None:
    match = min(state.log.synced_index, state.matched)
    state.acked = match
    place = (state.term, state.matched, match)
    state.send(leader, AppendReply(*place, nonce=state.nonce, full=state.paused))


def mark_matched(state: State, index: int) -> None:
    """Record that the entries up to `index` match the leader's log and are committed."""
    state.matched = max(state.matched, index)
    if index > state.commit_index:
        state.commit(index)
    _finish_recovery(state)


def _update_commit(state: State, commit: int) -> None:
    known = min(commit, state.matched)
    if known > state.commit_index:
        state.commit(known)
        _finish_recovery(state)


# ------------------------------------------------------------------------------------- the entries


def _append_entries(state: State, message: Append) -> int:
    """Append the entries that are new. Returns the last index that matches the leader's log."""
    last = message.prev_index - message.skip
    if not isinstance(message, VerifiedAppend):
        return max(_append_batches(state, message, message.entries, last), message.prev_index)
    for run in message.runs:
        end = last + run.indexes
        if _continues_log(state, message.term, last, run):
            state.log.append_run(run)
            last = end
        elif _has_entry(state, end, run.term):
            last = end
        elif (last := _append_batches(state, message, (run.data,), last)) != end:
            break
    return max(last, message.prev_index)


def _continues_log(state: State, term: int, last: int, run: Run) -> bool:
    """Whether the run, which follows the index `last`, can be appended as it is."""
    log = state.log
    is_next = (last, run.base_offset) == (log.last_index, log.next_offset)
    return is_next and log.last_term <= run.term <= term and not state.paused


def _append_batches(state: State, message: Append, entries: tuple[Buffer, ...], last: int) -> int:
    """Append the new ones of the entries that follow `last`. Returns the last matching index."""
    log = state.log
    for header, buf in _batches(entries):
        end = last + (1 if header.is_internal else header.last_offset_delta + 1)
        if _has_entry(state, end, header.leader_epoch):
            last = end
            continue
        if state.paused and not header.is_internal and not _must_accept(state, message, end):
            break
        known = max(last, _common_end(state, end, header.leader_epoch))
        if log.last_index > known:
            if known < state.commit_index:
                raise LostCommitError("committed entries must not be truncated")
            if known < state.matched:
                raise ContradictionError("the leader's entries conflict with its earlier entries")
            log.truncate_after(known)
        if not _is_acceptable(state, message.term, header, known - last, buf):
            break
        if known > last:
            buf = compacted.gap(log.next_offset, header.last_offset, header.leader_epoch)
            header = batch.parse_header(buf)
        log.append(buf, header)
        assert log.last_index == end
        last = end
    return last


def _must_accept(state: State, message: Append, end: int) -> bool:
    """Whether this entry must be accepted although the disk is full.

    If all followers rejected an uncommitted entry, no later entry could commit. A new leader could
    then not start serving, and no segment could be deleted, because both require committing a new
    entry. There are few uncommitted entries, so accepting them takes little space.
    """
    return state.accepts_uncommitted and end > message.commit


def _common_end(state: State, end: int, term: int) -> int:
    """Return the index up to which this log already contains a batch from the leader. The batch has
    the given `term` and ends at index `end`.

    A log normally has all of a batch or none of it. However, compaction merges adjacent empty
    batches, and each replica compacts independently. This log may therefore have only the first
    part of the leader's batch, and the follower then appends only the rest.
    """
    known_term, known = state.log.end_of_term(term)
    return min(end, known) if known_term == term else -1


def _has_entry(state: State, index: int, term: int) -> bool:
    if index <= state.commit_index:
        check_committed(state, index, term)
        return True
    return index <= state.log.last_index and state.log.term_at(index) == term


def _batches(entries: tuple[Buffer, ...]) -> Iterator[tuple[BatchHeader, Buffer]]:
    for buf in entries:
        try:
            for at, header in batch.headers(buf):
                whole = at == 0 and header.size == len(buf)
                yield header, buf if whole else memoryview(buf)[at : at + header.size]
        except BatchError:
            return


def _is_acceptable(state: State, term: int, header: BatchHeader, front: int, buf: Buffer) -> bool:
    """Whether the batch, without its first `front` records, continues the log."""
    return (
        header.base_offset + front == state.log.next_offset
        and (front == 0 or (header.count == 0 and not header.is_control))
        and state.log.last_term <= header.leader_epoch <= term
        and batch.verify_crc(buf, header)
    )
