"""The writer follows the list of wanted tables, and runs a feed for each of its own.

It also reports on them to the brokers. Read next: `feed`.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import random
import socket
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from quorate_broker.features.processors import credentials, schema_decoding
from quorate_broker.features.registry.decoding import RecordDecoder
from quorate_broker.features.registry.schemas.worker import WorkerEngine
from quorate_broker.features.tables.client import TablesClient
from quorate_broker.features.tables.columns.converter import Converter
from quorate_broker.features.tables.iceberg.built_in import BuiltInCatalog
from quorate_broker.features.tables.iceberg.catalogs import Catalog
from quorate_broker.features.tables.iceberg.files import Files, TableError, to_url
from quorate_broker.features.tables.shapes import (
    MAX_TABLES,
    REPORT_INTERVAL_S,
    Wanted,
    WriterReport,
)
from quorate_broker.features.tables.upkeep import key_search, log_offsets, ownership
from quorate_broker.features.tables.upkeep.keeper import Tools
from quorate_broker.features.tables.upkeep.leftovers import Leftovers
from quorate_broker.features.tables.writer import access
from quorate_broker.features.tables.writer.buffer import Budget
from quorate_broker.features.tables.writer.feed import Feed, Shared
from quorate_broker.features.tables.writer.options import Options
from quorate_broker.features.tables.writer.problems import Problems, log
from quorate_broker.interfaces.client.gateway import Gateway, Partition
from quorate_broker.interfaces.client.group import GroupMember, Membership, Spawn
from quorate_broker.interfaces.client.network import NetworkTransport
from quorate_broker.shared import waiting
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.object_store.opening import open_store
from quorate_broker.shared.text import counted

REQUEST_MS = 10_000
"""A silent broker is given up long before the writer would count as missing."""
LIST_INTERVAL_S = 1.0
"""A new table, a trim and a changed setting reach the writer within this time."""
STORE_CHECK_S = 60.0
"""A writer without work also reports a store that refuses it. A store may bill each request."""
REPORT_PAUSE_S = 0.25
"""The commits of many tables share one report, because the brokers store each one."""
LEAVE_S = 2.0
"""Leaving the group only speeds up the takeover, so it must not use up the time to stop."""


async def run(options: Options, clock: Clock, source: random.Random, finish: asyncio.Event) -> None:
    """The writer runs until `finish` is set."""
    problems = Problems("The writer", clock)
    while not finish.is_set():
        try:
            await _connect_and_run(options, clock, source, finish)
        except Exception as error:  # noqa: BLE001 - no error may end the container
            await waiting.at_most(problems.add(error), finish.wait())


async def _connect_and_run(
    options: Options, clock: Clock, source: random.Random, finish: asyncio.Event
) -> None:
    nodes = access.load_admin(options)
    client = TablesClient(lambda: nodes)
    transport = NetworkTransport(credentials.load(options), MAX_TABLES)
    gateway = Gateway(transport, clock, request_ms=REQUEST_MS)
    registry = None
    if credentials.has_registry(options):
        registry = schema_decoding.connect(credentials.load_registry(options))
    files = Files(open_store(options.location, source), to_url(options.location), source)
    cluster_id = (await client.list_wanted()).cluster_id
    async with waiting.task_group() as tasks, contextlib.AsyncExitStack() as opened:
        opened.callback(gateway.close)
        engine = WorkerEngine()
        converter = Converter(registry, engine)
        opened.push_async_callback(converter.close)
        reporter = _Reporter(client, options.commit_interval_ms)
        read_log = functools.partial(log_offsets.read, gateway, tasks.create_task)
        shared = Shared(
            cluster_id=cluster_id,
            clock=clock,
            gateway=gateway,
            files=files,
            catalog=_open_catalog(options, reporter, files, cluster_id),
            client=client,
            tools=Tools(clock, Leftovers(files, clock), read_log, asyncio.Lock()),
            converter=converter,
            budget=Budget(options.buffer_bytes),
            commit_interval_ms=options.commit_interval_ms,
            finish=finish,
            report_soon=reporter.is_due.set,
            report_now=reporter.send,
        )

        def open_decoder() -> RecordDecoder | None:
            return RecordDecoder(registry, engine, with_values=True) if registry else None

        searches = key_search.serve(client, shared.catalog, files, open_decoder)
        opened.callback(tasks.create_task(searches).cancel)
        await _Service(options, shared, client, reporter, tasks.create_task).run()


def _open_catalog(options: Options, reporter: _Reporter, files: Files, cluster_id: str) -> Catalog:
    if not options.catalog:
        return BuiltInCatalog(reporter.client, files)
    from quorate_broker.features.tables.iceberg.external import ExternalCatalog

    external = ExternalCatalog(access.load_catalog(options), options.catalog_namespace, cluster_id)
    return ownership.SharedCatalog(external, reporter, files.new_id)


def _needs_new_feed(now: Wanted, before: Wanted) -> bool:
    has_drill_ended = bool(before.drill_starts) and not now.drill_starts
    return has_drill_ended or (now.topic, now.state) != (before.topic, before.state)


class _Running(NamedTuple):
    feed: Feed
    task: asyncio.Task[None]


class _Reporter:
    """This class sends the reports, and implements `ownership.Tokens` with them."""

    def __init__(self, client: TablesClient, commit_interval_ms: int) -> None:
        self.is_due = asyncio.Event()
        self.running: dict[str, _Running] = {}
        """The keys are topic ids."""
        self.problems: list[Problems] = []
        self.client = client
        self._commit_interval_ms = commit_interval_ms
        self._unsent: dict[str, tuple[str, ...]] = {}
        self._sending = asyncio.Lock()

    async def send(self) -> None:
        async with self._sending:  # an older report must not overtake a newer one
            await self._send()

    async def announce(self, topic_id: str, tokens: tuple[str, ...]) -> None:
        """An erasure may commit beside the table's feed, so earlier tokens are sent first."""
        while self._unsent.setdefault(topic_id, tokens) != tokens:
            await self._send_tokens(topic_id)
        await self._send_tokens(topic_id)

    async def _send_tokens(self, topic_id: str) -> None:
        """The tables that wait for the same report share it."""
        async with self._sending:
            if topic_id in self._unsent:
                await self._send()

    async def list_announced(self, topic_id: str) -> tuple[str, ...]:
        listed = (await self.client.list_wanted()).tables
        return next((one.tokens for one in listed if one.topic_id == topic_id), ())

    async def _send(self) -> None:
        self.is_due.clear()
        report = WriterReport(
            writer=f"{socket.gethostname()}:{os.getpid()}",
            tables=tuple(running.feed.report() for running in self.running.values()),
            end_offsets={
                topic_id: tuple(one.end_offset for one in running.feed.wanted.partitions)
                for topic_id, running in self.running.items()
            },
            tokens=dict(self._unsent),
            commit_interval_ms=self._commit_interval_ms,
            error=next((found.message for found in self.problems if found.message), ""),
        )
        await self.client.report(report)
        self._unsent = dict(self._unsent.items() - report.tokens.items())


