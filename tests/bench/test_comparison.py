"""The pure parts of `make bench`: order, medians, charts, page."""

from __future__ import annotations

import collections
import dataclasses
import os
import pathlib
import xml.etree.ElementTree as ElementTree

import pytest

from comparison import cases, charts, disk_probe, page, results, runs, svg
from comparison.cases import Case
from comparison.results import Header, Results, Sample, Spread
from quorate_testkit.broker import repository

SCOPE = dataclasses.replace(cases.FULL, rounds=3)
HEADER = Header({"quorate": repository.RELEASES["0.6.0"].commit, "kafka": "2"}, SCOPE, "2 cores")
WRITE = Case(cases.PRODUCE, 1, cases.JAVA, 16)
START = Case(cases.START, 1)


def results_of(case: Case, value: str, **by_system: tuple[float, ...]) -> Results:
    found = Results(HEADER)
    for system, values in by_system.items():
        for number, each in enumerate(values, start=1):
            found.samples.append(Sample(number, system, case, {value: each}))
    return found


def test_systems_take_turns_and_the_first_one_changes_each_round() -> None:
    order = [system for _, _, system in cases.turns([START], ["a", "b"], 3)]
    assert order == ["a", "b", "b", "a", "a", "b"]


def test_a_full_run_has_every_client_and_batch_size_on_one_and_on_three_brokers() -> None:
    for brokers in cases.FULL.brokers:
        counts = collections.Counter(case.kind for case in cases.cases(cases.FULL, brokers))
        expected = {cases.START: 1, cases.PRODUCE: 6, cases.FETCH: 2, cases.LATENCY: 2}
        assert counts == expected | ({cases.FAILOVER: 1} if brokers > 1 else {})


def test_a_percentile_is_a_value_that_was_measured() -> None:
    values = [float(each) for each in range(1000, 0, -1)]
    assert [results.percentile(values, share) for share in (0.5, 0.99, 0.999, 1)] == [
        500,
        990,
        999,
        1000,
    ]
    assert results.percentile([7.0], 0.5) == 7


def test_a_measurement_that_fails_once_is_repeated(capsys: pytest.CaptureFixture[str]) -> None:
    class Running:
        def __init__(self, failures: int) -> None:
            self.failures = failures

        def measure(self, case: Case) -> dict[str, float]:
            if self.failures:
                self.failures -= 1
                raise OSError("expired")
            return {"seconds": 1.0}

    assert runs._measure(Running(1).measure, "kafka", START) == {"seconds": 1.0}
    assert "kafka failed, and is measured again: expired" in capsys.readouterr().out
    with pytest.raises(OSError, match="expired"):
        runs._measure(Running(2).measure, "kafka", START)


def test_results_continue_after_an_interruption(tmp_path: pathlib.Path) -> None:
    file = tmp_path / "bench" / "results.json"
    found = results.open_or_create(file, HEADER)
    found.samples.append(Sample(1, "kafka", WRITE, {"mb_per_s": 12.5}))
    results.save(file, found)
    again = results.open_or_create(file, HEADER)
    assert again == found
    assert again.has(1, WRITE, "kafka")
    assert not again.has(2, WRITE, "kafka")
    assert not again.has(1, WRITE, "quorate")


def test_results_of_another_version_are_not_continued(tmp_path: pathlib.Path) -> None:
    file = tmp_path / "results.json"
    results.save(file, Results(HEADER))
    newer = dataclasses.replace(HEADER, versions={"quorate": "3", "kafka": "2"})
    with pytest.raises(ValueError, match="remove the file"):
        results.open_or_create(file, newer)
    file.write_text("{}")
    with pytest.raises(ValueError, match="has no results"):
        results.open_or_create(file, HEADER)


def test_a_row_has_median_range_and_ratio() -> None:
    found = results_of(WRITE, "cpu_s_per_gb", quorate=(5, 1, 3), kafka=(6, 7, 6))
    (chart,) = charts.charts(found)
    assert page.table(chart, ("quorate", "kafka")).splitlines() == [
        "| seconds per GB | quorate | kafka | quorate / kafka |",
        "| --- | --- | --- | --- |",
        "| one broker, java, 16 KiB | 3 (1 to 5) | 6 (6 to 7) | 0.50 × |",
    ]


@pytest.mark.parametrize(
    ("figure", "kafka", "cells"),
    [
        ("mb_per_s", (4, 4), "| 0.5 × |  |  | 1 |"),
        ("cpu_s_per_gb", (4, 4), "| 0.5 × | 1 |  |  |"),
        ("cpu_s_per_gb", (2, 6), "| 0.5 × |  | 1 |  |"),
    ],
)
def test_the_page_begins_with_the_system_that_is_ahead(figure, kafka, cells) -> None:
    text = page.page(results_of(WRITE, figure, quorate=(1, 3), kafka=kafka))
    assert cells in text.partition("\n## ")[0]


