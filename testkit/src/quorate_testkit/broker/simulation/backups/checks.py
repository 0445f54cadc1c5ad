"""The invariants of a backup (M), checked on its objects without a broker. Next: `mutations`."""

from __future__ import annotations

import itertools
from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from quorate_broker.core.groups.records import OffsetKey
from quorate_broker.core.metadata import snapshot
from quorate_broker.core.partition.replica_state import ReplicaState
from quorate_broker.core.transactions.records import TOPIC as TRANSACTIONS_TOPIC
from quorate_broker.core.wire import batch, transaction_marker
from quorate_broker.features.backups.rules import formats
from quorate_broker.features.backups.rules.cut import OFFSETS_TOPIC, SCHEMAS_TOPIC
from quorate_broker.features.backups.rules.restored_groups import RestoredGroups
from quorate_testkit.broker.simulation.backups import probe
from quorate_testkit.broker.simulation.checkers import ViolationError, must
from quorate_testkit.broker.simulation.whole import members
from quorate_testkit.broker.simulation.whole.clients import COMPACTED, TOPIC
from quorate_testkit.broker.simulation.whole.history import History
from quorate_testkit.broker.simulation.whole.transactional import PARTITIONS, TRANSACTIONAL, Ledger


class Before(NamedTuple):
    """What had been acknowledged when a backup was requested."""

    offsets: dict[tuple[str, int], int]
    transactions: frozenset[bytes]


class StoredLog(NamedTuple):
    """One partition of a backup."""

    start: int
    end: int
    data: bytes

    def batches(self) -> Iterator[tuple[batch.BatchHeader, bytes]]:
        for at, header in batch.headers(self.data):
            if header.next_offset > self.start:
                yield header, self.data[at : at + header.size]

    def values(self) -> dict[int, bytes]:
        """The values that a `read_committed` consumer gets, by offset."""
        found: dict[int, bytes] = {}
        pending: dict[int, dict[int, bytes]] = defaultdict(dict)
        for header, data in self.batches():
            if (marker := transaction_marker.parse(data)) is not None:
                ended = pending.pop(marker.producer_id, {})
                found |= ended if marker.committed else {}
                continue
            target = pending[header.producer_id] if header.is_transactional else found
            for record in batch.records(data):
                target[header.base_offset + record.offset_delta] = bytes(record.value or b"")
        return {offset: value for offset, value in sorted(found.items()) if offset >= self.start}


class StoredBackup:
    """A backup whose objects are all present and intact."""

    def __init__(self, objects: Mapping[str, bytes], key: str) -> None:
        self.manifest = manifest = formats.decode_manifest(key, objects[key])
        self.name = manifest.name
        self._must(manifest.contents_key in objects, "has lost an object")
        contents = formats.decode_contents(manifest, objects[manifest.contents_key])
        self._must(formats.needed_keys(manifest, contents) <= objects.keys(), "has lost an object")
        stored = {(one.topic_id, one.index): one for one in contents.partitions}
        self.logs: dict[tuple[str, int], StoredLog] = {}
        for topic in snapshot.decode(contents.metadata).topics:
            for index in range(len(topic.partitions) * (topic.name != TRANSACTIONS_TOPIC)):
                self._must((topic.topic_id, index) in stored, f"lacks a partition of {topic.name}")
                one = stored[topic.topic_id, index]
                data = b"".join(_read(objects, extent) for extent in one.extents)
                self.logs[topic.name, index] = StoredLog(one.start_offset, one.end_offset, data)
        groups = RestoredGroups()
        groups.replay(self.logs.pop((OFFSETS_TOPIC, 0), StoredLog(0, 0, b"")).data)
        self.offsets = groups.offsets

    def _must(self, holds: bool, what: str) -> None:
        must(holds, f"M: backup {self.name} {what}")

    def offset(self, group: str, topic: str, index: int = 0) -> int:
        found = self.offsets.get(OffsetKey(group, topic, index))
        return -1 if found is None else found.offset

    def check_records(self, history: History, acked: int) -> None:
        values = {place: log.values() for place, log in self.logs.items()}
        for topic, index, offset in itertools.islice(history.acked, acked):
            if (log := self.logs.get((topic, index))) is not None:
                self._must(offset < log.end, f"ends before the record {topic}-{index}@{offset}")
        for (topic, index, offset), value in history.values.items():
            log = self.logs.get((topic, index))
            if log is None or not log.start <= offset < log.end:
                continue
            found = values[topic, index]
            if topic == COMPACTED and offset not in found:
                later = (history.sent[one] for at, one in found.items() if at > offset)
                self._must(history.sent[value] in later, f"has lost the key of offset {offset}")
            else:
                self._must(found.get(offset) == value, f"differs at {topic}-{index}@{offset}")

    def check_groups(self, history: History, before: Before) -> None:
        for (topic, index), log in self.logs.items():
            if topic == TOPIC:
                self._must(log.start <= history.starts.get(index, 0), f"starts at {log.start}")
                offset = self.offset(members.GROUP, topic, index)
                self._must(offset <= log.end, f"has a group ahead of the records: {offset}")
                least = before.offsets.get((members.GROUP, index), -1)
                self._must(offset >= least, f"has the offset {offset} instead of {least}")

    def check_probe(self, final: ReplicaState) -> None:
        """`final` is the cached topic at the end of the run. The cluster itself may have lost
        cached records that a group had read, so only the surviving records count."""

        def has_survived(offset: int, epoch: int) -> bool:
            is_dropped = offset < final.start_offset
            return is_dropped or (offset < final.next_offset and final.epoch_at(offset) == epoch)

        cached, schemas = self.logs[probe.CACHED, 0], self.logs[SCHEMAS_TOPIC, 0]
        for header, _ in cached.batches():
            is_there = has_survived(header.base_offset, header.leader_epoch)
            self._must(is_there, f"has a record that was never committed: {header.base_offset}")
        read = self.offsets.get(OffsetKey(probe.GROUP, probe.CACHED, 0))
        if read is not None and read.offset > max(cached.end, final.start_offset):
            is_lost = not has_survived(read.offset - 1, read.leader_epoch)
            self._must(is_lost, f"has a group ahead of the records: {read.offset}")
        needed = max(map(int, cached.values().values()), default=0)
        self._must(needed <= schemas.end, f"lacks the schema {needed}")

    def check_purge(self) -> None:
        start = self.logs[SCHEMAS_TOPIC, 0].start
        position = max(0, self.offset(probe.GROUP, SCHEMAS_TOPIC))
        self._must(start <= position, f"lacks the unread records from {position} to {start}")

    def transactional_values(self) -> dict[int, list[bytes]]:
        return {i: [*self.logs[TRANSACTIONAL, i].values().values()] for i in range(PARTITIONS)}

    def check_transactions(self, ledger: Ledger, producers: list[str], before: Before) -> None:
        found = self.transactional_values()
        for value in itertools.chain(*found.values()):
            ledger.was_read(value)
        offsets = {name: self.offset(name, TRANSACTIONAL) for name in producers}
        ledger.as_of(before.transactions).judge(found, offsets)


def _read(objects: Mapping[str, bytes], extent: formats.Extent) -> bytes:
    data = objects[extent.key][extent.position : extent.position + extent.size]
    try:
        formats.check_extent(extent, data)
    except formats.DamagedObjectError as error:
        raise ViolationError(f"M: {error}") from error
    return data
