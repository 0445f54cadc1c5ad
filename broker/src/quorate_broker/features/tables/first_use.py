"""Tells `quorate-broker dev` that a topic wants a table, so that it starts the writer only then.

Asking the brokers instead would load their Admin API in every development cluster.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

VARIABLE = "TABLES_WANTED_FILE"
"""This environment variable names the file that `announce` creates. It is not a setting."""


def announce() -> None:
    if path := os.environ.get(VARIABLE):
        with contextlib.suppress(OSError):  # a finding then reports the missing writer
            Path(path).touch()
