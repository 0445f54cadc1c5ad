"""Opens, recovers, closes and deletes this broker's replicas, and routes messages to them.

The committed metadata determines which replicas exist. `replica_reconciler` asks this module to
open and remove replicas, and that work runs outside the event loop. Brokers open the replicas of a
new topic at slightly different times, so Raft messages can arrive before the local replica is open.
A few of these messages are buffered, so that the first election does not have to be repeated. Read
next: `opening`, then `partition.partition`.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import logging
import random
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field
from typing import Protocol

from quorate_broker.core.log import retired
from quorate_broker.core.log.batched_sync import Steps, run_all_steps, run_steps
from quorate_broker.core.log.cache_budget import CacheBudget
from quorate_broker.core.log.datadir import DataDir
from quorate_broker.core.log.disk import Disk
from quorate_broker.core.log.errors import OUTDATED, CorruptLogError
from quorate_broker.core.log.jobs import Job
from quorate_broker.core.log.log import Log
from quorate_broker.core.log.recovery.salvage import Salvage
from quorate_broker.core.log.segments.prefetch import Prefetch
from quorate_broker.core.metadata.image import group_names as group_names
from quorate_broker.core.metadata.records import Member
from quorate_broker.core.partition.arrivals import RangeJob
from quorate_broker.core.partition.partition import Partition, Traffic
from quorate_broker.core.partition.replica import ReplacedReplica, Replica
from quorate_broker.core.partition.replica_state import NO_LEADER
from quorate_broker.core.partition.write_caching import WriteCaching
from quorate_broker.core.raft.contradiction import LostCommitError
from quorate_broker.core.raft.core import GroupMember
from quorate_broker.core.raft.messages import HardState, Message, Peer
from quorate_broker.core.raft.state import FOREVER_MS
from quorate_broker.core.raft.throttle import ReplicationThrottle
from quorate_broker.core.raft.window import Pressure, SendWindow
from quorate_broker.runtime.events.event_log import EventLog, Kind
from quorate_broker.runtime.replicas.group_names import METADATA_GROUP as METADATA_GROUP
from quorate_broker.runtime.replicas.group_names import METADATA_TOPIC as METADATA_TOPIC
from quorate_broker.runtime.replicas.group_names import GroupNames
from quorate_broker.runtime.replicas.opening import LogOpener, Past
from quorate_broker.runtime.replicas.opening import ReplicaSpec as ReplicaSpec
from quorate_broker.runtime.replicas.scheduler import Scheduler
from quorate_broker.runtime.storage.disks import Disks
from quorate_broker.shared import waiting
from quorate_broker.shared.clock import Clock

log = logging.getLogger("quorate_broker.node.replicas.replica_manager")

EARLY_GROUPS = 256
"""The groups whose early messages are buffered. Any further group repeats its first election."""
EARLY_MESSAGES = 4
"""The buffered messages of one group: a pre-vote, a vote, and the new leader's first messages."""
EARLY_MS = 2_000
"""A buffered message is dropped after this time, which exceeds the longest election timeout."""
SETTLE_S = 5.0
"""A stop waits this long for running writes, so that a hung disk cannot prevent the stop."""
MANY_LOGS = 16
"""From this many logs in one disk job on, copying their tails would delay the start."""
CLOSE_BATCH_SIZE = 32
"""The logs that share their syncs when they close. Each of them holds a further file meanwhile."""


def group_name(topic_id: uuid.UUID, index: int) -> str:
    """Return the name of a partition's Raft group, which is also the name of its directory."""
    return f"{_format_uuid(topic_id.int)}-{index}"


@functools.lru_cache(maxsize=10_000)
def _format_uuid(number: int) -> str:
    """Formats a UUID. The result is cached, because formatting is slow and each partition of a
    topic needs the result often."""
    return str(uuid.UUID(int=number))


