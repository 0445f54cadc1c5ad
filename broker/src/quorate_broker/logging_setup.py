"""Configures logging: text or JSON lines on stderr, with levels that may change at run time.

`config.loading.watched_file` calls `Logs.apply` when the configuration file has changed.
"""

from __future__ import annotations

import json
import logging
import sys
import time

from quorate_broker import config
from quorate_broker.logger_names import current_name


class _Text(logging.Formatter):
    """Formats text lines with times in UTC."""

    def __init__(self) -> None:
        self.converter = time.gmtime
        super().__init__(
            "%(asctime)s.%(msecs)03dZ %(levelname)s %(name)s: %(message)s", "%Y-%m-%dT%H:%M:%S"
        )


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
        return json.dumps(fields, ensure_ascii=False)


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
        named = (text.split("=") for text in settings.log_loggers)
        levels = {current_name(name): level for name, level in named}
        for name in self._overridden:
            logging.getLogger(name).setLevel(logging.NOTSET)
        for name, level in levels.items():
            logging.getLogger(name).setLevel(level.upper())
        self._overridden = tuple(levels)
