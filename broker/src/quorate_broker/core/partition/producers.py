"""The state of a partition's idempotent producers: the last five batches of each.

A producer gives its records sequence numbers. A batch that continues the sequence is new. A
repetition of one of the last five batches is a duplicate, and is answered with the original's
offsets. Any other batch is out of order. The table is built from the log, and is rolled back when
the log is truncated: `record` saves the state that it replaces, `rollback` restores that state, and
`settle` drops the undo entries of batches that can no longer be truncated. `snapshot` returns the
table as of the settled index (the last index that is committed and synced), for use in a
checkpoint.

Each replica expires inactive producers independently, because the timestamps in the log come from
clients and cannot be trusted. A leader may therefore know a producer that the next leader does not.
A replica counts the idle time from its own start at the earliest.

An unknown producer may begin with any sequence number (KIP-360), subject to the rules in
`first_batches`. A client that gets "out of order" bumps its epoch and resends its in-flight batches
to all partitions, even batches that were already appended. That error must therefore be rare: see
`SequenceGapError`.

Source: Kafka's ProducerStateManager and ProducerAppendInfo (five batches: KIP-98).
"""

from __future__ import annotations

from collections import deque
from itertools import islice, takewhile
from typing import Annotated, NamedTuple

import msgspec

from quorate_broker.core.partition import cold_producers
from quorate_broker.core.partition.sequence_resets import NO_RESET, Reset, Resets
from quorate_broker.core.wire.batch import BatchHeader
from quorate_broker.core.wire.notable_batches import WINDOW as WINDOW
from quorate_broker.shared.errors import ErrorCode, KafkaError

HOT_BYTES = 180
"""The memory of a producer that is not among the `cold_producers`."""
NO_EXPIRY_MS = 1 << 62
_AGES = 24
"""A table tells so many ages apart, so a producer may stay a 24th longer than it has to."""
_SEQUENCES = 1 << 31


class SequenceGapError(KafkaError):
    """The sequence number is too high, because earlier batches are still in flight or were just
    rejected.

    If an earlier batch was rejected, the producer automatically retries it and all later batches.
    While such retries are likely, the replica reports this error as NOT_LEADER_OR_FOLLOWER instead
    of OUT_OF_ORDER_SEQUENCE_NUMBER. The latter makes librdkafka bump its producer epoch and assign
    new sequence numbers to its pending batches, including those for other partitions. Those
    partitions could then store a retried batch twice.
    """


class UnknownProducerError(KafkaError):
    """The producer is unknown and its sequence number is not 0; see `first_batches`."""


class Written(NamedTuple):
    """A batch that a producer has written. Sequence numbers wrap from 2^31 - 1 to 0."""

    first_sequence: int
    last_sequence: int
    base_offset: int
    last_offset: int
    last_index: int


class Producer(NamedTuple):
    """The state of a producer id: its epoch and its last batches, oldest first."""

    epoch: int
    batches: tuple[Written, ...]

    @property
    def next_sequence(self) -> int:
        return (self.batches[-1].last_sequence + 1) % _SEQUENCES


_LAST_INDEX = Written._fields.index("last_index")
_Entry = tuple[int, int, Annotated[list[Written], msgspec.Meta(max_length=WINDOW)]]
_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(_Entry)
_plain_decoder = msgspec.msgpack.Decoder(tuple[int, int, list[list[int]]])
_list_decoder = msgspec.msgpack.Decoder(list[msgspec.Raw])


