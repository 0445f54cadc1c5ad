"""Locks and manages the data directory. See also `docs/reference/data-directory.md`.

    LOCK                             held (flock) by the one process that may write here
    node.json                        format, cluster id, node id, incarnation, phase, genesis
    starts.json                      the latest starts again: `start_history`
    progress                         how far the broker has got since its last start: `progress`
    cluster.json                     what the broker knows of its cluster: `membership.memory`
    clone                            present if the broker was started twice, and this copy second
    taken-over                       present until the metadata records that the cluster is a copy
    location                         where a broker with an object store last used this directory
    raft/state.log                   terms and votes of all groups: `vote_journal`
    raft/metadata                    a single broker's spare copy of the metadata: `recovery.spare`
    appends/                         small writes that the segments may lack: `append_journal`
    groups/<topic-uuid>-<partition>/ segments, indexes and checkpoint of one replica: `log`
    copied                           exists until a copied directory has all of its replicas again
    deleting/                        the folder of one replica, while its files are deleted
    retired/                         damaged and outdated logs, and replaced disks: `retired`

A new data directory gets a random id, its *incarnation*. Raft identifies a member by node id and
incarnation, so a broker that has lost its data returns as a new member. This applies even if
node.json has survived the loss.

A copy of a directory keeps the incarnation, but may lack recent votes and records. To detect a
copy, node.json stores its own inode number and generation in the field `birthmark`. A copy of the
file has different values. The file is recreated at every start, and also lists the latest starts.
`core.trust` lists the states that follow, and `runtime.membership.copies` decides between them.
"""

from __future__ import annotations

import contextlib
import json
import logging
import posixpath
import threading
import uuid
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field, replace
from typing import Any

import msgspec
from crc32c import crc32c

from quorate_broker.core import trust
from quorate_broker.core.log import lost_votes, progress, retired, seal, start_history
from quorate_broker.core.log.append_journal import blocks, replay
from quorate_broker.core.log.batched_sync import TEMPORARY, replace_file
from quorate_broker.core.log.disk import FULL, Disk, close_quietly, read_whole
from quorate_broker.core.log.errors import DataDirError, JournalError, UnreadableError
from quorate_broker.core.log.progress import Position, Progress
from quorate_broker.core.log.recovery import distrust
from quorate_broker.core.log.recovery.quarantine import move_folder, quarantine_log
from quorate_broker.core.log.recovery.salvage import Salvage, restore_checkpoint
from quorate_broker.core.log.segments.files import opened
from quorate_broker.core.log.suspicion import COPIED, DOUBTFUL, Suspicion
from quorate_broker.core.trust import DirectoryRules, DirectoryTrust

log = logging.getLogger("quorate_broker.log.datadir")

FORMAT = 1
APPEND_JOURNAL_FORMAT = 2
"""The format version of a directory that may have an append journal.

A program that cannot replay the journal must refuse this format, because the logs alone may lack
acknowledged records.
"""
_DAMAGED_JOURNAL = "damaged append journal"
"""A file identity that matches no file. Storing it makes the broker treat the directory as a
copy. A rebuilt node.json gets this mark too."""
_LOST_VOTES = "lost votes"
"""The same, for a rebuilt vote journal. Only the votes tell a lost log from a new one, so the
directory becomes doubtful, although no newer copy of its logs exists."""
_DOUBTFUL = "doubtful"
"""The same, for a directory that lacks the last start that the cluster knows."""
_MARKS = (_DAMAGED_JOURNAL, _LOST_VOTES, _DOUBTFUL)
"""From the most to the least trusted."""
_COPY_AGAIN = (
    "If the directory is an incomplete copy, copy the original again. If the original is lost, "
    "start this node with clone.takeover.enable=true to keep the records that the directory has"
)
_LIKE_A_COPY = "Each replica catches up with its leader before its vote counts. Check the disk"
MAX_START_IDS = 32
_LOCK = "LOCK"
_TAKEN_OVER = "taken-over"
_LOCATION = "location"
_MAX_LOCATION_BYTES = 1024
NODE_FILE = "node.json"
_GROUPS = "groups"
_COPIED = "copied"
CLONE = "clone"
_DELETING = "deleting"
JOURNAL = "raft/state.log"
_EMPTY_PHASE = "empty"
_FORMED_PHASE = "formed"
"""The phase in which a node has a vote journal and may have voted."""


