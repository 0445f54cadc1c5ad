"""The base of the commands' argument parsers, whose errors do not repeat a password."""

import argparse
from collections.abc import Sequence
from typing import Any


class Parser(argparse.ArgumentParser):
    """Names an unknown option without its value, because scripts keep their errors in logs."""

    def parse_args(self, args: Any = None, namespace: Any = None) -> Any:
        chosen, unknown = self.parse_known_args(args, namespace)
        self.refuse(unknown)
        return chosen

    def parse_intermixed_args(self, args: Any = None, namespace: Any = None) -> Any:
        chosen, unknown = self.parse_known_intermixed_args(args, namespace)
        self.refuse(unknown)
        return chosen

    def refuse(self, unknown: Sequence[str]) -> None:
        """Exit with a usage error if there are any unknown words."""
        if unknown:
            from quorate_broker.cli import suggestions

            flags = suggestions.find_unknown_options(unknown, known=())
            self.error(f"unrecognized arguments: {' '.join(flags or unknown)}")