class ProducerTable:
    """Producers of one partition, least recently active first.

    The table keeps each producer in its encoded form, which needs only a quarter of the memory, and
    which a snapshot can copy. All but the most recent ones are among the `cold_producers`. A
    producer whose batch may still be truncated is never cold.

    The batches before the last of the `resets` do not count, and a producer without a later one is
    unknown. They stay in the table, because a truncation may remove the reset.
    """

    def __init__(self, settled_index: int = -1, snapshot: bytes = b"") -> None:
        """Loads the table as of `settled_index`. Raises ValueError for an invalid snapshot."""
        self._packed: dict[int, bytes] = {}
        self._cold = cold_producers.ColdProducers()
        self._undo: deque[tuple[int, int, bytes | None]] = deque()
        self._settled = settled_index
        self._ages: deque[tuple[int, int]] = deque()
        """Pairs of a time and the settled index at that time. They show how old a batch is."""
        self._old_index = -1
        """Producers without a batch after this index may expire."""
        self.resets: Resets
        self.begin(settled_index, snapshot)

    def begin(self, settled_index: int, snapshot: bytes, reset: Reset = NO_RESET) -> None:
        """Replace the table with a snapshot. After a ValueError the table is unchanged."""
        entries = _list_decoder.decode(snapshot) if snapshot else []
        cold = cold_producers.ColdProducers()
        for entry in entries[: -cold_producers.HOT_PRODUCERS]:
            cold.add(_decoder.decode(entry)[0], bytes(entry), _read_last_index(bytes(entry)))
        recent = entries[-cold_producers.HOT_PRODUCERS :]
        self._packed = {_decoder.decode(entry)[0]: bytes(entry) for entry in recent}
        self._cold = cold
        self.resets = Resets(reset)
        self._undo.clear()
        self._settled = settled_index
        self._ages.clear()
        self._old_index = -1

    def __len__(self) -> int:
        return len(self._packed) + self._cold.count

    @property
    def size_bytes(self) -> int:
        return len(self._packed) * HOT_BYTES + self._cold.size_bytes

    def producers(self) -> dict[int, Producer]:
        """Returns all producers by id."""
        entries = (*self._cold, *self._packed.values())
        every = ((_decoder.decode(entry)[0], self._unpack(entry)) for entry in entries)
        return {producer_id: one for producer_id, one in every if one is not None}

    def list_recent_ids(self) -> list[int]:
        """The ids of the producers that are not cold, the least recently active first."""
        return list(self._packed)

    @property
    def highest_cold_id(self) -> int:
        """No producer that `list_recent_ids` leaves out has a higher id."""
        return self._cold.highest_id

    def find(self, producer_id: int) -> Producer | None:
        """Returns the state of a producer, or None if it is unknown."""
        packed = self._packed.get(producer_id) or self._cold.find(producer_id)
        return None if packed is None else self._unpack(packed)

    def _unpack(self, entry: bytes) -> Producer | None:
        _, epoch, batches = _decoder.decode(entry)
        first_offset = self.resets.last.offset
        if batches and batches[0].base_offset < first_offset:
            batches = [one for one in batches if one.base_offset >= first_offset]
            if not batches:
                return None
        return Producer(epoch, tuple(batches))

    def check(self, header: BatchHeader) -> Written | None:
        """Returns the earlier batch that this batch duplicates, or None. Raises KafkaError."""
        known = self.find(header.producer_id)
        if known is None:
            if header.base_sequence != 0:
                raise UnknownProducerError(ErrorCode.NOT_LEADER_OR_FOLLOWER, _numbers(header, 0))
            return None
        if header.producer_epoch < known.epoch:
            raise KafkaError(
                ErrorCode.INVALID_PRODUCER_EPOCH,
                f"producer epoch {header.producer_epoch}, but {known.epoch} is current",
            )
        if header.producer_epoch > known.epoch:
            if header.base_sequence != 0:
                raise _gap(header, 0)
            return None
        for written in known.batches:
            if (written.first_sequence, written.last_sequence) == (
                header.base_sequence,
                header.last_sequence,
            ):
                return written
        expected = known.next_sequence
        ahead = (header.base_sequence - expected) % _SEQUENCES
        if 0 < ahead < _SEQUENCES // 2:
            raise _gap(header, expected)
        if ahead:
            raise KafkaError(ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, _numbers(header, expected))
        return None

    def record(self, header: BatchHeader, base_offset: int, last_index: int) -> None:
        """Applies an appended batch, on a leader or a follower, without validating it.

        A snapshot from the leader may already include batches that this log receives later. Those
        batches are skipped.
        """
        producer_id = header.producer_id
        before = self._packed.get(producer_id)
        if before is None and (before := self._cold.pop(producer_id)) is not None:
            self._packed[producer_id] = before
        kept: list[list[int]] = []
        if before is not None:
            _, epoch, batches = _plain_decoder.decode(before)
            if batches and last_index <= batches[-1][_LAST_INDEX]:
                return
            if epoch == header.producer_epoch:
                kept = batches[1 - WINDOW :]
            del self._packed[producer_id]
        last_offset = base_offset + header.last_offset_delta
        written = header.base_sequence, header.last_sequence, base_offset, last_offset, last_index
        entry = producer_id, header.producer_epoch, (*kept, written)
        self._packed[producer_id] = _encoder.encode(entry)
        self._undo.append((last_index, producer_id, before))

    def rollback(self, index: int) -> None:
        """Undoes the batches after `index`, which were truncated from the log."""
        assert index >= self._settled, "settled entries must not be truncated"
        self.resets.rollback(index)
        undo = self._undo
        while undo and undo[-1][0] > index:
            _, producer_id, before = undo.pop()
            del self._packed[producer_id]
            if before is not None:
                self._packed[producer_id] = before

    def settle(self, index: int) -> None:
        """Records that no entry up to `index` can be truncated any more."""
        if index <= self._settled:
            return
        self._settled = index
        undo = self._undo
        while undo and undo[0][0] <= index:
            undo.popleft()
        if len(self._packed) > cold_producers.HOT_PRODUCERS + cold_producers.SPARE_PRODUCERS:
            self._cool()

    def _cool(self) -> None:
        """Makes the least recently active producers cold, as far as their batches are settled."""
        before = len(self._packed)
        cooled = []
        for producer_id, entry in islice(
            self._packed.items(), before - cold_producers.HOT_PRODUCERS
        ):
            if (last_index := _read_last_index(entry)) > self._settled:
                break
            self._cold.add(producer_id, entry, last_index)
            cooled.append(producer_id)
        for producer_id in cooled:
            del self._packed[producer_id]
        if 2 * len(self._packed) < before:  # a dict does not shrink when its keys are deleted
            self._packed = dict(self._packed)

    @property
    def old_index(self) -> int:
        """Producers with no batch after this index are inactive, as of the last `expire`."""
        return self._old_index

    def record_age(self, now_ms: int, after_ms: int) -> None:
        """Records that the settled batches were written by now."""
        ages = self._ages
        if self._settled <= (ages[-1][1] if ages else self._old_index):
            return
        step_ms = max(1, after_ms // _AGES)
        if ages and ages[-1][0] // step_ms == now_ms // step_ms:
            ages.pop()
        ages.append((now_ms, self._settled))

    def find_expiry_ms(self, after_ms: int) -> int:
        """Returns the earliest time at which `expire` may drop a producer."""
        return self._ages[0][0] + after_ms if self._ages else NO_EXPIRY_MS

    def expire(self, now_ms: int, after_ms: int) -> None:
        """Drop the producers that were inactive for `after_ms` by this broker's clock."""
        self.record_age(now_ms, after_ms)
        ages = self._ages
        while ages and ages[0][0] <= now_ms - after_ms:
            self._old_index = ages.popleft()[1]
        self._cold.expire(self._old_index, _read_last_index)
        old = takewhile(lambda it: _read_last_index(it[1]) <= self._old_index, self._packed.items())
        for producer_id, _ in list(old):
            del self._packed[producer_id]

    def snapshot(self) -> bytes:
        """Returns the encoded table as of the settled index."""
        earlier = {producer_id: before for _, producer_id, before in reversed(self._undo)}
        settled = (self._packed | earlier).values()
        return self._cold.encode_with([msgspec.Raw(one) for one in settled if one is not None])


def _read_last_index(entry: bytes) -> int:
    batches = _plain_decoder.decode(entry)[2]
    return batches[-1][_LAST_INDEX] if batches else -1


def _gap(header: BatchHeader, expected: int) -> SequenceGapError:
    code = ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
    return SequenceGapError(code, _numbers(header, expected))


def _numbers(header: BatchHeader, expected: int) -> str:
    return (
        f"sequence number {header.base_sequence} of producer {header.producer_id}, "
        f"expected {expected}"
    )
