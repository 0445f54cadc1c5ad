"""Two clusters with one id share an external catalog, and only one of them changes its table."""

import asyncio
import copy
import uuid
from collections.abc import Collection

import pytest

from quorate_broker.features.tables.calls import Note
from quorate_broker.features.tables.iceberg.table import Change, CommitFailed, OpenTable
from quorate_broker.features.tables.rules.ledger import MAX_TOKENS, Ledger
from quorate_broker.features.tables.shapes import TableReport, TopicState, WriterReport
from quorate_broker.features.tables.upkeep import ownership, removal
from quorate_testkit.broker.kept_table import KeptTable
from quorate_testkit.broker.tables import NAME, read_rows

EMPTY = Change(is_rewrite=True)


class Brokers(Ledger):
    async def announce(self, topic_id: str, tokens: tuple[str, ...]) -> None:
        tables = (TableReport(topic_id=topic_id),)
        report = WriterReport(writer="writer", tables=tables, tokens={topic_id: tokens})
        for record in self.decide_note(Note(report, {topic_id: NAME.topic}), 0):
            self.apply(record)

    async def list_announced(self, topic_id: str) -> Collection[str]:
        return self.summarize(0).reports[topic_id].tokens


@pytest.fixture
def kept(monkeypatch: pytest.MonkeyPatch) -> KeptTable:
    """Its catalog stands in for the external one."""
    return asyncio.run(KeptTable(monkeypatch).open())


async def start_writer(kept: KeptTable, brokers: Brokers) -> OpenTable:
    catalog = ownership.SharedCatalog(kept.catalog, brokers, uuid.uuid4)
    return await OpenTable.open(catalog, kept.files, NAME)


async def test_a_copy_neither_commits_nor_hides_nor_removes(kept: KeptTable) -> None:
    kept.produce(b"key", b"value")
    brokers = Brokers()
    original = await start_writer(kept, brokers)
    await ownership.commit(original, Change(added=await kept.write()))
    copied = copy.deepcopy(brokers)
    await ownership.commit(original, EMPTY)
    table = await start_writer(kept, copied)
    with pytest.raises(ownership.NotOwner, match=ownership.TOKEN):
        await table.commit(EMPTY)
    kept.catalog.set_visible = pytest.fail
    await table.catalog.set_visible(NAME, is_visible=False)
    kept.state = TopicState.PURGED
    assert await removal.Removal(table.catalog, kept.files, kept.tools, "cluster").run(kept.wanted)
    restarted = await start_writer(kept, brokers)
    await ownership.commit(restarted, EMPTY)
    assert len(await read_rows(restarted)) == 1


async def test_lost_commits_and_competing_writers_are_no_copy(kept: KeptTable) -> None:
    brokers = Brokers()
    await ownership.commit(await start_writer(kept, brokers), EMPTY)
    outdated = await start_writer(kept, brokers)
    kept.pointers.loses_answers = True
    for _ in range(MAX_TOKENS + 1):
        with pytest.raises(CommitFailed):
            await ownership.commit(await start_writer(kept, brokers), EMPTY)
    kept.pointers.loses_answers = False
    with pytest.raises(CommitFailed):
        await ownership.check(outdated)
    loser = await start_writer(kept, brokers)
    await ownership.commit(await start_writer(kept, brokers), EMPTY)
    with pytest.raises(CommitFailed):
        await ownership.commit(loser, EMPTY)
    await ownership.commit(await start_writer(kept, brokers), EMPTY)
