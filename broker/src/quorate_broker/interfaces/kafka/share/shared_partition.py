"""A share-partition: the delivery state of one share group in one partition.

The partition's leader loads this state from the group coordinator and delivers records to members.
The coordinator persists each acknowledgement before the client gets its response. A new leader
continues from the persisted state, and redelivers the records that members had acquired but not
acknowledged. A timer ends locks and delays, and its changes are written soon after they happen.
Next: `sessions`.
"""

from __future__ import annotations

import asyncio
import datetime
import re
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple, Protocol

from msgspec.structs import replace

from quorate_broker.core.groups.share.commands import (
    UNKNOWN_START,
    OpenShareState,
    SaveShareState,
    ShareState,
)
from quorate_broker.core.groups.share.dead_letters import Failures
from quorate_broker.core.groups.share.deliveries import (
    Acknowledgement,
    Acquired,
    AcquireRequest,
    Backoff,
    Deliveries,
    Rules,
    Span,
    Type,
)
from quorate_broker.core.metadata.settings import features
from quorate_broker.interfaces.kafka.context import (
    PartitionView,
    ReadContext,
    ShareStates,
    is_remote,
)
from quorate_broker.interfaces.kafka.fetch.time_lookup import TimeLookup
from quorate_broker.interfaces.kafka.share import reading
from quorate_broker.interfaces.kafka.topics import lookup
from quorate_broker.shared.config import group_configs
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.pacing import Pacer

if TYPE_CHECKING:
    from quorate_broker.core.metadata.image import Topic

RETRIABLE_ERRORS = frozenset(
    {
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode.NOT_COORDINATOR,
        ErrorCode.REQUEST_TIMED_OUT,
    }
)
"""The transient errors of a group coordinator or of the object store."""
RETRY_MS = 100
COORDINATOR_TIMEOUT_MS = 10_000
"""The maximum time that an acknowledgement waits for a new coordinator to take over."""
MAX_COPY_BYTES = 1 << 20
"""The size of the batches that are read at a time, to copy their records into dead letters."""
_RULE_SETTINGS = (
    group_configs.SHARE_LOCK_DURATION,
    group_configs.SHARE_DELIVERIES,
    group_configs.SHARE_LOCKS,
)
"""The settings of a group for the numeric fields of `Rules`."""
_BACKOFF_SETTINGS = (
    group_configs.SHARE_BACKOFF,
    group_configs.SHARE_BACKOFF_MULTIPLIER,
    group_configs.SHARE_BACKOFF_MAX,
)


class SharePartitionKey(NamedTuple):
    """Identifies a share-partition by its group and its partition."""

    group_id: str
    topic_id: uuid.UUID
    partition: int


@dataclass(frozen=True, slots=True)
class Delivery:
    """The batches for a member, and the ranges of their records that the member has acquired."""

    batches: Sequence[memoryview]
    acquired: Sequence[Acquired]
    has_all: bool = False
    """Whether the partition has no other records to deliver."""


def rules_of(context: ShareStateContext, group_id: str) -> Rules:
    """Return the group's delivery limits. The group's settings override the broker's."""
    settings = context.settings
    rules = Rules(
        settings.group_share_record_lock_duration_ms,
        settings.group_share_delivery_count_limit,
        settings.group_share_partition_max_record_locks,
    )
    if own := context.image.group_configs.get(group_id):
        lock_ms, deliveries, locks = (
            int(own.get(*one)) for one in zip(_RULE_SETTINGS, rules[:3], strict=True)
        )
        topic = own.get(group_configs.DEAD_LETTER_TOPIC, "")
        is_enabled = topic and features.has_dead_letters(context.image)
        backoff = Backoff(*(int(group_configs.choice_of(own, one)) for one in _BACKOFF_SETTINGS))
        may_renew = group_configs.choice_of(own, group_configs.SHARE_RENEWAL) == "true"
        return Rules(lock_ms, deliveries, locks, topic if is_enabled else "", backoff, may_renew)
    return rules


