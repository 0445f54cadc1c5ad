"""`kafka-storage`, which start scripts call before the broker."""

from __future__ import annotations

import base64
import os
from argparse import ArgumentParser
from collections.abc import Iterator, Sequence

from quorate_broker.cli.output import CommandError


def run(parser: ArgumentParser, words: Sequence[str]) -> Iterator[str]:
    parser.add_argument("action", choices=("format", "random-uuid"))
    parser.add_argument("--add-scram", "-S", help="Not supported.")
    chosen, _ = parser.parse_known_args(words)  # the other options describe Kafka's own files
    if chosen.add_scram:
        raise CommandError(
            "--add-scram is not supported: name a file with lines of name:password in "
            "QUORATE_BOOTSTRAP_USERS_LOCATION"
        )
    if chosen.action == "format":
        yield "Quorate formats its data directory when it starts."
    else:  # a leading hyphen would look like an option
        yield base64.b64encode(os.urandom(16), b"__").decode().rstrip("=")