@dataclass(frozen=True, slots=True)
class ReplicaResources:
    """The dependencies of a replica manager."""

    me: Peer
    disk: Disk
    datadir: DataDir
    disks: Disks
    clock: Clock
    random: random.Random
    throttle: ReplicationThrottle = field(default_factory=ReplicationThrottle)
    cache_budget: CacheBudget | None = None
    names: GroupNames = field(default_factory=GroupNames)
    is_replaced: Callable[[Peer], bool] = lambda _: False
    find_leader: Callable[[str], int] = lambda _: NO_LEADER
    """Returns the broker that has last claimed to lead a group."""
    find_pressure: Callable[[int, str], Pressure] = lambda _, __: Pressure.NONE
    release_folder: Callable[[str], None] = lambda path: None
    """Called in a disk thread before the folder of a closed log is moved or deleted."""


class ReplicaListener(Protocol):
    """Receives the events and outgoing messages of the replicas."""

    def send(self, to: Peer, group: str, message: Message) -> None: ...

    def leadership_changed(self, partition: Partition) -> None: ...

    def in_sync_changed(self, partition: Partition) -> None: ...

    def partition_failed(self, partition: Partition, error: Exception) -> None: ...
    def contradicted(self, partition: Partition, sender: Peer, error: Exception) -> bool: ...


Folders = Mapping[str, tuple[str, int]]
"""The folders of logs by path, each with its group and index interval."""


class Lending(Protocol):
    """The interface of the native data path, the Rust extension.

    While a log is *lent* to the extension, the extension appends to it without calling Python.
    """

    def lend(self, partition: Partition) -> None: ...

    def review_partition(self, partition: Partition) -> None: ...

    def partition_driven(self, partition: Partition) -> None: ...

    def try_start(self, job: Job, done: Callable[[OSError | None], None]) -> bool: ...

    def refresh(self) -> None: ...

    def count_traffic(self) -> None: ...

    def count_lent(self) -> tuple[int, int]: ...

    def count_python_requests(self) -> dict[tuple[str, str], int]: ...

    def count_sharing(self) -> int: ...


