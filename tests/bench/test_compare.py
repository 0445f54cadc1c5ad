"""Runs the smallest form of `make bench`, with a real broker and a real client."""

from __future__ import annotations

import pathlib
import subprocess
import sys

import pytest

import compare
from comparison import cases, results
from quorate_testkit.broker import repository

PROGRAM = compare.__file__


def test_a_commit_that_does_not_exist_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        compare.options(["--base", "no-such-commit"])
    assert "this repository has no commit 'no-such-commit'" in capsys.readouterr().err


@pytest.mark.needs("extension")
@pytest.mark.timeout(600)
def test_a_commit_is_measured_with_its_own_extension(tmp_path: pathlib.Path) -> None:
    source = repository.source_with_extension("HEAD", tmp_path)
    program = "from quorate_broker.shared.native import extension; print(extension.__file__)"
    found = subprocess.check_output([sys.executable, "-c", program], env={"PYTHONPATH": source})
    assert pathlib.Path(found.decode().strip()).parent == source


@pytest.mark.process
@pytest.mark.timeout(300)
def test_the_quick_form_measures_each_figure_of_a_broker(tmp_path: pathlib.Path) -> None:
    file = tmp_path / "results.json"
    command = [sys.executable, PROGRAM, "--quick", "--system", "quorate"]
    command += ["--client", "librdkafka", "--results", str(file)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    found = results.load(file)
    assert [case.kind for case in found.cases()] == [
        cases.EVERYDAY,
        cases.HIGHEST_RATE,
        cases.START,
        cases.PRODUCE,
        cases.FETCH,
        cases.LATENCY,
    ]
    everyday, _highest_rate, *others = found.samples
    zeros = {name for sample in others for name, value in sample.values.items() if value <= 0}
    assert zeros <= {"new_memory_mb"}  # a warm broker may serve a read without a page fault
    figures = ("calm_p50_ms", "calm_p99_ms", "cores", "syncs_per_s", "memory_mb")
    assert all(everyday.values[name] > 0 for name in figures)
    assert {"loop_cores", "written_per_byte", "native_produced_percent"} <= set(everyday.values)
    assert "Everyday loads: CPU of all brokers" in done.stdout
    for title in ("", " with syncs", " without syncs", " and the disk"):
        assert f"\nWrite throughput{title}\n" in done.stdout
