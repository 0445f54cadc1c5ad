"""Keeps a spare copy of the metadata while the cluster has only one broker, and restores it.

A damaged metadata log is normally copied again from another broker. A single broker has no such
source, and without the metadata, the intact logs of all its topics would be useless. It therefore
writes its image to `raft/metadata`, at most once a second, and at a clean stop.

If the log is damaged, or ends before the copy, it moves to retired/. The new log begins with the
copy and the intact records that follow it. Nothing shows whether later records are missing, so that
log waits for `recover`. A topic that the result lacks moves to retired/ too, or it would be deleted
as a leftover. A topic whose deletion the result lacks still has its terms (`covers`), so its logs
count as lost, and are not founded again. Read next: `metadata.metadata_snapshots`.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from quorate_broker.core.log import checkpoint, retired, statefile
from quorate_broker.core.log.batched_sync import replace_file
from quorate_broker.core.log.datadir import DataDir
from quorate_broker.core.log.disk import Disk, read_expendable
from quorate_broker.core.log.errors import CorruptLogError, UnreadableError
from quorate_broker.core.log.recovery.intact_batches import NO_LIMIT, read_run
from quorate_broker.core.log.segments.layout import Layout, Prefix
from quorate_broker.core.metadata.conditions import Condition, Conditions, Trouble
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.partition.hosted import pack_state
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.raft import membership
from quorate_broker.core.raft.messages import Peer
from quorate_broker.core.wire import batch
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.recovery.replica_recovery import is_damage
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.runtime.storage.disks import Disks
from quorate_broker.runtime.storage.workers import WorkQueue
from quorate_broker.shared import pacing

log = logging.getLogger("quorate_broker.node.metadata.spare")

FOLDER = "raft"
"""The copy moves to retired/ with the votes, and so never outlives the identity of its disk."""
NAME = "metadata"
PAUSE_S = 1.0
"""Each copy encodes the whole image, so changes in quick succession share one."""
DAMAGE = "%s. The topics' files are kept. To continue, run `quorate recover`"
LOSS = (
    "%s. This broker has lost the cluster's metadata, and no other broker has it. Restore the data "
    "directory from a copy, or save the topics' records with `quorate retired read`"
)


class Spare(NamedTuple):
    next_offset: int
    image: bytes


def read(disk: Disk, root: str) -> Spare | None:
    """Returns None if the copy is missing or damaged. Blocking."""
    with contextlib.suppress(CorruptLogError):
        return Spare(*statefile.decode(read_expendable(disk, f"{root}/{FOLDER}/{NAME}") or b""))
    return None


def may_replace(error: BaseException) -> bool:
    """Whether the log's files are at fault, so that a restart would not help."""
    return is_damage(error) or isinstance(error, UnreadableError)


def require_records(metadata: Partition, spare: Spare | None) -> None:
    """Takes a newly opened log offline if it lacks records that were committed."""
    end = metadata.state.next_offset
    if spare is not None and end < spare.next_offset:
        reason = f"the log ends at offset {end}, but had reached offset {spare.next_offset}"
        metadata.fail(CorruptLogError(f"{metadata.log.path}: {reason}"))


