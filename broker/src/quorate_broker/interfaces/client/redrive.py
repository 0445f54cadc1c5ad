"""Has a share group process the records of chosen dead letters again.

`plan` reads the letters and checks that their records are still in the log. `carry_out` asks the
leaders of those records to deliver them to the group again. No record is written, so no other group
sees anything. Both functions raise KafkaError. Read next: `kafka.share.redrive`.
"""

from __future__ import annotations

import asyncio
import dataclasses
import functools
import uuid
import zlib
from bisect import bisect_left
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import NamedTuple, cast

from quorate_broker.core.groups.share import dead_letters
from quorate_broker.core.wire import batch, compression, records
from quorate_broker.core.wire.messages import share_fetch
from quorate_broker.interfaces.client import configs, fetches, offsets
from quorate_broker.interfaces.client.gateway import Gateway, NotFound, Partition, check, to_code
from quorate_broker.shared.config.group_configs import DEAD_LETTER_TOPIC
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.pacing import paced
from quorate_broker.shared.text import counted

MAX_RECORDS = 10_000
"""The maximum number of records in one redrive. A partition has room for so many at a time."""
MAX_LETTERS = 200_000
"""The maximum number of offsets of the dead-letter topic that one redrive reads."""
MAX_BATCH_BYTES = 64 << 20
"""The maximum size of a batch after decompression."""
FETCH_BYTES = 64 << 10
FETCH_WAIT_MS = 2_000


class _Evidence(NamedTuple):
    """What a letter knows of its record besides the offset, which a recreated topic uses again."""

    topic_id: bytes | None
    checksum: int | None
    """The checksum of the copy, if the letter has one."""


_Letters = dict[int, set[_Evidence]]
"""The letters for each offset of a partition."""


@dataclasses.dataclass(slots=True)
class Redrive:
    """The records that a group will receive again."""

    group: str
    offsets: dict[Partition, list[int]] = dataclasses.field(default_factory=dict)
    topic_ids: dict[str, uuid.UUID] = dataclasses.field(default_factory=dict)
    missing: int = 0
    """The number of records that have a letter, but are no longer in the log."""
    unverified: int = 0
    """The number of records that are skipped, because their letters may report other records."""

    @property
    def count(self) -> int:
        return sum(map(len, self.offsets.values()))

    def list_rows(self) -> list[dict[str, object]]:
        return [
            {
                "topic": one.topic,
                "partition": one.number,
                "records": len(found),
                "first_offset": found[0],
                "last_offset": found[-1],
            }
            for one, found in self.offsets.items()
        ]

    def explain(self) -> list[str]:
        """Return the sentences of a preview."""
        sentences = [
            f"Group {self.group} will receive {counted(self.count, 'record')} again. No other "
            "group is affected.",
            "The dead letters stay in their topic, so another redrive of the same letters repeats "
            "the delivery.",
        ]
        return sentences + self.explain_skipped()

    def explain_skipped(self) -> list[str]:
        missing = (
            f"The redrive skips {counted(self.missing, 'record')} that the log no longer has. If "
            "you write the copy from a dead letter to the original topic, every group that reads "
            "that topic receives it."
        )
        unverified = (
            f"The redrive skips {counted(self.unverified, 'record')} whose letters have neither a "
            "copy nor the topic's current ID, because the topic may have been deleted and created "
            "again. If it still has the same records, as after an upgrade, a restore or a move by "
            "a mirror, run `quorate groups redrive` with --trust-offsets."
        )
        return [missing] * bool(self.missing) + [unverified] * bool(self.unverified)


async def find_letters_topic(gateway: Gateway, group: str) -> str:
    """Return the name of the group's dead-letter topic, or "" if it has none."""
    (result,) = await gateway.retry(
        lambda: configs.describe(gateway, configs.GROUP, [group], [DEAD_LETTER_TOPIC])
    )
    check(result.error_code, f"the settings of group {group}")
    return configs.parse(result).values.get(DEAD_LETTER_TOPIC, "")


async def plan(
    gateway: Gateway, group: str, letters: Mapping[Partition, range], trusts_offsets: bool = False
) -> Redrive:
    """Find the records of the group's letters at these offsets of a dead-letter topic.

    A letter identifies its record by the topic's id or by a copy. With `trusts_offsets`, a letter
    without a copy selects whichever record is at its offset.
    """
    found = Redrive(group)
    for partition, wanted in sorted((await _read_letters(gateway, group, letters)).items()):
        chosen: list[int] = []
        unverified = 0
        try:
            found.topic_ids |= await gateway.topic_ids([partition.topic], found.topic_ids)
            topic_id = dead_letters.encode_topic_id(found.topic_ids[partition.topic])
            async for offset, record in _read(gateway, partition, sorted(wanted)):
                possible = (None, _checksum(record))
                fitting = [one for one in wanted[offset] if one.checksum in possible]
                if any(
                    trusts_offsets or one.topic_id == topic_id or one.checksum is not None
                    for one in fitting
                ):
                    chosen.append(offset)
                elif fitting:
                    unverified += 1
        except NotFound:
            chosen, unverified = [], 0
        found.unverified += unverified
        found.missing += len(wanted) - len(chosen) - unverified
        if chosen:
            found.offsets[partition] = chosen
    return found


