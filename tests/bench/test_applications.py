"""The everyday loads with one common setting of a client or a topic, in their smallest form."""

from __future__ import annotations

import pathlib
import subprocess
import sys

import pytest

import compare
from comparison import results
from comparison.everyday import loads


@pytest.mark.full
@pytest.mark.process
@pytest.mark.timeout(900)
def test_the_quick_form_measures_every_application(tmp_path: pathlib.Path) -> None:
    file = tmp_path / "results.json"
    command = [sys.executable, compare.__file__, "--kind", "everyday", "--quick"]
    command += ["--system", "quorate", "--client", "java", "--brokers", "3"]
    command += ["--results", str(file), "--load", *loads.APPLICATIONS]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    values = {sample.case.load: sample.values for sample in results.load(file).samples}
    assert values.keys() == loads.APPLICATIONS.keys()
    assert values["aborts"]["transactions_per_s"] > 0
