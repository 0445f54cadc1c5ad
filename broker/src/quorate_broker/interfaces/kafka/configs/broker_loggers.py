"""The log levels of this broker, exposed as Kafka's BROKER_LOGGER resource (KIP-412).

A change takes effect immediately and lasts until the broker restarts or its configuration file
changes (`log.level`, `log.loggers`). Next: `describe_configs` and `alter_configs`, which use this
module.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping

from quorate_broker.interfaces.kafka.configs import config_entries
from quorate_broker.shared.errors import ErrorCode, KafkaError

ROOT = "root"
LEVELS: Mapping[str, int] = {
    "TRACE": logging.DEBUG // 2,
    "DEBUG": logging.DEBUG,
    "INFO": logging.INFO,
    "WARN": logging.WARNING,
    "ERROR": logging.ERROR,
    "FATAL": logging.CRITICAL,
}
"""Maps Kafka's log level names to Python's levels. Nothing is logged at the TRACE level."""


def describe() -> list[config_entries.Entry]:
    """List each logger's effective level, which may be inherited from a parent logger."""
    return [
        config_entries.Entry(
            name,
            _name_of(_logger(name).getEffectiveLevel()),
            config_entries.Source.BROKER_LOGGER,
            config_entries.Type.UNKNOWN,
            "",
            False,
            (),
        )
        for name in _names()
    ]


def check(put: Mapping[str, str], drop: Iterable[str]) -> None:
    """Raise KafkaError if `change` cannot apply these arguments."""
    known = frozenset(_names())
    for name in (*put, *drop):
        if name not in known:
            raise KafkaError(ErrorCode.INVALID_CONFIG, f"Logger {name} does not exist!")
    for name, level in put.items():
        if level not in LEVELS:
            raise KafkaError(
                ErrorCode.INVALID_CONFIG,
                f"Cannot set the log level of {name} to {level} as it is not a supported log "
                f"level. Valid log levels are {', '.join(LEVELS)}",
            )
    if ROOT in drop:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST, "Removing the log level of the root logger is not allowed"
        )


def change(put: Mapping[str, str], drop: Iterable[str]) -> None:
    """Set the levels in `put`, and make the loggers in `drop` inherit their parent's level."""
    for name, level in put.items():
        _logger(name).setLevel(LEVELS[level])
    for name in drop:
        _logger(name).setLevel(logging.NOTSET)


def _names() -> list[str]:
    """List the names of all loggers, and of the broker's packages that contain loggers."""
    table = logging.root.manager.loggerDict
    loggers = {name for name, one in table.items() if isinstance(one, logging.Logger)}
    return sorted({ROOT, *loggers, *(name for name in table if name.startswith("quorate_broker"))})


def _logger(name: str) -> logging.Logger:
    return logging.getLogger(None if name == ROOT else name)


def _name_of(level: int) -> str:
    """Return the name of the most verbose Kafka level that is logged at `level`."""
    return next((name for name, number in LEVELS.items() if number >= level), "FATAL")
