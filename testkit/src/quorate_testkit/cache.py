"""The folder that keeps downloads and builds between runs. All checkouts share it."""

import os
import pathlib
import shutil


def cache() -> pathlib.Path:
    """Returns `QUORATE_CACHE`, or else `~/.cache/quorate`, and creates it if it does not exist."""
    path = pathlib.Path(os.environ.get("QUORATE_CACHE") or pathlib.Path.home() / ".cache/quorate")
    path.mkdir(parents=True, exist_ok=True)
    return path.resolve()


def publish(made: pathlib.Path, target: pathlib.Path) -> None:
    """Moves a complete folder to its place in the cache.

    Tests run side by side, so another process may have put the same folder there. That one stays.
    """
    try:
        made.rename(target)
    except OSError:
        if not target.is_dir():
            raise
        shutil.rmtree(made)