@dataclass(frozen=True, slots=True)
class NodeFile:
    """The contents of node.json. `phase` and `genesis` track how the node forms or joins a
    cluster."""

    node_id: int
    incarnation: str
    cluster_id: str = ""
    phase: str = _EMPTY_PHASE
    genesis: dict[str, Any] | None = None
    birthmark: str = field(default="", compare=False)
    """The identity of the node.json file when it was written; see `Disk.file_identity`."""
    resumed: bool = False
    """Whether the node has started a cluster from copied directories. The next start clears this
    flag."""
    format: int = FORMAT
    starts: int = field(default=0, compare=False)
    start_ids: tuple[str, ...] = field(default=(), compare=False)
    """The random ids of the latest starts, up to start number `starts`."""
    recorded_start: tuple[int, str] | None = field(default=None, compare=False)
    """The number and the id of the last start that the cluster has recorded."""
    seal: str = field(default="", compare=False)
    """Set by a clean stop, and cleared by the next start; see `seal`."""
    is_unverified: bool = False
    """Whether the directory is a sealed copy, which the cluster has yet to confirm as newest."""

    @property
    def has_full_history(self) -> bool:
        """Whether another start would displace the oldest one. Such a start is counted only after
        the cluster has accepted the directory, or a crash loop could erase the evidence."""
        return len(self.start_ids) >= MAX_START_IDS


_node_decoder = msgspec.json.Decoder(NodeFile)


class _DamagedNodeError(DataDirError):
    """node.json is not what any version has written."""


class IncompleteError(DataDirError):
    """The directory has data, but lacks node.json or its votes. See `DataDir.accept_incomplete`."""


