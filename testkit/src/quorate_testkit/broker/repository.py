"""The repository of this code: its current commit, its releases, and the code of earlier commits.

For tools that run for a long time and report which commit they ran, and for tests that run two
versions together. Used by `simulate` and `chaos`.
"""

from __future__ import annotations

import dataclasses
import pathlib
import shutil
import subprocess
import tempfile

from quorate_broker.shared import native
from quorate_testbed import native as native_build
from quorate_testkit.broker import earlier_python
from quorate_testkit.cache import cache, publish


@dataclasses.dataclass(frozen=True, slots=True)
class Release:
    """A version whose data this version must open."""

    version: str
    """A heading of the changelog. `VERSION-dev.LEVEL` is a development build before that version,
    which has the same guarantees."""
    commit: str
    feature_level: int
    """The highest feature level that the version supports."""


RELEASES = {
    release.version: release
    for release in (
        Release("0.1.0", "34af608", 4),  # format 1 of the data directory
        Release("0.3.0-dev.4", "2e4b7dee", 4),  # a late build without the native extension
        Release("0.3.0-dev.7", "f83b6a7a", 7),  # the native extension, without the append journal
        Release("0.3.0", "a8ec7ac2", 9),  # format 2, backups, tiered objects, schemas
        Release("0.4.0", "7cc8e888", 11),  # the store's markers, mirrors
        Release("0.5.0-dev.12", "d87a5d9b", 12),  # recorded starts, numbered markers
        Release("0.5.0", "26e19603", 13),  # histories of mirrored topics, groups of users
        Release("0.6.0", "b8a9a190", 15),  # stored retries, pools
        Release("0.7.0", "57ef5260", 16),  # owed markers, recorded recoveries
    )
}
"""All releases by version, oldest first. A test that needs an old format, or a broker outside the
upgrade window, takes that release by its version."""
PREVIOUS_RELEASE = list(RELEASES.values())[-1]
"""The release from which users upgrade to this version. Its feature level may equal this one's."""
SABOTAGED = "quorate_testkit.broker.sabotaged"
"""Runs a broker with faults in its disk and clock."""
TESTKIT = pathlib.Path(__file__).parents[2]
"""The import path of this package, for an interpreter that has only the broker's package."""
SOURCE, PACKAGE = "broker/src", "quorate_broker"
_HERE = pathlib.Path(__file__).parent


def commit() -> str:
    """The current commit, with a `+` when code that is run or measured has uncommitted changes."""
    try:
        head = _git("rev-parse", "--short", "HEAD").decode()
        changes = _git(
            "status", "--porcelain", ":/broker/src", ":/native", ":/testkit/src", ":/bench"
        )
    except OSError, subprocess.CalledProcessError:
        return "no-commit+"
    return head.strip() + "+" * bool(changes)


def has(revision: str) -> bool:
    """Whether that commit is available; a shallow clone lacks it."""
    try:
        _git("cat-file", "-e", f"{revision}^{{commit}}")
    except OSError, subprocess.CalledProcessError:
        return False
    return True


def is_in_history(revision: str, tip: str) -> bool:
    """Whether that commit is `tip` or one of its ancestors."""
    try:
        _git("merge-base", "--is-ancestor", revision, tip)
    except OSError, subprocess.CalledProcessError:
        return False
    return True


def resolve(revision: str) -> str:
    """The short hash of a commit that is available, by any of its names."""
    return _git("rev-parse", "--short", f"{revision}^{{commit}}").decode().strip()


def source_of(revision: str, folder: pathlib.Path) -> pathlib.Path:
    """Puts the broker's code of that commit below `folder`; returns the import path.

    The package is a link into the cache, which keeps its bytecode. Each broker of a new cluster
    would otherwise compile all modules.
    """
    source = folder / SOURCE
    source.mkdir(parents=True, exist_ok=True)
    (source / PACKAGE).unlink(missing_ok=True)
    (source / PACKAGE).symlink_to(_extract_once(revision) / SOURCE / PACKAGE)
    shutil.copy(earlier_python.__file__, source / "sitecustomize.py")
    return source


def import_path_with_testkit(revision: str, folder: pathlib.Path) -> str:
    """Like `source_of`, but also extracts the commit's `SABOTAGED`. Returns a PYTHONPATH."""
    return f"{source_of(revision, folder)}:{_extract(revision, 'testkit/src', folder)}"


def source_with_extension(revision: str, folder: pathlib.Path) -> pathlib.Path:
    """Like `source_of`, but also builds the commit's native extension, if it has one.

    With the extension of another commit, the broker would fall back to the Python data path. A
    machine on which the working tree has no extension, as without Rust, builds none.
    """
    source = source_of(revision, folder)
    if not native.PROBLEM and _git("ls-tree", "--full-tree", revision, "native"):
        shutil.copy(native_build.build(sources=_extract(revision, "native", folder)), source)
    return source


def find_line(revision: str, pattern: str, path: str) -> str:
    """The first line that matches `pattern` in a file or a folder of that commit."""
    _require(revision)
    return _git("grep", "-h", pattern, revision, "--", f":/{path}").decode().splitlines()[0]


def read_files(revision: str, path: str, folder: pathlib.Path) -> dict[str, str]:
    """The text of each file at or below `path` in that commit, which is extracted into `folder`."""
    extracted = _extract(revision, path, folder)
    files = [one for one in (extracted, *sorted(extracted.rglob("*"))) if one.is_file()]
    return {str(one.relative_to(folder)): one.read_text(errors="replace") for one in files}


def _extract_once(revision: str) -> pathlib.Path:
    _require(revision)
    tree = _git("rev-parse", f"{revision}:{SOURCE}").decode().strip()
    kept = cache() / "sources" / tree
    if not kept.exists():
        kept.parent.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=kept.parent) as work:
            _extract(revision, SOURCE, made := pathlib.Path(work) / "made")
            publish(made, kept)
    return kept


def _require(revision: str) -> None:
    assert has(revision), f"{revision} is not in this clone: run `git fetch --unshallow`"


def _extract(revision: str, path: str, folder: pathlib.Path) -> pathlib.Path:
    _require(revision)
    folder.mkdir(exist_ok=True)
    root = _git("rev-parse", "--show-toplevel").decode().strip()
    packed = _git("-C", root, "archive", "--format=tar", revision, path)
    subprocess.run(["tar", "-x", "-C", str(folder)], input=packed, check=True)
    return folder / path


def _git(*arguments: str) -> bytes:
    command = ["git", "-C", str(_HERE), *arguments]
    return subprocess.run(command, capture_output=True, check=True).stdout
