"""`quorate consume`: prints the records of a topic.

aiokafka fetches the records, filters aborted transactions and takes part in the group. The topic
and the credentials are checked first with `connection.kafka`, whose errors are more precise.
Offsets are committed only after their records have been written to standard output.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import logging
import sys
from argparse import Namespace
from collections.abc import Iterator
from typing import Any

import aiokafka
import aiokafka.abc
import aiokafka.errors

from quorate_broker.cli import output, values
from quorate_broker.cli.connection import offsets
from quorate_broker.cli.connection.kafka import CLIENT_ID, NOT_ALLOWED, Kafka
from quorate_broker.cli.connection.session import Session
from quorate_broker.cli.connection.target import Login
from quorate_broker.cli.output import CommandError
from quorate_broker.cli.record_printer import RecordPrinter
from quorate_broker.text import counted

POLL_MS = 500
POLL_RECORDS = 5_000
IDLE_POLLS = 10
"""After this many polls without records, the command checks that the partitions are available."""
LEAVE_S = 5.0


def consume(session: Session, chosen: Namespace) -> None:
    if chosen.group and (chosen.partition or chosen.start not in (values.START, values.END)):
        raise CommandError(
            "with --group, the group determines the partitions and offsets: omit --partition and "
            "--from, and change the offsets with `quorate groups reset`"
        )
    if chosen.decode and chosen.raw:
        raise CommandError("use either --decode or --raw, not both")
    kafka, topic = session.kafka, chosen.topic
    partitions = kafka.partitions(topic, chosen.partition)
    ends = offsets.look_up(kafka, topic, partitions, offsets.LATEST, not chosen.read_uncommitted)
    starts = offsets.resolve(kafka, topic, chosen.start, ends)
    logging.getLogger("aiokafka").addHandler(logging.NullHandler())
    # aiokafka leaves the errors of lost connections in futures, which asyncio would log.
    kafka.runner.get_loop().set_exception_handler(lambda *_: None)
    reader, printer = _Reader(kafka, chosen, ends), RecordPrinter(session, chosen)
    try:
        kafka.runner.run(reader.start(starts))
        printer.write_heading()
        while not reader.read_until_idle(printer):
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
        printer.close()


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

    async def stop(self) -> None:
        # aiokafka raises CancelledError if it is stopped before its own tasks have first run.
        with contextlib.suppress(TimeoutError, aiokafka.errors.KafkaError, asyncio.CancelledError):
            async with asyncio.timeout(LEAVE_S):
                if self._consumer is not None:
                    await self._consumer.stop()

    def read_until_idle(self, printer: RecordPrinter) -> bool:
        """Return True when the work is done, and False when no records have come for a while."""
        chosen, run, idle = self._chosen, self._kafka.runner.run, 0
        with output.progress() as report:
            while idle < IDLE_POLLS:
                most = min(POLL_RECORDS, (chosen.count or sys.maxsize) - self._printed)
                fetched = run(self._poll(most))
                idle = 0 if fetched else idle + 1
                wanted = [one for one in fetched or () if one.offset < self._end(one.partition)]
                printer.write(wanted)
                self._printed += len(wanted)
                is_at_end = run(asyncio.wait_for(self._advance(), self._kafka.timeout_s))
                if is_at_end or self._printed == chosen.count:
                    return True
                if sys.stdout.seekable() and not sys.stdout.isatty():  # redirected to a file
                    report(f"Read {counted(self._printed, 'record')}")
        return False

    def _end(self, partition: int) -> int:
        return self._ends.get(partition, 0) if self._chosen.until_end else sys.maxsize

    async def _poll(self, most: int) -> Iterator[Any] | None:
        """The result is an iterator, because `Runner.run` would compute the repr of a list."""
        fetched = await self._consumer.getmany(timeout_ms=POLL_MS, max_records=most)
        return itertools.chain(*fetched.values()) if fetched else None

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