class DataDir:
    """A data directory that this process has locked. `open` locks it, and `close` releases it."""

    def __init__(
        self, disk: Disk, path: str, lock: int, node: NodeFile, copied: NodeFile | None
    ) -> None:
        self.path = path
        self.node = node
        self.copied = copied
        """If the directory is a copy, this is the identity of the original. `node` is then a
        temporary identity, under which the broker asks the other brokers for their state."""
        self._is_clone = disk.exists(f"{path}/{CLONE}")
        self._until_complete = _read_copied_mark(disk, path)
        self.progress = Progress()
        """How far the directory had got when it was opened."""
        self.start_id = ""
        """The id of this start, even if the start is not counted yet."""
        self.is_taken_over = disk.exists(f"{path}/{_TAKEN_OVER}")
        """Whether the cluster has started from copies, and its metadata may not say so yet."""
        self._disk = disk
        self._lock = lock
        self._saving = threading.Lock()
        """Held by the disk thread that changes node.json."""

    @classmethod
    def open(cls, disk: Disk, path: str, node_id: int, incarnation: str) -> DataDir:
        """Take LOCK and read node.json. If the directory is empty, create node.json first.

        Raises OSError, or DataDirError if:

        - another process holds the lock,
        - the directory belongs to another node,
        - node.json has an unknown format, or
        - node.json or the vote journal is lost and cannot be rebuilt (IncompleteError).
        """
        disk.mkdirs(path)
        lock = _take_lock(disk, path)
        try:
            node = _find_node(disk, path) or _begin(disk, path, NodeFile(node_id, incarnation))
            if node.node_id != node_id:
                raise DataDirError(
                    f"{path} belongs to node {node.node_id}, but this is node {node_id}; "
                    "give each node its own directory"
                )
            disk.mkdirs(f"{path}/{_GROUPS}")
            node = _restore_starts(node, start_history.read(disk, path))
            if node.seal and _is_copy(disk, path, node) and node.seal != _find_seal(disk, path):
                node = replace(node, seal="")
            node = _replay_appends(disk, path, node)
            node = _restore_votes(disk, path, node)
            copied = None
            if not disk.exists(f"{path}/{JOURNAL}"):
                node = _without_votes(disk, path, node, incarnation)
            elif _is_copy(disk, path, node) and node.phase == _EMPTY_PHASE:
                # The original may have joined a cluster and voted after this copy was made.
                node = replace(node, incarnation=incarnation)
            elif _is_copy(disk, path, node):
                copied = node
                node = NodeFile(node_id, incarnation)
            reached = _read_progress(disk, path, node)
            start_id = make_start_id(incarnation)
            if node.recorded_start and _read_copied_mark(disk, path) is not DirectoryTrust.DOUBTFUL:
                start_id += reached.describe_origin()
            if copied is None:
                started = node if node.has_full_history else _add_start(node, start_id)
                started = replace(started, resumed=False, seal="")
                node = replace(_write(disk, path, started), resumed=node.resumed)
            datadir = cls(disk, path, lock, node, copied)
            datadir.progress = reached
            datadir.start_id = start_id
            return datadir
        except BaseException:
            disk.close(lock)
            raise

    @classmethod
    def accept_incomplete(cls, disk: Disk, path: str, node_id: int) -> None:
        """Make a directory usable after `open` has raised IncompleteError. Blocking.

        Only an administrator knows that no more files will arrive. A member's directory becomes
        doubtful, and `open` rebuilds its votes (`lost_votes`). If no file names the member, the
        data moves to retired/, and the broker gets a new identity, which has never voted.
        """
        unknown = NodeFile(node_id, "unknown")
        with contextlib.closing(cls(disk, path, _take_lock(disk, path), unknown, None)) as datadir:
            if (member := _find_member(disk, path)) is not None:
                datadir._mark_doubtful(member)
                log.warning("%s is incomplete, and is used as a doubtful copy", path)
                return
            replay.restore_segments(disk, replay.read_journal(disk, path), may_be_stale=True)
            log.warning(
                "%s is incomplete, and no file names its owner. The broker starts empty, and keeps "
                "the files in %s for `quorate recover` and `quorate retired read`",
                path,
                datadir.set_aside(),
            )

    @property
    def trust(self) -> DirectoryTrust:
        if self._is_clone:
            return DirectoryTrust.CLONE
        if self.copied is not None or self.node.birthmark in _MARKS:
            return DirectoryTrust.UNDECIDED
        return DirectoryTrust.UNVERIFIED if self.node.is_unverified else self._until_complete

    @property
    def rules(self) -> DirectoryRules:
        return trust.DIRECTORIES[self.trust]

    @contextlib.contextmanager
    def _changing(self, *origins: DirectoryTrust) -> Iterator[None]:
        """Checks a change of `trust`. If there are `origins`, it must begin in one of them."""
        before = self.trust
        assert not origins or before in origins, f"the data directory is {before.name}"
        yield
        trust.check_directory(before, self.trust)

    def save(self, node: NodeFile) -> None:
        """Replace node.json, durably. Node id and incarnation never change. Blocking."""
        assert self.rules.opens, "a copy must be resumed first"
        assert (node.node_id, node.incarnation) == (self.node.node_id, self.node.incarnation)
        with self._changing():
            self.node = _write(self._disk, self.path, node)

    def resume(self, is_takeover: bool) -> None:
        """Continue a copy as its original. Without a seal, its logs become suspect. Blocking.

        `is_takeover` means that the other brokers may be copies too, so none knows a newer state.
        """
        copied = self.copied
        disk = self._disk
        assert copied is not None
        is_sealed = bool(copied.seal)
        is_takeover = is_takeover and copied.birthmark not in _MARKS
        with self._changing(DirectoryTrust.UNDECIDED):
            if copied.birthmark in (_DAMAGED_JOURNAL, _LOST_VOTES):
                was_doubtful = self._until_complete is DirectoryTrust.DOUBTFUL
                self._mark(COPIED, is_doubtful=was_doubtful or copied.birthmark == _LOST_VOTES)
            elif not is_sealed:
                self._distrust(is_doubtful=not is_takeover)
            if is_takeover:
                replace_file(disk, self.path, _TAKEN_OVER, b"")
            resumed = replace(copied, resumed=is_takeover, seal="", is_unverified=is_sealed)
            self.node = _write(disk, self.path, resumed)
            self.copied = None

    def _distrust(self, is_doubtful: bool) -> None:
        self._mark(DOUBTFUL if is_doubtful else COPIED, is_doubtful)

    def _mark(self, suspicion: Suspicion, is_doubtful: bool) -> None:
        """Gives each log the `suspicion`. `is_doubtful` is about the directory as a whole."""
        distrust.mark_logs(self._disk, _list_logs(self._disk, self.path), suspicion)
        reached = progress.read(self._disk, self.path, (self.copied or self.node).incarnation)
        progress.write(self._disk, self.path, msgspec.structs.replace(reached, is_incomplete=True))
        replace_file(self._disk, self.path, _COPIED, _DOUBTFUL.encode() if is_doubtful else b"")
        self._until_complete = DirectoryTrust.DOUBTFUL if is_doubtful else DirectoryTrust.COPIED

    def confirm_copy(self) -> None:
        """Record that an unverified copy is up to date. Blocking."""
        with self._saving, self._changing(DirectoryTrust.UNVERIFIED):
            self.save(replace(self.node, is_unverified=False))

    def reject_copy(self) -> None:
        """Record that the cluster cannot confirm a copy. Blocking; the logs must be closed."""
        with self._changing(DirectoryTrust.UNVERIFIED):
            self._distrust(is_doubtful=not (self.node.resumed or self.is_taken_over))
            self.save(replace(self.node, is_unverified=False))

    def add_start(self, start_id: str) -> None:
        """Count one more start, which the snapshots that exist so far will lack. Blocking."""
        with self._saving:
            self.save(_add_start(self.node, start_id))

    def confirm_start(self, start: tuple[int, str]) -> None:
        """Note that the cluster has recorded this start. Blocking."""
        with self._saving:
            self.save(replace(self.node, recorded_start=start))

    def mark_outdated(self, missing_start: int) -> None:
        """Record that the directory lacks the start with this number. The next `open` treats it as
        a copy without a seal. Blocking; the logs must be closed."""
        starts = max(self.node.starts, missing_start)
        with self._changing():
            self.node = self._mark_doubtful(replace(self.node, starts=starts, start_ids=()))

    def mark_clone(self) -> None:
        """Record that the broker was already running elsewhere, so that this directory lacks what
        the broker has acknowledged there. Blocking; the logs must be closed."""
        with self._changing():
            self._mark_doubtful(self.copied or self.node)
            replace_file(self._disk, self.path, CLONE, b"")
            self._is_clone = True

    def release_clone(self) -> None:
        """Let a clone be used again, as the doubtful copy that it is. Blocking."""
        with self._changing(DirectoryTrust.CLONE):
            self._disk.unlink(f"{self.path}/{CLONE}")
            self._disk.sync_dir(self.path)
            self._is_clone = False

    def mark_rival(self) -> None:
        """Record that another process of the broker was running, which may yet vote or acknowledge
        records before it reports a later position. Blocking; the logs must be closed."""
        distrust.mark_logs(self._disk, _list_logs(self._disk, self.path), COPIED)
        self.save_progress(msgspec.structs.replace(self.progress, has_rival=True))

    def save_progress(self, reached: Progress) -> None:
        """Replace what the next start finds in `progress`. Blocking."""
        progress.write(self._disk, self.path, reached)

    def _mark_doubtful(self, node: NodeFile) -> NodeFile:
        marked = replace(node, birthmark=_DOUBTFUL, seal="")
        replace_file(self._disk, self.path, NODE_FILE, _encode(marked))
        return marked

    def seal(self) -> None:
        """Record a clean stop. Blocking; nothing may write to the logs afterwards."""
        if self.rules.opens and self.node.phase == _FORMED_PHASE:
            self.save(replace(self.node, seal=_find_seal(self._disk, self.path), resumed=False))

    def confirm_replicas(self) -> None:
        """Record that every replica of this broker has a folder again. Blocking."""
        with self._changing(DirectoryTrust.COPIED, DirectoryTrust.DOUBTFUL):
            self._disk.unlink(f"{self.path}/{_COPIED}")
            self._until_complete = DirectoryTrust.TRUSTED

    def clear_takeover(self) -> None:
        """Clear `is_taken_over`, durably. Blocking."""
        if self._disk.exists(f"{self.path}/{_TAKEN_OVER}"):
            self._disk.unlink(f"{self.path}/{_TAKEN_OVER}")
        self._disk.sync_dir(self.path)
        self.is_taken_over = False

    def mount_identity(self) -> str:
        return self._disk.mount_identity(self.path)

    def read_location(self) -> str:
        """Returns the text of the last `save_location`, or an empty string. Blocking."""
        if not self._disk.exists(path := f"{self.path}/{_LOCATION}"):
            return ""
        try:
            return read_whole(self._disk, path)[:_MAX_LOCATION_BYTES].decode(errors="replace")
        except UnreadableError as error:
            log.warning("%s. The file will be rewritten. Check the disk", error)
            return "unknown"  # it differs from every location

    def save_location(self, location: str) -> None:
        """Record where the directory is in use; see `tiering.service.relocation`. Blocking."""
        replace_file(self._disk, self.path, _LOCATION, location.encode())

    def allow_append_journal(self) -> None:
        """Upgrade the format in node.json. Call this before creating the append journal.
        Blocking."""
        with self._saving:
            if self.node.format < APPEND_JOURNAL_FORMAT:
                self.save(replace(self.node, format=APPEND_JOURNAL_FORMAT))

    @property
    def journal_path(self) -> str:
        return f"{self.path}/{JOURNAL}"

    def group_path(self, topic_id: uuid.UUID, partition: int) -> str:
        """Returns the path of a group's folder, whether or not it exists."""
        return f"{self.path}/{_GROUPS}/{topic_id}-{partition}"

    def groups(self) -> list[tuple[uuid.UUID, int]]:
        """Returns the groups that have a folder in this directory."""
        found = []
        for name in self._disk.listdir(f"{self.path}/{_GROUPS}"):
            topic, _, partition = name.rpartition("-")
            try:
                found.append((uuid.UUID(topic), int(partition)))
            except ValueError:
                log.warning("%s/%s/%s is not a replica, and is ignored", self.path, _GROUPS, name)
        return found

    def group_bytes(self, topic_id: uuid.UUID, partition: int) -> int:
        """Returns the size of a group's files, or 0 if there are none. Blocking."""
        path = self.group_path(topic_id, partition)
        names = self._disk.listdir(path) if self._disk.exists(path) else []
        return sum(self._disk.size_of(f"{path}/{name}") for name in names)

    def remove_group(self, topic_id: uuid.UUID, partition: int) -> None:
        """Delete a group's folder, if it is there. Blocking; calls must not overlap.

        The folder is first moved out of groups/ atomically, because a log that has lost some of its
        files in a crash would look corrupt.
        """
        path = self.group_path(topic_id, partition)
        if not self._disk.exists(path):
            return
        self.finish_removal()
        try:
            self._disk.rename(path, f"{self.path}/{_DELETING}")
        except OSError as error:
            if error.errno not in FULL:
                raise
            self._disk.rmtree(path)  # the disk is too full even for the rename, so delete in place
        self._disk.sync_dir(f"{self.path}/{_GROUPS}")
        self.finish_removal()

    def finish_removal(self) -> None:
        """Delete the files that an interrupted `remove_group` has left. Blocking."""
        path = f"{self.path}/{_DELETING}"
        if self._disk.exists(path):
            self._disk.rmtree(path)

    def retire_group(
        self, topic_id: uuid.UUID, partition: int, reason: str, pair: bytes = b""
    ) -> str:
        """Quarantine a group's files and start an empty log. Returns the folder of the old files.

        `reason` is a single word that becomes part of the folder name. `recovery.quarantine`
        explains `pair`. Blocking.
        """
        source = self.group_path(topic_id, partition)
        target = self._unused_retired_path(f"{posixpath.basename(source)}.{reason}")
        quarantine_log(self._disk, source, target, pair)
        return target

    def move_group(self, topic_id: uuid.UUID, partition: int, reason: str) -> str:
        """Like `retire_group`, but no empty log takes the place. Blocking."""
        source = self.group_path(topic_id, partition)
        target = self._unused_retired_path(f"{posixpath.basename(source)}.{reason}")
        move_folder(self._disk, source, target)
        return target

    def salvage_group(self, topic_id: uuid.UUID, partition: int, salvage: Salvage) -> None:
        """Carry out the plan for a log in retired/, which `revive_group` can then use. Blocking."""
        salvage.write(self._find_damaged_path(topic_id, partition))

    def restore_checkpoint(self, topic_id: uuid.UUID, partition: int, index_interval: int) -> None:
        """See `salvage.restore_checkpoint`. Blocking."""
        path = self.group_path(topic_id, partition)
        aside = self._find_damaged_path(topic_id, partition)
        restore_checkpoint(self._disk, path, index_interval, aside)

    def _find_damaged_path(self, topic_id: uuid.UUID, partition: int) -> str:
        name = posixpath.basename(self.group_path(topic_id, partition))
        return self._unused_retired_path(f"{name}.{retired.DAMAGED}")

    def revive_group(self, topic_id: uuid.UUID, partition: int, source: str) -> None:
        """Replace a group's closed log with the log `source` in retired/. That log does not vote
        until it is recovered. The replaced log is kept as an outdated one. Blocking."""
        distrust.mark_lost(self._disk, source)
        target = self.group_path(topic_id, partition)
        name = f"{posixpath.basename(target)}.{retired.OUTDATED}"
        if self._disk.exists(target):
            move_folder(self._disk, target, self._unused_retired_path(name))
        move_folder(self._disk, source, target)

    def _unused_retired_path(self, name: str) -> str:
        """Returns an unused path under retired/."""
        number = 1
        while self._disk.exists(target := f"{self.path}/{retired.FOLDER}/{name}.{number}"):
            number += 1
        return target

    def retire_votes(self, damage: Exception) -> None:
        """Move a damaged vote journal to retired/. The next `open` rebuilds it. Blocking."""
        target = self._unused_retired_path(f"{posixpath.basename(JOURNAL)}.corrupt")
        log.error("%s is damaged, and is kept as %s: %s", self.journal_path, target, damage)
        self._disk.mkdirs(posixpath.dirname(target))
        self._disk.rename(self.journal_path, target)
        self._disk.sync_dir(posixpath.dirname(target))
        self._disk.sync_dir(posixpath.dirname(self.journal_path))

    def set_aside(self) -> str:
        """Move all data to retired/, so that the next `open` starts with no data. Blocking."""
        return self._move_to_retired(self.copied or self.node)

    def _move_to_retired(self, owner: NodeFile) -> str:
        """Move all data to a new folder under retired/, and return that folder.

        node.json is moved last, so that a crash leaves the directory with its old identity. After
        the restart, the cluster rejects that identity, so the broker moves the remaining files.
        """
        target = self._unused_retired_path(f"node-{owner.node_id}.{owner.incarnation}")
        self._disk.mkdirs(target)
        votes = posixpath.dirname(JOURNAL)
        marks = (_COPIED, _TAKEN_OVER, CLONE, start_history.NAME, progress.NAME)
        for name in (_GROUPS, blocks.FOLDER, votes, *marks, NODE_FILE):
            if self._disk.exists(f"{self.path}/{name}"):
                self._disk.rename(f"{self.path}/{name}", f"{target}/{name}")
                self._disk.sync_dir(target)
                self._disk.sync_dir(self.path)
        return target

    def free_bytes(self) -> int:
        """Returns the space that is available to the broker on this file system."""
        return self._disk.free_bytes(self.path)

    def close(self) -> None:
        """Release LOCK."""
        self._disk.close(self._lock)


