"""The test bed's paths. It uses one cache directory, so removing that removes everything.

`QUORATE_CACHE` sets the directory, and the default is `~/.cache/quorate`. Expensive build results
are keyed by a hash of their inputs, so that branches never disturb each other. Next: `cluster.py`.
"""

import hashlib
import threading
from collections.abc import Iterable
from pathlib import Path

from quorate_testkit.cache import cache as cache
from quorate_testkit.cache import publish as publish

PACKAGE = Path(__file__).resolve().parent
REPOSITORY = PACKAGE.parents[2]
TEST_OUTPUT = REPOSITORY / "build" / "tests"


def cluster_directory(name: str) -> Path:
    """Returns the directory with all files of the local cluster of that name."""
    return cache() / "clusters" / name


def link(target: Path, link: Path) -> None:
    """Atomically points the symbolic link `link` to `target`."""
    if link.is_symlink() and link.readlink() == target:
        return
    temporary = link.with_name(f"{link.name}.{threading.get_native_id()}")
    temporary.symlink_to(target)
    temporary.rename(link)


def hash_files(files: Iterable[Path], root: Path, *extra: str) -> str:
    """A short hash of names (relative to `root`), modes and contents, for use as a cache key."""
    digest = hashlib.sha256()
    for file in sorted(files):
        content = file.read_bytes()
        executable = file.stat().st_mode & 0o111 != 0
        head = f"{file.relative_to(root)}\0{len(content)}\0{executable:d}\0"
        digest.update(head.encode())
        digest.update(content)
    for text in extra:
        digest.update(f"\0{text}".encode())
    return digest.hexdigest()[:16]
