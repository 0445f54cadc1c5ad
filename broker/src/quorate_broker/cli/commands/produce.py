"""`quorate produce`: writes the lines of a file or a pipe to a topic.

Batches are idempotent and use acks=all, so a retry after a failover neither loses nor repeats a
record. A file is validated completely before its first record is sent. Read next: `record_text`.
"""

from __future__ import annotations

import collections
import io
import json
import os
import sys
from argparse import Namespace
from collections.abc import Iterator, Sequence
from typing import Any

from quorate_broker.cli import output, record_text
from quorate_broker.cli.connection.kafka import BROKER_TIMEOUT_MS, Kafka
from quorate_broker.cli.connection.session import Session
from quorate_broker.cli.connection.target import Address
from quorate_broker.cli.output import CommandError
from quorate_broker.client.partitioner import partition_for_key
from quorate_broker.clock import SystemClock
from quorate_broker.errors import ErrorCode
from quorate_broker.text import counted
from quorate_broker.wire import batch
from quorate_broker.wire.messages.init_producer_id import InitProducerIdRequest
from quorate_broker.wire.messages.produce import (
    PartitionProduceData,
    ProduceRequest,
    TopicProduceData,
)
from quorate_broker.wire.records import Record

CHUNK_BYTES = 256 * 1024
MAX_BATCH_RECORDS = 4096
_SEQUENCES = 2**31
_TOO_LARGE = (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE)


def produce(session: Session, chosen: Namespace) -> None:
    layout = _layout(chosen)
    with _open(chosen.file) as file:
        if chosen.dry_run:
            for records in record_text.read(_chunks(file), layout):
                sys.stdout.writelines(
                    json.dumps(record_text.to_json(one)) + "\n" for one in records
                )
            return
        writer = _Writer(session.kafka, chosen)
        try:
            _copy(file, layout, writer)
        except CommandError as error:
            error.add_note(writer.summary)
            raise
        except KeyboardInterrupt:
            output.note(writer.summary)
            raise
    result = {"topic": chosen.topic, "records": writer.written.total()}
    output.show(chosen, result, [writer.summary])


def _layout(chosen: Namespace) -> record_text.Layout:
    is_json = chosen.key_field or chosen.file.lower().endswith((".jsonl", ".ndjson"))
    form = chosen.format or ("jsonl" if is_json else "lines")
    if sum(map(bool, (chosen.key, chosen.key_field, chosen.key_separator))) > 1:
        raise CommandError("use only one of --key, --key-field and --key-separator")
    if chosen.key_field and form != "jsonl":
        raise CommandError(f"--key-field requires --format jsonl, not {form}")
    if chosen.key_separator and form not in ("lines", "jsonl"):
        raise CommandError(f"--key-separator requires --format lines or jsonl, not {form}")
    separator = "\t" if chosen.key_separator == r"\t" else chosen.key_separator
    headers = tuple((key, value.encode()) for key, value in chosen.header)
    return record_text.Layout(
        form, chosen.encoding, chosen.key, chosen.key_field, separator, headers
    )


def _open(path: str) -> io.FileIO:
    try:
        return io.FileIO(0 if path == "-" else path, closefd=path != "-")
    except OSError as error:
        raise CommandError(
            f"cannot read {path}: {error.strerror}; name a file, or use standard input"
        ) from None


def _chunks(file: io.FileIO) -> Iterator[bytes]:
    """Yield the input as soon as it arrives, so that the lines of a slow pipe are not delayed."""
    try:
        while chunk := os.read(file.fileno(), CHUNK_BYTES):
            yield chunk
    except OSError as error:
        raise CommandError(f"cannot read the input: {error.strerror}") from None


def _copy(file: io.FileIO, layout: record_text.Layout, writer: _Writer) -> None:
    total = 0
    with output.progress() as report:
        if file.isatty():
            output.note("Type one record per line, and press Ctrl-D to finish.")
        elif file.seekable():
            start = file.tell()
            for records in record_text.read(_chunks(file), layout):
                total += len(records)
                report(f"Checked {counted(total, 'record')}")
            file.seek(start)
        for records in record_text.read(_chunks(file), layout):
            writer.write(records)
            done = writer.written.total()
            if not file.isatty():
                report(
                    f"Wrote {counted(done, 'record')}" + (f" ({done / total:.0%})" if total else "")
                )


class _Writer:
    """Writes records to one topic, with at most one batch per partition in flight."""

    def __init__(self, kafka: Kafka, chosen: Namespace) -> None:
        self._kafka, self._topic = kafka, chosen.topic
        self._what = f"write to topic {chosen.topic!r}"
        self._codec = batch.Codec[chosen.compression.upper()]
        self._partitions = kafka.partitions(
            chosen.topic, [] if chosen.partition is None else [chosen.partition]
        )
        self._producer = kafka.call(self._what, InitProducerIdRequest(), 4)
        self._turn: int = self._producer.producer_id
        self._limit = MAX_BATCH_RECORDS
        self._waiting: dict[int, list[Record]] = {}
        self._unconfirmed: dict[int, bytearray] = {}
        """The batches that were sent but not acknowledged. A retry must send the same bytes."""
        self.written: collections.Counter[int] = collections.Counter()

    @property
    def summary(self) -> str:
        text = f"Wrote {counted(self.written.total(), 'record')} to topic {self._topic}."
        unsure = sum(map(batch.count_of, self._unconfirmed.values()))
        return text + (f" Up to {unsure:,} more may have been written." if unsure else "")

    def write(self, records: Sequence[Record]) -> None:
        """Return when the brokers have acknowledged all the records."""
        count = len(self._partitions)
        self._turn += 1
        for one in records:
            at = self._turn % count if one.key is None else partition_for_key(one.key, count)
            self._waiting.setdefault(self._partitions[at], []).append(one)
        while ready := [index for index, waiting in self._waiting.items() if waiting]:
            self._kafka.call_leaders(self._what, self._topic, ready, self._send)

    def _send(self, leader: Address, indexes: list[int]) -> dict[int, Any]:
        data = [PartitionProduceData(index=index, records=self._batch(index)) for index in indexes]
        topics = [TopicProduceData(name=self._topic, partition_data=data)]
        request = ProduceRequest(acks=-1, timeout_ms=BROKER_TIMEOUT_MS, topic_data=topics)
        results = {}
        for one in self._kafka.ask(leader, request, 9).responses[0].partition_responses:
            count = batch.count_of(self._unconfirmed[one.index])
            if not ErrorCode(one.error_code).retriable:
                del self._unconfirmed[one.index]
            if one.error_code in _TOO_LARGE and count > 1:
                self._limit = count // 2  # `write` sends these records again, in smaller batches
                continue
            if not one.error_code:
                self.written[one.index] += count
                del self._waiting[one.index][:count]
            results[one.index] = one
        return results

    def _batch(self, index: int) -> bytearray:
        if index not in self._unconfirmed:
            self._unconfirmed[index] = batch.build(
                self._waiting[index][: self._limit],
                timestamp_ms=SystemClock().wall_ms(),
                producer_id=self._producer.producer_id,
                producer_epoch=self._producer.producer_epoch,
                base_sequence=self.written[index] % _SEQUENCES,
                attributes=self._codec,
            )
        return self._unconfirmed[index]