def _take_lock(disk: Disk, path: str) -> int:
    if (lock := disk.lock(f"{path}/{_LOCK}")) is None:
        raise DataDirError(f"{path} is in use by another process (its LOCK is held)")
    return lock


def make_start_id(random_id: str) -> str:
    return random_id[-12:]


def _add_start(node: NodeFile, start_id: str) -> NodeFile:
    ids = (*node.start_ids, start_id)[-MAX_START_IDS:]
    return replace(node, starts=node.starts + 1, start_ids=ids)


def _read_copied_mark(disk: Disk, path: str) -> DirectoryTrust:
    """Returns the state that the file `copied` stores."""
    if not disk.exists(marker := f"{path}/{_COPIED}"):
        return DirectoryTrust.TRUSTED
    return DirectoryTrust.DOUBTFUL if disk.size_of(marker) else DirectoryTrust.COPIED


def _read_progress(disk: Disk, path: str, node: NodeFile) -> Progress:
    """Reads the directory's progress, but ignores a position before the last recorded start."""
    found = progress.read(disk, path, node.incarnation)
    run = node.recorded_start[0] if node.recorded_start else 0
    if found.position is not None and run <= found.position.run <= node.starts:
        return found
    has_stopped = node.seal or node.is_unverified
    position = Position(run, progress.STOPPED) if has_stopped else None
    return msgspec.structs.replace(found, position=position)