@dataclass(eq=False, kw_only=True)
class SpareMetadata:
    """`run` is the background task."""

    me: Peer
    controller: Controller
    replica_manager: ReplicaManager
    datadir: DataDir
    disk: Disk
    disks: Disks
    conditions: Conditions
    is_alone: Callable[[], bool]
    fail: Callable[[str, Exception], None]
    """Stops the broker; see `resources.BrokerResources.fail`."""

    def __post_init__(self) -> None:
        self._metadata = self.controller.partition
        self._folder = f"{self.datadir.path}/{FOLDER}"
        self._has_caught_up = False
        """Whether the image in memory is as good as the copy."""
        self._saved_offset: int | None = None
        """The offset of the copy that this process has written, or 0 if there is no copy."""

    async def run(self) -> None:
        while True:
            await self.controller.changes.until(lambda: self._damage or self._is_outdated())
            if damage := self._damage:
                if not await self._restore(damage):
                    return
                continue
            self._has_caught_up = True
            try:
                await self._save()
            except OSError as error:
                log.debug("%s/%s cannot be written, trying again: %s", self._folder, NAME, error)
            await asyncio.sleep(PAUSE_S)

    def covers(self, offset: int) -> bool:
        """Whether a restore cannot undo the records before `offset`."""
        return not self._find_wanted_offset() or offset <= (self._saved_offset or 0)

    def save_at_stop(self) -> None:
        """Blocking; the disk jobs must have ended."""
        offset = self._find_wanted_offset()
        if not self._has_caught_up or self.covers(offset):
            return
        try:
            self._write_copy(offset, self.controller.image.encode())
        except OSError as error:
            log.warning("%s/%s lacks the last changes of metadata: %s", self._folder, NAME, error)

    def _write_copy(self, offset: int, image: bytes) -> None:
        replace_file(self.disk, self._folder, NAME, statefile.encode(offset, image))
        self._saved_offset = offset

    @property
    def _damage(self) -> BaseException | None:
        error = self._metadata.error
        return error if error is not None and self.is_alone() and may_replace(error) else None

    def _find_wanted_offset(self) -> int:
        controller = self.controller
        is_wanted = len(controller.image.members) == 1 and not controller.image.is_unsupported
        return controller.next_offset if is_wanted else 0

    def _is_outdated(self) -> bool:
        controller = self.controller
        is_known = controller.caught_up and bool(controller.image.members)
        return is_known and self._saved_offset != self._find_wanted_offset()

    async def _save(self) -> None:
        """A cluster that has grown deletes the copy, which would only get older."""
        offset = self._find_wanted_offset()
        path = f"{self._folder}/{NAME}"
        disk = self.disk
        image = b""
        if offset:
            image = await pacing.finish(self.controller.image.encode_in_steps())

        def store() -> None:
            if offset:
                self._write_copy(offset, image)
            elif disk.exists(path):
                disk.unlink(path)
                disk.sync_dir(self._folder)

        await self.disks.call(store, WorkQueue.SLOW)
        self._saved_offset = offset

    async def _restore(self, damage: BaseException) -> bool:
        """Returns whether the log is replaced. Otherwise its files stay as they are."""
        path = self._metadata.log.path
        reason = str(damage) if path in str(damage) else f"{path}: {damage}"
        try:
            spare = await self.disks.call(lambda: read(self.disk, self.datadir.path))
            if spare is None and not self._has_caught_up:
                log.error(LOSS, reason)
                self.conditions.report(Condition(Trouble.METADATA_LOST, reason))
                return False
            await self._replace_log(spare)
        except OSError as error:
            self.fail("the log of the cluster's metadata", error)
            return False
        log.error(DAMAGE, reason)
        self.conditions.report(Condition(Trouble.METADATA_DAMAGED, reason))
        return True

    async def _replace_log(self, spare: Spare | None) -> None:
        controller = self.controller
        if spare is None or spare.next_offset < controller.next_offset:
            offset = controller.next_offset
            spare = Spare(offset, await pacing.finish(controller.image.encode_in_steps()))
        term = max(1, self._metadata.state.term)
        await self.disks.raise_term(self._metadata.group, term)
        opened = {partition.log.path for partition in self.replica_manager}

        def prepare() -> str:
            image = Image(controller.knows)
            image.restore(spare.image)
            offset = _replay_intact(self.disk, self._metadata.log.path, image, spare.next_offset)
            content = image.encode()
            self._write_copy(offset, content)
            self._retire_unlisted(image, opened)
            return self._write_log(Spare(offset, content), term)

        source = await self.disks.call(prepare, WorkQueue.SLOW)
        await self.replica_manager.reopen(self._metadata, set_aside=False, source=source)

    def _retire_unlisted(self, image: Image, opened: set[str]) -> None:
        """An `opened` log was known before the end of this image, which has deleted it."""
        datadir = self.datadir
        for topic_id, index in datadir.groups():
            topic = image.topics_by_id.get(topic_id)
            is_listed = topic is not None and index < len(topic.partitions)
            is_known = (
                topic_id in image.deleted_topics or datadir.group_path(topic_id, index) in opened
            )
            if not (is_listed or is_known):
                where = datadir.move_group(topic_id, index, retired.UNLISTED)
                log.warning("The restored metadata lacks a partition, which is kept in %s", where)

    def _write_log(self, spare: Spare, term: int) -> str:
        """Returns the folder of a log that has only this snapshot. No other replica exists, so the
        Raft indexes may begin anew."""
        disk = self.disk
        path = f"{self.datadir.path}/{NAME}.restored"
        offset = spare.next_offset
        voters = membership.of((self.me,)).encode()
        layout = Layout(index_interval=1)
        layout.restart_after(Prefix(offset - 1, term, offset, 0, offset, voters))
        layout.recovering = True
        disk.mkdirs(path)
        state = statefile.encode(offset - 1, pack_state(offset, spare.image))
        replace_file(disk, path, statefile.NAME, state)
        content = checkpoint.encode(checkpoint.from_layout(layout, -1, b""))
        replace_file(disk, path, checkpoint.NAME, content)
        return path


def _replay_intact(disk: Disk, path: str, image: Image, offset: int) -> int:
    """Applies the records from `offset` to the first damage, and returns the offset after them."""
    bookmark = None
    with contextlib.suppress(FileNotFoundError, NotADirectoryError, UnreadableError):
        while found := read_run(disk, path, range(offset, NO_LIMIT), bookmark):
            batches, bookmark = found
            if batch.parse_header(batches).base_offset > offset:
                break
            for at, header in batch.headers(batches):
                for record in batch.records(batches, at):
                    if header.base_offset + record.offset_delta >= offset:
                        image.replay(header, record, header.base_offset + record.offset_delta)
            offset = bookmark.offset
    return offset
