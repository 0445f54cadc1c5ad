"""Selects the few batches of a run that determine the state of its producers and transactions.

Applying only these batches to `partition.derived_state` gives the same state, at the end of the
run, as applying all of them. For each producer, they are:

- the last five batches with sequence numbers, and the last transactional batch,
- the first batch of each transaction or epoch, and each marker.

A committed transaction is left out completely if a later one replaces its effect on the producer,
and no transaction was aborted while it was open. The state *inside* a run is therefore unknown.
"""

from __future__ import annotations

from collections import defaultdict, deque
from dataclasses import dataclass, field

from quorate_broker.core.wire import transaction_marker
from quorate_broker.core.wire.batch import BatchHeader

WINDOW = 5
"""The number of a producer's most recent batches whose retries are recognized as duplicates."""


@dataclass(slots=True)
class _Producer:
    """The positions of one producer's batches."""

    window: deque[int] = field(default_factory=lambda: deque(maxlen=WINDOW))
    last_transactional: int | None = None
    open_epoch: int | None = None
    is_after_marker: bool = False
    begun: int | None = None
    """The first batch of a transaction that certainly began in this run."""
    earlier_aborts: int = 0
    commits: list[tuple[int, int]] = field(default_factory=list)
    """The first batch and the marker of each commit that no abort overlaps."""


class NotableBatches:
    """Call `note` for each batch that has a producer, and then `finish`."""

    def __init__(self) -> None:
        self._producers: dict[int, _Producer] = defaultdict(_Producer)
        self._aborts = 0
        self._notable: set[int | None] = set()

    def note(self, header: BatchHeader, data: memoryview, at: int) -> None:
        producer = self._producers[header.producer_id]
        if header.is_control:
            self._end(producer, transaction_marker.parse_usual(header, data, at), at)
            return
        if header.base_sequence >= 0:
            producer.window.append(at)
        if not header.is_transactional:
            return
        producer.last_transactional = at
        if producer.is_after_marker:
            producer.begun = at
            producer.earlier_aborts = self._aborts
        elif producer.open_epoch != header.producer_epoch:
            self._notable.update((producer.begun, at))
            producer.begun = None
        producer.open_epoch = header.producer_epoch
        producer.is_after_marker = False

    def _end(
        self, producer: _Producer, marker: transaction_marker.TransactionMarker | None, at: int
    ) -> None:
        if marker is None or not marker.committed:
            self._aborts += 1
        if producer.begun is not None and producer.earlier_aborts == self._aborts:
            producer.commits.append((producer.begun, at))
        else:
            self._notable.update((producer.begun, at))
        producer.begun = None
        producer.open_epoch = None
        producer.is_after_marker = marker is not None

    def finish(self) -> list[int]:
        """Returns the positions of the notable batches, in ascending order."""
        for producer in self._producers.values():
            self._notable.update(
                producer.window,
                (producer.last_transactional, producer.begun),
                *producer.commits[-1:],
            )
            if producer.window:
                self._notable.update(
                    *(both for both in producer.commits if both[1] > producer.window[0])
                )
        return sorted(at for at in self._notable if at is not None)
