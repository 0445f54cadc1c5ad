"""`nc -z HOST PORT`, with which many health checks test whether one port is open."""

from __future__ import annotations

import socket
from argparse import ArgumentParser
from collections.abc import Iterator, Sequence

from quorate_broker.cli import values
from quorate_broker.cli.output import CommandError


def run(parser: ArgumentParser, words: Sequence[str]) -> Iterator[str]:
    parser.add_argument("-z", action="store_true", required=True, help="Only connect.")
    parser.add_argument("-v", action="store_true", help="Report a success.")
    parser.add_argument("-w", metavar="SECONDS", type=values.number(1, 86_400), default=10)
    parser.add_argument("host")
    parser.add_argument("port", type=values.number(1, 65_535))
    chosen = parser.parse_args(words)
    try:
        socket.create_connection((chosen.host, chosen.port), chosen.w).close()
    except OSError as error:
        raise CommandError(f"cannot connect to {chosen.host}:{chosen.port}: {error}") from None
    if chosen.v:
        yield f"Connected to {chosen.host}:{chosen.port}."
