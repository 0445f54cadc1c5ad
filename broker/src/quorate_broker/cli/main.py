"""The entry point of `quorate`: runs one command, and turns failures into messages and exit codes.

Only the chosen command's module is imported, to keep the start fast. Read next: `grammar`.
"""

from __future__ import annotations

import contextlib
import gc
import importlib
import os
import signal
import sys
from argparse import Namespace
from collections.abc import Sequence

from quorate_broker.cli import output, parsing
from quorate_broker.cli.connection.session import Session
from quorate_broker.cli.grammar.table import Command
from quorate_broker.cli.printing import prepare_output, printing

EXIT_FAILED = 1


def run(words: Sequence[str]) -> int:
    """Run a command, and return its exit code. Raises SystemExit for --help and usage errors."""
    if words and words[0] == "__complete":
        from quorate_broker.cli.commands import completion

        completion.complete(os.environ)
        return 0
    return execute(*parsing.parse(words))


def execute(command: Command, chosen: Namespace, unconfirmed_code: int = EXIT_FAILED) -> int:
    """Call the function of a parsed command, and return the exit code."""
    module, _, name = command.function.partition(":")
    function = getattr(importlib.import_module(module), name)
    try:
        with contextlib.closing(Session(chosen)) as session:
            function(session, chosen)
    except output.CommandError as error:
        sys.stdout.flush()
        output.note(f"quorate: {error}", *getattr(error, "__notes__", ()))
        return unconfirmed_code if isinstance(error, output.UnconfirmedError) else EXIT_FAILED
    return 0


def main() -> None:
    """The console script."""
    gc.set_threshold(100_000)  # garbage collection during the imports would delay the start
    prepare_output()
    # Like Ctrl-C, SIGTERM must stop the port forwarding and leave the consumer group.
    signal.signal(signal.SIGTERM, _terminate)
    try:
        with printing("quorate"):
            sys.exit(run(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)
    finally:
        gc.freeze()  # skips the garbage collection at exit


def _terminate(number: int, frame: object) -> None:
    interrupt = signal.getsignal(signal.SIGINT)  # asyncio's handler while an event loop runs
    if not callable(interrupt):
        raise KeyboardInterrupt
    interrupt(number, None)
