"""The order of parts in a run with a deadline: the parts that the change can affect come first.

The other parts take turns at being last. The number of commits decides whose turn it is, so no run
has to remember anything. A wrong guess about a change costs only a place in the queue.
"""

from collections.abc import Callable, Mapping, Sequence

from quorate_testbed.shell import CommandError
from quorate_testbed.suite import changed, tiers
from quorate_testbed.suite.parts import Part, Track

RECENT_S = 8 * 3600
"""On main itself, the change consists of the commits of this period before the newest one."""
LONG_S = 20 * 60
"""An affected part with at least this budget starts early, so that it can finish."""
_BROKERS_ONLY = ("chaos", "fuzzing", "processes-here")
_WITHOUT_PAGES = ("simulation", *_BROKERS_ONLY)
_WITH_CLUSTERS = ("kubernetes", "conformance", *_WITHOUT_PAGES)
UNAFFECTED = {
    **dict.fromkeys(
        (".github/", "CHANGELOG.md", "CONTRIBUTING.md"), (*_WITH_CLUSTERS, "processes")
    ),
    **dict.fromkeys(("bench/", "docs/design/"), _WITH_CLUSTERS),
    **dict.fromkeys(("docs/", "README.md", "SECURITY.md"), _WITHOUT_PAGES),
    **dict.fromkeys(("charts/", "crds/", "deploy/"), ("conformance", "processes", *_BROKERS_ONLY)),
    "operator/": _BROKERS_ONLY,
}
"""For the start of a path, the parts that it cannot affect. The first match counts. Any other file
outside `tests/` can affect every part."""


def can_affect(files: Sequence[str], sources: Mapping[str, str]) -> Callable[[Part], bool]:
    """Returns whether these changed files can affect a part. `sources` has all Python files."""
    in_tests = [file for file in files if file.startswith("tests/")]
    test_files = changed.affected(in_tests, sources)
    spared = [_spared_by(file) for file in files if not file.startswith("tests/")]

    def has_tests_in(part: Part, file: str) -> bool:
        return file in part.options or tiers.may_contain(file, sources[file], part.name, part.tier)

    def is_affected(part: Part) -> bool:
        if any(part.name not in names for names in spared):
            return True
        return any(has_tests_in(part, file) for file in test_files)

    return is_affected


def _spared_by(file: str) -> tuple[str, ...]:
    return next((names for start, names in UNAFFECTED.items() if file.startswith(start)), ())


def arrange(parts: Sequence[Part], is_affected: Callable[[Part], bool], turn: int) -> list[Part]:
    """Returns the parts in the order in which they start. Each track is a queue of its own.

    The short affected parts take turns too. Otherwise, the same ones would never run on a slow
    machine, because most changes can affect every part. For the same reason, the parts on
    Kubernetes, which may exclude the others, come after them at every second turn.
    """
    long: list[list[Part]] = []
    short: list[list[Part]] = []
    deferred: list[list[Part]] = []
    unaffected: list[list[Part]] = []
    for track in Track:
        groups = _groups([part for part in parts if part.track is track])
        affected = [group for group in groups if any(map(is_affected, group))]
        deferred += [group for group in affected if group[0].shares_cluster and turn % 2]
        early = [group for group in affected if group not in deferred]
        long += [group for group in early if group[0].budget_s >= LONG_S]
        short += _rotate([group for group in early if group[0].budget_s < LONG_S], turn)
        unaffected += _rotate([group for group in groups if group not in affected], turn)
    return [part for group in (*long, *short, *deferred, *unaffected) for part in group]


def _groups(parts: Sequence[Part]) -> list[list[Part]]:
    """Returns groups that start together, longest first. Only parts on one cluster share one."""
    groups: dict[str, list[Part]] = {}
    for part in sorted(parts, key=lambda part: -part.budget_s):
        name = part.name if part.shares_cluster else part.label
        groups.setdefault(f"{part.tier}/{name}", []).append(part)
    return list(groups.values())


def _rotate(groups: list[list[Part]], turn: int) -> list[list[Part]]:
    first = turn % len(groups) if groups else 0
    return groups[first:] + groups[:first]


def find_base(base: str) -> str:
    """Returns the commit before the change, or "" if it is unknown.

    That commit is where HEAD left `base` if one is named, and otherwise where HEAD left
    origin/main. If origin/main already contains HEAD, the recent commits are the change.
    """
    if base:
        return _ask_git("merge-base", "HEAD", base)
    fork = _ask_git("merge-base", "HEAD", "origin/main")
    if fork != _ask_git("rev-parse", "HEAD"):
        return fork
    newest_s = int(_ask_git("log", "-1", "--format=%ct") or 0)
    return _ask_git("rev-list", "-1", "--first-parent", f"--min-age={newest_s - RECENT_S}", "HEAD")


def count_commits() -> int:
    return int(_ask_git("rev-list", "--count", "HEAD") or 0)


def for_change(parts: Sequence[Part], base: str) -> list[Part]:
    """Arranges the parts for the change in this repository, and prints the result."""
    turn = count_commits()
    if commit := find_base(base):
        is_affected = can_affect(changed.files_since(commit), changed.read_sources())
        names = dict.fromkeys(part.name for part in parts if is_affected(part))
        print(f"The change since {commit[:10]} can affect: {', '.join(names) or 'no part'}.")
        arranged = arrange(parts, is_affected, turn)
    else:
        print("The change is unknown, so every part counts as affected. BASE=… names its base.")
        arranged = arrange(parts, lambda _: True, turn)
    print(f"The parts queue in this order: {', '.join(part.label for part in arranged)}.")
    return arranged


def _ask_git(*words: str) -> str:
    """Returns git's answer, or "" if it has none."""
    try:
        return "".join(changed.git(*words))
    except CommandError:
        return ""
