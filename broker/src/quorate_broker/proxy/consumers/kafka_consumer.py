"""The aiokafka consumer that manages an instance's group membership, positions and commits.

The consumer's partitions stay paused, and `reading.fetching` fetches the records at the consumer's
positions. Otherwise, aiokafka would keep a batch of each partition in memory, whatever its fetch
size is.

This module and `kafka_client` use private parts of aiokafka, so its minor version is pinned.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from typing import Any

from aiokafka import AIOKafkaConsumer, ConsumerRebalanceListener, TopicPartition, errors
from aiokafka.coordinator.assignors.range import RangePartitionAssignor
from aiokafka.structs import OffsetAndMetadata

from quorate_broker.client.gateway import REQUEST_MS, RETRY_MS, Partition, Positions, check
from quorate_broker.errors import ErrorCode, KafkaError
from quorate_broker.proxy.consumers import calls
from quorate_broker.proxy.consumers.kafka_client import REBALANCE_TIMEOUT_MS, GatewayClient
from quorate_broker.proxy.consumers.shapes import Options
from quorate_broker.proxy.payload import OTHER, Refusal
from quorate_broker.proxy.reading.fetching import Access
from quorate_broker.wire.messages import leave_group

SESSION_TIMEOUT_MS = 15_000
HEARTBEAT_INTERVAL_MS = 2_000
LEAVE_VERSION = 2
LEAVE_S = 10.0
CANCEL_S = 0.05

if not logging.getLogger("aiokafka").level:  # aiokafka logs each retry of each client as an error
    logging.getLogger("aiokafka").setLevel(logging.CRITICAL)


class _Listener(ConsumerRebalanceListener):  # type: ignore[misc]
    def __init__(self, consumer: Any, on_revoked: Callable[[], Awaitable[None]]) -> None:
        self._consumer = consumer
        self._on_revoked = on_revoked
        self.has_revoked = False

    async def on_partitions_revoked(self, revoked: Any) -> None:
        await self._on_revoked()
        self.has_revoked = True

    def on_partitions_assigned(self, assigned: Any) -> None:
        self._consumer.pause(*assigned)
        self.has_revoked = False


class KafkaConsumer(AIOKafkaConsumer):  # type: ignore[misc]
    """Serves one subscription or assignment. The methods of this class raise `calls.FAILURES`.

    A rebalance awaits `on_revoked` before it takes the partitions away.
    """

    def __init__(
        self,
        group: str,
        options: Options,
        access: Callable[[], Access],
        on_revoked: Callable[[], Awaitable[None]],
    ) -> None:
        super().__init__(
            group_id=group,
            auto_offset_reset=options.reset,
            enable_auto_commit=False,  # its timer would commit records that are being processed
            isolation_level="read_committed" if options.read_committed else "read_uncommitted",
            # Offer only one assignor. aiokafka joins the group once for each assignor, which would
            # start further rebalances.
            partition_assignment_strategy=(RangePartitionAssignor,),
            session_timeout_ms=SESSION_TIMEOUT_MS,
            heartbeat_interval_ms=HEARTBEAT_INTERVAL_MS,
            rebalance_timeout_ms=REBALANCE_TIMEOUT_MS,
            max_poll_interval_ms=2**31 - 1,  # `registry` ends idle instances
            consumer_timeout_ms=HEARTBEAT_INTERVAL_MS,
        )
        self._client = GatewayClient(access)
        self._access = access
        self._listener = _Listener(self, on_revoked)
        self.has_failed = False
        """Whether a background task has failed, so that this consumer should be replaced."""

    def join(self, topics: Iterable[str]) -> None:
        self.subscribe(list(topics), listener=self._listener)

    def take(self, partitions: Iterable[Partition]) -> None:
        self.assign([TopicPartition(*one) for one in partitions])
        self.pause(*self.assignment())

    @property
    def is_stable(self) -> bool:
        return not self._subscription.reassignment_in_progress

    @property
    def partitions(self) -> set[Partition]:
        return set() if self._listener.has_revoked else set(map(Partition._make, self.assignment()))

    @property
    def positions(self) -> Positions:
        """The positions that are known so far, without those in deleted topics."""
        if self._listener.has_revoked or not self.assignment():
            return {}
        found = self._subscription.subscription.assignment.all_consumed_offsets()
        gone = self._client.missing
        return {Partition(*one): at.offset for one, at in found.items() if one.topic not in gone}

    def move(self, positions: Positions) -> None:
        for one in positions.keys() & self.partitions:
            self.seek(TopicPartition(*one), positions[one])

    async def refresh_metadata(self) -> None:
        await self._client.force_metadata_update()

    async def raise_errors(self) -> None:
        """Raise the error of a failed background task, if any. This method never waits."""
        try:
            self._coordinator.check_errors()
            if self._fetcher.error_future.done():
                self._fetcher.error_future.result()
            if self.is_stable:
                await self.getmany()
        except errors.NoOffsetForPartitionError as error:
            raise calls.no_offset(*error.args[0]) from None
        except (errors.KafkaError, asyncio.CancelledError) as error:
            self.has_failed = True
            raise self._translate(error) from None

    async def store(self, positions: Positions, metadata: Mapping[Partition, str]) -> bool:
        """Commit offsets, and return False if the group accepts none from this consumer.

        Unlike aiokafka's `commit`, this method accepts unassigned partitions, as the v2 API does.
        """
        offsets = {
            TopicPartition(*one): OffsetAndMetadata(offset, metadata.get(one, ""))
            for one, offset in positions.items()
        }
        async with self._operation():
            try:
                await self._coordinator.commit_offsets(None, offsets)
            except errors.CommitFailedError:
                return False
        return True

    async def stored(self, partitions: Iterable[Partition]) -> dict[Partition, tuple[int, str]]:
        """Return the committed offsets with their metadata."""
        async with self._operation():
            asked = [TopicPartition(*one) for one in partitions]
            found = await self._coordinator.fetch_committed_offsets(asked)
        return {Partition(*one): (at.offset, at.metadata or "") for one, at in found.items()}

    async def leave(self) -> None:
        """Leave the group and close the consumer.

        aiokafka's `stop` would wait for a running rebalance, and would try only once to leave.
        """
        self._closed = True
        with contextlib.suppress(TimeoutError):  # a member needs its id to leave
            await asyncio.wait_for(self._client.getting_member_id.acquire(), REQUEST_MS / 1000)
        while running := [task for task in self._list_tasks() if not task.done()]:
            for task in running:  # some of aiokafka's tasks ignore a cancellation
                task.cancel()
            await asyncio.wait(running, timeout=CANCEL_S)
        await asyncio.gather(*self._list_tasks(), return_exceptions=True)
        gateway, group, member = self._access().gateway, self._group_id, self._coordinator.member_id

        async def attempt() -> None:
            request = leave_group.LeaveGroupRequest(group_id=group, member_id=member)
            response = await gateway.ask(await gateway.coordinator(group), request, LEAVE_VERSION)
            check(response.error_code, f"group {group}")

        if member:
            with contextlib.suppress(TimeoutError, *calls.FAILURES):  # the session expires instead
                await asyncio.wait_for(gateway.retry(attempt), LEAVE_S)

    def _list_tasks(self) -> list[asyncio.Task[object]]:
        group, fetcher = self._coordinator, self._fetcher
        tasks = (group._coordination_task, group._heartbeat_task, group._commit_refresh_task)
        others = (fetcher._fetch_task, *fetcher._pending_tasks, self._client._sync_task)
        return [task for task in (*tasks, *others) if task is not None]

    @contextlib.asynccontextmanager
    async def _operation(self) -> AsyncIterator[None]:
        try:
            async with asyncio.timeout(RETRY_MS / 1000):
                yield
        except TimeoutError:
            late = f"the coordinator of group {self._group_id} is not available; try again"
            raise self._client.failure or KafkaError(ErrorCode.REQUEST_TIMED_OUT, late) from None
        except errors.KafkaError as error:
            raise self._translate(error) from None

    def _translate(self, error: BaseException) -> Refusal:
        group = self._group_id
        if isinstance(error, errors.GroupAuthorizationFailedError):
            return Refusal(40301, f"no permission to read group {group}")
        if isinstance(error, errors.TopicAuthorizationFailedError):
            return Refusal(40301, f"no permission to read one of the topics in group {group}")
        if isinstance(error, errors.InconsistentGroupProtocolError):
            problem = f"the members of group {group} do not support the range assignor"
            return Refusal(calls.WRONG_STATE, f"{problem}: use another group")
        return Refusal(OTHER, f"the consumer of group {group} failed with {error!r}; try again")