class ReplicaManager:
    """Owns the replicas of a broker, and implements `partition.ports.Ports` for them."""

    def __init__(self, parts: ReplicaResources, listener: ReplicaListener) -> None:
        self._parts = parts
        self._opener = LogOpener(parts.me, parts.disk, parts.datadir)
        self.window = SendWindow(self._resume_sending, parts.find_pressure)
        self._listener = listener
        self._random = random.Random(parts.random.getrandbits(128))
        """The source of the election timeouts. `parts.random` needs a system call for each one."""
        self._partitions: dict[str, Partition] = {}
        self._by_place: dict[tuple[int, int], Partition] = {}
        """The partitions by `topic_id.int` and index. Hashing the UUID itself is slow."""
        self._wanted: dict[str, ReplicaSpec] = {}
        self._write_caching: Mapping[uuid.UUID, WriteCaching] = {}
        self._sequence_resets: Mapping[uuid.UUID, int] = {}
        self._sees_store = False
        self._folders = asyncio.Lock()
        """Held while a replica's directory is removed or reopened."""
        self.unopened: dict[str, OSError] = {}
        """The groups whose logs could not be opened in the last attempt."""
        self._failed: dict[str, Partition] = {}
        self.has_failed = asyncio.Event()
        """Set when a replica has failed or was not opened. `offline_replicas` waits for it."""
        self.has_retired = asyncio.Event()
        """Set when the files that no log uses have changed. `retired_logs` waits for it."""
        self.changes = waiting.Changes()
        """Notified whenever a replica has been driven or closed, or its files are deleted."""
        self.driven: set[str] = set()
        """The groups that were driven or closed since `log_positions` has emptied this set."""
        self.producers_changed: set[str] = set()
        """The groups whose producers have changed since `producer_memory` has emptied this set."""
        self.has_retired_files = False
        self.undeleted: dict[str, OSError] = {}
        """The groups whose files the last attempt could not delete."""
        self._retired: dict[str, Log] = {}
        """The closed logs that `read_retired` has read, by path."""
        self._early: dict[str, list[tuple[Peer, Message]]] = {}
        self._early_until_ms = 0
        self.scheduler = Scheduler(parts.clock, parts.find_leader)
        self.lending: Lending | None = None
        self.traffic = Traffic()
        self.health = self.scheduler.health
        self.names = parts.names
        self.event_log = EventLog(parts.clock, self.names)

    # -- looking up

    def start_lending(self, lending: Lending) -> None:
        """Offer the replicas to the native data path from now on. That path is built later than
        the manager, because it needs the metadata."""
        assert self.lending is None, "a broker has one data path"
        self.lending = lending

    @property
    def clock(self) -> Clock:
        return self._parts.clock

    @property
    def is_copy(self) -> bool:
        """Whether the replicas that are not open yet come from a copied data directory."""
        return self._opener.is_copy

    def get(self, topic_id: uuid.UUID, index: int) -> Partition | None:
        """Return a partition, after updating its state with the native extension's appends."""
        partition = self._by_place.get((topic_id.int, index))
        if partition is not None and partition.state.loan is not None:
            partition.refresh()
        return partition

    def peek(self, topic_id: uuid.UUID, index: int) -> Partition | None:
        """Like `get`, but faster because it skips the update. Use it to scan all partitions."""
        return self._by_place.get((topic_id.int, index))

    def by_group(self, group: str) -> Partition | None:
        return self._partitions.get(group)

    def __iter__(self) -> Iterator[Partition]:
        return iter(tuple(self._partitions.values()))

    def refresh(self) -> None:
        """Update all partitions and the `traffic` counters with the native extension's appends."""
        if self.lending is not None:
            self.lending.refresh()

    def spec_of(self, partition: Partition) -> ReplicaSpec | None:
        """Return the partition's spec, or None if it is no longer assigned to this broker."""
        is_here = self._partitions.get(partition.group) is partition
        return self._wanted.get(partition.group) if is_here else None

    def is_internal(self, partition: Partition) -> bool:
        """Whether only brokers write to the partition, as with metadata and committed offsets."""
        wanted = self._wanted.get(partition.group)
        return wanted is not None and (wanted.is_internal or wanted.topic_id == METADATA_TOPIC)

    def list_failures(self) -> list[tuple[str, BaseException]]:
        """Return the group and the error of each replica that is offline or not opened."""
        errors = ((group, one.error) for group, one in self._failed.items())
        return [*self.unopened.items(), *((group, one) for group, one in errors if one)]

    def set_write_caching(self, topics: Mapping[uuid.UUID, WriteCaching]) -> None:
        """Enable write caching for these topics, and disable it for all others."""
        if topics == self._write_caching:
            return
        self._write_caching = topics
        for group, partition in self._partitions.items():
            partition.set_write_caching(topics.get(self._wanted[group].topic_id))

    def set_sequence_resets(self, topics: Mapping[uuid.UUID, int]) -> None:
        """Pass on `Topic.sequence_resets`, before the topics get a batch under their new names."""
        if topics == self._sequence_resets:
            return
        self._sequence_resets = topics
        for group, partition in self._partitions.items():
            partition.set_sequence_resets(topics.get(self._wanted[group].topic_id, 0))

    def invariants(self, partitions: Iterable[Partition] | None = None) -> None:
        """Asserts what holds between two turns of the event loop, for these partitions or all."""
        opened = self._partitions
        assert len(opened) == len(self._by_place) <= len(self._wanted), "the tables differ"
        assert len(self._early) <= EARLY_GROUPS, "too many groups have early messages"
        for partition in opened.values() if partitions is None else partitions:
            group = partition.group
            if opened.get(group) is not partition:
                assert partition.is_stopped, f"{group} runs, but gets no messages"
                continue
            wanted = self._wanted[group]
            assert self._by_place[wanted.topic_id.int, wanted.index] is partition
            assert group not in self.unopened, f"{group} is both open and not opened"
            assert group not in self._early, f"{group} has not received its early messages"
            if group in self._failed:
                assert partition.error is not None, f"{group} is reported as offline, but runs"
            elif partition.error is None and partition.log.synced_index >= 0:
                assert self._parts.disks.has_term(group), f"{group} could be founded again"
            partition.invariants()

    # -- opening and removing

    async def open(self, wanted: ReplicaSpec) -> Partition:
        """Open one replica by recovering or creating its log. Raises OSError."""
        (opened,) = await self.open_all([wanted])
        if isinstance(opened, OSError):
            raise opened
        return opened

    async def open_all(self, wanted: Sequence[ReplicaSpec]) -> list[Partition | OSError]:
        """Open several replicas in one disk thread, so that they share their syncs.

        A replica starts an election immediately if it is the only voter, or if it is the preferred
        leader of a new partition. Any other preferred leader asks for its turn immediately.
        """
        is_many = len(wanted) >= MANY_LOGS
        steps = (self._open_steps(each, is_one_of_many=is_many) for each in wanted)
        disk = self._parts.disk
        recovered = await self._parts.disks.call(lambda: run_all_steps(disk, list(steps)))
        for each, opened in zip(wanted, recovered, strict=True):
            self.unopened.pop(group := group_name(each.topic_id, each.index), None)
            if isinstance(opened, OSError):
                self.unopened[group] = opened
                self.has_failed.set()
        return [
            opened if isinstance(opened, OSError) else self._add_partition(each, opened)
            for each, opened in zip(wanted, recovered, strict=True)
        ]

    def _add_partition(self, wanted: ReplicaSpec, replica: Replica) -> Partition:
        group = replica.member.group
        assert group not in self._partitions, f"{group} is already open"
        self._wanted[group] = wanted
        self._forget_undeleted(group)
        self._note_cut(replica)
        replica.set_write_caching(self._write_caching.get(wanted.topic_id))
        replica.set_sequence_resets(self._sequence_resets.get(wanted.topic_id, 0))
        replica.follow_producers(functools.partial(self.producers_changed.add, group))
        self.producers_changed.add(group)
        partition = self._partitions[group] = Partition(replica, self, self.names)
        self._by_place[wanted.topic_id.int, wanted.index] = partition
        self.scheduler.add(partition, self.is_internal(partition))
        # The timer starts before the buffered messages arrive, so that the preferred leader does
        # not disturb an election that has begun without it.
        if not replica.state.elects_itself:
            partition.start_timer(wanted.is_preferred)
        self._drop_old_messages()
        for sender, message in self._early.pop(group, ()):
            partition.receive(sender, message)
        is_new = replica.log.last_index == -1 and replica.state.term == 0
        first = _peer(wanted.founders[0]) if wanted.founders else None
        if replica.state.elects_itself or (is_new and first == self._parts.me):
            partition.campaign()
        partition.report_failure()
        return partition

    def _note_cut(self, replica: Replica) -> None:
        if replica.log.recovery.torn_bytes:
            self.has_retired.set()

    def _open_steps(
        self, wanted: ReplicaSpec, synced_index: int | None = None, is_one_of_many: bool = False
    ) -> Steps[Replica]:
        """Opens the log, and builds its replica. `opening.Past` explains `synced_index`."""
        parts = self._parts
        group = group_name(wanted.topic_id, wanted.index)
        past = Past(parts.disks.has_term(group), synced_index)
        now_ms = parts.clock.wall_ms()
        opened = yield from self._opener.open_steps(wanted, past, now_ms, is_one_of_many)
        try:
            return self._build_replica(group, wanted, opened)
        except CorruptLogError:
            # The log has now marked itself as corrupt, so a second attempt returns an offline
            # replica instead of raising.
            return self._build_replica(group, wanted, opened)
        except OSError:
            with contextlib.suppress(OSError):
                opened.close()
            raise

    def _build_replica(self, group: str, wanted: ReplicaSpec, opened: Log) -> Replica:
        """Create the `Replica`, which replays the log from its last checkpoint.

        Raises OSError, or CorruptLogError when corruption is first detected.
        """
        parts = self._parts
        opened.cache_budget = parts.cache_budget
        opened.wall_clock = parts.clock.wall_ms
        member = GroupMember(group, parts.me, health=self.health, is_replaced=parts.is_replaced)
        if group != METADATA_GROUP:  # the metadata never waits behind the partitions
            member = dataclasses.replace(
                member,
                throttle=parts.throttle,
                contacts=self.scheduler.contacts,
                queues_elections=True,
                window=self.window,
            )
        replica = Replica(member, opened, parts.disks.hard_state(group), wanted.raft, self._random)
        replica.keep_long_cuts(functools.partial(retired.find_cut_path, parts.datadir.path, group))
        if group != METADATA_GROUP:
            replica.require_store(lambda: self._sees_store)
            replica.checkpoints.count_logs = self._partitions.__len__
        return replica

    def _resume_sending(self, group: str) -> None:
        if (partition := self.by_group(group)) is not None:
            partition.resume_sending()

    def set_sees_store(self, sees_store: bool) -> None:
        """Record whether this broker sees the cluster's object store. Until it does, its replicas
        keep their copies of uploaded records."""
        before = self._sees_store
        self._sees_store = sees_store
        for partition in tuple(self) if sees_store and not before else ():
            if partition.log.starts and not partition.is_stopped:
                partition.store_found()

    async def remove(self, topic_id: uuid.UUID, index: int) -> None:
        """Close a replica that is no longer assigned to this broker, and delete its files."""
        async with self._folders:
            await self._shut(topic_id, index)
            datadir = self._parts.datadir
            group = group_name(topic_id, index)
            try:
                await self._parts.disks.call(lambda: datadir.remove_group(topic_id, index))
            except OSError as error:
                self.undeleted[group] = error
                self.has_retired.set()
                raise
            self._forget_undeleted(group)

    def _forget_undeleted(self, group: str) -> None:
        if self.undeleted.pop(group, None) is not None:
            self.has_retired.set()

    async def call_between_moves[T](self, work: Callable[[], T]) -> T:
        """Run the blocking `work` while no folder is moved, salvaged or deleted."""
        async with self._folders:
            return await self._parts.disks.call(work)

    async def shut(self, topic_id: uuid.UUID, index: int) -> None:
        """Close a replica but keep its files, because its deleted topic may still be restored."""
        async with self._folders:
            await self._shut(topic_id, index)

    async def _shut(self, topic_id: uuid.UUID, index: int) -> None:
        group = group_name(topic_id, index)
        partition = self._partitions.pop(group, None)
        self._by_place.pop((topic_id.int, index), None)
        self._wanted.pop(group, None)
        self._failed.pop(group, None)
        if partition is not None:
            self.scheduler.remove(partition)
            partition.close()
            self.window.release(group)
            self.producers_changed.add(group)
            self._report_driven(partition)
            await partition.settled()
            await self._close_logs(partition)

    async def reopen(
        self, partition: Partition, *, set_aside: bool, source: str | Salvage = ""
    ) -> bool:
        """Recover the log of a failed replica. With `set_aside`, quarantine that log and start an
        empty log instead. With `source`, continue with that log in retired/, or that salvage.

        The `Partition` object stays the same and gets a new replica. Returns False if the partition
        was removed or recovered meanwhile.
        """
        assert not (set_aside and source), "a log is either set aside or replaced"
        async with self._folders:
            wanted = self._wanted.get(partition.group)
            if wanted is None or self._partitions.get(partition.group) is not partition:
                return False
            if partition.error is None:
                return False
            await partition.settled()
            await self._close_logs(partition)
            if set_aside or source:  # or a crash between two renames would found the log again
                await self._parts.disks.raise_term(partition.group, 1)
                self.has_retired.set()  # the survey waits for the folders, even after an error
            if set_aside:
                await self._parts.disks.call(lambda: self._set_aside(wanted, partition))
            elif source:
                await self._parts.disks.call(lambda: self._revive(wanted, partition, source))
            synced_index = -1 if set_aside or source else partition.log.synced_index
            steps = self._open_steps(wanted, synced_index)
            replica = await self._parts.disks.call(lambda: run_steps(self._parts.disk, steps))
            assert not set_aside or replica.state.is_lost, "an empty log must not vote"
            self._note_cut(replica)
            partition.replace_replica(replica)
            self._failed.pop(partition.group, None)
            partition.report_failure()
            return True

    def _revive(self, wanted: ReplicaSpec, partition: Partition, source: str | Salvage) -> None:
        place = wanted.topic_id, wanted.index
        datadir = self._parts.datadir
        path = source if isinstance(source, str) else source.path
        self._parts.release_folder(path)
        self._retired.pop(path, None)
        if not isinstance(partition.error, ReplacedReplica):  # an outdated log would be deleted
            aside = datadir.retire_group(*place, retired.CORRUPT)
            path = aside if path == partition.log.path else path
        if isinstance(source, Salvage):
            source.path = path
            datadir.salvage_group(*place, source)
        datadir.revive_group(*place, path)

    async def examine_damaged[T](
        self, groups: Set[str], damaged: Set[str], examine: Callable[[Folders], T]
    ) -> T:
        """Run the blocking `examine` on the corrupt logs of `groups` in retired/, and on the
        replicas of those that are `damaged`. No folder moves meanwhile. Raises OSError."""
        parts = self._parts

        def list_and_examine(specs: Mapping[str, ReplicaSpec]) -> T:
            folders = retired.list_of_kind(parts.disk, parts.datadir.path, retired.CORRUPT)
            for group in sorted(damaged & specs.keys()):
                spec = specs[group]
                folders.append((group, parts.datadir.group_path(spec.topic_id, spec.index)))
            wanted = ((group, path) for group, path in folders if group in specs)
            return examine(
                {path: (group, specs[group].log.index_interval_bytes) for group, path in wanted}
            )

        async with self._folders:
            specs = {group: self._wanted[group] for group in groups & self._wanted.keys()}
            for group in sorted(damaged & specs.keys()):
                if (partition := self._partitions[group]).error is not None:
                    await partition.settled()
                    await self._close_logs(partition)  # closing may write, which changes the plan
            return await parts.disks.call(lambda: list_and_examine(specs))

    async def read_retired(self, groups: Set[str]) -> list[tuple[str, Log]]:
        """Return the logs of these groups in retired/, closed again. Corrupt ones are left out."""
        async with self._folders:
            specs = {group: self._wanted[group] for group in groups & self._wanted.keys()}
            return await self._parts.disks.call(lambda: self._read_retired(specs))

    async def discard_retired(self, path: str, may_go: Callable[[], bool] = lambda: True) -> bool:
        """Give up an entry of retired/, if the blocking `may_go` agrees. No recovery uses the entry
        meanwhile, and `retired_logs` deletes its files afterwards. Raises OSError."""

        def discard() -> bool:
            if not may_go():
                return False
            self._parts.release_folder(path)
            self._retired.clear()
            retired.discard(self._parts.disk, path)
            return True

        async with self._folders:
            try:
                return await self._parts.disks.call(discard)
            finally:
                self.has_retired.set()

    def _read_retired(self, specs: Mapping[str, ReplicaSpec]) -> list[tuple[str, Log]]:
        parts = self._parts
        found = []
        for group, path in retired.list_logs(parts.disk, parts.datadir.path):
            if group in specs and path not in self._retired:
                opened = Log.open(parts.disk, path, specs[group].log, parts.clock.wall_ms())
                opened.close()
                self._retired[path] = opened
            if group in specs and self._retired[path].corrupt is None:
                found.append((group, self._retired[path]))
        return found

    def _set_aside(self, wanted: ReplicaSpec, partition: Partition) -> None:
        place = (wanted.topic_id, wanted.index)
        self._retired.clear()  # the path of a deleted log is used again
        name = partition.name
        datadir = self._parts.datadir
        if isinstance(partition.error, LostCommitError):
            where = datadir.retire_group(*place, retired.DIVERGED)
            log.error("%s: the leader lacks committed records, which are kept in %s", name, where)
            return
        if partition.log.corrupt != OUTDATED:
            where = datadir.retire_group(*place, retired.CORRUPT, partition.pair)
            log.warning("%s: damaged files are kept in %s", name, where)
            return
        where = datadir.retire_group(*place, retired.OUTDATED, partition.pair)
        log.info("%s: the old log stays in %s until the partition is replicated", name, where)

    async def close(self) -> None:
        """Close every log, after trimming it and writing a checkpoint."""
        partitions = list(self)
        self._partitions.clear()
        self._by_place.clear()
        for partition in partitions:
            partition.close()
        self.scheduler.close()
        if self._parts.disks.journal_lost:
            # The logs may contain terms that never reached the failed vote journal. Skip the clean
            # shutdown, so that the next start runs log recovery.
            return
        try:
            async with asyncio.timeout(SETTLE_S):
                for partition in partitions:
                    await partition.settled()
        except TimeoutError:
            log.error(
                "Writes to the disk did not finish within %d s: logs are not closed cleanly, "
                "and will be recovered at the next start",
                SETTLE_S,
            )
            return
        for partition in partitions:
            partition.checkpoint()
        size = CLOSE_BATCH_SIZE if len(partitions) >= MANY_LOGS else 1
        async with asyncio.TaskGroup() as tasks:
            for first in range(0, len(partitions), size):
                tasks.create_task(self._close_logs(*partitions[first : first + size]))

    async def _close_logs(self, *partitions: Partition) -> None:
        """Close logs with shared syncs. After a disk error, the next opening recovers a log."""
        parts = self._parts
        steps = [each.log.close_steps() for each in partitions]
        errors = await parts.disks.call(lambda: run_all_steps(parts.disk, steps))
        for partition, error in zip(partitions, errors, strict=True):
            if error is None:
                continue
            log.error(
                "%s: log not closed cleanly, will be recovered later: %s", partition.name, error
            )
            with contextlib.suppress(OSError):  # the log has failed, so this only closes files
                await parts.disks.call(partition.log.close)

    # -- driving

    def receive(self, sender: Peer, group: str, message: Message) -> None:
        partition = self._partitions.get(group)
        if partition is not None:
            partition.receive(sender, message)
            return
        self._drop_old_messages()
        early = self._early.get(group)
        if early is None and len(self._early) < EARLY_GROUPS:
            early = self._early[group] = []
            self._early_until_ms = self._parts.clock.monotonic_ms() + EARLY_MS
        if early is not None and len(early) < EARLY_MESSAGES:
            early.append((sender, message))

    def _drop_old_messages(self) -> None:
        if self._early and self._parts.clock.monotonic_ms() >= self._early_until_ms:
            self._early.clear()

    def peer_timed_out(self, node_id: int) -> None:
        """Restart the election timers of idle groups whose leader, `node_id`, has timed out."""
        for partition in self._partitions.values():
            if partition.state.leader_id == node_id and partition.state.is_quiescent:
                partition.wake()

    # -- ports of the partitions

    def send(self, to: Peer, group: str, message: Message) -> None:
        self._listener.send(to, group, message)

    def put_hard_state(self, group: str, state: HardState, done: Callable[[], None]) -> None:
        self._parts.disks.put_hard_state(group, state, done)

    def run_job(
        self, job: Job | Prefetch | RangeJob, done: Callable[[OSError | None], None]
    ) -> None:
        if isinstance(job, Job) and job.kept:
            done = functools.partial(self._entries_kept, done)
        if not (self.lending and isinstance(job, Job) and self.lending.try_start(job, done)):
            self._parts.disks.run(job, done)

    def _entries_kept(self, done: Callable[[OSError | None], None], error: OSError | None) -> None:
        self.has_retired.set()
        done(error)

    def leadership_changed(self, partition: Partition) -> None:
        self._listener.leadership_changed(partition)

    def in_sync_changed(self, partition: Partition) -> None:
        self._listener.in_sync_changed(partition)
        if self.lending is not None:
            self.lending.review_partition(partition)

    def wants_loan(self, partition: Partition) -> None:
        if self.lending is None:
            partition.decline_loan(FOREVER_MS)
        else:
            self.lending.lend(partition)

    def deadline_moved(self, partition: Partition) -> None:
        self.scheduler.update(partition)
        self._report_driven(partition)

    def _report_driven(self, partition: Partition) -> None:
        self.changes.notify()
        self.driven.add(partition.group)
        if self.lending is not None:
            self.lending.partition_driven(partition)

    def contradicted(self, partition: Partition, sender: Peer, error: Exception) -> bool:
        return self._listener.contradicted(partition, sender, error)

    def partition_failed(self, partition: Partition, error: Exception) -> None:
        self.event_log.report(Kind.OFFLINE, partition.group, f"replica offline: {error}")
        self._failed[partition.group] = partition
        self.has_failed.set()
        self._listener.partition_failed(partition, error)


def _peer(member: Member) -> Peer:
    return Peer(member.node_id, member.incarnation)
