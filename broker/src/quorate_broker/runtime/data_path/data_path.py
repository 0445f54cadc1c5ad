"""Runs a broker's native data path, the Rust extension for Produce, replication and Fetch.

Python *lends* a log to the extension, which then appends to the log and sends *reports* about the
new entries. A *recall* ends the loan. This module acts on three occasions:

- Every 100 ms, it runs a *round*. The round renews the extension's lease; the extension stops
  serving if that lease expires. The round also renews the allowances of the clients'
  quotas, and applies the reports that are due.

- When the extension signals an event, this module handles urgent reports, returned sockets and
  finished writes.

- When the metadata or the settings change, `review` takes back the affected logs and connections.

Python's work per round does not grow with the number of lent logs. Logs are lent only while the
disk has ample space. On an almost full disk, Python must count every write when it starts. That is
impossible for a lent log, because the extension reports its writes only afterwards. Next:
`partition.lending`, `client_lending`.
"""

from __future__ import annotations

import asyncio
import functools
import logging
import os
import uuid
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from quorate_broker.core.log import reserve
from quorate_broker.core.log.disk import FULL, NO_DESCRIPTOR
from quorate_broker.core.log.disk_layers.ballast import BallastDisk
from quorate_broker.core.log.disk_layers.sync_timer import SyncTimer
from quorate_broker.core.log.jobs import Job
from quorate_broker.core.partition import lending, loan_spec
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.raft.messages import Peer
from quorate_broker.core.raft.state import FOREVER_MS
from quorate_broker.core.wire.apis import ApiKey
from quorate_broker.interfaces.kafka.groups.coordination import GROUP_ERRORS
from quorate_broker.interfaces.net.clients.limits import choose_max_idle_ms
from quorate_broker.interfaces.net.file_budget import FileBudget
from quorate_broker.interfaces.net.lent_sockets import LentSockets
from quorate_broker.interfaces.net.peers.mesh import Mesh
from quorate_broker.runtime.context import NodeContext
from quorate_broker.runtime.data_path.client_lending import ClientLending
from quorate_broker.runtime.data_path.first_batch_questions import FirstBatchQuestions
from quorate_broker.runtime.data_path.group_commit import GroupCommit
from quorate_broker.runtime.data_path.small_writes import SmallWrites
from quorate_broker.runtime.environment import NativeEnvironment
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.disk_space import DiskSpaceMonitor
from quorate_broker.runtime.replicas.group_names import METADATA_GROUP
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager, group_name
from quorate_broker.runtime.settings.component_settings import topic_raft
from quorate_broker.runtime.storage.disks import Disks, Done
from quorate_broker.runtime.storage.memory import MemoryBudget
from quorate_broker.shared import native
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.config import DynamicConfig, Settings

if TYPE_CHECKING:
    from quorate_native import DataPath as NativePath
    from quorate_native import EndedWrite, Report

log = logging.getLogger("quorate_broker.node.data_path.data_path")

MAX_ROUND_MS = 100
QUIET_REPORTS = 4
"""The maximum number of non-urgent reports that one round collects. Python requests the report of
any other log when it needs that log's state."""
ROUNDS_PER_TIMEOUT = 4
SPACE_MARGIN_BYTES = 256 << 20
"""Logs are lent only while the free space is at least this margin plus twice the disk's reserve
(`storage.min.free.bytes`). A broker cannot write this much between two checks of the free space."""
HUNG_DISK_MS = 2_000
"""The disk counts as hung if the extension is still writing to a log this long after Python has
recalled that log."""
CLOSED_LINK_DELAY_S = 0.05
"""Loans stop using a closed connection after this time. If its broker has left, the `Scheduler` has
visited them by then, so that they need no second visit."""
MAX_AUTOMATIC_THREADS = 16
RETRIED = FULL | NO_DESCRIPTOR
"""If a write of the extension fails with one of these errors, Python repeats the write."""


def count_threads(wanted: int) -> int:
    """Return the number of native threads. `wanted` is the setting `native.threads`."""
    return wanted or min(native.extension.count_cores(), MAX_AUTOMATIC_THREADS)


class Extension(NamedTuple):
    """The running threads of the native extension, with their environment and limit of files."""

    environment: NativeEnvironment
    files: FileBudget
    path: NativePath


def start_extension(environment: NativeEnvironment, settings: Settings) -> Extension:
    """Start the extension's threads. They stay idle until a `DataPath` lends them something."""
    threads = count_threads(settings.native_threads)
    files = environment.make_file_budget()
    path = environment.start(threads, settings.disk_threads, files.open_segments)
    return Extension(environment, files, path)


class Storage(NamedTuple):
    """The parts of the broker that have to learn of the extension's writes."""

    space: DiskSpaceMonitor
    ballast: BallastDisk
    timer: SyncTimer
    group_commit: GroupCommit


