"""Decides how far a broker trusts its data directory, if that may not be the newest copy.

A copy always keeps the identity and the logs of its original. It is *up to date* if the original
was sealed by a clean stop (`log.seal`), and the cluster knows no later start
(`metadata.membership.starts`). The broker then continues as after a restart.

Any other copy is *doubtful*, and so is an original whose copy has been in use. Its logs are suspect
until they have caught up with their leaders (`raft.trust`). A log without other replicas cannot
catch up, and waits for an administrator (`recovery.quorum_recovery`).

A process that starts while its broker is already running has to wait. If the running one reports no
later position, its disk has moved here, and this process takes over when the other has ended. Any
other directory is a *clone*, which must not take the broker's place at the next restart. It is used
only when the members look for the broker at its address, or with `clone.takeover.enable`.

An unverified copy opens only its metadata log, which is suspect. Read next: `core.trust`, which has
the table of all states.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import itertools
import logging
import random
from collections.abc import AsyncIterator, Callable

from msgspec.structs import replace

from quorate_broker.core.log.datadir import DataDir, make_start_id
from quorate_broker.core.log.disk import Disk
from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.conditions import Condition, Conditions, Trouble
from quorate_broker.core.metadata.membership.starts import History
from quorate_broker.core.metadata.records import Member, Start
from quorate_broker.core.trust import DirectoryTrust
from quorate_broker.interfaces.net.peers.handshake import Introduction
from quorate_broker.interfaces.net.peers.peers import Peers
from quorate_broker.runtime.membership import log_positions
from quorate_broker.runtime.membership.progress_keeper import ProgressKeeper
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.group_names import METADATA_TOPIC
from quorate_broker.runtime.storage.disks import Disks
from quorate_broker.shared.clock import new_uuid
from quorate_broker.shared.errors import KafkaError

log = logging.getLogger("quorate_broker.node.membership.copies")

RETRY_S = 0.5
STOP_DELAY_S = 0.2
"""How long a stopping broker waits for the record of its stop, after it has handed over."""
ADVICE = (
    "Each replica catches up before its vote counts. If a partition then has no leader, give the "
    "broker its newest data directory, and run `quorate recover`"
)
DISPLACED = (
    "A clone has run as broker %d while this process was unreachable. Keep %s, which may have the "
    "only copy of some records"
)


def resume(datadir: DataDir, is_takeover: bool) -> None:
    """Continue with a copied or outdated directory, as its original. Blocking."""
    datadir.resume(is_takeover)
    if datadir.trust is DirectoryTrust.UNVERIFIED:
        log.info(
            "%s is a copy of a cleanly stopped broker's data directory. It is used as soon as the "
            "other brokers have confirmed that it is up to date",
            datadir.path,
        )
        return
    log.warning(
        "%s may lack records that broker %d has acknowledged: it is not a complete copy of the "
        "broker's last clean stop. %s",
        datadir.path,
        datadir.node.node_id,
        ADVICE,
    )


def describe_clone(datadir: DataDir) -> str:
    return (
        f"{datadir.path} is a clone: it was started while broker {datadir.node.node_id} was "
        "running with another copy. If that copy is lost, or was made from this directory, stop "
        "it, and start this process at the broker's address or with clone.takeover.enable=true"
    )


def describe_rival(datadir: DataDir) -> str:
    return (
        f"Another process of broker {datadir.node.node_id} is still running. This one takes over "
        f"with {datadir.path} when the other has ended"
    )


def report_unconfirmed(
    datadir: DataDir, controller: Controller, peers: Peers, conditions: Conditions
) -> None:
    """While a broker is down, a copy cannot help to elect a leader, but its original could."""
    absent: tuple[int, ...] = ()
    if datadir.trust is DirectoryTrust.UNVERIFIED and controller.leader_id < 0:
        others = {one.node_id for one in controller.members} - {peers.me.node_id}
        absent = tuple(sorted(itertools.filterfalse(peers.alive, others)))
    if absent:
        conditions.report(Condition(Trouble.COPY_UNCONFIRMED, brokers=absent))
    else:
        conditions.clear(Trouble.COPY_UNCONFIRMED)


class StartCheck:
    """Compares the starts of the data directory with the start that the cluster knows."""

    def __init__(
        self,
        datadir: DataDir,
        peers: Peers,
        address: tuple[str, int],
        progress: ProgressKeeper,
        disks: Disks,
    ) -> None:
        self._disks = disks
        self._progress = progress
        progress.on_change = self._introduce
        self._datadir = datadir
        self._peers = peers
        self._address = address
        self._is_established = False
        self._is_counted = not datadir.node.has_full_history
        self._missing_start = 0
        self.demote: Callable[[], None] | None = None
        """Set once the directory must not be used as it is. The broker then stops, calls this
        function to store the directory's new state, and starts again."""
        self._introduce()

    @property
    def history(self) -> History:
        node = self._datadir.node
        start_id = self._datadir.start_id
        progress = self._progress.current
        return History(node.starts, node.start_ids, node.recorded_start, progress, start_id)

    def _introduce(self) -> None:
        copied = self._datadir.copied
        is_clone = self._datadir.trust is DirectoryTrust.CLONE
        original = "" if copied is None else copied.incarnation
        introduction = Introduction(self._address, original, self._is_established, is_clone)
        self._peers.introduce(self.history, introduction)

    @property
    def is_waiting(self) -> bool:
        """Whether this process is a member that neither has its place yet nor is a clone."""
        is_new = self._datadir.trust is not DirectoryTrust.CLONE and not self._is_established
        return is_new and bool(self._peers.cluster_id)

    def accepts_rival(self, may_take_over: bool) -> bool:
        """Whether this process may go on, although another process of this broker is running."""
        datadir = self._datadir
        reached = datadir.progress
        # The handshake has compared this position with the last one that the rival has reported.
        is_exact = reached.position is not None and not reached.is_incomplete
        is_newest = is_exact and datadir.trust is DirectoryTrust.TRUSTED
        if self.is_waiting and is_newest and not reached.has_rival:
            self.demote = self.demote or datadir.mark_rival
        elif self.is_waiting and not (is_newest or may_take_over):
            self.demote = datadir.mark_clone
        return self.demote is None

    def release_clone(self, caller: int) -> None:
        """Ends the state of a clone, because the broker's address leads to this process."""
        if self.demote is None:
            what = "Broker %d looks for broker %d at this address, so %s is no longer a clone"
            log.warning(what, caller, self._datadir.node.node_id, self._datadir.path)
            self.demote = self._datadir.release_clone

    def compare_logs(self, controller: Controller, disk: Disk) -> None:
        """Has the closed logs compared with the claim that they have rested (`log_positions`)."""
        datadir = self._datadir
        rest = datadir.progress.rest
        if self.demote is not None or not self.is_waiting or rest is None:
            return
        try:
            topic_ids = {METADATA_TOPIC, *controller.read_whole_log().topics_by_id}
        except KafkaError:
            return  # the log has failed, and reports that itself

        def compare() -> None:
            confirmed = log_positions.confirm(rest, disk, datadir, topic_ids)
            if confirmed is not None:
                log.info("The logs have not moved since the other brokers' disks were copied")
            datadir.save_progress(replace(datadir.progress, rest=confirmed))

        self.demote = compare

    def accepts(self, start: Start) -> bool:
        """Whether the directory may be used, although the cluster knows this start."""
        if self.history.lacks(start):
            if self._is_established and self.demote is None:
                log.error(DISPLACED, self._datadir.node.node_id, self._datadir.path)
            self._missing_start = max(start[0], self._missing_start)
            self.demote = functools.partial(self._datadir.mark_outdated, self._missing_start)
        return self.demote is None

    async def record(self, controller: Controller) -> bool:
        """Record this start. Returns False if the directory is doubtful."""
        self._is_established = await self._record(controller) and self.demote is None
        self._introduce()
        return self._is_established

    async def _record(self, controller: Controller) -> bool:
        me = Member(self._peers.me.node_id, self._peers.me.incarnation)

        def find_recorded() -> Start | None:
            return controller.image.starts.get(me, (None,))[-1]

        while True:
            await controller.changes.until(lambda: controller.caught_up)
            if not await self._verify(recorded := find_recorded()):
                return False
            if not self._is_counted:
                await self._add_start(self._datadir.start_id)
                self._is_counted = True
            if recorded == self.history.last:
                await self._confirm_start()
                return True
            try:
                await controller.command(commands.RecordStart(me, self.history.last))
            except KafkaError as error:
                log.info("The cluster has not recorded this start, trying again: %s", error)
            await controller.changes.until(lambda: find_recorded() != recorded, RETRY_S)

    @contextlib.asynccontextmanager
    async def recording_stop(
        self, controller: Controller, source: random.Random
    ) -> AsyncIterator[None]:
        """Record a clean stop like a start, so that snapshots of the running broker are outdated.
        The broker stops even if the cluster does not record it."""
        async with asyncio.TaskGroup() as tasks:
            recording = tasks.create_task(self._record_stop(controller, source))
            yield
            await asyncio.wait([recording], timeout=STOP_DELAY_S)
            recording.cancel()

    async def _record_stop(self, controller: Controller, source: random.Random) -> None:
        me = self._peers.me
        if not controller.caught_up or self.demote is not None or len(controller.members) == 1:
            return
        with contextlib.suppress(KafkaError, OSError):
            await self._add_start(make_start_id(str(new_uuid(source))))
            member = Member(me.node_id, me.incarnation)
            await controller.command(commands.RecordStart(member, self.history.last))
            await self._confirm_start()

    async def _add_start(self, start_id: str) -> None:
        await self._disks.call(lambda: self._datadir.add_start(start_id))
        self._introduce()

    async def _confirm_start(self) -> None:
        start = self.history.last
        if start != self.history.recorded:
            await self._disks.call(lambda: self._datadir.confirm_start(start))
            self._introduce()

    async def _verify(self, recorded: Start | None) -> bool:
        if recorded is not None and not self.accepts(recorded):
            return False
        if self._datadir.trust is not DirectoryTrust.UNVERIFIED:
            return True
        if recorded is None or not self.history.has(recorded):
            log.warning(
                "%s may lack records: the cluster has recorded none of its starts. %s",
                self._datadir.path,
                ADVICE,
            )
            self.demote = self.demote or self._datadir.reject_copy
            return False
        await self._disks.call(self._datadir.confirm_copy)
        log.info("%s is up to date: the broker has not run since it was copied", self._datadir.path)
        return True
