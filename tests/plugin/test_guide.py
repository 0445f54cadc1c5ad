"""The guide "Test applications against failures", as a reader would follow it.

Its consumer passes every time, and the same one that commits before it works fails every time.
"""

from __future__ import annotations

import os
import pathlib
import subprocess
import sys

import pytest

from quorate_testbed import pages, paths

pytestmark = pytest.mark.process

TIMES = 3
RIGHT = """\
        self.write_invoice(order.value())
        self.consumer.commit(order, asynchronous=False)
"""
WRONG = "".join(reversed(RIGHT.splitlines(keepends=True)))


def run_guide(folder: pathlib.Path, service: str, test: str) -> str:
    """What pytest prints about the guide's test, run several times with the same brokers."""
    (folder / "billing.py").write_text(service)
    repeated = f'\n\n@pytest.mark.parametrize("time", range({TIMES}))\ndef test_'
    return run(folder, test.replace("\n\ndef test_", repeated).replace("(kafka)", "(kafka, time)"))


def run(folder: pathlib.Path, test: str) -> str:
    """What pytest prints about this file."""
    (folder / "test_billing.py").write_text(test)
    source = str(paths.REPOSITORY / "pytest-quorate" / "src")
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "pytest_quorate.plugin", "--tb=short"],
        cwd=folder,
        env=os.environ | {"PYTHONPATH": source, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    return done.stdout + done.stderr


def test_wrong_options_are_explained_without_a_traceback(tmp_path: pathlib.Path) -> None:
    wrong = {
        "settings={'no.such': 1}": "settings of the fixture kafka: no.such: unknown setting",
        "brokers=0": "fixture kafka: 0 is not a valid number of brokers: use 1 to 9",
    }
    tests = [
        f"@pytest.mark.kafka({options})\ndef test_{number}(kafka):\n    pass\n"
        for number, options in enumerate(wrong)
    ]
    printed = run(tmp_path, "import pytest\n\n" + "\n".join(tests))
    assert "2 errors" in printed
    assert "Traceback" not in printed
    assert "raise" not in printed
    for message in wrong.values():
        assert f"\n{message}\n" in printed


def test_a_consumer_that_commits_after_its_work_passes_every_time(tmp_path: pathlib.Path) -> None:
    service, test, _ = (block.text for block in pages.blocks("test-applications", "python"))
    assert RIGHT in service
    assert f"{TIMES} passed" in run_guide(tmp_path, service, test)


def test_a_consumer_that_commits_before_its_work_is_caught_every_time(
    tmp_path: pathlib.Path,
) -> None:
    service, test, _ = (block.text for block in pages.blocks("test-applications", "python"))
    printed = run_guide(tmp_path, service.replace(RIGHT, WRONG), test)
    assert f"{TIMES} failed" in printed
    assert printed.count("E   AssertionError: assert b'second' == b'first'") == TIMES
    assert "log of broker 1" in printed
