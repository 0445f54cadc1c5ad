"""One consumer instance: its subscription or assignment, its polls and its commits.

Changes and heartbeats take turns under a lock. A poll waits for records without that lock, and
starts over when a change interrupts it. Read next: `progress`, `membership`.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Mapping, Set

from quorate_broker.errors import ErrorCode, KafkaError
from quorate_broker.proxy.consumers import calls
from quorate_broker.proxy.consumers.membership import Assignment, Member
from quorate_broker.proxy.consumers.progress import Progress
from quorate_broker.proxy.consumers.shapes import Commit, Options, Subscription
from quorate_broker.proxy.payload import Refusal
from quorate_broker.proxy.reading import offsets, rendering
from quorate_broker.proxy.reading.fetching import Access, Fetcher, OutOfRange
from quorate_broker.proxy.reading.gateway import BACKOFF_S, NotFound, Partition, Positions
from quorate_broker.proxy.reading.pages import Page, Wanted
from quorate_broker.security.sasl import AuthenticationFailed

HANDOVER_MS = 30_000
"""How long a rebalance waits for a client that is still processing a partition's records."""
HEARTBEAT_RETRY_MS = 2_000
LEAVE_S = 10.0
WRONG_STATE = 40903
FAILURES = (KafkaError, Refusal, AuthenticationFailed)
_NOT_A_MEMBER = (
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.STALE_MEMBER_EPOCH,
    ErrorCode.ILLEGAL_GENERATION,
    ErrorCode.REBALANCE_IN_PROGRESS,
    ErrorCode.GROUP_ID_NOT_FOUND,
)