@dataclass(eq=False, kw_only=True)
class DataPath:
    """Implements `replica_manager.Lending`. Each broker has one instance, on its event loop."""

    dynamic_config: DynamicConfig
    clock: ClusterClock
    mesh: Mesh
    controller: Controller
    replica_manager: ReplicaManager
    leaders: Leaders
    disks: Disks
    memory: MemoryBudget
    context: NodeContext
    storage: Storage
    extension: Extension

    def __post_init__(self) -> None:
        context = self.context
        self._disk_space, self._ballast, self._timer, self._group_commit = self.storage
        self._journal = self._group_commit.journal
        self._small_writes = SmallWrites(self._journal, self.disks, self._ballast)
        settings = self._settings
        self._environment, self._files, self._path = self.extension
        self._threads = count_threads(settings.native_threads)
        self.limit_buffers(0)
        context.response_memory.share_with(self._path.share_response_memory)
        self._sockets = LentSockets(self._path, self._socket_closed)
        self.clients = ClientLending(
            context,
            self._sockets,
            self._files,
            lambda: bool(self._partitions),
            self._schedule_round,
        )
        assert context.transaction_lending is not None, "the context lacks the extension"
        self._transactions = context.transaction_lending
        self._questions = FirstBatchQuestions(
            self.dynamic_config, context.transactions, self._transactions, self._path
        )
        self._links: dict[int, Peer] = {}
        """The broker at the other end of each lent connection between brokers."""
        self._health = self.replica_manager.health
        self._hung: set[int] = set()
        self._lease_ms = loan_spec.choose_lease_ms(topic_raft(settings))
        timeout_ms = topic_raft(settings).contact_timeout_ms
        self._round_s = min(MAX_ROUND_MS, timeout_ms / ROUNDS_PER_TIMEOUT) / 1000
        self._partitions: dict[int, Partition] = {}
        """The partition of each loan. An entry stays until the loan is recalled and the extension's
        last write has ended."""
        self._loan_ids: dict[Partition, int] = {}
        self._writing_since_ms: dict[int, int] = {}
        """When each recalled loan began to wait for its last write."""
        self._loop = asyncio.get_running_loop()
        self._next_round: asyncio.TimerHandle | None = None
        self._loop.add_reader(self._path.fileno(), self._take_events)
        self.dynamic_config.on_any_change(self.review)
        self._timer.other_syncs.append(self._list_syncs)

    @property
    def _settings(self) -> Settings:
        return self.dynamic_config.current

    def limit_buffers(self, other_bytes: int) -> None:
        """Fit the extension's buffers to the memory that `other_bytes` leave."""
        self._path.limit_buffers(self.memory.native_buffer_bytes(self._threads, other_bytes))

    def close(self) -> None:
        """Close the data path. The logs must be closed first. Blocks while a write of the extension
        is running."""
        if self._next_round is not None:
            self._next_round.cancel()
        self._timer.other_syncs.remove(self._list_syncs)
        self._loop.remove_reader(self._path.fileno())
        self._path.close()
        self._sockets.release_all()

    async def stop_group_commit(self) -> None:
        """Stop the append journal. Call this before the logs are closed."""
        await self._group_commit.stop()

    def _start_group_commit(self) -> None:
        is_wanted = self._settings.log_append_journal_enable and self._has_ample_space
        if is_wanted and self._group_commit.start(self._path, self._environment):
            self._recall_all()  # the next loans use the journal

    def _recall_all(self) -> None:
        for partition in self._partitions.values():
            partition.withdraw_offer()

    # -- lending

    def lend(self, partition: Partition) -> None:
        """Lend the partition's log to the extension, if that is possible now."""
        spec = self.replica_manager.spec_of(partition)
        if spec is None or partition.group == METADATA_GROUP:
            partition.decline_loan(FOREVER_MS)
            return
        is_deleted = spec.topic_id in self.controller.image.deleted_topics
        if is_deleted or not self._may_lend:
            partition.decline_loan(lending.SHORT_LOAN_MS)
            return
        self._drop_recalled(partition)
        self._start_group_commit()
        topic = self.controller.image.topics_by_id.get(spec.topic_id)
        stamps_times = (
            partition.is_leader
            and topic is not None
            and not spec.is_internal
            and topic.effective_config(self._settings).message_timestamp_type != "CreateTime"
        )
        offer = loan_spec.Offer(
            self._path,
            functools.partial(self._lend_link, partition.is_leader),
            spec.topic_id.bytes,
            spec.index,
            self._takes_acks_all(partition),
            self._settings.log_direct_io_enable,
            journal=self._journal if self._group_commit.is_started else None,
            find_leader=functools.partial(self.clients.find_leader, spec.topic_id, spec.index),
            error_codes=GROUP_ERRORS if spec.is_internal else {},
            stamps_times=stamps_times,
        )
        if (loan := partition.lend(offer)) is not None:
            self._partitions[loan.id] = partition
            self._loan_ids[partition] = loan.id
            self._schedule_round()

    def _lend_link(self, is_leader: bool, peer: Peer) -> int | None:
        if is_leader and peer.node_id in self.leaders.hung:
            return None
        lend = self.mesh.lend_link_to if is_leader else self.mesh.lend_link_from
        if (link := lend(peer, self._sockets)) is not None:
            self._links[link] = peer
        return link

    def _drop_recalled(self, partition: Partition) -> None:
        loan_id = self._loan_ids.get(partition)
        state = partition.state
        if loan_id is None or state.loan is not None:
            return
        if state.is_transferring and (spec := self.replica_manager.spec_of(partition)):
            self.clients.leaving.add(partition, (spec.topic_id, spec.index))
        if state.writing_loan == loan_id:
            self._writing_since_ms.setdefault(loan_id, self.clock.monotonic_ms())
        else:
            del self._partitions[loan_id], self._loan_ids[partition]

    def review(self) -> None:
        """Take back the logs and connections that a change of the metadata or settings affects."""
        self._path.resize(self._settings.disk_threads)
        self._start_group_commit()
        self.clients.review()
        for partition in self._partitions.values():
            self.review_partition(partition)

    def partition_driven(self, partition: Partition) -> None:
        """Update the loans after a partition has processed its inputs, or was closed."""
        self._drop_recalled(partition)
        self.clients.review_partition(partition)

    def review_partition(self, partition: Partition) -> None:
        """Recall the loan if the partition has started or stopped accepting acks=all writes."""
        loan = partition.state.loan
        if loan is not None and loan.offer.takes_acks_all != self._takes_acks_all(partition):
            partition.withdraw_offer()

    def _takes_acks_all(self, partition: Partition) -> bool:
        """Whether acks=all writes are accepted. `kafka.produce.batch_appender` uses the same
        rule."""
        spec = self.replica_manager.spec_of(partition)
        topic = None if spec is None else self.controller.image.topics_by_id.get(spec.topic_id)
        if spec is None or topic is None or not partition.is_leader:
            return False
        asked = topic.min_in_sync(spec.index, self._settings)
        return asked == 1 or len(self.leaders.get(partition.group).isr) >= asked

    @property
    def _may_lend(self) -> bool:
        """The extension stamps records and offsets with the machine's clock."""
        return self._has_ample_space and self.clock.may_stamp_alone

    @property
    def _has_ample_space(self) -> bool:
        space = self._disk_space
        scarce_bytes = reserve.SCARCE * space.reserve_bytes
        return not space.is_short and space.free_bytes >= scarce_bytes + SPACE_MARGIN_BYTES

    def _socket_closed(self, link: int) -> None:
        if (peer := self._links.pop(link, None)) is not None:
            self._loop.call_later(CLOSED_LINK_DELAY_S, self._remove_link, peer, link)

    def _remove_link(self, peer: Peer, link: int) -> None:
        for partition in tuple(self._partitions.values()):
            loan = partition.state.loan
            if loan is not None and loan.links.get(peer) == link:
                partition.remove_lent_peer(peer)

    # -- reports

    def count_lent(self) -> tuple[int, int]:
        """Return the number of lent logs and the number of lent client connections."""
        return len(self._list_loans()), len(self.clients)

    def count_python_requests(self) -> dict[tuple[str, str], int]:
        """Return the number of requests that Python has served, by API name and reason."""
        return {
            (ApiKey(key).name.title().replace("_", ""), reason.value): count
            for (key, reason), count in self.clients.python_requests.items()
        }

    def count_sharing(self) -> int:
        """Return the number of lent logs that need no heartbeats of their own."""
        return sum(loan.raft.shares_heartbeats for loan in self._list_loans())

    def _list_loans(self) -> list[lending.Loan]:
        """List the loans for the metrics, which cover only the users' topics."""
        is_internal = self.replica_manager.is_internal
        loans = (one.state.loan for one in self._partitions.values() if not is_internal(one))
        return [loan for loan in loans if loan is not None]

    def refresh(self) -> None:
        """Apply the extension's reports for all lent logs."""
        self.count_traffic()
        if self._partitions:
            self._apply(self._path.take_reports(of_all=True))
        for partition in self._partitions.values():  # a tick or a recall may have taken a report
            partition.collect_loan_outputs()

    def count_traffic(self) -> None:
        """Add the extension's traffic by partition to the broker's counters."""
        traffic = self.replica_manager.traffic
        for (topic_id, index), (produced, fetched, batches) in self._path.take_traffic():
            group = group_name(uuid.UUID(bytes=topic_id), index)
            traffic.recent[group].add(produced, fetched, batches)
            traffic.fetched_bytes += fetched
            traffic.native_fetched_bytes += fetched

    def _schedule_round(self) -> None:
        if self._next_round is None:
            self._next_round = self._loop.call_later(self._round_s, self._run_round)

    def _run_round(self) -> None:
        self._next_round = None
        if self._partitions or self.clients:
            self._schedule_round()
        self._path.renew(self._lease_ms * self._health.timeout_factor)
        self._check_disk()
        self._remove_hung_followers()
        self._apply(self._path.run_round(QUIET_REPORTS))
        max_idle_ms = choose_max_idle_ms(self._settings.connections_max_idle_ms)
        self._path.limit_idle_clients(max_idle_ms, self._files.is_scarce)
        self._path.set_linger(self._settings.native_linger_ms)
        self.context.quota_manager.renew_allowances(self.clock.monotonic_ms())
        if not self._may_lend:
            self._recall_all()
        self._group_commit.reuse_full_files()
        self._path.end_turn()

    def _remove_hung_followers(self) -> None:
        """Keep the loans from waiting for a broker whose disk has begun to hang."""
        hung = self.leaders.hung - self._hung
        self._hung = set(self.leaders.hung)
        for partition in tuple(self._partitions.values()) if hung else ():
            loan = partition.state.loan
            for peer in loan.raft.peers if loan is not None and loan.raft.is_leader else ():
                if peer.node_id in hung:
                    partition.remove_lent_peer(peer)

    def _check_disk(self) -> None:
        now_ms = self.clock.monotonic_ms()
        oldest_ms = next(iter(self._writing_since_ms.values()), now_ms)
        is_hung = now_ms - oldest_ms >= HUNG_DISK_MS
        if is_hung and not self._health.is_disk_hung:
            log.warning(
                "A write to the disk has been running for more than %d s. This broker transfers its"
                " leaderships to other brokers until the write ends: check the volume's health",
                HUNG_DISK_MS // 1000,
            )
        self._health.is_recall_stuck = is_hung

    def _take_events(self) -> None:
        received = self._path.take_received()
        for loan_id, index in self._path.take_announced():
            if (partition := self._partitions.get(loan_id)) is not None:
                partition.record_announcement(loan_id, index)
        self._apply(self._path.take_reports(of_all=False))
        for ended in self._path.take_ended_writes():
            self._end_write(ended)
        self._sockets.deliver(received)
        if self._path.take_has_room():
            self.mesh.backlogs.announce_room()
        self._transactions.take_ended_markers()
        self._questions.take()

    def _apply(self, reports: list[Report]) -> None:
        """Apply the reports to their replicas. The resulting I/O and failures are handled only
        after the last report. Otherwise a recall or a newer report could take effect before the
        remaining reports."""
        now_ms = self.clock.monotonic_ms()
        failures = []
        for report in reports:
            partition = self._partitions[report.loan]
            before = partition.log.allocated_bytes
            try:
                partition.apply_report(report, now_ms)
            except Exception as error:  # noqa: BLE001 - this replica goes offline, as in `partition`
                failures.append((partition, error))
            self._ballast.count_written(partition.log.allocated_bytes - before)
        for partition, failure in failures:
            partition.fail(failure)

    # -- writes

    def try_start(self, job: Job, done: Done) -> bool:
        """Start a job of a log that is not lent, if the job may share a sync with others."""
        if not self._has_ample_space:
            return False
        self._group_commit.reuse_full_files()
        return self._small_writes.try_start(job, done)

    def _end_write(self, ended: EndedWrite) -> None:
        """Handle the end of a write that was still running at the recall. As in `BallastDisk`, a
        write that found the disk full is retried. A failed sync is never retried."""
        partition = self._partitions.pop(ended.id)
        del self._loan_ids[partition]
        self._writing_since_ms.pop(ended.id, None)
        self._timer.record_other_sync(partition.log.active_handle, ended.sync_ms)
        number = ended.sync_errno or (0 if ended.write_errno in RETRIED else ended.write_errno)
        if number in FULL:
            self._ballast.on_full()
        error = OSError(number, os.strerror(number)) if number else None
        if error is not None and ended.sync_errno and self._journal.is_running:
            self._journal.fail(error)
        partition.lent_write_done(error)

    def _list_syncs(self) -> list[tuple[int, int]]:
        """List the running syncs of recalled loans. A sync that hangs causes a recall, and its
        duration is measured from that recall."""
        now_ms = self.clock.monotonic_ms()
        return [
            (self._partitions[loan_id].log.active_handle, now_ms - since_ms)
            for loan_id, since_ms in self._writing_since_ms.items()
        ]
