"""The readers of foreign bytes under atheris: briefly here, for minutes each in the long run.

A run starts from the corpus beside this file and from a fixed seed, so the short one always does
the same. A crash, an input that takes a minute (of the clock: the machine may be busy), or 1 GB of
memory fails it, with the input in the output; that input then goes to the corpus, and what it
showed becomes a test of its own.
"""

from __future__ import annotations

import os
import pathlib
import shutil
import subprocess
import sys
from collections.abc import Sequence

import pytest

from quorate_testkit.broker.fuzzing.targets import TARGETS

CORPUS = pathlib.Path(__file__).parent / "corpus"
MINUTES = 8
"""All targets together must fit into the six hours that GitHub allows for a job."""
SLOW = {
    **dict.fromkeys(("checkpoint", "index", "rot", "schema_texts"), 300),
    **dict.fromkeys(("segment", "node", "journal", "client_hello", "tiered"), 1_000),
}
"""Number of runs of the targets that use a disk or a library; the others run 4,000 times."""
RUNS = {name: SLOW.get(name, 4_000) for name in TARGETS}

NATIVE = ("batches", "walks")
"""The targets that compare the extension with its reference."""


def fuzz(targets: Sequence[str], folder: pathlib.Path, *options: str) -> None:
    """Run them; new corpus entries go to `folder`, an input that fails is in the error's text."""
    learnt = folder / "learnt"
    for target in targets:
        (learnt / target.partition("=")[0]).mkdir(parents=True)
    command = [sys.executable, "-m", "quorate_testkit.broker.fuzzing", ",".join(targets)]
    limits = ("-timeout=60", "-rss_limit_mb=1024", "-max_len=2048", "-verbosity=0")
    limits += ("-report_slow_units=60",)  # such a report is a file too, and fails the run
    done = subprocess.run(
        [*command, f"{learnt}/{{}}", f"{CORPUS}/{{}}", *limits, *options],
        capture_output=True,
        cwd=folder,
        check=False,
        env=os.environ | {"PYTHONHASHSEED": "0"},
    )
    broken = {path.name: path.read_bytes() for path in folder.glob("*-*") if path.is_file()}
    shutil.rmtree(learnt)
    # The traceback is in stdout, and stderr has a line for each instrumented module.
    text = (done.stderr + done.stdout).decode(errors="replace")
    assert done.returncode == 0, f"{broken}\n{text[-4_000:]}"
    assert not broken


def test_each_target_has_a_corpus_and_each_corpus_a_target() -> None:
    assert {path.name for path in CORPUS.iterdir()} == set(TARGETS)


@pytest.mark.parametrize(
    "target",
    [
        pytest.param(name, marks=pytest.mark.needs("extension")) if name in NATIVE else name
        for name in TARGETS
    ],
)
def test_nothing_that_was_found_breaks_a_reader_again(target: str) -> None:
    inputs = sorted((CORPUS / target).iterdir())
    assert inputs
    for path in inputs:
        TARGETS[target](path.read_bytes())


@pytest.mark.process
def test_readers_refuse_invalid_input(tmp_path: pathlib.Path) -> None:
    fuzz([f"{name}={runs}" for name, runs in RUNS.items()], tmp_path, "-seed=1")


@pytest.mark.full
@pytest.mark.timeout(60 * MINUTES + 300)
@pytest.mark.parametrize("target", TARGETS)
def test_a_long_run_finds_nothing_that_breaks_a_reader(target: str, tmp_path: pathlib.Path) -> None:
    fuzz([target], tmp_path, f"-max_total_time={60 * MINUTES}")