def _restore_starts(node: NodeFile, kept: start_history.StartHistory | None) -> NodeFile:
    """Returns node.json with the starts that it lacks, but that starts.json has. A file that
    still has a recorded start or a seal is instead from a backup, which has overwritten the logs
    too."""
    if kept is None or kept.incarnation != node.incarnation or kept.starts <= node.starts:
        return node
    if node.recorded_start is not None or node.seal:
        return node
    return _with_starts(node, kept)


def _with_starts(node: NodeFile, kept: start_history.StartHistory) -> NodeFile:
    return replace(
        node,
        starts=kept.starts,
        start_ids=kept.start_ids,
        recorded_start=kept.recorded_start,
        is_unverified=kept.is_unverified,
    )


def _find_node(disk: Disk, path: str) -> NodeFile | None:
    """Like `read_node`, but rebuilds a damaged or missing file if that is possible."""
    try:
        return read_node(disk, path) or _rebuild_node(disk, path, f"{path}/{NODE_FILE} is missing")
    except (_DamagedNodeError, UnreadableError) as error:
        if (rebuilt := _rebuild_node(disk, path, str(error))) is None:
            raise IncompleteError(f"{error}. {_COPY_AGAIN}") from error
        return rebuilt


def _rebuild_node(disk: Disk, path: str, damage: str) -> NodeFile | None:
    """Rebuilds node.json from starts.json. Returns None for a copy, which may lack more files."""
    kept = start_history.read(disk, path) if disk.exists(f"{path}/{JOURNAL}") else None
    if kept is None or (owner := kept.owner) is None:
        return None
    if owner.lock_identity != disk.file_identity(f"{path}/{_LOCK}"):
        return None
    log.error("%s. The broker rebuilds it from %s. %s", damage, start_history.NAME, _LIKE_A_COPY)
    return _mark_damaged(disk, path, _from_starts(disk, path, kept))


