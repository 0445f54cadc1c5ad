"""A feed whose rows keep failing neither fills the store, nor keeps what its topic has deleted."""

import asyncio
from pathlib import Path

import msgspec
import pytest

from quorate_broker.features.registry.decoding import UnavailableError
from quorate_broker.features.tables.client import BrokerError
from quorate_broker.features.tables.columns.converter import Converter
from quorate_broker.features.tables.columns.layout import OFFSET
from quorate_broker.features.tables.iceberg.position import Position
from quorate_broker.features.tables.writer import feed, problems
from quorate_broker.features.tables.writer.buffer import Budget
from quorate_broker.interfaces.client.reader import Fetched, measure
from quorate_broker.shared.object_store.directory import DirectoryStore
from quorate_broker.shared.object_store.store import StoreError
from quorate_testkit.broker.kept_table import KeptTable
from quorate_testkit.broker.tables import START

ATTEMPTS = 10


@pytest.fixture
def kept(monkeypatch: pytest.MonkeyPatch) -> KeptTable:
    made = asyncio.run(KeptTable(monkeypatch).open())

    class Source:
        def __init__(self, _gateway: None, _topic: str, start: Position, _spawn: object) -> None:
            self.position = start

        async def open(self) -> None: ...

        async def confirm(self) -> None: ...

        def close(self) -> None: ...

        async def poll(self, _timeout_s: float, _limit_bytes: int) -> tuple[list[Fetched], int]:
            records = made.log[self.position.offsets.get(0, 0) :]
            self.position = msgspec.structs.replace(START, offsets=dict(enumerate(made.ends)))
            return records, measure(records)

    monkeypatch.setattr(feed, "Source", Source)
    monkeypatch.setattr(problems, "FIRST_PAUSE_S", 0)
    return made


async def run_feed(kept: KeptTable, failures: list[Exception]) -> None:
    """Run until all `failures` are used up, or until the table has all records."""
    finish = asyncio.Event()
    is_failing = bool(failures)

    def look() -> None:
        if (is_failing and not failures) or running.offsets == dict(enumerate(kept.ends)):
            finish.set()

    shared = feed.Shared(
        cluster_id=START.cluster_id,
        clock=kept,
        gateway=None,
        files=kept.files,
        catalog=kept.catalog,
        client=kept.pointers,
        tools=kept.tools,
        converter=Converter(None),
        budget=Budget(1 << 20),
        commit_interval_ms=0,
        finish=finish,
        report_soon=look,
        report_now=None,
    )
    running = feed.Feed(kept.wanted, shared)
    await running.run()
    await kept.open()


async def run_failing(kept: KeptTable, owner: object, method: str, error: Exception) -> None:
    failures = [error] * ATTEMPTS

    async def fail(*_: object, **__: object) -> None:
        raise failures.pop()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(owner, method, fail)
        await run_feed(kept, failures)


async def test_a_catalog_that_refuses_commits_does_not_fill_the_store(kept: KeptTable) -> None:
    kept.produce(b"key", b"value")
    await run_failing(kept, kept.pointers, "swap", BrokerError("refused"))
    assert sum(key.endswith(".parquet") for key in kept.store.objects) == feed.MAX_ABANDONED
    await run_feed(kept, [])
    assert await kept.read(OFFSET) == [(0,)]


async def test_a_trim_reaches_the_table_while_the_registry_is_away(kept: KeptTable) -> None:
    kept.produce(b"jane", b"secret")
    kept.produce(b"joe", b"public")
    await kept.commit()
    kept.produce(b"joe", b"new")
    kept.starts[0] = 1
    await run_failing(kept, Converter, "convert", UnavailableError("no answer"))
    assert await kept.read(OFFSET) == [(1,)]


async def test_the_advice_for_a_lost_directory_leaves_the_store_of_backups_alone(
    tmp_path: Path,
) -> None:
    with pytest.raises(StoreError) as raised:
        await DirectoryStore(tmp_path / "away").get("key")
    assert problems.describe(raised.value).endswith("does not exist: mount it or put it back")
