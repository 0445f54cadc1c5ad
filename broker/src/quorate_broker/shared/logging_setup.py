"""Configures logging: text or JSON lines on stderr, with levels that may change at run time.

`config.loading.watched_file` calls `Logs.apply` when the configuration file has changed.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import math
import sys
import time
from collections.abc import Iterator

from quorate_broker.shared import config
from quorate_broker.shared.text import escape


class _Text(logging.Formatter):
    """Formats each event as one line, with its time in UTC.

    A traceback follows on indented lines, so that an exception's text cannot look like an event.
    """

    def __init__(self) -> None:
        self.converter = time.gmtime
        super().__init__(
            "%(asctime)s.%(msecs)03dZ %(levelname)s %(name)s: %(message)s", "%Y-%m-%dT%H:%M:%S"
        )

    def formatMessage(self, record: logging.LogRecord) -> str:
        return escape(super().formatMessage(record))

    def format(self, record: logging.LogRecord) -> str:
        return "\n  ".join(escape(line) for line in super().format(record).split("\n"))


class _Json(logging.Formatter):
    """Formats one JSON object per line: time, level, logger, message, and the error if any."""

    def __init__(self) -> None:
        self.converter = time.gmtime
        super().__init__()

    def format(self, record: logging.LogRecord) -> str:
        moment = self.formatTime(record, "%Y-%m-%dT%H:%M:%S")
        fields = {
            "time": f"{moment}.{int(record.msecs):03d}Z",
            "level": record.levelname.lower(),
            "logger": record.name,
            "message": record.getMessage(),
        }
        if record.exc_info:
            fields["error"] = self.formatException(record.exc_info)
        return escape(json.dumps(fields, ensure_ascii=False), json.dumps)


class TemporaryLevels:
    """Levels that were set through the Admin API. They override the settings until they expire."""

    def __init__(self) -> None:
        self._configured: dict[str, int] = {}
        """The level that each overridden logger returns to."""
        self._timers: dict[str, asyncio.TimerHandle] = {}

    def set(self, name: str, level: int, expiry_s: int) -> None:
        """Override a logger's level. If `expiry_s` is 0, the level never expires."""
        self._reset(name)
        logger = logging.getLogger(name)
        self._configured[name] = logger.level
        logger.setLevel(level)
        if expiry_s:
            self._timers[name] = asyncio.get_running_loop().call_later(expiry_s, self._reset, name)

    def remaining_s(self, name: str) -> int:
        """Return the seconds until a logger's level expires, or 0 if it does not expire."""
        timer = self._timers.get(name)
        return max(1, math.ceil(timer.when() - asyncio.get_running_loop().time())) if timer else 0

    @contextlib.contextmanager
    def suspended(self) -> Iterator[None]:
        """Suspend the overrides, so that a `with` block can change the configured levels."""
        temporary = _swap_levels(self._configured)
        try:
            yield
        finally:
            self._configured = _swap_levels(temporary)

    def _reset(self, name: str) -> None:
        if name in self._timers:
            self._timers.pop(name).cancel()
        if name in self._configured:
            logging.getLogger(name).setLevel(self._configured.pop(name))


def _swap_levels(levels: dict[str, int]) -> dict[str, int]:
    """Set the levels of loggers, and return their previous levels."""
    previous = {name: logging.getLogger(name).level for name in levels}
    for name, level in levels.items():
        logging.getLogger(name).setLevel(level)
    return previous


TEMPORARY_LEVELS = TemporaryLevels()
"""There is one instance, because Python's loggers are global to the process."""


class Logs:
    """The log handler of the process, and the levels of its loggers."""

    def __init__(self) -> None:
        self._handler = logging.StreamHandler(sys.stderr)
        self._overridden: tuple[str, ...] = ()
        """The names of the loggers whose level is set in `log.loggers`."""

    def begin(self, settings: config.Settings) -> None:
        logging.basicConfig(handlers=[self._handler])
        self.apply(settings)

    def apply(self, settings: config.Settings) -> None:
        """Apply format and levels."""
        self._handler.setFormatter(_Json() if settings.log_format == "json" else _Text())
        logging.getLogger().setLevel(settings.log_level.upper())
        levels = dict(text.split("=") for text in settings.log_loggers)
        with TEMPORARY_LEVELS.suspended():
            for name in self._overridden:
                logging.getLogger(name).setLevel(logging.NOTSET)
            for name, level in levels.items():
                logging.getLogger(name).setLevel(level.upper())
        self._overridden = tuple(levels)
