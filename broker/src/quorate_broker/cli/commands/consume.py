"""`quorate consume`: prints the records of a topic.

aiokafka fetches the records, filters aborted transactions and takes part in the group. The topic
and the credentials are checked first with `connection.kafka`, whose errors are more precise.
Offsets are committed only after their records have been written to standard output.
"""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import json
import logging
import sys
from argparse import Namespace
from typing import Any

import aiokafka
import aiokafka.abc
import aiokafka.errors

from quorate_broker.cli import output, record_text, values
from quorate_broker.cli.connection import offsets
from quorate_broker.cli.connection.kafka import CLIENT_ID, NOT_ALLOWED, Kafka
from quorate_broker.cli.connection.session import Session
from quorate_broker.cli.connection.target import Login
from quorate_broker.cli.output import CommandError
from quorate_broker.text import counted, escape
from quorate_broker.wire.records import Record

POLL_MS = 500
POLL_RECORDS = 5_000
IDLE_POLLS = 10
"""After this many polls without records, the command checks that the partitions are available."""
LEAVE_S = 5.0
_COLUMNS = "{:<9}  {:<10}  {:<24}  {:<16}  {:<16}  {}"


def consume(session: Session, chosen: Namespace) -> None:
    if chosen.group and (chosen.partition or chosen.start not in (values.START, values.END)):
        raise CommandError(
            "with --group, the group determines the partitions and offsets: omit --partition and "
            "--from, and change the offsets with `quorate groups reset`"
        )
    kafka, topic = session.kafka, chosen.topic
    partitions = kafka.partitions(topic, chosen.partition)
    ends = offsets.look_up(kafka, topic, partitions, offsets.LATEST, not chosen.read_uncommitted)
    starts = offsets.resolve(kafka, topic, chosen.start, ends)
    logging.getLogger("aiokafka").addHandler(logging.NullHandler())
    # aiokafka leaves the errors of lost connections in futures, which asyncio would log.
    kafka.runner.get_loop().set_exception_handler(lambda *_: None)
    reader = _Reader(kafka, chosen, ends)
    try:
        kafka.runner.run(reader.start(starts))
        while not kafka.runner.run(reader.read_until_idle()):
            # aiokafka retries forever, so this request detects unavailable partitions.
            offsets.look_up(kafka, topic, partitions, offsets.LATEST)
    except (aiokafka.errors.KafkaError, TimeoutError, UnicodeError) as error:
        is_denied = "Authorization" in type(error).__name__
        advice = NOT_ALLOWED if is_denied else "check the cluster with `quorate status`"
        raise CommandError(
            f"cannot read topic {topic!r}: {str(error) or 'timed out'}; {advice}"
        ) from None
    finally:
        kafka.runner.run(reader.stop())


class _Tokens(aiokafka.abc.AbstractTokenProvider):  # type: ignore[misc]
    def __init__(self, login: Login) -> None:
        self._login = login

    async def token(self) -> str:
        return self._login.read_token()


