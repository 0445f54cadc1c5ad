"""The option --version of `quorate` and `quorate-broker`."""

from __future__ import annotations

import argparse
import sys
from typing import NoReturn


class Version(argparse.Action):
    """The option --version, which reads the version only when it is requested."""

    def __call__(self, parser: argparse.ArgumentParser, *_: object, **__: object) -> NoReturn:
        import importlib.metadata

        sys.stdout.write(f"{parser.prog} {importlib.metadata.version('quorate-broker')}\n")
        sys.exit()
