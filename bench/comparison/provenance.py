"""Ties each published figure to a commit that its reader can check out and measure again.

A results file names commits, and a page names the versions that these commits had.
"""

from __future__ import annotations

import functools
import pathlib
from collections.abc import Iterable

from comparison import results
from comparison.results import Results
from quorate_testkit.broker import repository

KAFKA = "kafka"
"""The only system whose version is not a commit."""
BRANCH = "main"
"""The commits of any other branch get new hashes when it is rebased."""


def find_untraceable(found: Results, tip: str) -> list[str]:
    """Returns the measured versions of Quorate that are not commits in the history of `tip`."""
    commits = {version for system, version in found.header.versions.items() if system != KAFKA}
    return sorted(commit for commit in commits if not repository.is_in_history(commit, tip))


def save_published(file: pathlib.Path, found: Results) -> None:
    """Saves results for the manual. Raises ValueError unless all their commits are on `BRANCH`."""
    tip = BRANCH if repository.has(BRANCH) else "HEAD"
    for version in find_untraceable(found, tip):
        if version.endswith("+"):
            cause = f"{version.removesuffix('+')} with uncommitted changes"
        else:
            cause = f"{version}, which is not in the history of {tip}"
        raise ValueError(
            f"{file.name} is not published, because it would have figures of {cause}: measure these"
            f" cases again on a commit of {tip}, without changes"
        )
    results.save(file, found)


def name_systems(found: Results) -> dict[str, str]:
    """Returns the product and the version of each system, such as `Kafka 4.4.0`."""
    return {
        system: f"Kafka {version}" if system == KAFKA else name_commit(version)
        for system, version in found.header.versions.items()
    }


def name_commits(commits: Iterable[str]) -> str:
    return " and ".join(sorted({name_commit(commit) for commit in commits}))


@functools.cache
def name_commit(commit: str) -> str:
    """Takes the name from the commit's own files, so that no later release changes it."""
    if not repository.is_in_history(commit, "HEAD"):
        return "Quorate (unknown version)"
    version = repository.find_line(commit, "^version = ", "pyproject.toml").split('"')[1]
    newest_section = repository.find_line(commit, "^## ", "CHANGELOG.md").removeprefix("## ")
    return f"Quorate {version}" if newest_section == version else f"Quorate after {version}"
