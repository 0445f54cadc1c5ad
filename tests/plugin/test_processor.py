"""Processors on real brokers, as `kafka.processor` runs them."""

from __future__ import annotations

import os
import pathlib
import signal
import sys

import pytest

from pytest_quorate import Kafka
from quorate_broker.processors import Output
from quorate_testbed import pages
from quorate_testkit.broker.processes import eventually

pytestmark = pytest.mark.process

CODE = """\
import os, pathlib, signal

def run(record):
    marker = pathlib.Path(__file__).with_name(record.text())
    if not marker.exists():
        marker.write_text(str(os.getppid()))
        if record.value == b"raise-once":
            raise OSError("try again")
        if record.value == b"freeze-once":
            os.kill(os.getppid(), signal.SIGSTOP)
        if record.value == b"wait-once":
            signal.pause()
    if record.value == b"crash":
        os._exit(1)
    return record
"""


@pytest.fixture
def source(tmp_path: pathlib.Path) -> pathlib.Path:
    (tmp_path / "faulty.py").write_text(CODE)
    return tmp_path


def test_the_tests_of_the_guide_pass(kafka: Kafka, tmp_path, monkeypatch) -> None:
    function, tests = (block.text for block in pages.blocks("processors", "python"))
    (tmp_path / "rules.py").write_text(function)
    monkeypatch.syspath_prepend(tmp_path)
    names = {}
    exec(tests, names)
    del sys.modules["rules"]
    names["test_an_ordinary_line_raises_no_alert"]()
    names["test_a_broken_line_does_not_block_the_next_alert"](kafka)


def test_a_processor_that_cannot_run_fails_the_test_with_the_reason(kafka: Kafka) -> None:
    with pytest.raises(ImportError, match="No module named 'not_installed'"):
        kafka.processor("not_installed:run")
    with pytest.raises(ValueError, match="top level of a module"):
        kafka.processor(lambda record: None)


def test_at_least_once_keeps_the_order_through_retries_and_a_kill(kafka: Kafka, source) -> None:
    processor = kafka.processor("faulty:run", source=source, retries=1, session_timeout_ms=4_000)
    processor.send("raise-once", Output("crash", key="k"), "unwritten", "wait-once", "last")
    eventually((source / "wait-once").exists, "the call that waits", 120)
    processor.kill()
    processor.start()
    values = [one.text() for one in processor.output()]
    assert list(dict.fromkeys(values)) == ["raise-once", "unwritten", "wait-once", "last"]
    assert {
        (one.key, one.header("quorate.error.reason"), one.header("quorate.error.attempts"))
        for one in processor.dead_letters()
    } == {(b"k", b"FunctionCrashed", b"2")}


def test_exactly_once_fences_an_instance_that_was_frozen(kafka: Kafka, source) -> None:
    """The first instance wakes up with results that the second has already written. The second
    must begin where the first began, although both are configured to start from the end."""
    options = {"source": source, "name": "fenced", "input": "in", "output": "out"}
    options |= {"exactly_once": True, "session_timeout_ms": 4_000, "start_from": "latest"}
    first, marker = kafka.processor("faulty:run", **options), source / "freeze-once"
    first.send("before", "freeze-once", "after")
    pid = int(eventually(lambda: marker.exists() and (marker.read_text() or None), "a freeze", 120))
    try:
        second = kafka.processor("faulty:run", **options)
        second.wait()
    finally:
        os.kill(pid, signal.SIGCONT)
    second.stop()
    first.send("last")
    assert [one.text() for one in first.output()] == ["before", "freeze-once", "after", "last"]