class Instance:
    """The methods raise `FAILURES`. `check_room` raises if the node cannot take more partitions."""

    def __init__(
        self,
        member: Member,
        options: Options,
        access: Access,
        fetcher: Fetcher,
        check_room: Callable[[int], None],
    ) -> None:
        self.group = member.group
        self.options = options
        self.access = access
        """That of the owner's latest request, because a token may have been renewed."""
        self.subscription: Subscription | None = None
        self.progress = Progress()
        self.ended = asyncio.Event()
        self._member = member
        self._fetcher = fetcher
        self._check_room = check_room
        self._now_ms = access.gateway.clock.monotonic_ms
        self._lock = asyncio.Lock()
        self._is_reconciled = True
        """Whether the last heartbeat succeeded, and its assignment is in effect."""
        self._heartbeat_due_ms = 0
        self._offered_ms = 0
        self._polls = 0
        self._changes = 0
        self._waiting: set[asyncio.Timeout] = set()

    @contextlib.asynccontextmanager
    async def _turn(self) -> AsyncIterator[None]:
        async with self._lock:
            if self.ended.is_set():
                raise calls.no_instance(self.group, self.options.name)
            yield

    # -- choosing partitions

    async def subscribe(self, subscription: Subscription) -> None:
        """If the coordinator refuses the subscription, the previous one stays in effect."""
        async with self._turn():
            if self.subscription is None and self.progress.assigned:
                raise _exclusive("assigned partitions")
            await self._finish_records()
            before, self.subscription = self.subscription, subscription
            try:
                await self.access.gateway.retry(self._reconcile)
            except FAILURES:
                if before is None:
                    await self._leave()
                self.subscription = before
                raise

    async def unsubscribe(self) -> None:
        async with self._turn():
            try:
                await self._finish_records()
            finally:
                await self._leave()

    async def assign(self, partitions: Set[Partition]) -> None:
        async with self._turn():
            if self.subscription is not None:
                raise _exclusive("a subscription")
            gateway = self.access.gateway
            await gateway.retry(lambda: gateway.by_leader(partitions))  # they must exist
            await self._finish_records()
            self._set_partitions(partitions)

    async def seek(self, positions: Positions) -> None:
        async with self._turn():
            if others := positions.keys() - self.progress.assigned:
                topic, number = min(others)
                advice = "assign it, or wait until the group has assigned it"
                raise Refusal(
                    WRONG_STATE, f"this instance does not have {topic}/{number}: {advice}"
                )
            self.progress.seek(positions)
            self._interrupt()

    async def end(self) -> None:
        """Leave the group without a commit, because the client may have crashed."""
        self.ended.set()
        async with self._lock:
            await self._leave()

    def _set_partitions(self, partitions: Set[Partition]) -> None:
        if partitions != self.progress.assigned:
            self._check_room(len(partitions) - len(self.progress.assigned))
            self.progress.assign(partitions)
            self._interrupt()

    # -- the group

    async def keep_alive(self) -> None:
        """Send a heartbeat if one is due. The next poll reports a failure that persists."""
        if self.subscription is not None and self._now_ms() >= self._heartbeat_due_ms:
            with contextlib.suppress(*FAILURES):
                async with self._turn():
                    self.access.check()
                    await self._reconcile()

    async def _reconcile(self) -> None:
        """Send heartbeats until the instance has the partitions that the coordinator wants."""
        self._is_reconciled = False
        self._heartbeat_due_ms = self._now_ms() + HEARTBEAT_RETRY_MS
        while self.subscription is not None:
            target = await self._member.heartbeat(self.access.gateway, self.subscription)
            self._heartbeat_due_ms = self._now_ms() + self._member.interval_ms
            if target is None:
                self._set_partitions(frozenset())
            elif target == self._member.owned:
                break
            elif not self._adopt(target):
                return
        self._is_reconciled = True

    def _adopt(self, target: Assignment) -> bool:
        """Return False if the client first has to finish the records of a revoked partition."""
        kept = dict(self._member.owned.items() & target.items())
        if self.progress.busy - kept.keys() and self._now_ms() < self._offered_ms + HANDOVER_MS:
            return False
        for step in (kept, target):  # two steps, so that a recreated topic loses its positions
            self._set_partitions(step.keys())
            self._member.owned = step
        return True

    async def _leave(self) -> None:
        was_member, self.subscription = self.subscription is not None, None
        self.progress.assign(frozenset())
        self._interrupt()
        if was_member:
            gateway = self.access.gateway
            with contextlib.suppress(TimeoutError, *FAILURES):  # the session expires instead
                async with asyncio.timeout(LEAVE_S):
                    await gateway.retry(lambda: self._member.leave(gateway))

    # -- commits

    async def commit(self, asked: Commit) -> None:
        async with self._turn():
            if not self._is_reconciled:  # a lost response may have had a new epoch
                await self.access.gateway.retry(self._reconcile)
            positions = (
                dict(self.progress.positions) if asked.positions is None else asked.positions
            )
            if not await self._store(positions, asked.metadata):
                raise Refusal(
                    WRONG_STATE,
                    f"nothing was committed, because group {self.group} has rebalanced or has "
                    "members that this instance is not one of: subscribe, and poll again",
                )

    async def _finish_records(self) -> None:
        self.progress.finish()
        if self.options.auto_commit:
            await self._store_existing(self.progress.to_commit())

    async def _store_existing(self, positions: Positions) -> None:
        """Commit automatically. A deleted topic must not keep the client from reading others."""
        try:
            await self._store(positions, {})
        except NotFound:
            for listed in offsets.by_topic(positions).values():
                with contextlib.suppress(NotFound):
                    await self._store({one: positions[one] for one in listed}, {})

    async def _store(self, positions: Positions, metadata: Mapping[Partition, str]) -> bool:
        """Return False if the group does not accept commits from this instance."""
        member = offsets.NO_MEMBER
        if self.subscription is not None:
            member = (self._member.id, self._member.epoch)
        try:
            if positions:
                await offsets.commit(self.access.gateway, self.group, positions, member, metadata)
        except KafkaError as error:
            if error.code not in _NOT_A_MEMBER:
                raise
            self._is_reconciled = False
            return False
        self.progress.note_commit(positions)
        return True

    # -- polls

    async def poll(self, timeout_ms: int, max_bytes: int) -> tuple[bytes, int]:
        """Return a JSON array of records, and its receipt. A newer poll ends this one."""
        until_ms = self._now_ms() + timeout_ms
        self._polls = number = self._polls + 1
        self._interrupt()
        async with self._turn():
            if self.subscription is None and not self.progress.assigned:
                raise Refusal(
                    WRONG_STATE, "this instance reads no topic: subscribe or assign first"
                )
            await self._finish_records()
            if not self._is_reconciled:
                await self.access.gateway.retry(self._reconcile)
        while self._polls == number and not self.ended.is_set():
            changes = self._changes
            if page := await self._read_until_change(until_ms, max_bytes):
                with page:
                    if changes == self._changes:
                        return self._offer(page)
            if self._now_ms() >= until_ms:
                break
        return b"[]", 0

    def _offer(self, page: Page) -> tuple[bytes, int]:
        receipt, self._offered_ms = self.progress.offer(page.positions), self._now_ms()
        if page.count:
            return b"".join((b"[", page.body, b"]")), receipt
        self.progress.confirm(receipt)  # the page may have passed aborted records
        self.progress.finish()
        return b"[]", 0

    def _interrupt(self) -> None:
        self._changes += 1
        while self._waiting:
            self._waiting.pop().reschedule(0)

    async def _read_until_change(self, until_ms: int, max_bytes: int) -> Page | None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(None) as waiting:
                self._waiting.add(waiting)
                try:
                    return await self._read(until_ms, max_bytes)
                except NotFound:
                    if self.subscription is None:
                        raise
                    self._heartbeat_due_ms = 0  # the coordinator revokes a deleted topic
                    await asyncio.sleep(BACKOFF_S)
                finally:
                    self._waiting.discard(waiting)
        return None

    async def _read(self, until_ms: int, max_bytes: int) -> Page | None:
        progress, changes = self.progress, self._changes
        if missing := progress.assigned - progress.positions.keys():
            committed = await offsets.committed(self.access.gateway, self.group, missing)
            others = await self._find_reset(missing - committed.keys())
            if changes != self._changes:
                return None
            progress.positions |= committed
            progress.seek(others)
        wanted = Wanted(
            render=rendering.v2(self.options.format),
            max_bytes=max_bytes,
            timeout_ms=max(0, until_ms - self._now_ms()),
            read_committed=self.options.read_committed,
        )
        try:
            return await self._fetcher.read(self.access, progress.positions, wanted)
        except OutOfRange as error:
            found = await self._find_reset({error.partition})
            if changes == self._changes:
                progress.seek(found)
            return None

    async def _find_reset(self, partitions: Set[Partition]) -> Positions:
        options = self.options
        if partitions and options.reset == "none":
            topic, number = min(partitions)
            problem = f"{topic}/{number} has no valid offset, and auto.offset.reset is none"
            raise Refusal(40002, f"{problem}: set a position")
        at = offsets.EARLIEST if options.reset == "earliest" else offsets.LATEST
        return await offsets.find(self.access.gateway, partitions, at, options.read_committed)


def _exclusive(present: str) -> Refusal:
    return Refusal(
        WRONG_STATE,
        f"this instance has {present}, and cannot combine a subscription with assigned partitions: "
        "send DELETE to its /subscription first",
    )