class _Reader:
    """Prints records until --count or --until-end is reached."""

    def __init__(self, kafka: Kafka, chosen: Namespace, ends: dict[int, int]) -> None:
        self._kafka, self._chosen, self._ends = kafka, chosen, ends
        self._consumer: Any = None
        self._printed = 0
        self._committed: dict[Any, int] = {}

    async def start(self, starts: dict[int, int]) -> None:
        kafka, chosen = self._kafka, self._chosen
        _, tls, login, _ = kafka.target
        self._consumer = aiokafka.AIOKafkaConsumer(
            *([chosen.topic] if chosen.group else []),
            bootstrap_servers=[str(one) for one in kafka.brokers.values()],
            client_id=CLIENT_ID,
            group_id=chosen.group,
            enable_auto_commit=False,
            auto_offset_reset="latest"
            if chosen.group and chosen.start == values.END
            else "earliest",
            isolation_level="read_uncommitted" if chosen.read_uncommitted else "read_committed",
            security_protocol=("SASL_" if kafka.mechanism else "")
            + ("SSL" if tls else "PLAINTEXT"),
            ssl_context=tls,
            sasl_mechanism=kafka.mechanism or "PLAIN",
            sasl_plain_username=login.user,
            sasl_plain_password=login.password,
            sasl_oauth_token_provider=_Tokens(login),
        )
        async with asyncio.timeout(kafka.timeout_s):
            await self._consumer.start()
        if not chosen.group:
            assigned = [aiokafka.TopicPartition(chosen.topic, index) for index in starts]
            self._consumer.assign(assigned)
            for one in assigned:
                self._consumer.seek(one, starts[one.partition])
        if sys.stdout.isatty() and not chosen.until_end and not chosen.count:
            output.note(f"Reading topic {chosen.topic}. Press Ctrl-C to stop.")
        if chosen.verbose and chosen.output != "json":
            heading = _COLUMNS.format("PARTITION", "OFFSET", "TIME", "KEY", "HEADERS", "VALUE")
            sys.stdout.buffer.write(f"{heading}\n".encode())

    async def stop(self) -> None:
        # aiokafka raises CancelledError if it is stopped before its own tasks have first run.
        with contextlib.suppress(TimeoutError, aiokafka.errors.KafkaError, asyncio.CancelledError):
            async with asyncio.timeout(LEAVE_S):
                if self._consumer is not None:
                    await self._consumer.stop()

    async def read_until_idle(self) -> bool:
        """Return True when the work is done, and False when no records have come for a while."""
        chosen, idle = self._chosen, 0
        with output.progress() as report:
            while idle < IDLE_POLLS:
                most = min(POLL_RECORDS, (chosen.count or sys.maxsize) - self._printed)
                fetched = await self._consumer.getmany(timeout_ms=POLL_MS, max_records=most)
                idle = 0 if fetched else idle + 1
                self._print([one for records in fetched.values() for one in records])
                async with asyncio.timeout(self._kafka.timeout_s):
                    is_at_end = await self._advance()
                if is_at_end or self._printed == chosen.count:
                    return True
                if sys.stdout.seekable() and not sys.stdout.isatty():  # redirected to a file
                    report(f"Read {counted(self._printed, 'record')}")
        return False

    def _end(self, partition: int) -> int:
        return self._ends.get(partition, 0) if self._chosen.until_end else sys.maxsize

    def _print(self, records: list[Any]) -> None:
        is_terminal = sys.stdout.isatty()
        wanted = [one for one in records if one.offset < self._end(one.partition)]
        sys.stdout.buffer.writelines(
            _format(one, self._chosen, is_terminal) + b"\n" for one in wanted
        )
        sys.stdout.buffer.flush()
        self._printed += len(wanted)

    async def _advance(self) -> bool:
        """Commit the offsets of the printed records, and return whether --until-end is reached."""
        consumer = self._consumer
        try:
            reached = {
                one: min(await consumer.position(one), self._end(one.partition))
                for one in consumer.assignment()
            }
            finished = [one for one, at in reached.items() if at == self._end(one.partition)]
            consumer.pause(*finished)
            if self._chosen.group and reached and reached != self._committed:
                await consumer.commit(reached)
                self._committed = reached
        except (aiokafka.errors.CommitFailedError, aiokafka.errors.IllegalStateError):
            output.note("The group has rebalanced, so the last records may be delivered again.")
            return False
        return bool(self._chosen.until_end) and len(finished) == len(reached)


def _format(one: Any, chosen: Namespace, is_terminal: bool) -> bytes:
    if chosen.output == "json":
        place = {key: getattr(one, key) for key in ("topic", "partition", "offset", "timestamp")}
        content = record_text.to_json(Record(one.key, one.value, tuple(one.headers)))
        return json.dumps(place | content).encode()
    if chosen.verbose:
        headers = ",".join(f"{escape(key)}={_text(value)}" for key, value in one.headers)
        cells = (_time(one.timestamp), _text(one.key), headers or "-", _text(one.value))
        return _COLUMNS.format(one.partition, one.offset, *cells).encode()
    return _text(one.value).encode() if is_terminal else one.value or b""


def _text(data: bytes | None) -> str:
    return "(null)" if data is None else escape(data.decode(errors="backslashreplace"))


def _time(at_ms: int | None) -> str:
    if at_ms is None or at_ms < 0:
        return "-"
    try:
        moment = datetime.datetime(1970, 1, 1) + datetime.timedelta(milliseconds=at_ms)
    except OverflowError:
        return str(at_ms)
    return moment.isoformat(timespec="milliseconds") + "Z"