class _Service:
    """This class implements `client.group.Owner`. A rebalance stops only the feeds that move."""

    def __init__(
        self,
        options: Options,
        shared: Shared,
        client: TablesClient,
        reporter: _Reporter,
        spawn: Spawn,
    ) -> None:
        self.gateway = shared.gateway
        self._options = options
        self._shared = shared
        self._client = client
        self._reporter = reporter
        self._spawn = spawn
        self._running = reporter.running
        self._wanted: tuple[Wanted, ...] = ()
        self._member: GroupMember | None = None
        self._refusal: Exception | None = None
        """This error has ended the last membership. It counts until the next has an assignment."""
        self._subscribed: set[str] = set()
        self._assigned: set[str] = set()

    async def run(self) -> None:
        log.info("Writing tables to %s", self._shared.files.url)
        chores = [
            self._spawn(self._repeat(self._follow, LIST_INTERVAL_S)),
            self._spawn(self._repeat(self._check_store, STORE_CHECK_S)),
            self._spawn(self._keep_reporting()),
        ]
        try:
            await self._shared.finish.wait()
            for task in chores:
                task.cancel()
            await asyncio.gather(*(task for _, task in self._running.values()))
            await self._reporter.send()
        finally:
            for task in (*chores, *(task for _, task in self._running.values())):
                task.cancel()
            if self._member is not None:
                await self._member.leave(LEAVE_S)

    async def _repeat(self, work: Callable[[], Awaitable[None]], interval_s: float) -> None:
        problems = Problems("The writer", self._shared.clock)
        self._reporter.problems.append(problems)
        while True:
            try:
                await work()
            except Exception as error:  # noqa: BLE001 - the report shows it
                pause_s = problems.add(error)
                self._reporter.is_due.set()
            else:
                problems.clear()
                pause_s = interval_s
            await asyncio.sleep(pause_s)

    async def _keep_reporting(self) -> None:
        async def report() -> None:
            await self._reporter.send()
            await waiting.at_most(REPORT_INTERVAL_S, self._reporter.is_due.wait())

        await self._repeat(report, REPORT_PAUSE_S)

    async def _check_store(self) -> None:
        await self._shared.files.store.folders("")

    # -- the group

    async def _follow(self) -> None:
        found = await self._client.list_wanted()
        reached = (await self.gateway.metadata([])).cluster_id or ""
        if len(cluster_ids := {self._shared.cluster_id, found.cluster_id, reached}) > 1:
            self._wanted = ()
            self._start_and_stop()
            raise TableError(
                f"the writer has reached the clusters {' and '.join(sorted(cluster_ids))}: give "
                "it the addresses of one cluster, and start it again"
            )
        self._wanted = found.tables
        self._start_and_stop()
        if self._member is not None and self._member.failure is not None:
            self._refusal = self._member.failure
            self._member = None
            self._assigned = set()
        if self._member is None and self._wanted:
            self._member = await self._join()
        if self._member is not None:
            if self._subscribed != {wanted.topic for wanted in self._wanted}:
                self._member.rejoin()
            self._member.check()
        if self._refusal is not None and self._wanted:
            raise self._refusal.with_traceback(None)

    async def _join(self) -> GroupMember:
        await self.on_revoked()
        session_ms = self._options.session_timeout_ms
        membership = Membership(
            group=self._options.group,
            topics=self._subscribed,
            assignors=("whole-topics",),
            session_timeout_ms=session_ms,
            rebalance_timeout_ms=session_ms,
            heartbeat_interval_ms=min(1_000, session_ms // 4),
        )
        return GroupMember(membership, self, self._spawn)

    async def on_revoked(self) -> None:
        """The next join subscribes to the topics that are wanted now."""
        self._subscribed.clear()
        self._subscribed.update(wanted.topic for wanted in self._wanted)

    async def on_assigned(self, partitions: set[Partition]) -> None:
        self._refusal = None
        self._assigned = {partition.topic for partition in partitions}
        log.info("This writer has %s", counted(len(self._assigned), "table"))
        self._start_and_stop()

    def _start_and_stop(self) -> None:
        if self._shared.finish.is_set():
            return
        own = {wanted.topic_id: wanted for wanted in self._wanted if wanted.topic in self._assigned}
        for topic_id, (feed, task) in tuple(self._running.items()):
            now = own.get(topic_id)
            if now is None or _needs_new_feed(now, feed.wanted):
                task.cancel()
                del self._running[topic_id]
        for topic_id, wanted in own.items():
            if topic_id in self._running:
                self._running[topic_id].feed.wanted = wanted
            else:
                feed = Feed(wanted, self._shared)
                self._running[topic_id] = _Running(feed, self._spawn(feed.run()))
