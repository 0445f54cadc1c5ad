"""The ledger of tables stays bounded, and only a report makes a table well."""

import pytest

from quorate_broker.features.tables.calls import Move, Note, StoredPointer
from quorate_broker.features.tables.rules import health, ledger
from quorate_broker.features.tables.shapes import (
    MAX_TABLES,
    SILENCE_MS,
    STALL_MS,
    TableReport,
    TopicState,
    Wanted,
    WriterReport,
)
from quorate_broker.shared.errors import KafkaError


def note(known: ledger.Ledger, now_ms: int, *ids: str, writer: str = "w", error: str = "") -> int:
    """Returns the number of stored records."""
    tables = tuple(TableReport(topic_id=one) for one in ids)
    report = WriterReport(writer=writer, tables=tables, error=error)
    records = known.decide_note(Note(report, {one: one for one in ids}), now_ms)
    for record in records:
        known.apply(record)
    return len(records)


def test_an_unchanged_report_is_stored_only_as_a_sign_of_life() -> None:
    known = ledger.Ledger()
    assert [note(known, at_ms, "a") for at_ms in (0, 1, ledger.FRESH_MS)] == [2, 0, 2]
    assert note(known, ledger.FRESH_MS, "a", error="no store") == 1


def test_writers_and_tables_are_limited_and_silent_writers_are_forgotten() -> None:
    known = ledger.Ledger()
    for number in range(ledger.MAX_WRITERS):
        note(known, 0, writer=str(number))
    with pytest.raises(KafkaError, match="the limit"):
        note(known, 0)
    note(known, SILENCE_MS + 1, *map(str, range(MAX_TABLES + 1)))
    summary = known.summarize(0)
    assert (list(summary.writers), len(summary.reports)) == (["w"], MAX_TABLES)


def test_a_writer_announces_a_token_for_a_table_without_taking_it_over() -> None:
    known = ledger.Ledger()
    note(known, 0, "a")
    report = WriterReport(writer="other", tokens={"a": ("token",), "unknown": ("token",)})
    for record in known.decide_note(Note(report, {}), 1):
        known.apply(record)
    [stored] = known.summarize(1).reports.values()
    assert (stored.writer, stored.heard_ms, stored.tokens) == ("w", 0, ("token",))


def test_the_metadata_of_all_tables_is_limited() -> None:
    known = ledger.Ledger()
    large = StoredPointer("a", "1", bytes(ledger.MAX_PACKED_BYTES))
    known.apply(*known.decide_move(Move("a", "", large)))
    assert known.decide_move(Move("a", "1", large))
    with pytest.raises(KafkaError, match="disable another table"):
        known.decide_move(Move("b", "", StoredPointer("b", "1", b"x")))


@pytest.mark.parametrize(
    ("topic_id", "topic_state", "error", "now_ms", "state"),
    [
        ("a", "enabled", "", SILENCE_MS, "ok"),
        ("a", "enabled", "", SILENCE_MS + 1, "no_writer"),
        ("a", "enabled", "no store", 0, "failing"),
        ("unreported", "enabled", "", 0, "no_writer"),
        ("unreported", "enabled", "no store", 0, "failing"),
        ("a", "deleted", "", SILENCE_MS + 1, "deleted"),
        ("a", "purged", "", 0, "removing"),
        ("a", "disabled", "", SILENCE_MS + 1, "no_writer"),
    ],
)
def test_the_state_follows_from_the_reports(topic_id, topic_state, error, now_ms, state) -> None:
    known = ledger.Ledger()
    note(known, 0, "a", error=error)
    table = Wanted(topic_id=topic_id, topic="t", state=TopicState(topic_state))
    assert health.describe([table], known.summarize(now_ms), ()).tables[0].state == state


def test_a_restarted_broker_does_not_take_a_deserted_table_for_a_new_one() -> None:
    known = ledger.Ledger()
    note(known, 0, "a")
    tables = [Wanted(topic_id=one, topic=one, state=TopicState.ENABLED) for one in "ab"]
    found = health.describe(tables, known.summarize(SILENCE_MS + 1), new_ids={"a", "b"})
    assert [one.state for one in found.tables] == ["no_writer", "starting"]


INTERVAL_MS = 60_000


@pytest.mark.parametrize(
    ("offsets", "ends", "state"),
    [
        pytest.param({0: 5, 1: 3}, (5, 4), "failing", id="stands still"),
        pytest.param({0: 9, 1: 3}, (9, 4), "failing", id="only another partition advances"),
        pytest.param(None, (None, None), "failing", id="a new writer knows nothing yet"),
        pytest.param({0: 5, 1: 4}, (5, 900), "ok", id="advances slowly"),
        pytest.param({0: 5, 1: 4}, (6, 4), "ok", id="an idle partition gets a record"),
        pytest.param(None, (), "ok", id="its topic was deleted meanwhile"),
    ],
)
def test_a_table_that_does_not_advance_fails_without_any_error(offsets, ends, state) -> None:
    known = ledger.Ledger()

    def report(writer: str, now_ms: int, offsets: dict | None, ends: tuple) -> health.TableStatus:
        sent = WriterReport(
            writer=writer,
            tables=(TableReport(topic_id="a", offsets=offsets),),
            end_offsets={"a": ends},
            commit_interval_ms=INTERVAL_MS,
        )
        for record in known.decide_note(Note(sent, {"a": "t"}), now_ms):
            known.apply(record)
        table = Wanted(topic_id="a", topic="t", state=TopicState.ENABLED)
        return health.describe([table], known.summarize(now_ms), ()).tables[0]

    for now_ms in (0, INTERVAL_MS + STALL_MS):
        assert report("first", now_ms, {0: 5, 1: 3}, (5, 4)).state == "ok"
    found = report("second", INTERVAL_MS + STALL_MS + 1, offsets, ends)
    assert found.state == state
    assert ("partition 1" in found.message) == (state == "failing")