async def _read_letters(
    gateway: Gateway, group: str, letters: Mapping[Partition, range]
) -> dict[Partition, _Letters]:
    if (size := sum(map(len, letters.values()))) > MAX_LETTERS:
        raise _too_many(f"{size} letters are chosen, and a redrive reads at most {MAX_LETTERS}")
    found: dict[Partition, _Letters] = {}
    count = 0
    for partition, chosen in letters.items():
        async for offset, letter in _read(gateway, partition, chosen):
            origin = dead_letters.find_origin(letter.headers)
            if origin is None or origin.group_id != group:
                continue
            known = found.setdefault(Partition(origin.topic, origin.partition), {})
            count += origin.offset not in known
            evidence = _Evidence(origin.topic_id, _checksum(letter))
            known.setdefault(origin.offset, set()).add(evidence)
            if count > MAX_RECORDS:
                raise _too_many(
                    f"the letters exceed the limit of {MAX_RECORDS} records at offset {offset} "
                    f"of {partition}"
                )
    return found


def _too_many(problem: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_REQUEST, f"{problem}: choose a smaller range")


def _checksum(record: records.Record) -> int | None:
    if record.key is None and record.value is None:
        return None
    return zlib.crc32(record.value or b"", zlib.crc32(record.key or b""))


async def _read(
    gateway: Gateway, partition: Partition, wanted: Sequence[int]
) -> AsyncIterator[tuple[int, records.Record]]:
    """Yield the records that the log has at these ascending offsets."""
    start = (await offsets.find(gateway, [partition], offsets.EARLIEST))[partition]
    end = (await offsets.find(gateway, [partition], offsets.LATEST))[partition]
    wanted = wanted[bisect_left(wanted, start) : bisect_left(wanted, end)]
    while wanted:
        data = await gateway.retry(functools.partial(_fetch, gateway, partition, wanted[0]))
        async for at, header in paced(batch.headers(data)):
            count = bisect_left(wanted, header.next_offset)
            within, wanted = set(wanted[:count]), wanted[count:]
            if within and header.count and not header.is_control:
                async for one in _decode(header, data[at + batch.HEADER_SIZE : at + header.size]):
                    if (offset := header.base_offset + one.offset_delta) in within:
                        yield offset, one


async def _decode(header: batch.BatchHeader, payload: memoryview) -> AsyncIterator[records.Record]:
    """Decodes in short steps, because the dashboard runs this on a broker's event loop."""
    try:
        chunks = paced(compression.decompressed(header.codec, payload, MAX_BATCH_BYTES))
        plain = b"".join([chunk async for chunk in chunks])
        async for one in paced(records.iterate(plain, header.count)):
            yield one
    except (compression.CompressionError, records.RecordError) as error:
        message = f"cannot decode the batch at offset {header.base_offset}: {error}"
        raise KafkaError(ErrorCode.INVALID_RECORD, message) from None


async def _fetch(gateway: Gateway, partition: Partition, offset: int) -> memoryview:
    (leader,) = await gateway.by_leader([partition])
    ids = await gateway.topic_ids([partition.topic])
    request = fetches.build_request({partition: offset}, ids, FETCH_BYTES, read_committed=False)
    request.min_bytes, request.max_wait_ms = 1, FETCH_WAIT_MS
    await asyncio.sleep(gateway.throttle_ms(leader) / 1000)
    for _, found in fetches.split(await gateway.ask(leader, request, wait_ms=FETCH_WAIT_MS), ids):
        check(found.error_code, f"topic {partition.topic}")
        if found.records:
            return cast(memoryview, found.records)
    message = f"{partition} has not returned offset {offset} yet; try again"
    raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, message)


async def carry_out(gateway: Gateway, redrive: Redrive) -> None:
    """Return when the brokers have stored the redrive. An error says how far it has come."""
    done = 0
    for partition, found in redrive.offsets.items():
        for at in range(0, len(found), share_fetch.MAX_REDRIVEN):
            some = found[at : at + share_fetch.MAX_REDRIVEN]
            try:
                await gateway.retry(functools.partial(_send, gateway, redrive, partition, some))
            except KafkaError as error:
                raise KafkaError(
                    error.code,
                    f"the redrive stopped after {done} of {counted(redrive.count, 'record')}, at "
                    f"offset {some[0]} of {partition}: {error.message or error.code.name}",
                ) from None
            done += len(some)


async def _send(gateway: Gateway, redrive: Redrive, partition: Partition, some: list[int]) -> None:
    batches = [
        share_fetch.AcknowledgementBatch(
            first_offset=one, last_offset=one, acknowledge_types=[share_fetch.REDRIVE]
        )
        for one in some
    ]
    named = share_fetch.FetchPartition(
        partition_index=partition.number, acknowledgement_batches=batches
    )
    topic = share_fetch.FetchTopic(topic_id=redrive.topic_ids[partition.topic], partitions=[named])
    request = share_fetch.ShareAcknowledgeRequest(
        group_id=redrive.group, member_id="redrive", share_session_epoch=0, topics=[topic]
    )
    (leader,) = await gateway.by_leader([partition])
    response = await gateway.ask(leader, request)
    if response.error_code == ErrorCode.INVALID_SHARE_SESSION_EPOCH:
        raise KafkaError(
            ErrorCode.UNSUPPORTED_VERSION, f"broker {leader} does not support redrives: upgrade it"
        )
    if response.error_code:
        raise KafkaError(to_code(response.error_code), response.error_message)
