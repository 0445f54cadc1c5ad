"""The transactional ids of one coordinator, and the order in which they make room for new ids.

Some applications take a new id for each transaction, as Flink does. Nearly all ids are then
*finished*: they have no open transaction. The coordinator packs all but the latest finished ids
into bytes, which take a third of the memory.

The oldest id of the largest family (`shared.families`) gives way first, so an application that
leaves ids behind does not displace those of a quiet one. Next: `coordinator`.
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterator, MutableMapping

import msgspec

from quorate_broker.core.transactions.transaction import Transaction
from quorate_broker.shared.families import find_family

UNPACKED_IDS = 500
"""So many finished ids stay unpacked, because running producers use theirs again at once."""
ID_BYTES = 200
"""The memory of a packed id with a name of 20 characters."""
OPEN_BYTES = 1_000
"""The further memory of an open transaction, without its partitions."""
PARTITION_BYTES = 100
"""The memory of a partition in a transaction, with its part of the topic's name."""
_TIME_BYTES = 8

_FIELD_TYPES = tuple(field.type for field in msgspec.structs.fields(Transaction))
_decoder = msgspec.msgpack.Decoder(tuple.__class_getitem__(_FIELD_TYPES[1:]))


class KnownIds(MutableMapping[str, Transaction]):
    """The state of each transactional id."""

    def __init__(self) -> None:
        self._unpacked: dict[str, Transaction] = {}
        self._finished: dict[str, None] = {}
        """The finished ids among the unpacked ones, least recently changed first."""
        self._families: dict[int, dict[str, bytes]] = {}
        """The packed ids of each family, least recently changed first."""
        self._packed_count = 0
        self.open_bytes = 0
        self.open_by_family: Counter[int] = Counter()
        self._usual_bytes = 0
        """The memory of the partitions that the finished ids expect in their next transactions."""
        self.max_usual_bytes = sys.maxsize

    @property
    def used_bytes(self) -> int:
        return len(self) * ID_BYTES + self.open_bytes + self._usual_bytes

    def __len__(self) -> int:
        return len(self._unpacked) + self._packed_count

    def __iter__(self) -> Iterator[str]:
        for family in self._families.values():
            yield from family
        yield from self._unpacked

    def __getitem__(self, transactional_id: str) -> Transaction:
        if (known := self._unpacked.get(transactional_id)) is not None:
            return known
        packed = self._families[find_family(transactional_id)][transactional_id]
        return Transaction(transactional_id, *_decoder.decode(packed[_TIME_BYTES:]))

    def __setitem__(self, transactional_id: str, known: Transaction) -> None:
        if (before := self._unpacked.get(transactional_id)) is None:
            self._discard_packed(transactional_id)
        else:
            self._count(before, -1)
        self._unpacked[transactional_id] = known
        self._count(known, 1)
        self._finished.pop(transactional_id, None)
        if known.is_finished:
            self._finished[transactional_id] = None
            while len(self._finished) > UNPACKED_IDS or self._usual_bytes > self.max_usual_bytes:
                self._pack(next(iter(self._finished)))

    def __delitem__(self, transactional_id: str) -> None:
        if not self._discard_packed(transactional_id):
            self._count(self._unpacked.pop(transactional_id), -1)
            self._finished.pop(transactional_id, None)

    def _count(self, known: Transaction, sign: int) -> None:
        if known.is_finished:
            self._usual_bytes += sign * len(known.usual) * PARTITION_BYTES
        else:
            partitions = len(known.partitions) + len(known.usual)
            change_bytes = sign * (OPEN_BYTES + partitions * PARTITION_BYTES)
            self.open_bytes += change_bytes
            self.open_by_family[find_family(known.transactional_id)] += change_bytes

    def list_unfinished(self) -> list[Transaction]:
        """Returns the open transactions, and those whose markers are being written or are owed."""
        return [known for known in self._unpacked.values() if not known.is_finished]

    def find_unused(self, since_wall_ms: int) -> Iterator[str]:
        """Yields the finished ids that have not changed after this time."""
        later = _encode_time(since_wall_ms + 1)
        for family in self._families.values():
            yield from (name for name, packed in family.items() if packed < later)
        for name, known in self._unpacked.items():
            if known.is_finished and known.changed_wall_ms <= since_wall_ms:
                yield name

    def find_least_valuable(self) -> str | None:
        """Returns the id that gives way first, or None if no id is finished."""
        largest = max(self._families.values(), key=len, default=self._finished)
        return next(iter(largest), None)

    def _pack(self, transactional_id: str) -> None:
        """Drops the producer's usual partitions, as a failover of the coordinator does."""
        del self._finished[transactional_id]
        self._count(self._unpacked[transactional_id], -1)
        known = msgspec.structs.replace(self._unpacked.pop(transactional_id), usual=frozenset())
        fields = msgspec.msgpack.encode(msgspec.structs.astuple(known)[1:])
        family = self._families.setdefault(find_family(transactional_id), {})
        family[transactional_id] = _encode_time(known.changed_wall_ms) + fields
        self._packed_count += 1

    def _discard_packed(self, transactional_id: str) -> bool:
        number = find_family(transactional_id)
        if self._families.get(number, {}).pop(transactional_id, None) is None:
            return False
        self._packed_count -= 1
        if not self._families[number]:
            del self._families[number]
        return True


def _encode_time(wall_ms: int) -> bytes:
    """Packed ids begin with these bytes, so they compare by time without being decoded."""
    return max(0, wall_ms).to_bytes(_TIME_BYTES)
