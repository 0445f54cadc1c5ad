"""The state that a partition derives from its log: producer sequence numbers and transactions.

The replica calls `record` after an append, `rollback` after a truncation, and `settle` when entries
are committed and on disk.

The settled index is the last index that is committed and on disk. `snapshot` returns the state as
of that index. This state is stored in every checkpoint of the log, because retention deletes the
entries that the state was derived from. The state is also part of the snapshots for followers.

`record_run` applies a whole run of batches (`wire.notable_batches`). The state inside a run is
unknown, so `round_down` moves an index back to the start of its run.

While the native extension appends to a log, Python seldom reads the tables. `record_summary`
therefore only keeps the extension's batches, of which each further summary makes most redundant.
The properties `sequences` and `transactions` apply the remaining ones before they return a table.

The snapshot has three formats. Format 1 is a list of producers. It is written as long as the
partition has no transactions and no reset (`sequence_resets`). Format 2 begins with its format
number. So does format 3, which only mirrored partitions have: it holds their last mark
(`mirror_mark`) and a snapshot of another format.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from quorate_broker.core.partition.mirror_mark import NO_MARK, IndexedMark, Marks, Phase
from quorate_broker.core.partition.producers import (
    NO_EXPIRY_MS,
    Producer,
    ProducerTable,
    Written,
)
from quorate_broker.core.partition.sequence_resets import NO_RESET, Reset, Resets
from quorate_broker.core.partition.transaction_table import (
    NONE_OPEN,
    AbortedTransaction,
    TransactionalProducer,
    TransactionTable,
)
from quorate_broker.core.wire import batch, transaction_marker
from quorate_broker.core.wire.batch import BatchHeader
from quorate_broker.core.wire.ranges import Run
from quorate_broker.core.wire.schema import Buffer

if TYPE_CHECKING:
    from quorate_native import ProducerBatches

MAX_UNAPPLIED = 1_000
"""The number of summarized batches that may wait for a reader. Applying them takes about 4 ms."""
_UNAPPLIED_BYTES = 100
_EMPTY_LIST = b"\x90"
_WITH_TRANSACTIONS = b"\x02"
"""The first byte of format 2. No msgpack list begins with this byte."""
_WITH_MARK = b"\x03"


class _Contents(msgspec.Struct, frozen=True, array_like=True):
    """The contents of format 2, after its first byte."""

    sequences: msgspec.Raw
    producers: list[TransactionalProducer]
    aborted: list[AbortedTransaction]
    reset: Reset = NO_RESET


class ProducerState(NamedTuple):
    """The state of one producer on a partition, for admin tools."""

    producer_id: int
    epoch: int
    last_sequence: int
    """The last sequence number, or -1 if the producer has written nothing in this epoch."""
    coordinator_epoch: int
    """The coordinator epoch of the last marker, or -1 if there was none."""
    first_offset: int
    """The first offset of the producer's open transaction, or -1."""
    last_offset: int
    """The last offset of the producer's last batch or marker."""