def test_writes_are_compared_at_equal_durability_and_with_the_disk(tmp_path: pathlib.Path) -> None:
    quorate = {"synced_mb_per_s": 90, "cached_mb_per_s": 150, "disk_mb_per_s": 100}
    kafka = {"synced_mb_per_s": 30, "cached_mb_per_s": 200, "disk_mb_per_s": 120}
    samples = [Sample(1, "quorate", WRITE, quorate), Sample(1, "kafka", WRITE, kafka)]
    text = page.write(Results(HEADER, samples), tmp_path).read_text()
    *_, synced, limit, cached = text.split("\n## ")
    assert "| 90 | 30 | 3.00 × |" in synced
    assert "| Quorate 0.6.0 | disk | quorate / disk |" in limit
    assert "| 90 | 100 | 0.90 × |" in limit
    assert "| 150 | 200 | 0.75 × |" in cached
    assert ">disk<" in (tmp_path / "benchmarks" / "write-limit.svg").read_text()


def test_the_disk_probe_syncs_each_file_after_each_step(monkeypatch: pytest.MonkeyPatch) -> None:
    synced: list[tuple[int, int]] = []

    def record_sync(handle: int) -> None:
        synced.append((handle, os.lseek(handle, 0, os.SEEK_CUR)))

    monkeypatch.setattr(os, "sync", lambda: None)
    monkeypatch.setattr(os, "fdatasync", record_sync)
    assert disk_probe.synced_rate(4096, 6 * 4096, files=3) > 0
    assert len(set(synced)) == 6
    assert sorted(position for _, position in synced) == [4096] * 3 + [8192] * 3


def test_a_small_ratio_is_not_rounded_to_zero() -> None:
    assert page.compare({"a": Spread(1, 1, 1), "b": Spread(240, 240, 240)}, "a", "b") == "0.004 ×"


def test_a_ratio_says_where_ranges_overlap() -> None:
    row = {"a": Spread(1, 3, 5), "b": Spread(4, 6, 7)}
    assert page.compare(row, "a", "b") == "0.50 × (ranges overlap)"
    assert page.compare({"a": Spread(1, 3, 5)}, "a", "b") == ""


def test_memory_after_writes_is_of_all_batch_sizes() -> None:
    found = results_of(WRITE, "memory_mb", quorate=(70,))
    larger = dataclasses.replace(WRITE, batch_kib=1024)
    found.samples.append(Sample(1, "quorate", larger, {"memory_mb": 90}))
    found.samples.append(Sample(1, "quorate", START, {"memory_mb": 50}))
    (chart,) = charts.charts(found)
    assert chart.rows == (
        ("one broker, after writes", {"quorate": Spread(70, 80, 90)}),
        ("one broker, idle", {"quorate": Spread(50, 50, 50)}),
    )


@pytest.mark.parametrize(
    ("highest", "step"), [(10, 2), (10.1, 5), (0.9, 0.2), (450, 100), (1, 0.2), (3000, 1000)]
)
def test_an_axis_has_round_numbers(highest: float, step: float) -> None:
    assert svg.tick_step(highest) == pytest.approx(step)


def test_a_new_run_keeps_the_other_measurements_on_the_page(tmp_path: pathlib.Path) -> None:
    others = f"{page.END}\n\n## Other measurements\n"
    (tmp_path / page.PAGE).write_text(f"an earlier run\n\n{others}")
    found = results_of(WRITE, "mb_per_s", quorate=(150, 160, 170), kafka=(200, 201, 202))
    assert page.write(found, tmp_path).read_text() == f"{page.page(found)}\n{others}"


def test_the_page_has_a_table_and_a_plot_of_each_chart(tmp_path: pathlib.Path) -> None:
    found = results_of(WRITE, "mb_per_s", quorate=(150, 160, 170), kafka=(200, 201, 202))
    text = page.write(found, tmp_path).read_text()
    assert "2 cores" in text
    assert "| one broker, java, 16 KiB | 160 (150 to 170) | 201 (200 to 202) | 0.80 × |" in text
    assert "(benchmarks/write-rate.svg)" in text
    drawn = ElementTree.parse(tmp_path / "benchmarks" / "write-rate.svg").getroot()
    words = [each.text for each in drawn.iter("{http://www.w3.org/2000/svg}text")]
    assert {"quorate", "kafka", "160", "201", "one broker, java, 16 KiB"} <= set(words)
    assert results.load(tmp_path / "benchmarks" / "results.json") == found