def _from_starts(disk: Disk, path: str, kept: start_history.StartHistory) -> NodeFile:
    owner = kept.owner
    assert owner is not None
    node = NodeFile(owner.node_id, kept.incarnation, owner.cluster_id, _FORMED_PHASE, owner.genesis)
    if disk.exists(f"{path}/{blocks.FOLDER}"):
        node = replace(node, format=APPEND_JOURNAL_FORMAT)
    return _with_starts(node, kept)


def _find_member(disk: Disk, path: str) -> NodeFile | None:
    """Returns the member of a cluster that node.json or starts.json names."""
    with contextlib.suppress(_DamagedNodeError, UnreadableError):
        if (node := read_node(disk, path)) is not None and node.phase == _FORMED_PHASE:
            return node
    kept = start_history.read(disk, path)
    return None if kept is None or kept.owner is None else _from_starts(disk, path, kept)


def _restore_votes(disk: Disk, path: str, node: NodeFile) -> NodeFile:
    """Rebuilds a missing vote journal, unless the directory is a copy, which may lack more."""
    if node.phase != _FORMED_PHASE or disk.exists(f"{path}/{JOURNAL}"):
        return node
    is_copy = node.birthmark not in _MARKS and _is_copy(disk, path, node)
    if is_copy or not _list_logs(disk, path):
        return node
    log.error(
        "%s/%s is lost. The broker rebuilds it from its logs. %s", path, JOURNAL, _LIKE_A_COPY
    )
    node = _mark_damaged(disk, path, node, _LOST_VOTES)
    lost_votes.rebuild(disk, f"{path}/{JOURNAL}", _list_logs(disk, path))
    return node