class DerivedState:
    """The producer table and the transaction table of one partition."""

    def __init__(self, settled_index: int = -1, snapshot: bytes = b"") -> None:
        """Loads the state as of `settled_index`. Raises ValueError for an invalid snapshot."""
        self._sequences = ProducerTable(settled_index)
        self._transactions = TransactionTable()
        self._unapplied: ProducerBatches | None = None
        """The summarized batches that the tables lack."""
        self.marks = Marks()
        self.is_full = False
        """Whether a leader refuses the batches of unknown producers."""
        self.forgotten = 0
        """How many producers have expired so far."""
        self.report_change: Callable[[], None] = lambda: None
        """Called whenever `size_bytes` may have changed."""
        self._settled = settled_index
        self._runs: list[tuple[int, int]] = []
        """The last and the first index of each run with producers that is not settled."""
        if snapshot:
            self.begin(settled_index, snapshot)

    @property
    def sequences(self) -> ProducerTable:
        if self._unapplied is not None:
            self._apply_summaries(self._unapplied)
        return self._sequences

    @property
    def resets(self) -> Resets:
        return self._sequences.resets

    @property
    def transactions(self) -> TransactionTable:
        if self._unapplied is not None:
            self._apply_summaries(self._unapplied)
        return self._transactions

    @property
    def transactions_to_read(self) -> TransactionTable:
        """Like `transactions`, for a fetch. It does not wait for the batches of other producers."""
        if self._unapplied is not None and self._unapplied.may_have_transactions():
            return self.transactions
        return self._transactions

    def begin(self, settled_index: int, snapshot: bytes) -> None:
        """Replace the state with a snapshot. After a ValueError the state is unchanged."""
        mark = NO_MARK
        if snapshot.startswith(_WITH_MARK):
            mark, snapshot = _marked_decoder.decode(memoryview(snapshot)[len(_WITH_MARK) :])
        contents = _Contents(msgspec.Raw(snapshot), [], [])
        if snapshot.startswith(_WITH_TRANSACTIONS):
            contents = _decoder.decode(memoryview(snapshot)[len(_WITH_TRANSACTIONS) :])
        self.sequences.begin(settled_index, bytes(contents.sequences), contents.reset)
        self.transactions.begin(contents.producers, contents.aborted)
        self.marks = Marks(mark)
        self._runs = []
        self._settled = settled_index
        self.report_change()

    def check(self, header: BatchHeader) -> Written | None:
        """Returns the earlier batch that this batch duplicates, or None if it is new.

        Raises KafkaError.
        """
        self.transactions.check(header)
        return self.sequences.check(header)

    def check_marker(
        self, marker: transaction_marker.TransactionMarker, version: int
    ) -> int | None:
        """See `TransactionTable.check_marker`. A fenced log treats the marker as a duplicate,
        unless the log is closed and the marker ends an open transaction."""
        if self.marks.is_fenced:
            known = self.transactions.find(marker.producer_id)
            if known is None or self.marks.last.phase is Phase.COPYING:
                return self.marks.index
            if known.first_offset == NONE_OPEN:
                return known.last_index
        return self.transactions.check_marker(marker, version)

    def record(self, header: BatchHeader, data: Buffer, base_offset: int, last_index: int) -> None:
        """Applies an appended entry, on a leader or a follower, without validating it."""
        if header.producer_id < 0:
            if header.last_offset_delta < 0:
                entry = batch.parse_internal(data)
                self.record_internal(entry.kind, entry.content, last_index)
            return
        self.report_change()
        if header.is_control:
            marker = transaction_marker.parse_usual(header, data, 0)
            marker = marker or transaction_marker.parse(data)
            if marker is not None:
                self.transactions.end(marker, base_offset, last_index)
            return
        if header.base_sequence >= 0:  # a coordinator's batches have no sequence numbers
            self.sequences.record(header, base_offset, last_index)
        if header.is_transactional:
            self.transactions.record(header, base_offset, last_index)

    def record_run(self, run: Run, first_index: int) -> None:
        """Like `record`, for a run whose walk has listed the producers."""
        positions = (0,) if run.is_internal else run.notable
        if run.has_transactions and self.transactions.has_open_ahead(
            run.base_offset, run.next_offset
        ):
            # That transaction needs its marker, even if it is not notable.
            positions = [at for at, _ in batch.headers(run.data)]
        for at in positions:
            header = batch.parse_header(run.data, at)
            last_index = first_index + max(0, header.last_offset - run.base_offset)
            self.record(header, run.data[at : at + header.size], header.base_offset, last_index)
        if run.notable and run.batches > 1:
            self._runs.append((first_index + run.indexes - 1, first_index))

    def record_summary(self, batches: ProducerBatches, last_index: int) -> None:
        """Like `record`, for the entries up to `last_index`, which must be committed and synced.
        They are settled at once, because the state in between is unknown."""
        if self._unapplied is None:
            self._unapplied = batches
        else:
            self._unapplied.extend(batches)
        self.settle(last_index)
        self.report_change()
        if self._unapplied.estimate_len() > MAX_UNAPPLIED:
            self._apply_summaries(self._unapplied)

    def _apply_summaries(self, batches: ProducerBatches) -> None:
        self._unapplied = None
        for last_index, data in batches.to_list():
            header = batch.parse_header(data)
            self.record(header, data, header.base_offset, last_index)
        self._settle_tables()

    def round_down(self, index: int) -> int:
        """Returns the greatest index up to `index` at which the state is known."""
        if not self._runs:
            return index
        number = bisect_left(self._runs, (index + 1,))
        return min(index, self._runs[number][1] - 1) if number < len(self._runs) else index

    def has_run_after(self, index: int) -> bool:
        return bool(self._runs) and self._runs[-1][0] > index

    def record_internal(self, kind: batch.InternalKind, content: bytes, index: int) -> None:
        if kind is batch.InternalKind.MIRROR:
            self.marks.settle(self._settled)
            self.marks.record(index, content)
        elif kind is batch.InternalKind.SEQUENCE_RESET:
            self.sequences.resets.record(index, content)

    def describe_producers(self, offset_of: Callable[[int], int]) -> list[ProducerState]:
        """Describes all producers. `offset_of` converts a log index to an offset."""
        found = []
        numbered = self.sequences.producers()
        transactional = self.transactions.producers
        for producer_id in numbered.keys() | transactional.keys():
            batches = numbered.get(producer_id, Producer(-1, ()))
            in_transactions = transactional.get(producer_id) or TransactionalProducer(
                producer_id, -1, NONE_OPEN, -1, -1
            )
            epoch = max(batches.epoch, in_transactions.epoch)
            last = batches.batches[-1] if batches.batches else None
            found.append(
                ProducerState(
                    producer_id,
                    epoch,
                    last.last_sequence if last is not None and batches.epoch == epoch else -1,
                    in_transactions.coordinator_epoch,
                    in_transactions.first_offset,
                    max(last.last_offset if last else -1, offset_of(in_transactions.last_index)),
                )
            )
        return found

    def rollback(self, index: int) -> None:
        """Undoes the entries after `index`, which `round_down` must have returned."""
        assert index == self.round_down(index), "the state inside a run is unknown"
        del self._runs[bisect_left(self._runs, (index + 1,)) :]
        self.sequences.rollback(index)
        self.transactions.rollback(index)
        self.marks.rollback(index)

    def settle(self, index: int) -> None:
        """Records that no entry up to `index` can be truncated any more."""
        if (index := self.round_down(index)) <= self._settled:
            return
        del self._runs[: bisect_left(self._runs, (index + 1,))]
        self._settled = index
        if self._unapplied is None:  # a table must get its entries before they are settled
            self._settle_tables()

    def _settle_tables(self) -> None:
        self._sequences.settle(self._settled)
        self._transactions.settle(self._settled)

    def count_producers(self) -> int:
        """The entries of both tables, without those that summaries will add."""
        return len(self._sequences) + len(self._transactions)

    @property
    def size_bytes(self) -> int:
        """The memory of the producers in both tables, and of the summaries."""
        unapplied = self._unapplied.estimate_len() if self._unapplied else 0
        in_tables = self._sequences.size_bytes + self._transactions.size_bytes
        return in_tables + unapplied * _UNAPPLIED_BYTES

    def apply_summaries(self) -> None:
        """Adds the summarized batches to the tables, where they take less memory."""
        if self._unapplied is not None:
            self._apply_summaries(self._unapplied)

    def record_age(self, now_ms: int, after_ms: int) -> None:
        """See `ProducerTable.record_age`."""
        self._sequences.record_age(now_ms, after_ms)

    def find_expiry_ms(self, after_ms: int) -> int:
        """Returns the earliest time at which `expire` may drop a producer."""
        return self._sequences.find_expiry_ms(after_ms) if self.count_producers() else NO_EXPIRY_MS

    def expire(self, now_ms: int, after_ms: int) -> bool:
        """Drop the producers that were inactive for `after_ms` by this broker's clock. Returns
        whether there were any."""
        sequences = self.sequences
        before = self.count_producers()
        sequences.expire(now_ms, after_ms)
        self.transactions.expire(sequences.old_index)
        self.forgotten += before - self.count_producers()
        if self.count_producers() == before:
            return False
        self.report_change()
        return True

    def snapshot(self) -> bytes:
        """The state as of the settled index."""
        self.marks.settle(self._settled)
        if self.marks.settled is NO_MARK:
            return self._encode_tables()
        return _WITH_MARK + _encoder.encode((self.marks.settled, self._encode_tables()))

    def _encode_tables(self) -> bytes:
        sequences = self.sequences.snapshot()
        producers, aborted = self.transactions.snapshot()
        contents: tuple[object, ...] = msgspec.Raw(sequences), msgspec.Raw(producers), aborted
        if (reset := self.resets.find(self._settled)) != NO_RESET:
            contents += (reset,)
        elif producers == _EMPTY_LIST and not aborted:
            return sequences
        return _WITH_TRANSACTIONS + _encoder.encode(contents)


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(_Contents)
_marked_decoder = msgspec.msgpack.Decoder(tuple[IndexedMark, bytes])
