"""Turns repeated failures into a message, a line in the log, and the pause before the next try."""

from __future__ import annotations

import logging
import traceback

from quorate_broker.core.security.sasl import AuthenticationFailed
from quorate_broker.features.processors.results import ProcessorError
from quorate_broker.features.registry.decoding import UnavailableError
from quorate_broker.features.tables.client import BrokerError
from quorate_broker.features.tables.iceberg.files import TableError, explain
from quorate_broker.features.tables.shapes import MAX_MESSAGE_CHARACTERS
from quorate_broker.interfaces.client.gateway import DENIED
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.errors import KafkaError
from quorate_broker.shared.object_store.store import StoreError
from quorate_broker.shared.text import escape

log = logging.getLogger("quorate_broker.tables.writer")

FIRST_PAUSE_S = 0.1
LONGEST_PAUSE_S = 10.0
TOLERATED = 2
"""This many failures in a row are not reported, because they are usual when a table moves to
another writer."""
REPEAT_MS = 60_000
"""A failure that lasts is logged again after this time."""
_EXPECTED = (TableError, BrokerError, StoreError, KafkaError, UnavailableError, OSError)


class Problems:
    """Counts the failures in a row of one piece of work, which the log calls `subject`."""

    def __init__(self, subject: str, clock: Clock) -> None:
        self.message = ""
        """Why the work keeps failing. It is empty while the work succeeds."""
        self._subject = subject
        self._clock = clock
        self._count = 0
        self._next_log_ms = 0

    def add(self, error: Exception) -> float:
        """Note a failure, and return the seconds until the next try."""
        message = escape(describe(error))[:MAX_MESSAGE_CHARACTERS]
        self._count += 1
        if self._count > TOLERATED or isinstance(error, StoreError):  # the store has retried
            self.message = message
        now_ms = self._clock.monotonic_ms()
        if self._count <= TOLERATED + 1 or now_ms >= self._next_log_ms:
            self._next_log_ms = now_ms + REPEAT_MS
            level = logging.WARNING if self.message else logging.INFO
            log.log(level, "%s will try again: %s", self._subject, message)
        return float(min(LONGEST_PAUSE_S, FIRST_PAUSE_S * 2 ** min(self._count, 10)))

    def clear(self) -> None:
        if self.message:
            log.info("%s works again", self._subject)
        self.message = ""
        self._count = 0


def describe(error: BaseException) -> str:
    """Return a message that quotes no record."""
    match error:
        case BaseExceptionGroup():
            return describe(error.exceptions[0])
        case ProcessorError():
            return error.failure.message
        case AuthenticationFailed():
            return f"the brokers refuse the credentials: {error}"
        case KafkaError() if error.code in DENIED:
            return f"{error}; add the ACL for the writer's user"
    if isinstance(error, _EXPECTED):
        return explain(error)
    # The text of another error, such as one of pyarrow, can hold a value.
    places = traceback.extract_tb(error.__traceback__)[-4:]
    where = ", ".join(f"{place.name}:{place.lineno}" for place in places)
    return f"unexpected {type(error).__name__} in {where}; please report this as a bug"