class DeadLetters(Protocol):
    """Access to the dead-letter topics."""

    async def write(self, name: str, failures: Failures) -> int:
        """Commit one batch of dead letters to a topic, and return the last offset that they report.

        Raises KafkaError. The batch may then have been written nevertheless.
        """
        ...


class ShareStateContext(ReadContext, Protocol):
    """Extends the context with the stored state and the dead letters of share groups."""

    @property
    def share_states(self) -> ShareStates: ...

    @property
    def dead_letters(self) -> DeadLetters: ...


class Scheduler(Protocol):
    """Runs the work of share-partitions for which no request waits."""

    def save_soon(self, place: SharePartitionKey) -> None: ...

    def archive_soon(self, place: SharePartitionKey) -> None: ...

    def set_timer(self, place: SharePartitionKey, now_ms: int) -> None:
        """Have `SharedPartition.keep_time` called at the partition's next deadline."""
        ...


class SharedPartition:
    """Delivers the records of one partition to the members of one share group."""

    def __init__(
        self,
        context: ShareStateContext,
        place: SharePartitionKey,
        topic: Topic,
        scheduler: Scheduler,
    ) -> None:
        self._scheduler = scheduler
        self._context = context
        self.place = place
        self._topic = topic
        self._lock = asyncio.Lock()
        """This lock is held during requests to the coordinator, so that replies apply in order."""
        self._epoch = -1
        """The leader epoch in which the state was loaded."""
        self._version = 0
        self.needs_check = False
        """Whether the state must be compared with the coordinator's copy before the next delivery.
        An administrator may have changed that copy."""
        self._deliveries = Deliveries(0)
        self._waiters: dict[Callable[[], None], None] = {}

    def __str__(self) -> str:
        return f"share group {self.place.group_id!r} on {self._topic.name}-{self.place.partition}"

    def _rules(self) -> Rules:
        return rules_of(self._context, self.place.group_id)

    def _group_config(self) -> Mapping[str, str]:
        return self._context.image.group_configs.get(self.place.group_id, {})

    @property
    def _is_stable(self) -> bool:
        return (
            self._group_config().get(group_configs.SHARE_ISOLATION, "").lower() == "read_committed"
        )

    # --- members

    def add_waiter(self, callback: Callable[[], None]) -> None:
        """Call `callback` whenever records become available again."""
        self._waiters[callback] = None

    def remove_waiter(self, callback: Callable[[], None]) -> None:
        self._waiters.pop(callback, None)

    def _notify(self, _download: object = None) -> None:
        for callback in tuple(self._waiters):
            callback()

    @property
    def next_deadline_ms(self) -> int | None:
        """The time at which the next lock or delay ends."""
        deadline_ms = self._deliveries.next_deadline_ms
        return deadline_ms if deadline_ms is not None and self._is_current else None

    @property
    def _is_current(self) -> bool:
        """Whether the state is loaded, and the partition has had no election since."""
        view = self._context.partition(self.place.topic_id, self.place.partition)
        return view is not None and view.state.term == self._epoch

    def keep_time(self) -> None:
        """End the locks and delays that are due, and set the timer for the next ones."""
        if self._is_current:
            self._expire(self._rules())
            self._set_timer()

    def _expire(self, rules: Rules) -> None:
        now_ms = self._context.clock.monotonic_ms()
        if self._deliveries.expire(rules, now_ms):
            self._mark_changed()
        if self._deliveries.end_delays(rules, now_ms):
            self._notify()

    def _set_timer(self) -> None:
        self._scheduler.set_timer(self.place, self._context.clock.monotonic_ms())

    def _find_available(self, view: PartitionView, rules: Rules) -> range:
        """Return the offsets from the next available record to the end of the readable log."""
        self._expire(rules)
        self._deliveries.begin_at(view.state.start_offset)
        offset = self._deliveries.next_offset(rules)
        end = view.state.last_stable_offset if self._is_stable else view.state.high_watermark
        return range(end if offset is None else offset, end)

    async def measure(self, view: PartitionView, most: int) -> int:
        """Return the size of the log from the next available record on. Raises KafkaError.

        Records in the object store count as `most` bytes.
        """
        await self._open(view, self.needs_check)
        if not (offsets := self._find_available(view, self._rules())):
            return 0
        if is_remote(view.state, offsets.start):
            return most
        return view.state.committed_bytes(offsets.start, self._is_stable)

    async def acquire(
        self, view: PartitionView, demand: AcquireRequest, max_bytes: int
    ) -> Delivery | None:
        """Acquire the next records for a member; None if there are none. Raises KafkaError."""
        while True:
            await self._open(view, self.needs_check)
            rules, deliveries = self._rules(), self._deliveries
            if not (offsets := self._find_available(view, rules)):
                return None
            offset, end = offsets.start, offsets.stop
            reach = min(deliveries.reach(demand, rules), end - 1)
            batches = await self._read(view, offset, reach, max_bytes, self._is_stable)
            if deliveries is not self._deliveries or deliveries.next_offset(rules) != offset:
                continue  # another request has changed the state while the disk was read
            if not batches:
                return None
            delivery = self._deliver(demand, batches, rules, end)
            if delivery.acquired:
                view.fetched(sum(map(len, delivery.batches)))
                return delivery
            await Pacer().pause()  # there may be many more aborted records to skip

    async def _read(
        self, view: PartitionView, first: int, last: int, max_bytes: int, is_stable: bool
    ) -> list[reading.Batch]:
        """Read batches without waiting for the object store. A download wakes the members."""

        async def read_step(offset: int, size: int) -> list[reading.Batch]:
            if not is_remote(view.state, offset):
                return await reading.read_local(view, offset, size, is_stable)
            remote = self._context.remote_partition(self.place.topic_id, self.place.partition)
            if (download := remote.prefetch(offset)) is not None:
                download.remove_done_callback(self._notify)
                download.add_done_callback(self._notify)
            if offset > first and not remote.is_cached(offset):
                return []  # a failed download must not hold back the records before it
            return reading.read_remote(remote, offset, size, is_stable)

        return await reading.read(read_step, first, last, max_bytes)

    def _deliver(
        self, demand: AcquireRequest, batches: Sequence[reading.Batch], rules: Rules, end: int
    ) -> Delivery:
        """Acquire records for a member, and archive the offsets that cannot be delivered.

        An offset cannot be delivered if compaction has removed its record. With read_committed, the
        records of aborted transactions cannot be delivered either.
        """
        now_ms = self._context.clock.monotonic_ms()
        spans = [Span(one.first, one.last) for one in batches]
        acquired = self._deliveries.acquire(demand, spans, rules, now_ms)
        sent: dict[int, memoryview] = {}
        kept: list[Acquired] = []
        gone: list[Acknowledgement] = []
        for whole in acquired:
            skipped = [one for one in reading.overlapping(batches, whole) if one.is_aborted]
            for part, is_skipped in _cut(whole, skipped):
                needed = [] if is_skipped else list(reading.overlapping(batches, part))
                sent.update((one.first, one.data) for one in needed)
                if needed:
                    kept.append(part)
                else:
                    gone.append(Acknowledgement(part.first, part.last, (Type.GAP,)))
        if gone:
            self._deliveries.acknowledge(demand.member, gone, rules, now_ms)
            self._mark_changed()
        if any(rules.ends_in_letter(one.times) for one in kept):
            self._scheduler.save_soon(self.place)  # for `resume` on the next leader
        self._set_timer()
        following = self._deliveries.next_offset(rules)
        return Delivery(list(sent.values()), kept, following is not None and following >= end)

    async def acknowledge(
        self, view: PartitionView, member: str, given: Sequence[Acknowledgement]
    ) -> None:
        """Apply acknowledgements, and wait until the coordinator stores them. Raises KafkaError."""
        await self._open(view)
        now_ms = self._context.clock.monotonic_ms()
        rules = self._rules()
        self._expire(rules)
        before = self._deliveries.next_offset(rules)
        self._deliveries.acknowledge(member, given, rules, now_ms)
        if self._deliveries.next_offset(rules) != before:
            self._notify()
        self._scheduler.archive_soon(self.place)
        self._set_timer()
        await self._save_for_client()

    async def redrive(self, view: PartitionView, offsets: Sequence[int]) -> None:
        """Deliver finished records again, and wait until that is stored. Raises KafkaError."""
        await self._open_existing(view)
        start, end = view.state.start_offset, view.state.high_watermark
        if missing := [one for one in offsets if not start <= one < end]:
            raise KafkaError(
                ErrorCode.OFFSET_OUT_OF_RANGE, f"offset {missing[0]} is not in the log"
            )
        self._deliveries.redrive(offsets, self._rules())
        self._notify()
        await self._save_for_client()

    async def _save_for_client(self) -> None:
        try:
            await self.save()
        except asyncio.CancelledError:  # the client has disconnected
            self._scheduler.save_soon(self.place)
            raise

    def release(self, member: str) -> None:
        """Release the records of a member whose session has ended."""
        if self._deliveries.release(member, self._rules(), self._context.clock.monotonic_ms()):
            self._set_timer()
            self._mark_changed()

    def _mark_changed(self) -> None:
        self._scheduler.save_soon(self.place)
        self._scheduler.archive_soon(self.place)
        self._notify()

    # --- dead letters

    @property
    def needs_dead_letters(self) -> bool:
        """Whether records wait for `archive_next`. After a new election, the next leader finds
        these records in the stored state."""
        return bool(self._deliveries.failed()) and self._is_current

    async def resume(self, view: PartitionView) -> None:
        """Continue with the dead letters of the stored state. Raises KafkaError."""
        await self._open_existing(view)
        self._deliveries.time_last_attempts(self._rules(), self._context.clock.monotonic_ms())
        self._set_timer()

    async def archive_next(self) -> None:
        """Write one batch of dead letters, and archive their records. Raises KafkaError.

        The failures are saved first, so that a record with a dead letter is never delivered again.
        The records are archived last, so that a crash can repeat a dead letter but not lose it.
        """
        deliveries = self._deliveries
        failures = await self._read_failures(deliveries)
        if not failures.ranges or deliveries is not self._deliveries:
            return
        last = failures.ranges[-1].last
        # A group that reads its own dead letters would otherwise multiply them without end.
        if (topic := self._rules().dead_letter_topic) not in ("", self._topic.name):
            await self.save()
            last = await self._context.dead_letters.write(topic, failures)
        deliveries.archive(failures.ranges, last)
        self._notify()
        await self.save()

    async def _read_failures(self, deliveries: Deliveries) -> Failures:
        """Return the first failed records, with their batches if the group copies records."""
        failed = deliveries.failed()
        group_id, topic_id, partition = self.place
        failures = Failures(group_id, self._topic.name, topic_id, partition, failed)
        copies = self._group_config().get(group_configs.DEAD_LETTER_COPY, "").lower() == "true"
        if not (failed and copies and self._rules().dead_letter_topic):
            return failures
        view = lookup.find_leader(self._context, self._topic, self.place.partition)
        first, last = max(failed[0].first, view.state.start_offset), failed[-1].last
        batches = await self._read(view, first, last, MAX_COPY_BYTES, is_stable=False)
        if batches:
            last = batches[-1].last
        elif first <= last and first < view.state.local_start_offset:
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, f"offset {first} is not downloaded yet")
        read = [replace(one, last=min(one.last, last)) for one in failed if one.first <= last]
        return failures._replace(ranges=read, originals=[bytes(one.data) for one in batches])

    # --- the coordinator

    async def _open(self, view: PartitionView, needs_check: bool = False) -> None:
        """Load the state from the coordinator, once per leader epoch or when a check is due."""
        if self._epoch == view.state.term and not needs_check:
            return
        async with self._lock:
            epoch = view.state.term
            if self._epoch == epoch and not self.needs_check:
                return
            state = await self._load(epoch, await self._first_offset(view, may_wait=False))
            if state.start == UNKNOWN_START:
                state = await self._load(epoch, await self._first_offset(view, may_wait=True))
            self.needs_check = False
            if (epoch, state.version) != (self._epoch, self._version):
                self._take(state, epoch)

    async def _open_existing(self, view: PartitionView) -> None:
        """Load the current state, but create none. Raises KafkaError."""
        if (await self._load(view.state.term, UNKNOWN_START)).start == UNKNOWN_START:
            raise KafkaError(ErrorCode.INVALID_RECORD_STATE, f"{self} has no start offset")
        self.needs_check = True
        await self._open(view, needs_check=True)

    async def _load(self, epoch: int, first_offset: int) -> ShareState:
        return await self._context.share_states.send(
            OpenShareState(
                self.place.group_id,
                self._topic.name,
                self._topic.id,
                self.place.partition,
                epoch,
                first_offset,
                is_check=self._epoch == epoch,
            )
        )

    def _take(self, state: ShareState, epoch: int) -> None:
        try:
            self._deliveries = Deliveries(state.start, state.deliveries)
        except ValueError:  # unknown, newer format: redeliver from the start offset
            self._deliveries = Deliveries(state.start)
        self._version, self._epoch = state.version, epoch
        self._scheduler.archive_soon(self.place)
        self._notify()

    async def save(self) -> None:
        """Persist the state. Raises KafkaError.

        After an error, the records whose acknowledgements were not saved are delivered again.
        """
        clock, deliveries = self._context.clock, self._deliveries
        async with self._lock:
            ends_ms = clock.monotonic_ms() + COORDINATOR_TIMEOUT_MS
            while True:
                if self._epoch == -1 or deliveries is not self._deliveries:
                    raise KafkaError(
                        ErrorCode.FENCED_STATE_EPOCH,
                        "cannot save the group's state, because the state had to be reloaded",
                    )
                state = SaveShareState(
                    self.place.group_id,
                    self._topic.name,
                    self._topic.id,
                    self.place.partition,
                    self._epoch,
                    self._version,
                    deliveries.start,
                    deliveries.encode(),
                )
                try:
                    await self._context.share_states.send(state)
                except KafkaError as error:
                    if error.code in RETRIABLE_ERRORS and clock.monotonic_ms() < ends_ms:
                        await asyncio.sleep(RETRY_MS / 1000)
                        continue
                    self._epoch = -1
                    self._notify()
                    raise
                return

    async def _first_offset(self, view: PartitionView, may_wait: bool) -> int:
        """Return the start offset for a group that has never consumed this partition.

        Without `may_wait`, the result is `UNKNOWN_START` if it may depend on the object store.
        """
        reset = self._group_config().get(group_configs.SHARE_RESET, "latest").lower()
        if reset == "earliest":
            return view.state.start_offset
        if reset.startswith("by_duration:"):
            since_ms = self._context.clock.wall_ms() - _duration_ms(reset.partition(":")[2])
            wait_ms = self._context.settings.remote_fetch_max_wait_ms
            search = TimeLookup(self._context, view, self.place[1:], wait_ms)
            if search.may_need_store and not may_wait:
                return UNKNOWN_START
            end = view.state.high_watermark
            found = await search.offset_for_time(since_ms)
            return end if found is None else found[0]
        return view.state.high_watermark


def _cut(whole: Acquired, skipped: Sequence[reading.Batch]) -> Iterator[tuple[Acquired, bool]]:
    """Split the offset range `whole` at the skipped batches; yield (range, is_skipped) pairs."""
    at = whole.first
    for one in skipped:
        first, last = max(whole.first, one.first), min(whole.last, one.last)
        if at < first:
            yield Acquired(at, first - 1, whole.times), False
        yield Acquired(first, last, whole.times), True
        at = last + 1
    if at <= whole.last:
        yield Acquired(at, whole.last, whole.times), False


def _duration_ms(text: str) -> int:
    """Convert a validated ISO 8601 duration, such as P1DT2H, to milliseconds."""
    numbers = {unit: int(number) for number, unit in re.findall(r"(\d+)([a-z])", text)}
    span = datetime.timedelta(
        days=numbers.get("d", 0),
        hours=numbers.get("h", 0),
        minutes=numbers.get("m", 0),
        seconds=numbers.get("s", 0),
    )
    return int(span.total_seconds() * 1000)
