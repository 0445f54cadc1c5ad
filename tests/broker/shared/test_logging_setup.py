"""A name that a client chose can neither forge a log line nor control a terminal."""

import json
import logging
import sys

from quorate_broker.shared.logging_setup import _Json, _Text

NAME = "größe\nforged\r\x1b[2J\x7f\x9b\u2028\u202e\udc80"


def failure() -> logging.LogRecord:
    try:
        raise ValueError(NAME)
    except ValueError:
        return logging.LogRecord("a", logging.ERROR, "", 0, "group %s", (NAME,), sys.exc_info())


def test_a_text_event_is_one_line_with_an_indented_traceback() -> None:
    event, *traceback = _Text().format(failure()).splitlines()
    assert event.endswith(r"Z ERROR a: group größe\nforged\r\x1b[2J\x7f\x9b\u2028\u202e\udc80")
    assert traceback[0] == "  Traceback (most recent call last):"
    assert "      raise ValueError(NAME)" in traceback
    assert all(line.startswith("  ") and line.isprintable() for line in traceback)


def test_a_json_event_is_printable_and_keeps_the_exact_name() -> None:
    line = _Json().format(failure())
    assert line.isprintable()
    assert "größe" in line
    assert json.loads(line)["message"] == f"group {NAME}"
    assert json.loads(line)["error"].endswith(f"ValueError: {NAME}")
