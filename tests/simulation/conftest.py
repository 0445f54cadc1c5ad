"""What the suites of the simulators share."""

from __future__ import annotations

import logging
import os
import subprocess
import sys
from collections.abc import Callable, Iterator

import pytest


@pytest.fixture
def printed_by_hash_seed() -> Callable[[str], set[str]]:
    """The outputs of a program, run with two different hash seeds; each is also its argument."""

    def printed(program: str) -> set[str]:
        return {
            subprocess.run(
                [sys.executable, "-c", program, hash_seed],
                env={**os.environ, "PYTHONHASHSEED": hash_seed},
                capture_output=True,
                check=True,
                text=True,
            ).stdout
            for hash_seed in ("1", "2")
        }

    return printed


@pytest.fixture(autouse=True)
def format_log_records_at_once() -> Iterator[None]:
    """pytest keeps a test's log records, and an exception in one of them would keep a whole
    simulated cluster in memory."""

    def make_record(*arguments: object, **named: object) -> logging.LogRecord:
        record = original(*arguments, **named)
        record.msg, record.args = record.getMessage(), None
        if record.exc_info:
            record.exc_text = logging.Formatter().formatException(record.exc_info)
            record.exc_info = None
        return record

    original = logging.getLogRecordFactory()
    logging.setLogRecordFactory(make_record)
    yield
    logging.setLogRecordFactory(original)