def _mark_damaged(disk: Disk, path: str, node: NodeFile, mark: str = _DAMAGED_JOURNAL) -> NodeFile:
    """Records that the directory must be treated like a copy without a seal."""
    if node.birthmark in _MARKS:
        mark = max(mark, node.birthmark, key=_MARKS.index)
    node = replace(node, birthmark=mark, seal="")
    replace_file(disk, path, NODE_FILE, _encode(node))
    return node


def _begin(disk: Disk, path: str, node: NodeFile) -> NodeFile:
    """Initializes an empty directory. Refuses a directory that has data but lost its node.json."""
    for name in (_GROUPS, "raft"):
        if disk.exists(f"{path}/{name}") and disk.listdir(f"{path}/{name}"):
            raise IncompleteError(
                f"{path} holds data but no {NODE_FILE}, so the node that owns the data is unknown. "
                f"{_COPY_AGAIN}"
            )
    return _write(disk, path, node)


def _replay_appends(disk: Disk, path: str, node: NodeFile) -> NodeFile:
    """Replays the append journal. If the journal is damaged, any log may lack acknowledged records,
    so the directory is marked as a copy.
    """
    if node.format < APPEND_JOURNAL_FORMAT:
        return node
    contents = replay.read_journal(disk, path)
    if contents.damage is not None:
        log.error(
            "The append journal is corrupt (%s), so any partition may lack acknowledged records. "
            "The broker treats %s like a copy of its data directory: each replica catches up with "
            "its leader before its vote counts. Check the disk",
            contents.damage,
            path,
        )
        node = _mark_damaged(disk, path, node)
    if contents.damage is not None or contents.invalid_end is not None:
        distrust.mark_logs(disk, _list_logs(disk, path), Suspicion())
    if contents.invalid_end is not None:
        _keep_invalid_block(disk, path, *contents.invalid_end)
    replay.restore_segments(disk, contents, may_be_stale=_is_copy(disk, path, node))
    replay.remove_files(disk, contents.files)
    return node


def _keep_invalid_block(disk: Disk, path: str, journal: str, position: int) -> None:
    with opened(disk, journal) as handle:
        content = disk.pread(handle, 2 * blocks.MAX_BLOCK_BYTES, position).rstrip(b"\0")
    folder = f"{path}/{retired.FOLDER}"
    name = f"{posixpath.basename(journal)}.{position}{distrust.CUT}"
    whereabouts = f"The block is kept in {folder}/{name}"
    try:
        disk.mkdirs(folder)
        replace_file(disk, folder, name, content)
    except OSError as error:
        if error.errno not in FULL:
            raise
        whereabouts = "The disk is too full to keep the block"
    log.warning(
        "%s: truncating the last block, after position %d, which is a torn write or damaged. "
        "Replicated partitions get any committed records from their leaders again. %s",
        journal,
        position,
        whereabouts,
    )


