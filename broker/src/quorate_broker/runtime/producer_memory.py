"""Keeps the producers' state of all replicas within its share of the memory.

The replicas that know the most producers forget their least recently active ones, so the topics of
other applications keep theirs. A forgotten producer's retry would be stored twice, so a producer
stays for at least `RETRY_S` after its last batch. If that leaves too many, the partition refuses
new producers with an error that they retry. Next: `partition.producers`.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Iterable

from quorate_broker.core.partition.partition import Partition
from quorate_broker.shared import pacing

log = logging.getLogger("quorate_broker.memory_watch")

LEAST_PRODUCERS = 100
"""The number of producers that a replica may always remember, however short memory is."""
MOST_PRODUCERS = 20_000
"""The number of producers beyond which a replica forgets idle ones, even with ample memory."""
RETRY_S = 360
"""How long a producer may still retry its last batch. By default, the Java client gives up a batch
after 120 s, and librdkafka after 300 s."""
_MARK_S = 30
_ESTIMATED_PARTS = 16
"""Beyond this part of the share, the replicas apply their summaries, so the counts are exact."""


def choose_cap(counts: Iterable[int], most: int) -> int | None:
    """Returns the highest cap on each count that keeps their sum within `most`, or None if the sum
    needs no cap."""
    ordered = sorted(counts)
    left = most
    for done, count in enumerate(ordered):
        even = left // (len(ordered) - done)
        if count > max(even, LEAST_PRODUCERS):
            return max(even, LEAST_PRODUCERS)
        left -= count
    return None


class _History:
    """What was seen of a replica since it has had more than `LEAST_PRODUCERS`."""

    def __init__(self, count: int) -> None:
        self._marks: deque[tuple[float, int]] = deque()
        """Pairs of a time and the commit index at that time."""
        self.old_index = -1
        """The entries up to this index are older than `RETRY_S`."""
        self.least = count
        """The lowest count. The producers that a start has loaded have no known age, and must not
        keep new ones out."""

    def record(self, now_s: float, commit_index: int, count: int) -> None:
        self.least = min(self.least, count)
        if not self._marks or now_s - self._marks[-1][0] >= _MARK_S:
            self._marks.append((now_s, commit_index))
        while now_s - self._marks[0][0] >= RETRY_S:
            self.old_index = self._marks.popleft()[1]


class ProducerMemory:
    """The producers that the replicas of one broker know. Each replica counts a producer once, or
    twice if it is transactional."""

    def __init__(self, replicas: Iterable[Partition], most: int) -> None:
        self._replicas = replicas
        self.most = most
        self._histories: dict[Partition, _History] = {}
        self._has_warned = False
        self.count = 0
        self.refusing = ""
        """The name of a replica that refuses new producers, if there is one."""

    async def review(self, now_s: float) -> None:
        counts = self._count(now_s)
        if self.count > self.most // _ESTIMATED_PARTS or self.count > MOST_PRODUCERS:
            await self._shed(list(self._histories), MOST_PRODUCERS)
            counts = self._count(now_s)
        self._has_warned &= 2 * self.count > self.most
        cap = MOST_PRODUCERS
        if self.count > self.most:
            cap = min(cap, choose_cap(counts.values(), self.most) or cap)
        if cap < MOST_PRODUCERS:
            self._warn(cap, max(counts, key=counts.__getitem__))
            await self._shed([one for one in counts if counts[one] > cap], cap)
            counts = self._count(now_s)
        self._refuse_beyond(cap, counts)
        for replica in counts:
            replica.free_forgotten_producers()

    def _count(self, now_s: float) -> dict[Partition, int]:
        counts = {one: one.state.estimate_producers() for one in self._replicas}
        self.count = sum(counts.values())
        before = self._histories
        self._histories = {}
        for replica, count in counts.items():
            if count > LEAST_PRODUCERS or replica.state.refuses_new_producers:
                history = self._histories[replica] = before.get(replica) or _History(count)
                history.record(now_s, replica.state.commit_index, count)
        return counts

    async def _shed(self, replicas: list[Partition], keep: int) -> None:
        async for replica in pacing.paced(replicas):
            replica.shed_producers(self._histories[replica].old_index, keep)

    def _refuse_beyond(self, cap: int, counts: dict[Partition, int]) -> None:
        """Makes a replica refuse new producers once it exceeds `cap` by half."""
        refusing = ""
        for replica, history in self._histories.items():
            refuses = counts[replica] > max(cap, history.least) + cap // 2
            replica.refuse_new_producers(refuses)
            if refuses:
                refusing = replica.name
        self.refusing = refusing

    def _warn(self, cap: int, largest: Partition) -> None:
        if not self._has_warned:
            self._has_warned = True
            log.warning(
                "The replicas know %d producers, and the memory limit leaves room for %d. Each now"
                " forgets idle ones beyond %d, and refuses new ones if too few are idle; %s has the"
                " most. Let applications reuse their producers, or raise the limit",
                *(self.count, self.most, cap, largest.name),
            )
