"""Reads and verifies a large part of a sealed segment in a disk thread, for an upload.

As with any `prefetch`, an invalid batch proves no corruption, and the extract is then simply empty.
`LogView.read`, on the event loop, can find out what is wrong.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass

from quorate_broker.core.log.segments.prefetch import Prefetch
from quorate_broker.core.wire import batch


@dataclass(slots=True)
class Extract:
    """Call `run` in a disk thread, then pass the extract to `LogView.finish_extract`."""

    location: Prefetch
    offset: int
    """The first offset that has not been extracted yet."""
    end_offset: int

    def run(self) -> list[batch.Buffer]:
        """Returns runs of consecutive batches, without Raft's internal entries."""
        with suppress(OSError):
            self.location.run()
        found = self.location.found
        self.location.found = []
        runs = []
        for whole in found:
            entry = whole.cut(self.offset, len(whole.data), self.end_offset)
            if entry.base_offset != self.offset or entry.next_offset > self.end_offset:
                break
            if not entry.is_internal:
                runs.append(entry.data)
            self.offset = entry.next_offset
        # A view keeps all that was read in memory, so copy the runs if much of it is unused.
        read_bytes = min(self.location.max_bytes, self.location.end)
        is_dense = 4 * sum(map(len, runs)) >= 3 * read_bytes
        return [run if is_dense else bytes(run) for run in runs]