def _list_logs(disk: Disk, path: str) -> list[str]:
    return [f"{path}/{_GROUPS}/{name}" for name in disk.listdir(f"{path}/{_GROUPS}")]


def _is_copy(disk: Disk, path: str, node: NodeFile) -> bool:
    """Whether the directory is a copy, for example because its files come from a backup."""
    if node.birthmark in _MARKS:
        return True
    identity = disk.file_identity(f"{path}/{NODE_FILE}")
    are_both_known = bool(identity and node.birthmark)  # some file systems report no identity
    return are_both_known and identity != node.birthmark


def _find_seal(disk: Disk, path: str) -> str:
    """Returns the seal of the files, or an empty string if some are missing or damaged."""
    journal = [f"{path}/{blocks.FOLDER}"] if disk.exists(f"{path}/{blocks.FOLDER}") else []
    try:
        return seal.compute(disk, f"{path}/{JOURNAL}", [*journal, *_list_logs(disk, path)])
    except (FileNotFoundError, NotADirectoryError, JournalError, UnreadableError):
        return ""


def _write(disk: Disk, path: str, node: NodeFile) -> NodeFile:
    """Writes node.json, and the copy of its starts."""
    node = _write_node(disk, path, node)
    if node.phase == _FORMED_PHASE:
        lock_identity = disk.file_identity(f"{path}/{_LOCK}")
        history = start_history.StartHistory(
            node.incarnation,
            node.starts,
            node.start_ids,
            node.recorded_start,
            node.is_unverified,
            start_history.Owner(node.node_id, node.cluster_id, node.genesis, lock_identity),
        )
        start_history.write(disk, path, history)
    return node


def _write_node(disk: Disk, path: str, node: NodeFile) -> NodeFile:
    """Writes node.json. The temporary file is created before `replace_file` writes it, because the
    content includes the file's own identity.
    """
    temporary = f"{path}/{NODE_FILE}{TEMPORARY}"
    close_quietly(disk, disk.open(temporary, create=True))
    node = replace(node, birthmark=disk.file_identity(temporary))
    replace_file(disk, path, NODE_FILE, _encode(node))
    return node


def _without_votes(disk: Disk, path: str, node: NodeFile, incarnation: str) -> NodeFile:
    """Returns the identity of a node that has no vote journal.

    A node that never voted keeps its identity. Any other node has lost its votes, so it gets a new
    identity and keeps only the cluster id.
    """
    if disk.listdir(f"{path}/{_GROUPS}"):
        raise IncompleteError(
            f"{path} holds replicas but no {JOURNAL}. This node's votes are lost, so it cannot "
            f"take part in elections. {_COPY_AGAIN}"
        )
    if node.phase != _FORMED_PHASE and not _is_copy(disk, path, node):
        return node
    return NodeFile(node.node_id, incarnation, node.cluster_id)


def _encode(node: NodeFile) -> bytes:
    fields = asdict(node)
    fields["checksum"] = checksum(fields)
    return json.dumps(fields, indent=2, sort_keys=True).encode() + b"\n"


def checksum(fields: dict[str, Any]) -> str:
    """Returns the checksum over the other fields of node.json."""
    return f"{crc32c(json.dumps(fields, sort_keys=True).encode()):08x}"


def read_node(disk: Disk, path: str) -> NodeFile | None:
    """Returns the content of node.json, or None if the file is missing. Raises DataDirError."""
    name = f"{path}/{NODE_FILE}"
    if not disk.exists(name):
        return None
    try:
        fields = json.loads(read_whole(disk, name))
        found = fields["format"]
    except (ValueError, KeyError, AttributeError, TypeError, RecursionError) as error:
        raise _DamagedNodeError(f"{name} cannot be read ({error})") from error
    if found not in (FORMAT, APPEND_JOURNAL_FORMAT):
        raise DataDirError(
            f"{name} is of format {found}; this version reads formats {FORMAT} and "
            f"{APPEND_JOURNAL_FORMAT}"
        )
    if fields.pop("checksum", None) != checksum(fields):
        raise _DamagedNodeError(f"{name} was changed or damaged: its checksum does not match")
    try:
        return _node_decoder.decode(json.dumps(fields))
    except msgspec.DecodeError as error:
        raise DataDirError(f"{name} cannot be read: {error}") from error
